//! Opens the stream, file or directory that a backup is written to.

use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::auth::audit::time_text;

use super::write_error;
use crate::error::{CommandError, usage};
use crate::input::STDIN;
use crate::runtime::blocking;
use crate::signals;

/// A draft that has not been modified for this long was left by a killed process, and its spools
/// have expired.
const STALE_AFTER: Duration = Duration::from_secs(3_600);

/// A backup file under a temporary name, so that a partial backup never has the final name.
pub(super) struct Draft {
    file: File,
    path: PathBuf,
    folder: PathBuf,
}

/// Returns the file to write to, and its draft unless the destination is a stream.
pub(super) async fn open(to: &Path) -> Result<(File, Option<Draft>), CommandError> {
    if to == Path::new(STDIN) {
        if io::stdout().is_terminal() {
            return Err(usage("stdout is a terminal".to_owned(), "write to a file or a pipe"));
        }
        // Bypass `Stdout`: its buffer is flushed at exit, which would block on a stalled pipe.
        let stdout = io::stdout().as_fd().try_clone_to_owned().map_err(io_error(to))?;
        return Ok((stdout.into(), None));
    }
    if !is_folder(to) && to.exists() && !to.is_file() {
        let path = to.to_owned();
        // Opening a named pipe waits for its reader.
        let stream = blocking(move || File::options().write(true).open(path)).await;
        return Ok((stream.map_err(io_error(to))?, None));
    }
    let draft = Draft::create(to).map_err(io_error(to))?;
    Ok((draft.file.try_clone().map_err(io_error(to))?, Some(draft)))
}

impl Draft {
    fn create(to: &Path) -> io::Result<Self> {
        if is_folder(to) {
            fs::create_dir_all(to)?;
        }
        let folder = if is_folder(to) { to } else { to.parent().unwrap_or(to) };
        let folder = Path::new(".").join(folder);
        remove_stale_drafts(&folder);
        let path = folder.join(format!(".rdb-{:016x}.partial", rand::random::<u64>()));
        signals::remove_if_forced(path.clone());
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { file, path, folder })
    }

    /// Syncs the file, and gives it its final name, which it returns.
    pub(super) async fn keep(self, to: &Path, taken_ms: u64) -> Result<PathBuf, CommandError> {
        let time = time_text(taken_ms).replace([':', '-'], "");
        let name = if is_folder(to) { to.join(format!("rdb-{time}.backup")) } else { to.into() };
        let file = self.file.try_clone();
        blocking(move || file?.sync_all())
            .await
            .and_then(|()| fs::rename(&self.path, &name))
            .and_then(|()| File::open(&self.folder)?.sync_all())
            .map_err(io_error(to))?;
        Ok(name)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let _kept = fs::remove_file(&self.path);
    }
}

fn remove_stale_drafts(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let id = name.to_str().and_then(|it| it.strip_prefix(".rdb-")?.strip_suffix(".partial"));
        let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        if id.is_some_and(|id| id.len() == 16) && age() > Some(STALE_AFTER) {
            let _not_ours = fs::remove_file(entry.path());
        }
    }
}

fn is_folder(to: &Path) -> bool {
    to.is_dir() || to.as_os_str().as_encoded_bytes().ends_with(b"/")
}

fn io_error(to: &Path) -> impl FnOnce(io::Error) -> CommandError {
    move |error| write_error(backup::Error::Io(error), to)
}
