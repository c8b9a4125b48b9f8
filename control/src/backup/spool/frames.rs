//! Encodes one group's share of a backup from a state view, frame by frame.

use bytes::Bytes;

use api::backup::{LAST_FRAME, fits_format_1, frame};
use state::View;
use state::data::backup::{BackupExport, Selection};

use crate::backup::NEEDS_FORMAT_2;

/// A read stops adding frames once it has this many bytes.
pub(super) const READ_BYTES: usize = 1 << 20;

/// Whole frames, as one read returns them.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunk {
    pub(super) frames: Bytes,
    /// Whether these frames end the spool.
    pub(super) is_last: bool,
}

/// Produces the frames of a spool in order. It keeps its view open.
pub(super) trait Encoder: Send {
    /// Encodes the next frames, of which there may be none yet. Blocks on the disk.
    fn next_chunk(&mut self) -> Result<Chunk, String>;
}

/// Produces the frames of a backup.
pub(super) struct BackupEncoder {
    view: View,
    export: BackupExport,
    /// Whether the backup has format 2. If not, a part that needs that format is an error.
    extended: bool,
}

impl BackupEncoder {
    pub(super) fn new(view: View, selection: Selection, extended: bool) -> Self {
        Self { export: BackupExport::new(&view, selection), view, extended }
    }
}

impl Encoder for BackupEncoder {
    fn next_chunk(&mut self) -> Result<Chunk, String> {
        let mut frames = Vec::new();
        loop {
            let next = self.export.next_part(&self.view).map_err(|fault| fault.to_string())?;
            let Some(part) = next else {
                frames.extend(LAST_FRAME);
                return Ok(Chunk { frames: frames.into(), is_last: true });
            };
            if !self.extended && !fits_format_1(&part) {
                return Err(NEEDS_FORMAT_2.to_owned());
            }
            frames.extend_from_slice(&frame(&part));
            // Only the final parts are cheap. Any other has read many rows, even if it kept none.
            if part.end.is_none() || frames.len() >= READ_BYTES {
                return Ok(Chunk { frames: frames.into(), is_last: false });
            }
        }
    }
}
