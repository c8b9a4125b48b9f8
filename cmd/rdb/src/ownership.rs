//! Makes the files that a command creates in a data directory private to that directory's owner.
//!
//! An operator restores or tries a node as root, and the service's user must then be able to start
//! it.

use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;
use std::{fs, io};

use nix::sys::stat::{Mode, umask};
use nix::unistd::Uid;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};

use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::node::access;
use crate::output;

const ROOT: u32 = 0;

/// Runs a command that writes to the data directory, and hands its files over even if it fails.
pub(crate) fn keep_owner(
    config: Config,
    command: impl FnOnce(Config) -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    let data = config.node.data.clone();
    access::check(&data).map_err(|problem| Failure::new(Exit::Failure, problem))?;

    // The mask can only be read by setting it.
    let inherited = umask(Mode::S_IRWXO);
    umask(inherited | Mode::S_IRWXO);
    let result = command(config);

    if let Some(owner) = other_owner(&data)
        && let Err(error) = hand_over_data(&data, &owner)
    {
        let message = "cannot give the files to the owner of the data directory";
        output::warning(format_args!("{message}: {error}; run `chown -R`"));
    }
    result
}

/// Returns the metadata of the data directory, if this process is root's and its owner is not.
pub(crate) fn other_owner(data: &Path) -> Option<fs::Metadata> {
    let owner = data.metadata().ok()?;
    (owner.uid() != ROOT && Uid::effective().is_root()).then_some(owner)
}

/// The log and the states may be links to other disks. They count if they have the same owner.
fn hand_over_data(data: &Path, owner: &fs::Metadata) -> io::Result<()> {
    let folders = ["", LOG_FOLDER, STATE_FOLDER].map(|name| data.join(name));
    let is_owned = |folder: &Path| folder.metadata().is_ok_and(|found| found.uid() == owner.uid());
    folders.iter().filter(|folder| is_owned(folder)).try_for_each(|folder| hand_over(folder, owner))
}

/// Other links are not followed, because the directory's owner may have made them.
fn hand_over(folder: &Path, owner: &fs::Metadata) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if disk::file::is_of_volume(&entry.file_name()) {
            continue;
        }

        if metadata.is_dir() {
            hand_over(&entry.path(), owner)?;
        }
        if metadata.uid() == ROOT {
            lchown(entry.path(), Some(owner.uid()), Some(owner.gid()))?;
        }
    }
    Ok(())
}
