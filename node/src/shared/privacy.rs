//! Closes a data directory to other users, whoever has created it.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};

use crate::shared::kept_files;

/// The permission bits of users outside the owner's group. The group's stay, because a pod gets
/// its volume through `fsGroup`.
const OTHERS: u32 = 0o007;

/// Keeps other users out of the directory, and out of each of its folders with rows.
pub(super) fn close_to_others(data: &Path) {
    // A volume's root may belong to another user, and the folders may be links to other disks.
    let _folders_suffice = close(data);

    for folder in [LOG_FOLDER, STATE_FOLDER, kept_files::FOLDER].map(|name| data.join(name)) {
        if let Err(error) = close(&folder)
            && error.kind() != io::ErrorKind::NotFound
        {
            let folder = folder.display();
            tracing::warn!("other users can read {folder}: {error}; run `chmod o= {folder}`");
        }
    }
}

fn close(folder: &Path) -> io::Result<()> {
    let mode = folder.metadata()?.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(folder, Permissions::from_mode(mode & !OTHERS))
}
