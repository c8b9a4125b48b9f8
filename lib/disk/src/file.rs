//! Crash-safe file operations: atomic writes of small files, durable renames and removals.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use failpoints::CrashPoint;

use crate::fault::{Fault, OrFault};

/// How often a removal starts again because another process has added a file. Each reader of an
/// environment can cause that once, and none can after it has seen that the data file is gone.
const REMOVAL_RETRIES_MAX: usize = 16;

/// Whether an entry of a directory may have come with its volume, as `lost+found`, `.snapshot` and
/// `.zfs` do. rdb neither reads nor changes those.
pub fn is_of_volume(name: &std::ffi::OsStr) -> bool {
    name == "lost+found" || name.as_encoded_bytes().starts_with(b".")
}

/// Returns the entries of a folder, except those of its volume. A missing folder has none.
pub fn own_entries(folder: &Path) -> Result<Vec<PathBuf>, Fault> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.or_fault("list directory", folder)?,
    };

    let entries: Vec<_> = entries.collect::<Result<_, _>>().or_fault("list directory", folder)?;
    let own = entries.iter().filter(|entry| !is_of_volume(&entry.file_name()));
    Ok(own.map(fs::DirEntry::path).collect())
}

/// Atomically replaces the file at `path`: writes a temporary file, syncs it, renames it and syncs
/// the directory. A crash leaves either the old file or the new one, never a mix.
pub fn write_durably(path: &Path, bytes: &[u8]) -> Result<(), Fault> {
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary).or_fault("create file", &temporary)?;
    file.write_all(bytes).or_fault("write file", &temporary)?;
    CrashPoint::FileWritten.reached();
    file.sync_all().or_fault("sync file", &temporary)?;
    CrashPoint::FileSynced.reached();
    rename_durably(&temporary, path)
}

/// Renames a file that is already synced, and syncs the destination directory.
pub fn rename_durably(from: &Path, to: &Path) -> Result<(), Fault> {
    fs::rename(from, to).or_fault("rename file", to)?;
    CrashPoint::FileRenamed.reached();
    let parent = to.parent().unwrap_or(Path::new("."));
    sync_directory(parent)
}

/// Syncs the file at `path`, and removes it if that fails. After a failed sync the page cache
/// may hold data that is not on the disk, and a second sync would not report it.
pub fn sync_or_remove(file: &File, path: &Path) -> Result<(), Fault> {
    file.sync_all().or_fault("sync file", path).inspect_err(|_| {
        let _best_effort = fs::remove_file(path);
    })
}

/// Syncs a directory, so that its entries survive a crash.
pub fn sync_directory(path: &Path) -> Result<(), Fault> {
    let directory = File::open(path).or_fault("open directory", path)?;
    directory.sync_all().or_fault("sync directory", path)
}

/// Durably removes a directory and its contents. A missing directory is not an error.
pub fn remove_folder(path: &Path) -> Result<(), Fault> {
    for retry in 0..=REMOVAL_RETRIES_MAX {
        let Err(error) = fs::remove_dir_all(path) else { break };
        match error.kind() {
            ErrorKind::NotFound => break,
            // LMDB creates a missing lock file even for a reader, such as `rdb inspect`.
            ErrorKind::DirectoryNotEmpty if retry < REMOVAL_RETRIES_MAX => {}
            _ => return Err(Fault::io("remove directory", path, error)),
        }
    }

    sync_directory(path.parent().unwrap_or(Path::new(".")))
}

/// Removes a file. A missing file is not an error.
pub fn remove_if_present(path: &Path) -> Result<(), Fault> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        done => done.or_fault("remove file", path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_whose_sync_failed_is_not_gone_on_with() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("arriving");
        let file = File::create(&path).unwrap();
        sync_or_remove(&file, &path).unwrap();
        assert!(path.exists());
        // Syncing this device always fails.
        let unsyncable = File::options().write(true).open("/dev/full").unwrap();
        sync_or_remove(&unsyncable, &path).unwrap_err();
        assert!(!path.exists());
    }

    #[test]
    fn a_folder_is_removed_although_a_reader_recreates_its_lock_file() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("state");

        for _round in 0..20 {
            // The other files keep the removal busy for long enough.
            fs::create_dir(&folder).unwrap();
            for name in 0..200 {
                File::create(folder.join(name.to_string())).unwrap();
            }
            let lock_file = fs::read_dir(&folder).unwrap().next().unwrap().unwrap().path();
            let reader = std::thread::spawn(move || {
                while lock_file.exists() {}
                let _unless_the_folder_is_gone = File::create(lock_file);
            });

            remove_folder(&folder).unwrap();
            reader.join().unwrap();
            assert!(!folder.exists());
        }
    }

    #[test]
    fn a_durable_write_replaces_the_file_and_leaves_no_temporary() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("identity.json");
        write_durably(&path, b"old").unwrap();
        write_durably(&path, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
