//! Has a replica spool an ordered collection as an etcd snapshot, and streams that spool.
//!
//! The replica reads one view, so later writes, compactions and expiries do not affect the result.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::{StreamExt, stream};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use api::backup::{BackupId, Spool};
use api::collection::Layout;
use api::query::Read;
use api::service::{Call, Consistency, EtcdSnapshot, RequestError};
use api::wire::peer;
use api::{GroupId, NodeId, Unavailable};
use raft::Target;
use raft::group::access::Access;
use raft::group::view::Cluster;

use super::cut::bounded;
use super::{client, leader, spool, unavailable};
use crate::Control;
use crate::coordination::Steps;

/// The pause before another attempt to start a spool, or to fetch from it.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// How long a failing fetch is retried. No other replica can continue the snapshot.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads one spool. Dropping it releases the spool.
struct Download {
    control: Arc<Control>,
    id: BackupId,
    spool: Spool,
    /// The frames that were fetched and not returned yet, and the offset after them.
    frames: Bytes,
    offset: u64,
    /// Fetches the frames at `offset`, so that the replica encodes them while others are sent.
    ahead: Option<Fetch>,
}

type Fetch = AbortOnDropHandle<Result<Bytes, RequestError>>;

impl Control {
    /// Starts a snapshot. Until the call's timeout, it waits for a free slot, and follows the
    /// collection to another group.
    pub(crate) async fn export_to_etcd(
        &self,
        call: Call,
        name: String,
    ) -> Result<EtcdSnapshot, RequestError> {
        let cluster = &*self.node.cluster()?;
        let steps = Steps::new(call);
        loop {
            // This read gives a new collection its revision, and explains why one cannot be read.
            let stats = |layout| (layout == Layout::Ordered).then_some(Read::Stats);
            let read =
                self.router.read_collection(steps.read(), &name, Consistency::Linearizable, stats);
            let Some((target, _)) = read.await? else {
                return Err(RequestError::NoSuchCollection { name });
            };

            let group = cluster.meta()?.owner(target.shard(b"")).ok_or(RequestError::NoGroups)?;
            match bounded(&self.node, self.start_download(cluster, group, target)).await {
                Ok(snapshot) => return Ok(snapshot),
                Err(_) if steps.read().timeout > 2 * RETRY_INTERVAL => sleep(RETRY_INTERVAL).await,
                Err(status) if status.code() == Code::ResourceExhausted => {
                    return Err(Unavailable::Busy { group }.into());
                }
                Err(status) => {
                    let why = format!("group {group}: {}", status.message());
                    return Err(RequestError::BackupFailed { why, retryable: true });
                }
            }
        }
    }

    /// Makes one attempt, on this node's replica or else on the leader.
    async fn start_download(
        &self,
        cluster: &Cluster,
        gid: GroupId,
        target: Target<'_>,
    ) -> Result<EtcdSnapshot, Status> {
        let access = cluster.access(gid).map_err(unavailable)?;
        let node = match access {
            Access::Local(_) => cluster.me,
            Access::Remote(_) => leader(cluster, gid)?,
        };

        // It exists before the spool does, because this future may be dropped at any point.
        let download = Download {
            control: self.shared(),
            id: BackupId(self.node.world.entropy.id()),
            spool: Spool { group: gid.0, node: node.0 },
            frames: Bytes::new(),
            offset: 0,
            ahead: None,
        };

        let request = peer::ExportRequest {
            route: Some(cluster.route(gid, node)),
            id: download.id.0.to_vec().into(),
            shard: target.shard(b"").0.into(),
            collection: target.id.0,
        };
        let peer::Exported { revision, file_bytes } = match access {
            Access::Local(group) => spool::etcd::start(&self.spools, &group, &request).await?,
            Access::Remote(_) => {
                client(cluster, node, |peer| &peer.read)?.export(request).await?.into_inner()
            }
        };

        let blobs = stream::try_unfold(download, |mut download| async move {
            Ok(download.next_blob().await?.map(|blob| (blob, download)))
        });
        Ok(EtcdSnapshot { revision, file_bytes, blobs: blobs.boxed() })
    }
}

impl Download {
    async fn next_blob(&mut self) -> Result<Option<Bytes>, RequestError> {
        // No frame comes until all keys are sorted, which takes longer the larger the store is.
        while self.frames.is_empty() {
            let fetch = self.ahead.take().unwrap_or_else(|| self.start_fetch());
            self.frames = fetch.await.map_err(|error| failed(&error.to_string()))??;
            self.offset += self.frames.len() as u64;
            self.ahead = Some(self.start_fetch());
        }
        match self.frames.try_get_u32().map(|length| length as usize) {
            Ok(0) => Ok(None),
            Ok(length) if length <= self.frames.len() => Ok(Some(self.frames.split_to(length))),
            _ => Err(failed("the spool has an incomplete frame")),
        }
    }

    fn start_fetch(&self) -> Fetch {
        let fetch = fetch(Arc::clone(&self.control), self.id, self.spool, self.offset);
        AbortOnDropHandle::new(tokio::spawn(fetch))
    }
}

async fn fetch(
    control: Arc<Control>,
    id: BackupId,
    spool: Spool,
    offset: u64,
) -> Result<Bytes, RequestError> {
    let mut first_failure = None;
    loop {
        match control.fetch_frames(id, spool, offset).await {
            Err(RequestError::BackupFailed { retryable: true, .. })
                if first_failure.get_or_insert_with(Instant::now).elapsed() < FETCH_TIMEOUT =>
            {
                sleep(RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

fn failed(why: &str) -> RequestError {
    RequestError::BackupFailed { why: why.to_owned(), retryable: false }
}

impl Drop for Download {
    fn drop(&mut self) {
        let spools = Arc::clone(&self.control.spools);
        let id = self.id;
        let node = NodeId(self.spool.node);
        // Without a runtime, the process is ending.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { super::release_on(&spools, id, node).await });
        }
    }
}
