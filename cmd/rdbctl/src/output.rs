//! Output: the one place that prints. Data goes to stdout, everything else to stderr.
//!
//! Control characters are escaped here, except in raw data that goes to a pipe or file.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use api::terminal::{Text, escape};

use crate::cli::Verbosity;

/// Moves the cursor to the upper left corner and clears what is below it.
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[J";

/// Moves the cursor to the start of the line and clears the line.
const CLEAR_LINE: &str = "\r\u{1b}[K";

/// The longest progress line: a line that wraps cannot be overwritten.
const PROGRESS_CHARS_MAX: usize = 79;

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
pub(crate) fn text(text: &str) -> io::Result<ControlFlow<()>> {
    print(io::stdout(), &escaped(text))
}

/// The same for a value or file name that scripts read.
pub(crate) fn raw(text: &str) -> io::Result<ControlFlow<()>> {
    print(RawStdout, text)
}

/// Prints text in place of what the terminal shows; without a terminal, after an empty line.
pub(crate) fn screen(shown: &str, first: bool) -> io::Result<ControlFlow<()>> {
    let before = match (io::stdout().is_terminal(), first) {
        (true, _) => CLEAR_SCREEN,
        (false, true) => "",
        (false, false) => "\n",
    };
    print(io::stdout(), &format!("{before}{}", escaped(shown)))
}

/// Says on stderr what there is to know beside the data.
pub(crate) fn note(line: impl Display) {
    prompt(format_args!("{line}\n"));
}

/// Asks on stderr, without a line's end.
pub(crate) fn prompt(question: impl Display) {
    let _closed = print(io::stderr(), &escaped(question));
}

/// Prints to stderr in place of the terminal's current line.
fn overwrite(text: impl Display) {
    let _closed = print(io::stderr(), &format!("{CLEAR_LINE}{}", escaped(text)));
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

/// How far something is, on stderr: one line that is replaced at a terminal,
/// elsewhere a line for each change. Nothing when quiet.
#[derive(Debug)]
pub(crate) struct Progress {
    mode: Mode,
    last: String,
    counted: Instant,
}

#[derive(Debug, PartialEq, Eq)]
enum Mode {
    Quiet,
    Replace,
    Lines,
}

impl Progress {
    pub(crate) fn new(verbosity: Verbosity) -> Self {
        let mode = match verbosity {
            Verbosity::Quiet => Mode::Quiet,
            Verbosity::Normal if io::stderr().is_terminal() => Mode::Replace,
            // The steps in between would be written over a line that is to be replaced.
            Verbosity::Normal | Verbosity::Verbose => Mode::Lines,
        };
        Self { mode, last: String::new(), counted: Instant::now() }
    }

    /// Whether lines are replaced, so that there may be many of them.
    pub(crate) fn replaces_lines(&self) -> bool {
        self.mode == Mode::Replace
    }

    /// Says something that stays on the screen.
    pub(crate) fn note(&mut self, line: &str) {
        match self.mode {
            Mode::Quiet => {}
            Mode::Replace => {
                overwrite(format_args!("{line}\n"));
                self.last.clear();
            }
            Mode::Lines => note(line),
        }
    }

    /// Tells of a count that changes all the time, once a second.
    pub(crate) fn count(&mut self, line: impl FnOnce() -> String) {
        if self.counted.elapsed() >= Duration::from_secs(1) {
            self.counted = Instant::now();
            self.tell(&line());
        }
    }

    pub(crate) fn tell(&mut self, line: &str) {
        if line == self.last {
            return;
        }
        line.clone_into(&mut self.last);
        match self.mode {
            Mode::Quiet => {}
            Mode::Replace => {
                overwrite(String::from_iter(escaped(line).chars().take(PROGRESS_CHARS_MAX)));
            }
            Mode::Lines => note(line),
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.replaces_lines() && !self.last.is_empty() {
            overwrite("");
        }
    }
}
