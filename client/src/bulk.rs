//! Takes backups of the whole cluster.
//!
//! To export one collection, use [`Kv::scan`](crate::Kv::scan).
//!
//! A backup takes three steps. [`Client::start_backup`] captures the cluster at one instant and
//! writes each data group to a spool, a temporary file on one node. [`Client::frames`] downloads
//! the spools, and [`Client::release`] deletes them. These calls require the `admin` permission on
//! `*` if access control is enabled. `rdbctl backup` uses them to write a backup file.

pub use api::backup::{Backup, BackupId, Extension, Spool};
pub use api::schedule::{Backups, ContinuousBackup, NodeBackups, StoredBackup};
use bytes::Bytes;
use http::Method;

use crate::endpoint::Lane;
use crate::error::Error;
use crate::handle::Client;
use crate::manage::RestRequest;

impl Client {
    /// Returns the state of the backups that the nodes take by themselves.
    ///
    /// It covers the nodes that one endpoint reaches, and needs no majority.
    ///
    /// # Errors
    ///
    /// Fails without the `monitor` permission.
    pub async fn backups(&self) -> Result<Backups, Error> {
        self.manage(RestRequest::new("backups", Method::GET, &["backups"])).await
    }

    /// Starts a backup of the cluster as it is at one instant during this call.
    ///
    /// Download each of the returned spools with [`Self::frames`], and then call
    /// [`Self::release`]. A cluster runs at most two backups at a time. A backup that is not read
    /// expires after a minute, or after five seconds if another backup needs its slot. An abandoned
    /// backup therefore needs no cleanup, and it is safe to call this again after an error.
    ///
    /// # Errors
    ///
    /// Fails unless every group has a majority.
    pub async fn start_backup(&self) -> Result<Backup, Error> {
        let format = api::backup::FORMAT.to_string();
        self.manage(RestRequest {
            query: &[("format", &format)],
            ..RestRequest::new("backup", Method::POST, &["backups"])
        })
        .await
    }

    /// Reads whole frames from a spool of the backup `id`, starting at the byte `offset`.
    ///
    /// Start at offset 0, and advance by the length of each result. An empty result means that the
    /// node has not written the next frame yet, so try again shortly. The spool ends with a frame
    /// of length 0. Reading the same offset again is safe.
    ///
    /// # Errors
    ///
    /// Fails with the code `backup_failed` if the node no longer has the spool. Start a new backup
    /// in that case.
    pub async fn frames(&self, id: BackupId, spool: Spool, offset: u64) -> Result<Bytes, Error> {
        let [group, node, offset] =
            [spool.group.into(), spool.node, offset].map(|number| number.to_string());
        let query = &[("group", &*group), ("node", &node), ("offset", &offset)];
        let path = ["backups", &id.to_string()];

        // The node responds once it has the frames, which may come over a slow link.
        let patient = Self { lane: Lane::Transfers, ..self.clone() };
        let frames =
            patient.send(RestRequest { query, ..RestRequest::new("frames", Method::GET, &path) });
        frames.await.map(Bytes::from)
    }

    /// Ends a backup, finished or not, so that the nodes free its slot and its spools at once.
    ///
    /// The call is idempotent.
    pub async fn release(&self, id: BackupId) -> Result<(), Error> {
        let path = ["backups", &id.to_string()];
        self.send(RestRequest::new("release", Method::DELETE, &path)).await.map(drop)
    }
}
