//! A spool without a file. Each read encodes the next frames from the view, which therefore stays
//! open for as long as the client takes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use node::Node;
use space::Work;
use state::Store;

use super::frames::{Chunk, Encoder};

/// A client is slow if it keeps the view open this many times as long as the encoding takes, and
/// for [`SLOW_GRACE`] more.
const SLOW_FACTOR: u32 = 4;
const SLOW_GRACE: Duration = Duration::from_secs(1);

pub(super) struct DirectSpool {
    pub(super) store: Store,
    /// The file that the view reads.
    data_file: Option<u64>,
    /// The size of the state's file when the view was opened.
    initial_file_bytes: u64,
    /// Locked for the duration of a read, so only the blocking pool may wait for it.
    cursor: Arc<Mutex<Cursor>>,
}

struct Cursor {
    /// `None` after the last frame or an error, which closes the view, and once a file has it.
    encoder: Option<Box<dyn Encoder>>,
    /// The last result and its offset. The client repeats its read if the response was lost.
    last: Result<Chunk, String>,
    offset: u64,
    /// When the client counts as slow, unless more is encoded by then.
    slow_at: Instant,
}

impl DirectSpool {
    pub(super) fn new(node: &Node, store: Store, encoder: Box<dyn Encoder>) -> Self {
        let cursor = Cursor {
            encoder: Some(encoder),
            last: Ok(Chunk::default()),
            offset: 0,
            slow_at: Instant::now() + SLOW_GRACE,
        };
        let initial_file_bytes = file_bytes(node, &store);
        Self {
            data_file: store.data_file(),
            store,
            initial_file_bytes,
            cursor: Arc::new(Mutex::new(cursor)),
        }
    }

    /// Reads the frames from `offset`, which must not precede that of the last read.
    pub(super) async fn read(&self, offset: u64) -> Result<Chunk, String> {
        let cursor = Arc::clone(&self.cursor);
        let store = self.store.clone();
        let read = disk::blocking::run(move || cursor.lock().read(&store, offset)).await;
        read.map_err(|panic| panic.to_string())?
    }

    /// Whether the view is still open, and a file would let it close much sooner.
    pub(super) fn has_slow_client(&self) -> bool {
        let cursor = self.cursor.try_lock();
        cursor.is_some_and(|cursor| cursor.encoder.is_some() && Instant::now() > cursor.slow_at)
    }

    /// Gives up the view, and returns the offset of its next frame. The last read can be repeated.
    pub(super) async fn take_encoder(&self) -> io::Result<Option<(Box<dyn Encoder>, u64)>> {
        let cursor = Arc::clone(&self.cursor);
        let taken = disk::blocking::run(move || {
            let mut cursor = cursor.lock();
            let end = cursor.offset + cursor.last.as_ref().ok()?.frames.len() as u64;
            Some((cursor.encoder.take()?, end))
        });
        Ok(taken.await?)
    }

    /// Returns why the view must be closed, if it must. Its pages cannot be reused, so the state's
    /// file grows with every change. That may take half of the space that is left for `work`.
    pub(super) fn reason_to_cancel(&self, node: &Node, work: Work) -> Option<&'static str> {
        let Some(data_file) = self.store.data_file() else { return Some("the replica was closed") };
        if Some(data_file) != self.data_file {
            let is_low = !node.space.allows(Work::Background);
            return is_low.then_some("it holds a replaced data file, whose space the disk needs");
        }

        let grown_bytes = file_bytes(node, &self.store).saturating_sub(self.initial_file_bytes);
        let left_bytes = node.space.spare_bytes(work).unwrap_or(0);
        (grown_bytes > left_bytes).then_some("the changes since its start fill the disk")
    }
}

fn file_bytes(node: &Node, store: &Store) -> u64 {
    node.space.usage().states.get(&store.group()).map_or(0, |state| state.file_bytes)
}

impl Cursor {
    fn read(&mut self, store: &Store, offset: u64) -> Result<Chunk, String> {
        let last = self.last.clone()?;
        let end = self.offset + last.frames.len() as u64;
        match &mut self.encoder {
            Some(encoder) if offset == end => {
                let started = Instant::now();
                self.last = encoder.next_chunk(store);
                self.slow_at += SLOW_FACTOR * started.elapsed();
                self.offset = end;
                self.encoder.take_if(|_| self.last.as_ref().map_or(true, |chunk| chunk.is_last));
                self.last.clone()
            }
            _ if offset >= end => Ok(Chunk::default()),
            _ if offset == self.offset => Ok(last),
            _ => Err("the spool has no file, so it can repeat only the last read".to_owned()),
        }
    }
}
