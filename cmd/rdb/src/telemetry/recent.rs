//! Keeps the latest warnings and errors in memory, for operators who cannot reach a node's stderr.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use server::SLOW_REQUEST_TARGET;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::MakeWriterExt;

const LINES_MAX: usize = 200;
const LINE_BYTES_MAX: usize = 1 << 10;

/// The latest lines, the oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentWarnings {
    /// Held for one update, or for a copy.
    lines: Arc<Mutex<VecDeque<String>>>,
}

impl RecentWarnings {
    /// Returns the destination for all log lines. It skips slow requests, which may have keys.
    pub(super) fn writer(&self) -> impl for<'w> MakeWriter<'w> + use<> {
        let warnings = self.clone();
        (move || warnings.clone()).with_filter(|line: &Metadata<'_>| {
            *line.level() <= Level::WARN && line.target() != SLOW_REQUEST_TARGET
        })
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.lines.lock().clone().into()
    }
}

impl Write for RecentWarnings {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line = String::from_utf8_lossy(bytes.trim_ascii_end());
        let (head, _) = line.split_at(line.floor_char_boundary(LINE_BYTES_MAX));

        let mut lines = self.lines.lock();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(head.to_owned());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_warnings_are_kept_and_cut() {
        let warnings = RecentWarnings::default();
        let subscriber = tracing_subscriber::fmt().with_writer(warnings.writer()).finish();
        tracing::subscriber::with_default(subscriber, || {
            for number in 0..300 {
                tracing::warn!("number {number} {}", "\u{20ac}".repeat(1000));
                tracing::warn!(target: SLOW_REQUEST_TARGET, "slow request");
                tracing::info!("ready");
            }
        });

        let lines = warnings.lines();
        assert_eq!(lines.len(), LINES_MAX);
        for (line, number) in lines.iter().zip(100..) {
            assert!(line.contains(&format!("number {number} ")), "{line}");
            assert!(line.len() <= LINE_BYTES_MAX);
        }
    }
}
