//! The simulated disk of a node.
//!
//! The log is in memory and outlives the node: synced writes survive a crash, and unsynced
//! writes are lost. The states are real LMDB environments in a temporary directory. A power loss
//! keeps their last checkpoints, and garbles every page that the next one could have written.
//!
//! A disk can be slow, hang, fail at a chosen write, drop the log's last synced writes, fill up,
//! and be wiped or restored.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::GroupId;
use disk::fault::OrFault;
use disk::machine::Space;
use disk::{Environment, Fault};
use parking_lot::Mutex;
use raft::host::storage::{LogStore, Storage};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use state::LmdbFlush;
use state::flush::FailingFlush;
use wal::Store;
use wal::key::Key;
use wal::store::{Change, FailingStore, Failure, Table};

use crate::revocable_log::RevocableLog;

/// The file of a real log.
const LOG_FILE: &str = "data.mdb";

/// How often the log's queue is polled. A real writer thread is woken instead, so this adds up to
/// one interval to each sync.
const DRIVE_INTERVAL: Duration = Duration::from_millis(1);

/// The size of a disk, and its free space unless it is full.
const CAPACITY_BYTES: u64 = 1 << 40;

/// What LMDB reads and writes at a time.
const PAGE_BYTES: usize = 4096;

/// The content of a damaged state's file.
const DAMAGED_STATE: &[u8] = &[0xAB; 4 * PAGE_BYTES];

/// One node's disk. It survives restarts of the node.
#[derive(Clone, Default)]
pub struct SimDisk {
    inner: Arc<Mutex<DiskState>>,
}

/// A copy of a data directory; by default of an empty one.
#[derive(Default)]
pub struct Backup {
    log: RevocableLog,
    folders: Vec<PathBuf>,
    files: Vec<(PathBuf, Vec<u8>)>,
}

struct DiskState {
    log: RevocableLog,
    /// Performs the state writes of the node's current run.
    flush: Arc<dyn state::Flush>,
    machine: usize,
    boot: u64,
    sync: Duration,
    hung: Option<Volume>,
    breaks: Breaks,
    free_bytes: u64,
    /// The size of a disk whose free space follows the files of its node.
    capacity_bytes: Option<u64>,
}

/// A part of the data directory that may be on a device of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volume {
    /// The log of all groups.
    Log,
    /// The states.
    State,
    /// The state of one group.
    StateOf(GroupId),
}

/// The write failure that is injected into the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Breaks {
    Nothing,
    /// From the next start on, this batch of the log fails.
    Log(u64, Failure),
    /// From the next start on, this write of the states fails.
    State(u64, Failure),
    /// The injected failure has happened.
    Broke,
}

impl Default for DiskState {
    fn default() -> Self {
        Self {
            log: RevocableLog::default(),
            flush: Arc::new(LmdbFlush),
            machine: 0,
            boot: 0,
            sync: Duration::ZERO,
            hung: None,
            breaks: Breaks::Nothing,
            free_bytes: CAPACITY_BYTES,
            capacity_bytes: None,
        }
    }
}

impl SimDisk {
    /// Sets the machine that the disk is in.
    pub fn set_machine(&self, machine: usize) {
        self.inner.lock().machine = machine;
    }

    /// Sets how long a sync of the log takes.
    pub fn set_sync(&self, took: Duration) {
        self.inner.lock().sync = took;
    }

    /// Makes all writes to this volume wait. `None` lets them go on.
    pub fn set_hung(&self, volume: Option<Volume>) {
        self.inner.lock().hung = volume;
    }

    fn is_hung(&self, volume: Volume) -> bool {
        self.inner.lock().hung == Some(volume)
    }

    /// Makes log batch number `batch`, counted from 1, fail after the node's next start.
    pub fn break_log_at(&self, batch: u64, failure: Failure) {
        self.inner.lock().breaks = Breaks::Log(batch, failure);
    }

    /// Makes state write number `write`, counted from 1, fail after the node's next start.
    pub fn break_state_at(&self, write: u64, failure: Failure) {
        self.inner.lock().breaks = Breaks::State(write, failure);
    }

    /// Reports that the node exited with the error `why`. Returns whether the injected failure
    /// caused the exit. The failure happens only once.
    pub fn broke(&self, why: &str) -> bool {
        let mut inner = self.inner.lock();
        let meant = matches!(inner.breaks, Breaks::Log(..) | Breaks::State(..));
        let broke = meant && why.contains("injected failure");
        if broke {
            inner.breaks = Breaks::Broke;
        }
        broke
    }

    /// Cancels the injected failure. Returns whether it had already happened.
    pub fn repair(&self) -> bool {
        let mut inner = self.inner.lock();
        std::mem::replace(&mut inner.breaks, Breaks::Nothing) == Breaks::Broke
    }

    /// Drops up to this many of the log's last synced batches, and returns whether any was dropped.
    /// The node must be down.
    pub fn drop_batches(&self, batches: usize) -> bool {
        let log = self.inner.lock().log.clone();
        (0..batches).take_while(|_| log.drop_last_batch()).count() > 0
    }

    /// Drops the log's last synced batches, back to the one with this entry. Returns whether the
    /// entry is gone. The node must be down.
    pub fn drop_entry(&self, gid: GroupId, index: u64) -> bool {
        let log = self.inner.lock().log.clone();
        let is_gone = || matches!(log.get(Table::Log, &Key::entry(gid, index)), Ok(None));
        while !is_gone() && log.drop_last_batch() {}
        is_gone()
    }

    /// Marks the log of a crashed node as closed, so that its next votes wait for no other voter.
    pub fn hide_crash(&self) {
        let key = Key::system("clean");
        let record = wal::record::seal(&key, 0, |_empty| {});
        let marker = Change::Put { table: Table::System, key, record };
        self.inner.lock().log.apply(&[marker]).expect("a store in memory cannot fail");
    }

    /// Sets the free space. `None` restores the default.
    pub fn set_free_bytes(&self, bytes: Option<u64>) {
        self.inner.lock().free_bytes = bytes.unwrap_or(CAPACITY_BYTES);
    }

    /// Makes the disk so small that the node's own files and log can fill it.
    pub fn set_capacity(&self, bytes: u64) {
        self.inner.lock().capacity_bytes = Some(bytes);
    }

    /// Copies the directory `data`, whose node is down.
    pub fn back_up(&self, data: &Path) -> io::Result<Backup> {
        let mut backup = Backup { log: self.inner.lock().log.copy(), ..Backup::default() };
        let mut paths = list(data)?;
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(list(&path)?);
                backup.folders.push(path);
            } else {
                let bytes = fs::read(&path)?;
                backup.files.push((path, bytes));
            }
        }
        Ok(backup)
    }

    /// Replaces the directory `data` and the log with a copy.
    pub fn restore(&self, data: &Path, backup: &Backup) -> io::Result<()> {
        self.inner.lock().log = backup.log.copy();
        fs::remove_dir_all(data)?;
        backup.folders.iter().try_for_each(fs::create_dir_all)?;
        backup.files.iter().try_for_each(|(path, bytes)| fs::write(path, bytes))
    }

    /// Simulates a power loss for the node in `data`, which must be down. The log has already lost
    /// its unsynced writes in the crash.
    pub fn lose_power(&self, data: &Path, seed: u64) -> io::Result<()> {
        self.inner.lock().boot += 1;
        let mut rng = SmallRng::seed_from_u64(seed);
        let groups = data.join("state");
        if !groups.is_dir() {
            return Ok(());
        }
        for group in list(&groups)? {
            let state = group.join("data.mdb");
            if is_durable(&group) && state.is_file() {
                tear_next_checkpoint(&state, &mut rng)?;
            } else {
                tear(&state, &mut rng)?;
            }
            for file in list(&group.join("incoming"))? {
                tear(&file, &mut rng)?;
            }
        }
        Ok(())
    }
}

/// Garbles the data file in a group's folder, and deletes its snapshots.
pub fn damage_state(group: &Path) -> io::Result<()> {
    let mut snapshots = list(group)?;
    snapshots.retain(|path| path.extension().is_some_and(|extension| extension == "gz"));
    snapshots.iter().try_for_each(fs::remove_file)?;
    fs::write(group.join("data.mdb"), DAMAGED_STATE)
}

/// Returns the sorted paths in a directory.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if !directory.is_dir() {
        return Ok(Vec::new());
    }
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        paths.push(entry?.path());
    }
    paths.sort();
    Ok(paths)
}

/// Returns the size of a file, or of all files below a directory.
fn size_of_tree(path: &Path) -> io::Result<u64> {
    if path.is_dir() {
        return list(path)?.iter().map(|child| size_of_tree(child)).sum();
    }
    Ok(fs::metadata(path)?.len())
}

/// Whether all commits of a state count as synced.
fn is_durable(group: &Path) -> bool {
    let marker = disk::sealed::read(&group.join("marker")).ok().flatten();
    let marker = marker.and_then(|text| serde_json::from_slice::<serde_json::Value>(&text).ok());
    marker.is_some_and(|marker| marker.get("clean") == Some(&serde_json::Value::Bool(true)))
}

/// Writes garbage over the free pages of a data file, and behind its end.
fn tear_next_checkpoint(path: &Path, rng: &mut SmallRng) -> io::Result<()> {
    // A state that awaits its repair takes no checkpoints.
    if fs::read(path)? == DAMAGED_STATE {
        return Ok(());
    }

    let file = fs::File::options().write(true).open(path)?;
    let garbage = [rng.random(); PAGE_BYTES];
    for offset in disk::pages::free_offsets(path)? {
        file.write_all_at(&garbage, offset)?;
    }
    file.write_all_at(&garbage, file.metadata()?.len())
}

/// Writes garbage over half of a file's pages.
fn tear(path: &Path, rng: &mut SmallRng) -> io::Result<()> {
    if !path.is_file() {
        return Ok(());
    }
    let mut bytes = fs::read(path)?;
    for page in bytes.chunks_mut(PAGE_BYTES) {
        if rng.random() {
            page.fill(rng.random());
        }
    }
    fs::write(path, bytes)
}

impl Storage for SimDisk {
    fn open_log(&self, directory: &Path, _: usize) -> Result<LogStore, wal::OpenError> {
        // A node that finds its identity but no log file concludes that it was wiped.
        std::fs::create_dir_all(directory).or_fault("make log directory", directory)?;
        let file = directory.join(LOG_FILE);
        std::fs::write(&file, "in memory").or_fault("write log file", &file)?;
        let mut inner = self.inner.lock();
        inner.flush = match inner.breaks {
            // All groups of the node count together.
            Breaks::State(write, failure) => {
                Arc::new(FailingFlush::new(LmdbFlush, write, failure == Failure::Kept))
            }
            Breaks::Nothing | Breaks::Log(..) | Breaks::Broke => Arc::new(LmdbFlush),
        };
        inner.log.checkpoint();
        let log = Arc::new(inner.log.clone());
        Ok(match inner.breaks {
            Breaks::Log(batch, failure) => Arc::new(FailingStore::new(log, batch, failure)),
            Breaks::Nothing | Breaks::State(..) | Breaks::Broke => log,
        })
    }

    fn flush(&self) -> Arc<dyn state::Flush> {
        let flush = Arc::clone(&self.inner.lock().flush);
        Arc::new(HangingFlush { flush, disk: self.clone(), group: OnceLock::new() })
    }

    fn boot_id(&self) -> Result<String, Fault> {
        let inner = self.inner.lock();
        Ok(format!("machine {}, boot {}", inner.machine, inner.boot))
    }

    fn space(&self, data: &Path) -> Result<Space, Fault> {
        let inner = self.inner.lock();
        let Some(total_bytes) = inner.capacity_bytes else {
            return Ok(Space { total_bytes: CAPACITY_BYTES, free_bytes: inner.free_bytes });
        };
        let log_bytes = inner.log.usage()?.file_bytes;
        let used_bytes = log_bytes + size_of_tree(data).or_fault("measure files", data)?;
        Ok(Space { total_bytes, free_bytes: total_bytes.saturating_sub(used_bytes) })
    }

    fn log_driver(&self) -> wal::Driver {
        wal::Driver::Inline
    }

    fn state_driver(&self) -> state::Driver {
        state::Driver::Inline
    }

    fn log_opened(&self, log: &wal::Wal) {
        let (disk, log) = (self.clone(), log.clone());
        tokio::spawn(async move {
            loop {
                let sync = disk.inner.lock().sync;
                tokio::time::sleep(sync.max(DRIVE_INTERVAL)).await;
                if !disk.is_hung(Volume::Log) {
                    let _worked = log.drive();
                }
            }
        });
    }
}

/// Holds up a state's writes while its volume hangs.
struct HangingFlush {
    flush: Arc<dyn state::Flush>,
    disk: SimDisk,
    /// Known once the state is opened, because a state's folder is named after its group.
    group: OnceLock<Option<GroupId>>,
}

impl state::Flush for HangingFlush {
    fn commit(&self, txn: state::flush::RwTxn<'_>, path: &Path) -> Result<(), Fault> {
        self.flush.commit(txn, path)
    }

    fn sync(&self, environment: &Environment) -> Result<(), Fault> {
        self.group
            .get_or_init(|| environment.path().file_name()?.to_str()?.parse().ok().map(GroupId));
        self.flush.sync(environment)
    }

    fn copy(
        &self,
        environment: &Environment,
        to: &mut dyn io::Write,
        on_start: &mut dyn FnMut(u64),
    ) -> Result<(), Fault> {
        self.flush.copy(environment, to, on_start)
    }

    fn would_block(&self) -> bool {
        let group = self.group.get().copied().flatten();
        self.disk.is_hung(Volume::State)
            || group.is_some_and(|group| self.disk.is_hung(Volume::StateOf(group)))
    }
}
