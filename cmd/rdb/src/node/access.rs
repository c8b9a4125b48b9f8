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

    // A missing directory is created in the nearest one that exists.
    let nearest = data.ancestors().find(|path| path.exists()).unwrap_or(data);
    let folders = [nearest.to_owned(), data.join(STATE_FOLDER)].into_iter().chain(environments);
    let mut paths: Vec<(PathBuf, _)> = Vec::new();
    paths.extend(folders.map(|folder| (folder, AccessFlags::W_OK | AccessFlags::X_OK)));
    paths.extend(files.into_iter().map(|file| (file, AccessFlags::R_OK | AccessFlags::W_OK)));
    paths.push((data.join("identity"), AccessFlags::R_OK));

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

fn denied(path: &Path, data: &Path) -> String {
    let user = user_name(Uid::effective());
    let owner = path.metadata().map(|file| user_name(Uid::from_raw(file.uid())));
    let (data, path) = (data.display(), path.display());

    match owner {
        Ok(owner) if owner == user => format!("Permission denied; run `chmod u+rwX {path}`"),
        Ok(owner) => format!(
            "Permission denied, because it belongs to {owner}, and the node runs as {user}; run \
             `mkdir -p {data} && chown -R {user}: {data}` as root"
        ),
        Err(_) => format!("Permission denied; let {user} enter the directories above it"),
    }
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
