//! Gives the files that root creates in a data directory to that directory's owner.
//!
//! An operator restores as root, and the service's user must then be able to start the node.

use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;
use std::{fs, io};

use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};

use crate::config::Config;
use crate::exit::{Exit, Failure};

const ROOT: u32 = 0;

/// Runs a command that writes to the data directory, and hands its files over even if it fails.
pub(crate) fn keep_owner(
    config: Config,
    command: impl FnOnce(Config) -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    let data = config.node.data.clone();
    let result = command(config);

    let handed_over = match data.metadata() {
        Ok(owner) if owner.uid() != ROOT && rustix::process::geteuid().is_root() => {
            hand_over_data(&data, &owner)
        }
        _ => Ok(()),
    };
    let exit = result?;
    handed_over.map_err(Failure::cannot("give the files to the owner of the data directory"))?;
    Ok(exit)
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
        if entry.file_name() == "lost+found" {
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
