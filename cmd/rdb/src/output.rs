//! Output: the one place that prints. Data goes to stdout, everything else to stderr.
//!
//! Control characters are escaped here, in log lines too.

use std::fmt::Display;
use std::io::{self, Write};

use api::terminal::{Text, escape};

/// Stderr for log lines. Each write must have whole characters.
#[derive(Debug)]
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        diagnostic(String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints a line of data to stdout. A closed pipe (`rdb config example | head`)
/// is the reader's choice, not an error.
pub(crate) fn data(line: impl Display) {
    text(format_args!("{line}\n"));
}

/// Prints text to stdout, without adding a newline.
pub(crate) fn text(text: impl Display) {
    let text = escape(&text.to_string(), Text::Lines);
    let _closed = io::stdout().write_all(text.as_bytes());
}

/// The same to stderr.
pub(crate) fn diagnostic(text: impl Display) {
    let text = escape(&text.to_string(), Text::Lines);
    let _closed = io::stderr().write_all(text.as_bytes());
}

/// Says on stderr what is going on.
pub(crate) fn progress(line: impl Display) {
    diagnostic(format_args!("{line}\n"));
}

/// Says on stderr what is waited for, whenever that changes.
#[derive(Debug, Default)]
pub(crate) struct Waiting(String);

impl Waiting {
    pub(crate) fn say(&mut self, what: &str) {
        if self.0 != what {
            progress(format_args!("waiting: {what}"));
            what.clone_into(&mut self.0);
        }
    }
}

/// Says on stderr what went wrong.
pub(crate) fn error(error: impl Display) {
    progress(format_args!("error: {error}"));
}

/// Says on stderr what looks wrong but does not stop anything.
pub(crate) fn warning(warning: impl Display) {
    progress(format_args!("warning: {warning}"));
}
