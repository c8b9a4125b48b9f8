//! A spool without a file, for a disk that has no space for one. Each read encodes the next frames
//! from the view, which therefore stays open for as long as the client takes.

use std::sync::Arc;

use parking_lot::Mutex;

use node::Node;
use space::Work;
use state::Store;

use super::frames::{Chunk, Encoder};

pub(super) struct DirectSpool {
    store: Store,
    /// The file that the view reads.
    data_file: Option<u64>,
    /// The size of the state's file when the view was opened.
    initial_file_bytes: u64,
    /// Locked only on the blocking pool, for the duration of a read.
    cursor: Arc<Mutex<Cursor>>,
}

struct Cursor {
    /// `None` after the last frame or an error, which closes the view.
    encoder: Option<Box<dyn Encoder>>,
    /// The last result and its offset. The client repeats its read if the response was lost.
    last: Result<Chunk, String>,
    offset: u64,
}

impl DirectSpool {
    pub(super) fn new(node: &Node, store: Store, encoder: Box<dyn Encoder>) -> Self {
        let cursor = Cursor { encoder: Some(encoder), last: Ok(Chunk::default()), offset: 0 };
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
                self.last = encoder.next_chunk(store);
                self.offset = end;
                self.encoder.take_if(|_| self.last.as_ref().map_or(true, |chunk| chunk.is_last));
                self.last.clone()
            }
            _ if offset >= end => Ok(Chunk::default()),
            _ if offset == self.offset => Ok(last),
            _ => {
                Err("the node is low on disk space, so it can repeat only the last read".to_owned())
            }
        }
    }
}
