//! Opens the stream, file or directory that a backup is written to.

use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::auth::audit::time_text;
use archive::Draft;
use cli::backup::is_stream;

use super::write_error;
use crate::error::{CommandError, usage};
use crate::input::STDIN;
use crate::runtime::blocking;
use crate::signals;

/// A draft that has not been modified for this long was left by a killed process, and its spools
/// have expired.
const STALE_AFTER: Duration = Duration::from_secs(3_600);

/// Fails for a bare word such as `now` or `stauts`, whose file would be an unnoticed copy of all
/// data.
pub(super) fn reject_bare_word(to: &Path) -> Result<(), CommandError> {
    let word = to.to_string_lossy();
    if word.contains(['.', '/']) || is_stream(to) || to.is_dir() {
        return Ok(());
    }
    Err(usage(
        format!("`backup {word}` is no command, and no backup was taken"),
        &format!(
            "the commands are `rdbctl backup FILE`, `backup status`, `backup list`, `backup \
             verify` and `rdb restore FILE`; for a file of that name, write ./{word}"
        ),
    ))
}

/// Fails if `path` is a file with contents, which may be the only good backup.
pub(super) fn check_absent(path: &Path, hint: &str) -> Result<(), CommandError> {
    if path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) {
        return Err(usage(
            format!("{} already exists, and was not replaced", path.display()),
            hint,
        ));
    }
    Ok(())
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
    if is_stream(to) {
        let path = to.to_owned();
        // Opening a named pipe waits for its reader.
        let stream = blocking(move || File::options().write(true).open(path)).await;
        return Ok((stream.map_err(io_error(to))?, None));
    }
    let draft = create_draft(to).map_err(io_error(to))?;
    Ok((draft.file().try_clone().map_err(io_error(to))?, Some(draft)))
}

fn create_draft(to: &Path) -> io::Result<Draft> {
    if is_folder(to) {
        fs::create_dir_all(to)?;
    }
    let folder = if is_folder(to) { to } else { to.parent().unwrap_or(to) };
    let folder = Path::new(".").join(folder);
    remove_stale_drafts(&folder);
    let draft = Draft::create(&folder)?;
    signals::remove_if_forced(draft.path().to_owned());
    Ok(draft)
}

/// Returns `to`, or if that is a directory, a file in it that is named after the backup's time.
pub(super) fn final_path(to: &Path, taken_ms: u64, extension: &str) -> PathBuf {
    let time = time_text(taken_ms).replace([':', '-'], "");
    if is_folder(to) { to.join(format!("rdb-{time}.{extension}")) } else { to.into() }
}

/// Syncs the draft, and renames it to `path`.
pub(super) async fn keep(draft: Draft, path: &Path) -> Result<(), CommandError> {
    // The slow sync runs on another thread without the draft, so that a signal still removes it.
    let file = draft.file().try_clone();
    blocking(move || file?.sync_all()).await.and_then(|()| draft.keep(path)).map_err(io_error(path))
}

fn remove_stale_drafts(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let is_draft = entry.file_name().to_str().is_some_and(Draft::is_name);
        let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        if is_draft && age() > Some(STALE_AFTER) {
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
