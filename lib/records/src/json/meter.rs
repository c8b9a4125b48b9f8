//! Counts the lines that the JSON parser reads, and stops it when one row grows too long.
//!
//! serde_json buffers a whole string and has no limit of its own. It reads byte by byte, so the
//! counts are those of its position.

use std::cell::Cell;
use std::io::{self, Read};

use crate::{ESCAPED_ROW_BYTES_MAX, ROW_BYTES_MAX};

/// The counts, shared between the parser's input and its visitors.
pub(super) struct Meter {
    line: Cell<u64>,
    /// Bytes and backslashes in the current row.
    row: Cell<(usize, usize)>,
}

struct Metered<'m, R> {
    from: R,
    meter: &'m Meter,
}

impl Meter {
    pub(super) fn new() -> Self {
        Self { line: Cell::new(1), row: Cell::default() }
    }

    pub(super) fn watch(&self, from: impl Read) -> impl Read {
        Metered { from, meter: self }
    }

    pub(super) fn line(&self) -> u64 {
        self.line.get()
    }

    /// Counts a line that was read without the meter.
    pub(super) fn skip_line(&self) {
        self.line.set(self.line.get() + 1);
    }

    pub(super) fn start_row(&self) {
        self.row.take();
    }
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(to)?;
        let Meter { line, row } = self.meter;
        let (bytes, mut escapes) = row.get();
        for byte in to.split_at(read).0 {
            match byte {
                b'\n' => line.set(line.get() + 1),
                b'\\' => escapes += 1,
                _ => {}
            }
        }
        row.set((bytes + read, escapes));
        if bytes > ROW_BYTES_MAX + 5 * escapes || bytes > ESCAPED_ROW_BYTES_MAX {
            return Err(io::Error::other(format!("the row is longer than {ROW_BYTES_MAX} bytes")));
        }
        Ok(read)
    }
}
