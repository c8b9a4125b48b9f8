//! Encodes one group's share of a backup from a state view, frame by frame.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use api::backup::{LAST_FRAME, frame};
use disk::Fault;
use state::{Store, View};

use super::export::CheckedExport;

/// A read stops adding frames once it has this many bytes.
pub(super) const READ_BYTES: usize = 1 << 20;

/// A report of damage restarts the node, so the client first gets this long to learn the cause.
const REPORT_DELAY: Duration = Duration::from_millis(500);

const DAMAGE_ADVICE: &str =
    "this replica is damaged, and its node stops to repair it; try again afterwards";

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
        self.encode().map_err(|error| match error.downcast::<Fault>() {
            Ok(fault) if fault.is_corruption() => {
                let why = format!("{}; {DAMAGE_ADVICE}", fault.without_advice());
                tokio::spawn(report_damage(store.clone(), fault));
                why
            }
            Ok(fault) => fault.to_string(),
            Err(other) => other.to_string(),
        })
    }
}

async fn report_damage(store: Store, fault: Box<Fault>) {
    sleep(REPORT_DELAY).await;
    let _unless_stopping = disk::blocking::run(move || store.report_damage(&fault)).await;
}

/// Produces the frames of a backup.
pub(super) struct BackupEncoder {
    pub(super) view: View,
    pub(super) export: CheckedExport,
}

impl Encoder for BackupEncoder {
    fn encode(&mut self) -> Fallible<Chunk> {
        let mut frames = Vec::new();
        loop {
            let Some(part) = self.export.next_part(&self.view)? else {
                frames.extend(LAST_FRAME);
                return Ok(Chunk { frames: frames.into(), is_last: true });
            };
            frames.extend_from_slice(&frame(&part));
            // Only the final parts are cheap. Any other has read many rows, even if it kept none.
            if part.end.is_none() || frames.len() >= READ_BYTES {
                return Ok(Chunk { frames: frames.into(), is_last: false });
            }
        }
    }
}
