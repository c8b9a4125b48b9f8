//! Keeps the old rows of an undo in an anonymous temporary file, while their TTLs run on.

use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tempfile::SpooledTempFile;

use crate::entry::millis;

/// A spool of up to this size needs no file.
const MEMORY_BYTES_MAX: usize = 8 << 20;

/// Stands for the length of a missing value, and for the deadline of a row without a TTL.
const NONE: u64 = u64::MAX;

/// The state of a key before the chosen revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OldRow {
    pub(super) key: Bytes,
    /// `None` if the key did not exist.
    pub(super) value: Option<Bytes>,
    /// The time that the row has left.
    pub(super) ttl: Option<Duration>,
}

/// A sequence of `key length:8 | value length:8 | deadline:8 | key | value`.
pub(super) struct RowSpool {
    file: BufWriter<SpooledTempFile>,
    bytes: u64,
    /// Deadlines are milliseconds since this instant.
    start: Instant,
}

impl RowSpool {
    pub(super) fn new() -> Self {
        let file = BufWriter::new(SpooledTempFile::new(MEMORY_BYTES_MAX));
        Self { file, bytes: 0, start: Instant::now() }
    }

    /// Appends a row, and returns its offset. All rows must be pushed before one is read.
    pub(super) fn push(&mut self, row: &OldRow) -> io::Result<u64> {
        let value_length = row.value.as_ref().map_or(NONE, |value| value.len() as u64);
        let deadline = row.ttl.map_or(NONE, |ttl| millis(self.start.elapsed() + ttl));
        let header = [row.key.len() as u64, value_length, deadline].map(u64::to_be_bytes);

        let offset = self.bytes;
        for field in [header.as_flattened(), &row.key, row.value.as_deref().unwrap_or_default()] {
            self.file.write_all(field)?;
            self.bytes += field.len() as u64;
        }
        Ok(offset)
    }

    pub(super) fn read(&mut self, offset: u64) -> io::Result<OldRow> {
        self.file.seek(SeekFrom::Start(offset))?;
        read_row(self.file.get_mut(), self.start)
    }
}

fn read_row(file: &mut impl Read, start: Instant) -> io::Result<OldRow> {
    let mut header = [[0_u8; 8]; 3];
    file.read_exact(header.as_flattened_mut())?;
    let [key_length, value_length, deadline] = header.map(u64::from_be_bytes);
    let key = read_bytes(file, key_length)?;
    let value = (value_length != NONE).then(|| read_bytes(file, value_length)).transpose()?;
    let deadline = (deadline != NONE).then_some(Duration::from_millis(deadline));
    let ttl = deadline.map(|deadline| deadline.saturating_sub(start.elapsed()));
    Ok(OldRow { key, value, ttl })
}

fn read_bytes(file: &mut impl Read, length: u64) -> io::Result<Bytes> {
    let mut bytes = vec![0_u8; usize::try_from(length).map_err(io::Error::other)?];
    file.read_exact(&mut bytes)?;
    Ok(bytes.into())
}
