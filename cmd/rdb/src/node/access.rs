//! Checks that this process may use a data directory, before any of it is opened.
//!
//! The log and the states open only once a majority has responded. By then, a service manager has
//! reported a successful start, and a wrong owner would look like a fault of the disk.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use disk::environment::{DATA_FILE, LOCK_FILE};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, Uid, User, faccessat};
use raft::host::storage::{STATE_FOLDER, environment_folders};

/// The remedy for a file that [`check`] does not know.
pub(super) const CHOWN: &str = "give the data directory to the node's user, with `chown -R`";

/// Returns the first problem of the data directory with its remedy. Other files may be anyone's.
pub(crate) fn check(data: &Path) -> Result<(), String> {
    let environments = environment_folders(data);
    let mut files = vec![data.join("lock")];
    for folder in &environments {
        files.extend([DATA_FILE, LOCK_FILE, wal::JOURNAL_FILE].map(|name| folder.join(name)));
    }

    let folders =
        [nearest_folder(data).to_owned(), data.join(STATE_FOLDER)].into_iter().chain(environments);
    let mut paths: Vec<(PathBuf, _)> = Vec::new();
    paths.extend(folders.map(|folder| (folder, AccessFlags::W_OK | AccessFlags::X_OK)));
    paths.extend(files.into_iter().map(|file| (file, AccessFlags::R_OK | AccessFlags::W_OK)));
    paths.extend(["identity", "editions"].map(|name| (data.join(name), AccessFlags::R_OK)));

    for (path, access) in paths {
        let remedy = match faccessat(AT_FDCWD, &path, access, AtFlags::AT_EACCESS) {
            Err(Errno::EACCES) => denied(&path, data),
            Err(Errno::EROFS) => read_only(data),
            _ => continue,
        };
        return Err(format!("cannot use {}: {remedy}", path.display()));
    }
    Ok(())
}

/// Returns the data directory or, if that is missing, the folder in which it would be created.
pub(crate) fn nearest_folder(data: &Path) -> &Path {
    data.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."))
}

fn denied(path: &Path, data: &Path) -> String {
    let user = user_name(Uid::effective());
    let Ok(owner) = path.metadata().map(|file| Uid::from_raw(file.uid())) else {
        return format!("Permission denied; let {user} enter the directories above it");
    };
    if owner == Uid::effective() {
        return format!("Permission denied; run `chmod u+rwX {}`", path.display());
    }
    if !data.exists() {
        let command = format!("install -d -o {user} {}", data.display());
        return format!("Permission denied; create the data directory as root: `{command}`");
    }

    // `chown -R` does not follow a link to another disk.
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let folder = if real(path).starts_with(real(data)) { real(data) } else { real(path) };
    let chown = format!("run `chown -R {user} {}` as root", folder.display());
    let name = user_name(owner);
    let remedy = if owner.is_root() {
        format!("if node.data_dir is right, {chown}")
    } else {
        format!("run this as {name}, or if {user} is meant to take the data over, {chown}")
    };
    format!("Permission denied, because it belongs to {name}, not to {user}; {remedy}")
}

fn read_only(data: &Path) -> String {
    format!(
        "Read-only file system; under systemd, run `systemctl edit rdb`, and add ReadWritePaths={} \
         under [Service]; otherwise mount it writable, and check `dmesg` for disk errors",
        data.display()
    )
}

/// Returns a user's name, or its number if it has none.
pub(crate) fn user_name(uid: Uid) -> String {
    User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
}
