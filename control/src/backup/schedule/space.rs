//! Keeps scheduled backups on the data's disk away from the space that the node needs.
//!
//! A backup that does not fit fails. Deleting more than retention allows would be a silent loss.

use archive::{Destination, Error, ErrorKind, Overview};
use node::Node;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER};
use space::Work;

/// Fails unless a backup like the last one leaves as much as the backups take, up to the size of
/// the node's states. Snapshots and repairs need that space, and it lets the data grow until an
/// operator reacts.
pub(super) async fn admit_backup(
    node: &Node,
    to: &dyn Destination,
    stored: &Overview,
) -> Result<(), Error> {
    let backup_bytes = stored.newest.as_ref().map_or(0, |last| last.record.file_bytes);
    let state_bytes: u64 = node.space.usage().states.values().map(|state| state.used_bytes).sum();
    admit(node, to, backup_bytes + state_bytes.min(stored.bytes)).await.map_err(|error| {
        let taken = format!("the {} backups there take {} MiB", stored.backups, stored.bytes >> 20);
        Error::new(error.kind(), format!("{error}; {taken}"))
    })
}

/// Fails if writing `bytes` to the destination would take the node's disk near its reserve.
pub(in crate::backup) async fn admit(
    node: &Node,
    to: &dyn Destination,
    bytes: u64,
) -> Result<(), Error> {
    let needed_bytes = node.space.stops_at(Work::Background).saturating_add(bytes);
    // The log and the states may have disks of their own.
    let directories = ["", LOG_FOLDER, STATE_FOLDER].map(|name| node.options.data.join(name));

    match archive::shared_free_bytes(to, &directories).await? {
        Some(free_bytes) if free_bytes < needed_bytes => {
            let message = format!(
                "the backup does not fit: {} shares its disk space with the data, and {} MiB are \
                 free of the {} MiB that the backup and the node need",
                to.location(),
                free_bytes >> 20,
                needed_bytes.div_ceil(1 << 20),
            );
            Err(Error::new(ErrorKind::Full, message))
        }
        _ => Ok(()),
    }
}
