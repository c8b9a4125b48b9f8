//! Streams a compacted copy of a group's last checkpoint: for a snapshot, a shrink or a peer.
//!
//! The copy runs concurrently with the state thread: it reads one transaction while later entries
//! are applied. The environment cannot close meanwhile.

use std::io::{self, Cursor, Read, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};

use disk::fault::OrFault;
use disk::{Environment, Fault};
use space::Work;

use super::{Shared, Store};
use crate::format::system;
use crate::overlay::RoTxn;
use crate::snapshot::Header;

/// How much is read between two measurements of the free disk space.
const CHECK_INTERVAL_BYTES: usize = 1 << 20;

/// The bytes of a compacted data file. Reading fails once the store is closed, or the disk is about
/// to fill up. Reading and dropping both block.
pub struct StateCopy {
    pages: Pipe,
    header: Header,
    shared: Arc<Shared>,
    bytes_until_check: usize,
    environment: Environment,
    /// The size of the environment's file at the start, or when the reserve was last intact.
    admitted_file_bytes: u64,
    /// The free space that the copy must leave.
    pub(super) spare_bytes: u64,
}

/// The bytes of a copy, which a thread writes while the previous ones are sent or compressed.
struct Pipe {
    /// Dropping this stops the thread.
    pieces: Option<Receiver<Vec<u8>>>,
    current: Cursor<Vec<u8>>,
    writer: Option<JoinHandle<Result<(), Fault>>>,
}

/// The thread's end of a [`Pipe`].
struct PipeWriter(SyncSender<Vec<u8>>);

impl Store {
    /// Starts to copy the last checkpoint. Blocks on the disk.
    pub fn copy(&self) -> Result<StateCopy, Fault> {
        let shared = Arc::clone(&self.shared);
        shared.health.check()?;
        let (environment, tables) = shared.gate.tables()?;
        let admitted_file_bytes = environment.usage()?.file_bytes;

        // N2: no checkpoint may fall between reading the position and the start of the copy.
        let nothing_is_committed = shared.checkpointer.committing.lock();
        let position = system::read_position(&tables, &RoTxn::begin(&environment)?)?;
        let (pages, raw_bytes) = Pipe::start(self, environment.clone())?;
        drop(nothing_is_committed);

        let header = Header {
            cluster: shared.options.cluster,
            group: shared.options.group,
            last: position.last,
            membership: position.membership,
            raw_bytes,
        };
        Ok(StateCopy {
            pages,
            header,
            spare_bytes: shared.options.thresholds.stops_at(Work::Copy),
            shared,
            bytes_until_check: 0,
            environment,
            admitted_file_bytes,
        })
    }
}

impl StateCopy {
    /// The copy's owner, position and length.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Whether only the spare space is left, or the state's own file is growing into the reserve.
    /// It cannot reuse the pages that the copy reads, and keeps its size when the copy ends.
    fn fills_disk(&mut self) -> Result<bool, Fault> {
        let thresholds = self.shared.options.thresholds;
        let file_bytes = self.environment.usage()?.file_bytes;
        let free_bytes = self.shared.free_bytes();
        if free_bytes >= thresholds.stops_at(Work::Write) {
            self.admitted_file_bytes = file_bytes;
        }
        let grown_bytes = file_bytes.saturating_sub(self.admitted_file_bytes);
        let takes_reserve = grown_bytes > thresholds.step_bytes();
        Ok(takes_reserve
            || free_bytes < self.spare_bytes.saturating_add(CHECK_INTERVAL_BYTES as u64))
    }
}

impl Read for StateCopy {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.shared.health.check()?;
        if self.bytes_until_check == 0 {
            if self.fills_disk()? {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.bytes_until_check = CHECK_INTERVAL_BYTES;
        }
        let bytes = self.pages.read(buffer)?;
        self.bytes_until_check = self.bytes_until_check.saturating_sub(bytes);
        Ok(bytes)
    }
}

impl Pipe {
    /// Returns the pipe and the length of the copy, once the copy has its transaction.
    fn start(store: &Store, environment: Environment) -> Result<(Self, u64), Fault> {
        let (writer, pieces) = mpsc::sync_channel(1);
        let (started, length) = mpsc::sync_channel(1);
        let own = store.clone();
        let copy = move || {
            let mut on_start = |bytes| started.send(bytes).expect("the caller waits for this");
            let flush = &own.shared.options.flush;
            let copied = flush.copy(&environment, &mut PipeWriter(writer), &mut on_start);
            copied.inspect_err(|fault| own.report_damage(fault))
        };

        let thread = thread::Builder::new().name(format!("copy-{}", store.group()));
        let writer = thread.spawn(copy).or_fault("start copy", store.directory())?;
        let mut pipe =
            Self { pieces: Some(pieces), current: Cursor::default(), writer: Some(writer) };
        match length.recv() {
            Ok(bytes) => Ok((pipe, bytes)),
            Err(_) => Err(pipe.join().expect_err("a copy that never starts has failed")),
        }
    }

    /// Waits for the thread, and returns its result the first time.
    fn join(&mut self) -> Result<(), Fault> {
        let Some(writer) = self.writer.take() else { return Ok(()) };
        writer.join().expect("the copy thread does not panic")
    }
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            match self.pieces.iter().flatten().find(|piece| !piece.is_empty()) {
                Some(piece) => self.current = Cursor::new(piece),
                None => self.join()?,
            }
        }
        self.current.read(buffer)
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.pieces = None;
        let _unwanted = self.join();
    }
}

impl Write for PipeWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(bytes.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
