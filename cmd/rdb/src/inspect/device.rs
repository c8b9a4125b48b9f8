//! Finds damage on the disk that the page cache hides from the checks of the log and the states.

use std::path::Path;
use std::time::Duration;

use disk::environment::DATA_FILE;
use disk::{Environment, Fault, Options, Sync, device};

use crate::inspect::directory::Directory;
use crate::inspect::table::Findings;
use crate::output;

/// Compares the data files of the log and of each selected group with the disk.
pub(super) fn verify(directory: &Directory, findings: &mut Findings) {
    let log = directory.log().map(|folder| ("log", None, folder));
    let states = directory.groups().into_iter().map(|(gid, folder)| ("state", Some(gid.0), folder));

    let mut lacks_direct_io = false;
    for (part, group, folder) in log.into_iter().chain(states) {
        lacks_direct_io |= device::lacks_direct_io(&folder.join(DATA_FILE));
        // The other checks report any other fault.
        if let Some(mismatch) = check(&folder).err().filter(Fault::is_mismatch) {
            findings.fault(part, group, &mismatch);
        }
    }

    if lacks_direct_io {
        output::warning("the file system has no direct I/O, so the page cache can hide damage");
    }
}

fn check(folder: &Path) -> Result<(), Fault> {
    // With a map size of 0, LMDB uses the size that the writer recorded.
    let options = Options { map_bytes: 0, databases: 1, readers: 126, sync: Sync::ReadOnly };
    let environment = Environment::open(folder, &options)?;
    let checked = environment.check_pages();

    let _no_transaction_is_left = environment.close(Duration::from_secs(1));
    checked.map(drop)
}
