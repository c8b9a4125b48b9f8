//! The only module that prints. Data goes to stdout, everything else to stderr.
//!
//! Control characters are escaped here, except in raw data that goes to a pipe or file.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::ops::ControlFlow;

use cli::progress::{Mode, Progress};
use cli::terminal::Text;

use crate::error::CommandError;
use crate::escape::escape;
use crate::exit::Exit;
use crate::flags::{OutputFormat, Verbosity};

/// Moves the cursor to the upper left corner and clears what is below it.
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[J";

/// The result of a command that completed: its data, a note for stderr, and its exit code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Output {
    pub(crate) text: String,
    /// Data that replaces `text`, and that a pipe or file must get byte for byte.
    pub(crate) raw: Option<Vec<u8>>,
    pub(crate) note: Option<String>,
    pub(crate) exit: Exit,
}

impl From<String> for Output {
    fn from(text: String) -> Self {
        Self { text, ..Self::default() }
    }
}

impl Output {
    /// Creates the output for a bare value.
    pub(crate) fn bytes(bytes: Vec<u8>) -> Self {
        Self { raw: Some(bytes), ..Self::default() }
    }

    /// Creates the output for a text that is a bare file name in the plain format.
    pub(crate) fn raw_if_plain(text: String, format: OutputFormat) -> Self {
        if format == OutputFormat::Plain { Self::bytes(text.into_bytes()) } else { text.into() }
    }

    /// Prints the text and the note, and returns the exit code.
    pub(crate) fn print(self, verbosity: Verbosity) -> Result<Exit, CommandError> {
        let _read_or_not = match &self.raw {
            Some(bytes) => raw(bytes)?,
            None => text(&self.text)?,
        };
        if let Some(line) = self.note.filter(|_| verbosity != Verbosity::Quiet) {
            note(line);
        }
        Ok(self.exit)
    }
}

/// Stdout for data that a pipe or file must get byte for byte. A terminal gets it escaped, so
/// each write must consist of whole characters.
#[derive(Debug)]
pub(crate) struct RawStdout;

impl Write for RawStdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut stdout = io::stdout();
        if stdout.is_terminal() {
            stdout.write_all(escape(bytes, Text::Lines).as_bytes())?;
        } else {
            stdout.write_all(bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

/// Prints text to stdout. Returns `Break` if the reader has closed the pipe, as in
/// `rdbctl scan c | head`, which is not an error. Any other failure loses data, so the caller must
/// report it.
pub(crate) fn text(text: &str) -> Result<ControlFlow<()>, CommandError> {
    print(io::stdout(), escaped(text)).map_err(stdout_error)
}

/// Like [`text`], but escapes only on a terminal. Used for values and file names that scripts read.
fn raw(bytes: &[u8]) -> Result<ControlFlow<()>, CommandError> {
    print(RawStdout, bytes).map_err(stdout_error)
}

/// Replaces the terminal's contents with `shown`. Without a terminal, an empty line separates it
/// from the previous screen.
pub(crate) fn screen(shown: &str, first: bool) -> Result<ControlFlow<()>, CommandError> {
    let before = match (io::stdout().is_terminal(), first) {
        (true, _) => CLEAR_SCREEN,
        (false, true) => "",
        (false, false) => "\n",
    };
    print(io::stdout(), format!("{before}{}", escaped(shown))).map_err(stdout_error)
}

/// Prints a line to stderr.
pub(crate) fn note(line: impl Display) {
    prompt(format_args!("{line}\n"));
}

/// Prints text to stderr without adding a newline.
pub(crate) fn prompt(text: impl Display) {
    let _closed = print(io::stderr(), escaped(text));
}

/// Starts a progress line on stderr.
pub(crate) fn progress(verbosity: Verbosity) -> Progress {
    let mode = match verbosity {
        Verbosity::Quiet => Mode::Quiet,
        Verbosity::Normal if io::stderr().is_terminal() => Mode::Overwrite,
        // With --verbose, trace lines would be mixed into a line that is being overwritten.
        Verbosity::Normal | Verbosity::Verbose => Mode::Lines,
    };
    Progress::new(mode, |text| {
        let _closed = print(io::stderr(), text);
    })
}

fn escaped(text: impl Display) -> String {
    escape(text.to_string().as_bytes(), Text::Lines)
}

fn print(mut to: impl Write, data: impl AsRef<[u8]>) -> io::Result<ControlFlow<()>> {
    match to.write_all(data.as_ref()).and_then(|()| to.flush()) {
        Ok(()) => Ok(ControlFlow::Continue(())),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
        Err(error) => Err(error),
    }
}

fn stdout_error(error: io::Error) -> CommandError {
    CommandError {
        exit: Exit::Failure,
        message: format!("the operation succeeded, but writing to stdout failed: {error}"),
        hint: "if stdout is redirected to a file, check that its disk is not full".to_owned(),
    }
}
