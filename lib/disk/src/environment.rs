//! Opens, sizes, syncs and copies LMDB environments.

mod replacement;
mod tools;

use std::fs;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use heed::{Env, EnvFlags, EnvOpenOptions, RoTxn, WithoutTls};

use crate::device::DeviceFile;
use crate::fault::{Fault, OrFault};
use crate::pages::{self, DamagedTable, Summary, Sweep, TableCheck};
use crate::{file, preload, read};

pub use replacement::Replacement;
pub use tools::is_held_by_tool;

/// The name LMDB gives its data file.
pub const DATA_FILE: &str = "data.mdb";

/// The name LMDB gives its lock file.
pub const LOCK_FILE: &str = "lock.mdb";

/// The folder for temporary copies, beside those files. Nothing in it outlasts its process.
pub const SCRATCH_FOLDER: &str = "scratch";

/// A map that is opened for writing has at least `map_bytes` divided by this free.
const HEADROOM_DIVISOR: usize = 4;

/// The largest page size of any supported machine. A map's size must be a multiple of it.
const PAGE_BYTES_MAX: usize = 64 << 10;

/// How much of a copy is written at a time.
const COPY_BUFFER_BYTES: usize = 1 << 20;

/// An open LMDB environment. Clones share it.
#[derive(Clone, Debug)]
pub struct Environment {
    heed: Env<WithoutTls>,
    path: PathBuf,
    is_interrupted: Arc<AtomicBool>,
}

/// The size of a data file, and how much of it holds data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileUsage {
    /// The length of the file.
    pub file_bytes: u64,
    /// The size of the pages that hold data.
    pub used_bytes: u64,
}

impl FileUsage {
    /// The size of the free pages, which LMDB reuses before it extends the file.
    pub fn reusable_bytes(self) -> u64 {
        self.file_bytes.saturating_sub(self.used_bytes)
    }
}

/// Options for opening an [`Environment`].
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size of the memory map. This reserves address space only: the file grows as it fills.
    /// A writable environment gets a larger map if needed to leave a quarter of this size free.
    pub map_bytes: usize,
    /// The maximum number of named databases.
    pub databases: u32,
    /// The maximum number of concurrent read transactions, over all threads and processes.
    pub readers: u32,
    /// When commits reach the disk.
    pub sync: Sync,
}

impl Options {
    /// Returns the map size for the file at `data`. A full environment must be writable after a
    /// restart, because deleting needs free pages too.
    fn map_bytes_over(&self, data: &Path) -> Result<usize, Fault> {
        if self.sync == Sync::ReadOnly {
            return Ok(self.map_bytes);
        }
        let file_bytes = match fs::metadata(data) {
            Ok(file) => usize::try_from(file.len()).expect("the file was mapped before"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(Fault::io("stat data file", data, error)),
        };
        let with_headroom = file_bytes + self.map_bytes / HEADROOM_DIVISOR;
        Ok(self.map_bytes.max(with_headroom.next_multiple_of(PAGE_BYTES_MAX)))
    }
}

/// When commits reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sync {
    /// Before `commit` returns.
    EveryCommit,
    /// Before `commit` returns. This is for a state, whose reads are random.
    Checkpoints,
    /// When the kernel writes them back, or on [`Environment::sync`]. Until then, a commit
    /// survives a crash of the process, but not of the machine.
    OnRequest,
    /// Never: the environment is read-only.
    ReadOnly,
}

impl Environment {
    /// Opens the environment in the directory `path`, which is created if missing.
    ///
    /// The pages are checked first, which reads the whole file. Another process may be writing to
    /// a read-only environment, so that is checked after mapping, but before the first lookup.
    pub fn open(path: &Path, options: &Options) -> Result<Self, Fault> {
        let environment = if options.sync == Sync::ReadOnly {
            // LMDB must not map a file that is not a valid data file.
            pages::check_start(&path.join(DATA_FILE))?;
            Self::map(path, options)?
        } else {
            Self::open_unchecked(path, options)?
        };
        environment.check_cached_pages()?;
        Ok(environment)
    }

    /// Opens an environment that has no other writer, and checks only the list of its tables. The
    /// caller may open those, but must then [check them](Self::check_tables) before anything else.
    pub fn open_unchecked(path: &Path, options: &Options) -> Result<Self, Fault> {
        if options.sync != Sync::ReadOnly {
            pages::complete_commit(path)?;
        }
        pages::check_list_of_tables(&path.join(DATA_FILE))?;

        // LMDB maps its lock file too, and initializes a new one.
        let lock = path.join(LOCK_FILE);
        if find_bad_sector(&lock, u64::MAX).is_some() {
            file::remove_if_present(&lock)?;
        }
        Self::map(path, options)
    }

    /// Opens an environment whose pages the caller knows to be checked.
    pub fn open_checked(path: &Path, options: &Options) -> Result<Self, Fault> {
        if options.sync != Sync::ReadOnly {
            pages::complete_commit(path)?;
        }
        Self::map(path, options)
    }

    /// Never uses `WRITEMAP`, so that a stray write to memory cannot reach the file.
    fn map(path: &Path, options: &Options) -> Result<Self, Fault> {
        // LMDB would report a bad sector in the meta pages like a failed write.
        let data = path.join(DATA_FILE);
        if let Some(damage) = find_bad_sector(&data, 2 * platform::machine::page_bytes() as u64) {
            return Err(damage);
        }

        let map_bytes = options.map_bytes_over(&data)?;
        let mut open = EnvOpenOptions::new().read_txn_without_tls();
        open.map_size(map_bytes).max_dbs(options.databases).max_readers(options.readers);
        let flags = match options.sync {
            Sync::EveryCommit => EnvFlags::empty(),
            // Access is random. With more data than memory, read-ahead would load 128 KiB for
            // each page of 4 KiB, and evict as much. Scans use `ReadAhead` instead.
            Sync::Checkpoints => EnvFlags::NO_READ_AHEAD,
            Sync::OnRequest => EnvFlags::NO_SYNC | EnvFlags::NO_READ_AHEAD,
            Sync::ReadOnly => EnvFlags::READ_ONLY,
        };

        if options.sync != Sync::ReadOnly {
            fs::create_dir_all(path).or_fault("create directory", path)?;
        }

        #[expect(unsafe_code, reason = "heed marks this unsafe because LMDB maps the file")]
        // SAFETY: `flags` holds none of the flags that let transactions race
        // (no NO_LOCK) or write through the map (no WRITE_MAP).
        let open = unsafe { open.flags(flags) };
        #[expect(unsafe_code, reason = "heed marks this unsafe because LMDB maps the file")]
        // SAFETY: nothing else truncates or writes the file while it is mapped:
        // the data directory is held by a `DirectoryLock`, and a data file is
        // replaced only by a rename, which leaves the mapped one as it is.
        let heed = unsafe { open.open(path) }.or_fault(crate::fault::OPEN_ENVIRONMENT, path)?;
        Ok(Self { heed, path: path.to_owned(), is_interrupted: Arc::default() })
    }

    /// Returns the underlying heed environment, for transactions and databases.
    pub fn heed(&self) -> &Env<WithoutTls> {
        &self.heed
    }

    /// Returns the environment's directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Makes everything committed so far survive a crash of the machine.
    pub fn sync(&self) -> Result<(), Fault> {
        self.heed.force_sync().or_fault("sync environment", &self.path)
    }

    /// Frees the pages that a failed transaction has left at the end of the file.
    pub fn trim(&self) -> Result<(), Fault> {
        let _no_other_writer = self.heed.write_txn().or_fault("begin write", &self.path)?;
        let pages = self.heed.info().last_page_number as u64 + 1;
        let committed_bytes = pages * u64::from(self.heed.stat().page_size);

        let file = self.data_file()?;
        if file.metadata().or_fault("stat data file", &self.path)?.len() > committed_bytes {
            file.set_len(committed_bytes).or_fault("trim data file", &self.path)?;
        }
        Ok(())
    }

    /// Writes a compacted copy of the last commit to `to`. Calls `on_start` with the copy's length
    /// once it is decided which commit that is. Like any read transaction, the copy keeps freed
    /// pages from being reused until it ends.
    pub fn copy_to(&self, to: &mut dyn Write, on_start: &mut dyn FnMut(u64)) -> Result<(), Fault> {
        let file = self.data_file()?;
        let path = self.path.join(DATA_FILE);
        let begin = || self.begin_read();
        let mut to = BufWriter::with_capacity(COPY_BUFFER_BYTES, to);
        preload::during(&path, || pages::copy_pinned(&file, &path, begin, on_start, &mut to))
    }

    /// Checks the pages of the last commit, and that the device has them, concurrently with
    /// writers. Like any read transaction, the check keeps freed pages from being reused meanwhile.
    pub fn check_pages(&self) -> Result<Summary, Fault> {
        let sweep = Sweep::whole(&self.path.join(DATA_FILE))?;
        let (_, summary) = self.check_tables(Some(&sweep), || self.begin_read(), |_, _| Ok(()))?;
        Ok(summary)
    }

    /// Like [`Self::check_pages`], but trusts the page cache.
    pub fn check_cached_pages(&self) -> Result<Summary, Fault> {
        let (_, summary) = self.check_tables(None, || self.begin_read(), |_, _| Ok(()))?;
        Ok(summary)
    }

    /// Checks the pages of the last commit, and lets `read` verify rows in the same pass. With a
    /// `sweep` of the data file, it also checks that the device has the pages.
    ///
    /// `begin` opens a read transaction, and returns it with its id. It is returned still open.
    pub fn check_tables<T>(
        &self,
        sweep: Option<&Sweep>,
        begin: impl Fn() -> Result<(T, u64), Fault>,
        read: impl FnOnce(&mut T, &mut TableCheck<'_>) -> Result<(), DamagedTable>,
    ) -> Result<(T, Summary), Fault> {
        let file = self.data_file()?;
        let path = self.path.join(DATA_FILE);
        let check = || pages::check_pinned(&file, &path, sweep, &self.is_interrupted, begin, read);
        preload::during(&path, check)
    }

    /// Makes running and later checks fail, so that a long one does not keep the environment open.
    pub fn interrupt_checks(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
    }

    /// Opens a read transaction, and returns it with its id.
    pub fn begin_read(&self) -> Result<(RoTxn<'_, WithoutTls>, u64), Fault> {
        let txn = self.heed.read_txn().or_fault("begin read", &self.path)?;
        let id = txn.id() as u64;
        Ok((txn, id))
    }

    /// Opens the file that is mapped. Its path may name a replacement by now.
    pub(crate) fn data_file(&self) -> Result<fs::File, Fault> {
        self.heed.try_clone_inner_file().or_fault("open data file", &self.path)
    }

    /// Returns the size of the pages that hold data, excluding free pages.
    pub fn used_bytes(&self) -> Result<u64, Fault> {
        self.heed.non_free_pages_size().or_fault("get environment size", &self.path)
    }

    /// Returns the size of the data file and of its data.
    pub fn usage(&self) -> Result<FileUsage, Fault> {
        let file_bytes = self.heed.real_disk_size().or_fault("stat data file", &self.path)?;
        Ok(FileUsage { file_bytes, used_bytes: self.used_bytes()? })
    }

    /// Whether `other` is a clone of this environment.
    pub fn is_same(&self, other: &Self) -> bool {
        std::ptr::eq(self.heed.path(), other.heed.path())
    }

    /// Closes the environment, waiting until every clone and transaction is dropped.
    /// Returns whether that happened within `timeout`.
    #[must_use]
    pub fn close(self, timeout: Duration) -> bool {
        self.heed.prepare_for_closing().wait_timeout(timeout)
    }
}

/// Reads the first `bytes` of a file, and returns the fault if they have a bad sector.
fn find_bad_sector(path: &Path, bytes: u64) -> Option<Fault> {
    let cached = fs::File::open(path).and_then(|file| skip(file, bytes));
    let read = read::or_from_device(cached, || skip(DeviceFile::open(path)?, bytes));
    read.or_fault("read file", path).err().filter(Fault::is_corruption)
}

fn skip(file: impl Read, bytes: u64) -> io::Result<u64> {
    io::copy(&mut file.take(bytes), &mut io::sink())
}

#[cfg(test)]
mod tests {
    use heed::types::Bytes;

    use super::*;

    fn options(sync: Sync) -> Options {
        Options { map_bytes: 1 << 20, databases: 1, readers: 8, sync }
    }

    #[test]
    fn a_copy_holds_the_last_commit_and_opens_on_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let source = dir.path().join("source");
        let environment = Environment::open(&source, &options(Sync::OnRequest)).unwrap();
        let mut txn = environment.heed().write_txn().unwrap();
        let table =
            environment.heed().create_database::<Bytes, Bytes>(&mut txn, Some("t")).unwrap();
        table.put(&mut txn, b"key", b"value").unwrap();
        txn.commit().unwrap();

        let copy = dir.path().join("copy");
        fs::create_dir(&copy).unwrap();
        let mut file = fs::File::create(copy.join(DATA_FILE)).unwrap();
        environment.copy_to(&mut file, &mut |_| {}).unwrap();
        assert!(environment.close(Duration::from_secs(1)));

        let copied = Environment::open(&copy, &options(Sync::ReadOnly)).unwrap();
        let txn = copied.heed().read_txn().unwrap();
        let table = copied.heed().open_database::<Bytes, Bytes>(&txn, Some("t")).unwrap().unwrap();
        assert_eq!(table.get(&txn, b"key").unwrap(), Some(b"value".as_slice()));
    }

    #[test]
    fn an_interrupted_check_ends_without_reporting_damage() {
        let dir = tempfile::tempdir().unwrap();
        let environment = Environment::open(dir.path(), &options(Sync::OnRequest)).unwrap();
        let mut txn = environment.heed().write_txn().unwrap();
        let table =
            environment.heed().create_database::<Bytes, Bytes>(&mut txn, Some("t")).unwrap();
        table.put(&mut txn, b"key", b"value").unwrap();
        txn.commit().unwrap();

        let interrupt = |_: &mut _, _: &mut TableCheck<'_>| {
            environment.clone().interrupt_checks();
            Ok(())
        };
        let checked = environment.check_tables(None, || environment.begin_read(), interrupt);
        assert!(checked.is_err_and(|fault| !fault.is_corruption()));
    }

    #[test]
    fn a_full_environment_has_free_space_when_it_is_reopened() {
        let dir = tempfile::tempdir().unwrap();
        let mut held = 0_u32;
        for _ in 0..3 {
            let environment = Environment::open(dir.path(), &options(Sync::OnRequest)).unwrap();
            let heed = environment.heed();
            let mut txn = heed.write_txn().unwrap();
            let table = heed.create_database::<Bytes, Bytes>(&mut txn, Some("t")).unwrap();
            txn.commit().unwrap();
            let before = held;
            let full = loop {
                let mut txn = heed.write_txn().unwrap();
                match table.put(&mut txn, &held.to_be_bytes(), &[7; 10_000]) {
                    Ok(()) => txn.commit().unwrap(),
                    Err(full) => break full,
                }
                held += 1;
            };
            assert!(matches!(full, heed::Error::Mdb(heed::MdbError::MapFull)), "{full}");
            assert!(held > before + 10, "{before} rows, then {held}");
            assert!(environment.close(Duration::from_secs(1)));
        }
    }

    #[test]
    fn an_open_read_transaction_keeps_an_environment_from_closing() {
        let dir = tempfile::tempdir().unwrap();
        let environment = Environment::open(dir.path(), &options(Sync::OnRequest)).unwrap();
        let reader = environment.heed().clone().static_read_txn().unwrap();
        assert!(!environment.close(Duration::from_millis(20)));
        drop(reader);
        assert!(Environment::open(dir.path(), &options(Sync::OnRequest)).is_ok());
    }
}
