//! Prints all of the program's output. Data goes to stdout, and everything else to stderr.
//!
//! Control characters are escaped here, including in log lines. After a stop signal, output that
//! the reader does not consume is dropped, so that a stalled pipe cannot keep the process alive.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use cli::progress::{Mode, Progress};
use cli::terminal::{Text, escape};
use nix::errno::Errno;
use nix::libc::PIPE_BUF;
use nix::poll::{PollFd, PollFlags, poll};

use crate::exit::Failure;
use crate::{log_queue, signals};

/// How long after a stop signal writes keep waiting for a stalled reader.
const STALL_MAX: Duration = Duration::from_secs(1);

/// How often a blocked write checks for a stop signal.
const POLL_INTERVAL_MS: u8 = 100;

/// Prints a line to stdout about work that goes on even if the line is lost.
pub(crate) fn data(line: impl Display) {
    let _lost = try_data(line);
}

/// Prints a line to stdout that cannot be shown again, so the caller must report a failure.
pub(crate) fn try_data(line: impl Display) -> io::Result<()> {
    print(io::stdout().lock(), &format!("{line}\n"))
}

/// Prints a command's result to stdout, without adding a newline.
///
/// A closed pipe (`rdb config example | head`) is the reader's choice, not an error. Nor is a
/// reader that is stalled after a stop signal.
pub(crate) fn result(text: &str) -> Result<(), Failure> {
    match print(io::stdout().lock(), text) {
        Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::TimedOut) => Ok(()),
        printed => printed.map_err(Failure::cannot("write to stdout")),
    }
}

/// Prints text to stderr after the log lines before it, without adding a newline.
pub(crate) fn diagnostic(text: impl Display) {
    log_queue::flush();
    log_line(&text.to_string());
}

/// Prints a line from the log's queue to stderr.
pub(crate) fn log_line(line: &str) {
    let _closed = print(io::stderr().lock(), line);
}

/// Escapes and writes `text`. The caller locks `to`, so that threads do not interleave their lines.
fn print(to: impl AsFd, text: &str) -> io::Result<()> {
    // A pipe that polls as writable accepts `PIPE_BUF` bytes without blocking.
    for chunk in escape(text, Text::Lines).as_bytes().chunks(PIPE_BUF) {
        write(to.as_fd(), chunk)?;
    }
    Ok(())
}

/// Writes directly to the descriptor, because flushing the standard library's buffer could block.
fn write(to: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        let is_late = signals::stopping_for() > Some(STALL_MAX);
        let timeout = if is_late { 0 } else { POLL_INTERVAL_MS };
        match poll(&mut [PollFd::new(to, PollFlags::POLLOUT)], timeout) {
            Ok(0) if is_late => return Err(ErrorKind::TimedOut.into()),
            Ok(0) | Err(Errno::EINTR) => {}
            _ => bytes = bytes.split_at(nix::unistd::write(to, bytes)?).1,
        }
    }
    Ok(())
}

/// Prints a progress message to stderr.
pub(crate) fn progress(line: impl Display) {
    diagnostic(format_args!("{line}\n"));
}

/// Starts a progress report on stderr, with a new line for each update.
pub(crate) fn progress_lines() -> Progress {
    Progress::new(Mode::Lines, |text| diagnostic(text))
}

/// Prints an error to stderr.
pub(crate) fn error(error: impl Display) {
    progress(format_args!("error: {error}"));
}

/// Prints a warning to stderr.
pub(crate) fn warning(warning: impl Display) {
    progress(format_args!("warning: {warning}"));
}
