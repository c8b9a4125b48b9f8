//! The only module that prints. Data goes to stdout, everything else to stderr.
//!
//! Control characters are escaped here, except in raw data that goes to a pipe or file.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::ops::ControlFlow;

use api::terminal::{Text, escape};
use cli::progress::{Mode, Progress};

use crate::error::CommandError;
use crate::exit::Exit;
use crate::flags::{OutputFormat, Verbosity};

/// Moves the cursor to the upper left corner and clears what is below it.
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[J";

/// What a verb that worked has to say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Output {
    pub(crate) text: String,
    /// Whether a pipe or file must get `text` byte for byte.
    pub(crate) is_raw: bool,
    pub(crate) note: Option<String>,
    pub(crate) exit: Exit,
}

impl From<String> for Output {
    fn from(text: String) -> Self {
        Self { text, ..Self::default() }
    }
}

impl Output {
    /// Text whose plain form is a bare value or file name.
    pub(crate) fn raw_if_plain(text: String, format: OutputFormat) -> Self {
        Self { is_raw: format == OutputFormat::Plain, ..text.into() }
    }

    /// Prints the text and the note, and returns the exit code.
    pub(crate) fn print(self, verbosity: Verbosity) -> Result<Exit, CommandError> {
        let _read_or_not = if self.is_raw { raw(&self.text)? } else { text(&self.text)? };
        if let Some(line) = self.note.filter(|_| verbosity != Verbosity::Quiet) {
            note(line);
        }
        Ok(self.exit)
    }
}

/// Stdout for data that a pipe or file must get byte for byte. A terminal gets it escaped, so
/// each write must have whole characters.
#[derive(Debug)]
pub(crate) struct RawStdout;

impl Write for RawStdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut stdout = io::stdout();
        if stdout.is_terminal() {
            stdout.write_all(escaped(String::from_utf8_lossy(bytes)).as_bytes())?;
        } else {
            stdout.write_all(bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

/// Prints text to stdout. `Break`: nobody reads any more
/// (`rdbctl scan c | head`), which is the reader's choice. Any other error
/// loses data, so the caller must report it.
pub(crate) fn text(text: &str) -> Result<ControlFlow<()>, CommandError> {
    print(io::stdout(), &escaped(text)).map_err(stdout_error)
}

/// The same for a value or file name that scripts read.
fn raw(text: &str) -> Result<ControlFlow<()>, CommandError> {
    print(RawStdout, text).map_err(stdout_error)
}

/// Prints text in place of what the terminal shows; without a terminal, after an empty line.
pub(crate) fn screen(shown: &str, first: bool) -> Result<ControlFlow<()>, CommandError> {
    let before = match (io::stdout().is_terminal(), first) {
        (true, _) => CLEAR_SCREEN,
        (false, true) => "",
        (false, false) => "\n",
    };
    print(io::stdout(), &format!("{before}{}", escaped(shown))).map_err(stdout_error)
}

/// Says on stderr what there is to know beside the data.
pub(crate) fn note(line: impl Display) {
    prompt(format_args!("{line}\n"));
}

/// Asks on stderr, without a line's end.
pub(crate) fn prompt(question: impl Display) {
    let _closed = print(io::stderr(), &escaped(question));
}

/// Starts a progress line on stderr.
pub(crate) fn progress(verbosity: Verbosity) -> Progress {
    let mode = match verbosity {
        Verbosity::Quiet => Mode::Quiet,
        Verbosity::Normal if io::stderr().is_terminal() => Mode::Overwrite,
        // The steps in between would be written over a line that is to be replaced.
        Verbosity::Normal | Verbosity::Verbose => Mode::Lines,
    };
    Progress::new(mode, |text| {
        let _closed = print(io::stderr(), text);
    })
}

fn escaped(text: impl Display) -> String {
    escape(&text.to_string(), Text::Lines)
}

fn print(mut to: impl Write, text: &str) -> io::Result<ControlFlow<()>> {
    match to.write_all(text.as_bytes()).and_then(|()| to.flush()) {
        Ok(()) => Ok(ControlFlow::Continue(())),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
        Err(error) => Err(error),
    }
}

fn stdout_error(error: io::Error) -> CommandError {
    CommandError {
        exit: Exit::Failure,
        message: format!("it was done, but stdout does not take the answer: {error}"),
        hint: "is the disk behind it full?".to_owned(),
    }
}
