//! Writes a file under a temporary name, so that a partial backup never has its final name.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// A temporary file that only its owner can read. It is removed when it is dropped.
#[derive(Debug)]
pub struct Draft {
    file: File,
    path: PathBuf,
    folder: PathBuf,
}

impl Draft {
    /// Creates an empty draft in an existing folder.
    pub fn create(folder: &Path) -> io::Result<Self> {
        // The parent of a bare file name is the empty path, which cannot be opened.
        let folder = Path::new(".").join(folder);
        let path = folder.join(format!(".rdb-{:016x}.partial", rand::random::<u64>()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { file, path, folder })
    }

    /// Whether a file with this name is a draft.
    pub fn is_name(file_name: &str) -> bool {
        let id = file_name.strip_prefix(".rdb-").and_then(|rest| rest.strip_suffix(".partial"));
        id.is_some_and(|id| id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
    }

    /// Returns the temporary path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the file to write to.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Syncs the file, and durably renames it to `path`, which must be in the same folder.
    pub fn keep(self, path: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, path)?;
        sync_directory(&File::open(&self.folder)?)
    }
}

/// Syncs a directory, unless its file system cannot, as on some SMB mounts.
pub(crate) fn sync_directory(directory: &File) -> io::Result<()> {
    directory.sync_all().or_else(|error| match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    })
}

impl Drop for Draft {
    fn drop(&mut self) {
        let _already_renamed = fs::remove_file(&self.path);
    }
}
