//! The administrative role of a node: nodes, groups, shards, snapshots and backups.

use bytes::Bytes;

use super::{Call, RequestError, Response};
use crate::backup::{Backup, BackupId, Spool};
use crate::cluster::{AdminRequest, AdminResponse, FinishedUpgrade, Map, Moves};
use crate::snapshot::SnapshotRequested;

/// Changes the cluster's layout, and takes snapshots and backups.
pub trait Admin {
    /// Commits an operation in the meta group or, for a dry run, only reports what it would do.
    /// The work continues after this returns, even if nodes fail, and
    /// [`Status::cluster`](crate::status::Status::cluster) shows its progress.
    fn administer(
        &self,
        call: Call,
        request: AdminRequest,
        dry_run: bool,
    ) -> impl Response<AdminResponse>;

    /// Raises the cluster version to the latest, which closes the way back to the previous release.
    /// A dry run only reports what it would do.
    fn finish_upgrade(&self, call: Call, dry_run: bool) -> impl Response<FinishedUpgrade>;

    /// Returns the shard map with this number. Without a number, or with one that has not been
    /// reached yet, it reads the latest map linearizably.
    fn map(&self, call: Call, number: Option<u64>) -> impl Response<Map>;

    /// Returns the shard moves that this node knows of. It needs no quorum.
    fn moves(&self, call: Call) -> impl Response<Moves>;

    /// Requests a snapshot of every group on this node. It returns at once, and is cheap however
    /// often it is called.
    fn request_snapshots(&self) -> Result<SnapshotRequested, RequestError>;

    /// Starts a backup: captures the state of all groups at one instant, and spools it to disk.
    fn start_backup(&self, call: Call) -> impl Response<Backup>;

    /// Reads whole frames of a spool from byte `offset`. The result is empty if they have not been
    /// written yet.
    fn read_backup(&self, id: BackupId, spool: Spool, offset: u64) -> impl Response<Bytes>;

    /// Ends a backup, and frees its slot and its spools on the nodes that are reachable.
    fn release_backup(&self, id: BackupId) -> impl Future<Output = ()> + Send;
}
