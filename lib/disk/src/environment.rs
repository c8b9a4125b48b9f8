//! Environment: an open LMDB environment, its size, its sync, its copy.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use heed::{CompactionOption, Env, EnvFlags, EnvOpenOptions, WithoutTls};

use crate::fault::{Fault, OrFault};
use crate::pages::{self, Summary};

/// The name LMDB gives its data file.
pub const DATA_FILE: &str = "data.mdb";

/// The name LMDB gives its lock file.
pub const LOCK_FILE: &str = "lock.mdb";

/// When a map is opened for writing, at least `map_bytes` divided by this is free.
const ROOM_PARTS: usize = 4;

/// The largest pages that machines have; a map consists of whole ones.
const PAGE_BYTES_MAX: usize = 64 << 10;

/// An open environment. Clones share it.
#[derive(Clone, Debug)]
pub struct Environment {
    heed: Env<WithoutTls>,
    path: PathBuf,
}

/// How an environment is opened.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size of the map. Address space, not disk: the file grows as it fills. A writable
    /// environment gets a larger map if that is needed to leave a quarter of this size free.
    pub map_bytes: usize,
    /// Named databases in it.
    pub databases: u32,
    /// Read transactions open at once, over all threads and processes.
    pub readers: u32,
    /// When commits reach the disk.
    pub sync: Sync,
}

impl Options {
    /// The size of the map for the file at `data`. A full environment must be writable after a
    /// restart, because deleting needs free pages too.
    fn map_bytes_over(&self, data: &Path) -> Result<usize, Fault> {
        if self.sync == Sync::ReadOnly {
            return Ok(self.map_bytes);
        }
        let file_bytes = match fs::metadata(data) {
            Ok(file) => usize::try_from(file.len()).expect("a file that was mapped before"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(Fault::io("measure data file", data, error)),
        };
        let with_room = file_bytes + self.map_bytes / ROOM_PARTS;
        Ok(self.map_bytes.max(with_room.next_multiple_of(PAGE_BYTES_MAX)))
    }
}

/// When commits reach the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sync {
    /// Before `commit` returns.
    EveryCommit,
    /// When the system likes, or on [`Environment::sync`]. Survives a crash of
    /// the process, not of the machine.
    OnRequest,
    /// Never: opened for reading only.
    ReadOnly,
}

impl Environment {
    /// Opens the environment in the directory `path`, which is made if missing.
    ///
    /// Its pages are checked first, or, if another process may be writing to
    /// them, before anything in them is looked up. That reads the whole file.
    pub fn open(path: &Path, options: &Options) -> Result<Self, Fault> {
        if options.sync != Sync::ReadOnly {
            let _whole_or_new = pages::check(&path.join(DATA_FILE))?;
            return Self::open_checked(path, options);
        }
        // So that LMDB does not map a file that is none.
        pages::check_start(&path.join(DATA_FILE))?;
        let environment = Self::open_checked(path, options)?;
        environment.check_pages()?;
        Ok(environment)
    }

    /// Opens an environment whose pages were checked just now.
    ///
    /// The environment is never opened with `WRITEMAP`: a stray write of the
    /// process must not reach the file.
    pub fn open_checked(path: &Path, options: &Options) -> Result<Self, Fault> {
        let map_bytes = options.map_bytes_over(&path.join(DATA_FILE))?;
        let mut open = EnvOpenOptions::new().read_txn_without_tls();
        open.map_size(map_bytes).max_dbs(options.databases).max_readers(options.readers);
        let flags = match options.sync {
            Sync::EveryCommit => EnvFlags::empty(),
            // Access is random. With more data than memory, read-ahead would load 128 KiB for
            // each page of 4 KiB, and evict as much.
            Sync::OnRequest => EnvFlags::NO_SYNC | EnvFlags::NO_READ_AHEAD,
            Sync::ReadOnly => EnvFlags::READ_ONLY,
        };
        if options.sync != Sync::ReadOnly {
            fs::create_dir_all(path).or_fault("make directory", path)?;
        }
        #[expect(unsafe_code, reason = "LMDB maps the file; heed asks for these two promises")]
        // SAFETY: `flags` holds none of the flags that let transactions race
        // (no NO_LOCK) or write through the map (no WRITE_MAP).
        let open = unsafe { open.flags(flags) };
        #[expect(unsafe_code, reason = "LMDB maps the file; heed asks for these two promises")]
        // SAFETY: nothing else truncates or writes the file while it is mapped:
        // the data directory is held by a `DirectoryLock`, and an environment
        // is replaced only after `close` returned.
        let heed = unsafe { open.open(path) }.or_fault("open environment", path)?;
        Ok(Self { heed, path: path.to_owned() })
    }

    /// The environment itself, for its transactions and databases.
    #[must_use]
    pub fn heed(&self) -> &Env<WithoutTls> {
        &self.heed
    }

    /// The directory it lies in.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Makes everything committed so far survive a crash of the machine.
    pub fn sync(&self) -> Result<(), Fault> {
        self.heed.force_sync().or_fault("sync environment", &self.path)
    }

    /// Writes a compacted copy of the last commit to `to`, which may be a pipe. Until it
    /// ends, pages that are freed stay unused, as with any read transaction.
    pub fn copy_to(&self, to: &mut fs::File) -> Result<(), Fault> {
        let copied = self.heed.copy_to_file(to, CompactionOption::Enabled);
        copied.or_fault("copy environment", &self.path)
    }

    /// Loads as much of the file as fits into the page cache. A full scan then takes a tenth of
    /// the time that faulting the pages in one by one would take.
    pub fn read_ahead(&self) -> Result<(), Fault> {
        let path = self.path.join(DATA_FILE);
        let mut file = fs::File::open(&path).or_fault("open data file", &path)?;
        let _bytes = io::copy(&mut file, &mut io::sink()).or_fault("read data file", &path)?;
        Ok(())
    }

    /// Checks the pages of the last commit, beside whoever writes. Until it ends,
    /// pages that are freed stay unused, as with any read transaction.
    pub fn check_pages(&self) -> Result<Summary, Fault> {
        let begin = || {
            let txn = self.heed.read_txn().or_fault("begin read", &self.path)?;
            let number = txn.id() as u64;
            Ok((txn, number))
        };
        pages::check_pinned(&self.path.join(DATA_FILE), begin)
    }

    /// Bytes of pages that hold data, free pages left out.
    pub fn used_bytes(&self) -> Result<u64, Fault> {
        self.heed.non_free_pages_size().or_fault("measure environment", &self.path)
    }

    /// Closes the environment: waits until every clone and transaction is gone.
    /// Returns whether that happened within `patience`.
    #[must_use]
    pub fn close(self, patience: Duration) -> bool {
        self.heed.prepare_for_closing().wait_timeout(patience)
    }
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
        environment.copy_to(&mut fs::File::create(copy.join(DATA_FILE)).unwrap()).unwrap();
        assert!(environment.close(Duration::from_secs(1)));

        let copied = Environment::open(&copy, &options(Sync::ReadOnly)).unwrap();
        let txn = copied.heed().read_txn().unwrap();
        let table = copied.heed().open_database::<Bytes, Bytes>(&txn, Some("t")).unwrap().unwrap();
        assert_eq!(table.get(&txn, b"key").unwrap(), Some(b"value".as_slice()));
    }

    #[test]
    fn an_environment_whose_map_was_full_has_room_when_it_is_opened_again() {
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
