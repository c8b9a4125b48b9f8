//! Reads the orders to switch, which are lines on standard input.

use std::io::{self, BufRead, IsTerminal};
use std::thread;

use tokio::sync::mpsc;

use crate::error::{CommandError, failed};

/// The lines that have been entered, and not yet acted on.
pub(super) struct Orders {
    lines: mpsc::Receiver<()>,
    /// Why the last order has not led to a switch.
    rejection: Option<CommandError>,
}

impl Orders {
    /// Starts a thread that reads the lines. It ends with the process.
    pub(super) fn from_stdin() -> Self {
        let (sender, lines) = mpsc::channel(1);
        thread::spawn(move || {
            let mut input = io::stdin().lock();
            while input.skip_until(b'\n').is_ok_and(|bytes| bytes > 0) {
                let _one_is_pending = sender.try_send(());
            }
        });
        Self { lines, rejection: None }
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.lines.is_empty()
    }

    /// Forgets a line that was typed during the copy. Its user cannot have meant it as an order,
    /// and a quiet store looks like a stopped one.
    pub(super) fn ignore_typed(&mut self) {
        if io::stdin().is_terminal() {
            let _none = self.lines.try_recv();
        }
    }

    /// Takes the pending order, which cannot be executed.
    pub(super) fn reject(&mut self, why: CommandError) {
        let _pending = self.lines.try_recv();
        self.rejection = Some(why);
    }

    /// Fails if no order can come any more.
    pub(super) fn check_open(&mut self) -> Result<(), CommandError> {
        if !self.lines.is_closed() || self.is_pending() {
            return Ok(());
        }
        Err(self.rejection.take().unwrap_or_else(|| {
            let hint = "keep it open, and write a line to it when etcd's clients have stopped";
            failed("standard input was closed before the switch", hint)
        }))
    }
}
