//! Keeps an export in `FILE.partial` until it is complete, so that `FILE` is always a whole one.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use records::{Format, Record};

use crate::error::{CommandError, usage};

/// Enough to recognize an export.
const START_BYTES: u64 = 4 << 10;

/// An export in progress, which only its owner can read. It stays after a failure, for `--resume`.
pub(super) struct PartialFile {
    file: File,
    target: PathBuf,
}

impl PartialFile {
    /// Opens or creates the partial file of `target`. Fails while another export writes it.
    pub(super) fn open(target: &Path) -> io::Result<Self> {
        let target = resolve(target);
        let mut options = File::options();
        options.read(true).append(true).create(true).mode(0o600);
        let file = options.open(partial_path(&target))?;

        // Some network file systems have no locks.
        if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(io::Error::other("another export is writing it"));
        }
        Ok(Self { file, target })
    }

    /// Leaves only the header in the file, and with `resume` its complete rows. Returns the last.
    pub(super) fn prepare(
        &self,
        format: Format,
        header: &str,
        resume: bool,
    ) -> io::Result<Option<Record>> {
        let (length, last) =
            if resume { format.last(BufReader::new(&self.file))? } else { (0, None) };
        self.file.set_len(length)?;
        if length == 0 {
            (&self.file).write_all(header.as_bytes())?;
        }
        Ok(last)
    }

    /// Returns a handle that appends to the file.
    pub(super) fn writer(&self) -> io::Result<File> {
        self.file.try_clone()
    }

    /// Gives the file its final name. The sync keeps a crash from leaving an empty file there.
    pub(super) fn finish(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(partial_path(&self.target), &self.target)
    }
}

/// Fails if an export to `target` would replace anything but an export.
pub(super) fn check_replaceable(target: &Path, resume: bool) -> Result<(), CommandError> {
    if target.is_dir() {
        return Err(usage(format!("{} is a directory", target.display()), "name a file in it"));
    }
    check_is_export(target)?;

    // A resumed file may end within its header, and gets a stricter check when it is read.
    if resume { Ok(()) } else { check_is_export(&partial_path(&resolve(target))) }
}

fn check_is_export(path: &Path) -> Result<(), CommandError> {
    if !path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) {
        return Ok(());
    }

    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(START_BYTES).read_to_end(&mut start));
    let problem = match read {
        Ok(_) if Format::is_export(&start) => return Ok(()),
        Ok(_) => "is not an export".to_owned(),
        Err(error) => format!("cannot be read: {error}"),
    };
    Err(usage(
        format!("{} already exists, and {problem}", path.display()),
        "nothing was written; choose another file, or remove this one first",
    ))
}

/// Follows a symbolic link, so that the export replaces the file behind it.
fn resolve(target: &Path) -> PathBuf {
    target.canonicalize().unwrap_or_else(|_| target.to_owned())
}

fn partial_path(target: &Path) -> PathBuf {
    target.with_added_extension("partial")
}
