//! Encodes one group's share of a backup from a state view, frame by frame.

use std::error::Error;

use bytes::Bytes;

use api::backup::{LAST_FRAME, fits_format_1, frame};
use state::data::backup::{BackupExport, Selection};
use state::{Store, View};

use crate::backup::NEEDS_FORMAT_2;

/// A read stops adding frames once it has this many bytes.
pub(super) const READ_BYTES: usize = 1 << 20;

pub(super) type Fallible<T> = Result<T, Box<dyn Error>>;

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
    fn encode(&mut self) -> Fallible<Chunk>;

    /// Does the same, and reports damage to the view's `store`. Every later backup would meet it.
    fn next_chunk(&mut self, store: &Store) -> Result<Chunk, String> {
        self.encode().map_err(|error| {
            if let Some(fault) = error.downcast_ref() {
                store.report_damage(fault);
            }
            error.to_string()
        })
    }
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
    fn encode(&mut self) -> Fallible<Chunk> {
        let mut frames = Vec::new();
        loop {
            let Some(part) = self.export.next_part(&self.view)? else {
                frames.extend(LAST_FRAME);
                return Ok(Chunk { frames: frames.into(), is_last: true });
            };
            if !self.extended && !fits_format_1(&part) {
                return Err(NEEDS_FORMAT_2.into());
            }
            frames.extend_from_slice(&frame(&part));
            // Only the final parts are cheap. Any other has read many rows, even if it kept none.
            if part.end.is_none() || frames.len() >= READ_BYTES {
                return Ok(Chunk { frames: frames.into(), is_last: false });
            }
        }
    }
}
