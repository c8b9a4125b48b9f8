//! Streams a compacted copy of a group's last checkpoint: for a snapshot, a shrink or a peer.
//!
//! The copy runs concurrently with the state thread: it reads one transaction while later entries
//! are applied. The environment cannot close meanwhile.

use std::fs::File;
use std::io::{self, BufReader, PipeReader, Read};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use disk::fault::OrFault;
use disk::pages::CompactCopy;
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
    pages: CompactCopy<BufReader<Pipe>>,
    header: Header,
    shared: Arc<Shared>,
    bytes_until_check: usize,
    environment: Environment,
    /// The size of the environment's file at the start, or when the reserve was last intact.
    admitted_file_bytes: u64,
    /// The free space that the copy must leave.
    pub(super) spare_bytes: u64,
}

/// LMDB copies only to a file descriptor, so a thread lets it write to a pipe.
struct Pipe {
    reader: PipeReader,
    writer: Option<JoinHandle<Result<(), Fault>>>,
}

impl Store {
    /// Starts to copy the last checkpoint. Blocks on the disk.
    pub fn copy(&self) -> Result<StateCopy, Fault> {
        let shared = Arc::clone(&self.shared);
        shared.health.check()?;
        let (environment, tables) = shared.gate.tables()?;
        let path = self.directory();
        environment.read_ahead()?;
        let admitted_file_bytes = environment.usage()?.file_bytes;

        // N2: no checkpoint may fall between reading the position and the start of the copy.
        let nothing_is_committed = shared.checkpointer.committing.lock();
        let position = system::read_position(&tables, &RoTxn::begin(&environment)?)?;
        let pipe = Pipe::start(self, environment.clone()).or_fault("start copy", path)?;
        let pages = CompactCopy::open(BufReader::with_capacity(1 << 18, pipe), path)?;
        drop(nothing_is_committed);

        let header = Header {
            cluster: shared.options.cluster,
            group: shared.options.group,
            last: position.last,
            membership: position.membership,
            raw_bytes: pages.file_bytes(),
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
    fn start(store: &Store, environment: Environment) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let thread = thread::Builder::new().name(format!("copy-{}", store.group()));
        let store = store.clone();
        let copy = move || {
            let mut writer = File::from(OwnedFd::from(writer));
            let copied = store.shared.options.flush.copy(&environment, &mut writer);
            copied.inspect_err(|fault| store.report_damage(fault))
        };
        Ok(Self { reader, writer: Some(thread.spawn(copy)?) })
    }
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.reader.read(buffer)?;
        if let Some(writer) = self.writer.take_if(|_| bytes == 0 && !buffer.is_empty()) {
            writer.join().expect("the copy thread does not panic")?;
        }
        Ok(bytes)
    }
}

impl Drop for Pipe {
    /// Drains the pipe, because LMDB has no call that stops a copy.
    fn drop(&mut self) {
        let _unwanted = io::copy(self, &mut io::sink());
    }
}
