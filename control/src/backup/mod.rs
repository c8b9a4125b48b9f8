//! Backup: how does the whole cluster get out as of one instant, and into a new one?
//!
//! * `cut`: any node finds an instant at which it knows the state of every group.
//! * `spool`: each group's leader copies that state to its disk, where the client fetches it.
//! * `restore`: a founder gives the groups of a new cluster their shards, as a move would.

mod cut;
mod restore;
pub(crate) mod spool;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use api::backup::BackupId;
use api::wire::peer;
use api::wire::peer::backup_client::BackupClient;
use api::wire::peer::backup_server::Backup;
use api::{GroupId, NodeId};

use self::spool::Spools;
use raft::group::view::Cluster;
use raft::transport::peers::{MESSAGE_BYTES_MAX, Peer};

/// How long a release waits for a node. One that misses it lets its spools expire.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Answers other nodes about backups.
pub(crate) struct BackupService(pub(crate) Arc<Spools>);

#[tonic::async_trait]
impl Backup for BackupService {
    async fn cut(
        &self,
        request: Request<peer::CutRequest>,
    ) -> Result<Response<peer::Blank>, Status> {
        let group = self.0.node.groups.group(&request, |message| message.route.as_ref())?;
        spool::take_step(&self.0, group, request.into_inner()).await?;
        Ok(Response::new(peer::Blank {}))
    }

    async fn fetch(
        &self,
        request: Request<peer::FetchRequest>,
    ) -> Result<Response<peer::Frames>, Status> {
        self.0.node.groups.group(&request, |message| message.route.as_ref())?;
        Ok(Response::new(peer::Frames { frames: spool::read(&self.0, request.get_ref()).await? }))
    }

    async fn release(
        &self,
        request: Request<peer::ReleaseRequest>,
    ) -> Result<Response<peer::Blank>, Status> {
        self.0.node.groups.group(&request, |message| message.route.as_ref())?;
        spool::release(&self.0, spool::id(&request.get_ref().id)?);
        Ok(Response::new(peer::Blank {}))
    }

    async fn restore(
        &self,
        request: Request<peer::RestoreRequest>,
    ) -> Result<Response<peer::Restored>, Status> {
        let group = self.0.node.groups.group(&request, |message| message.route.as_ref())?;
        restore::take_step(&self.0.node, &group, request.into_inner()).await.map(Response::new)
    }
}

/// Frees the spools of a backup on all nodes that respond.
pub(crate) async fn release(spools: &Spools, id: BackupId) {
    spool::release(spools, id);
    let Ok(cluster) = &spools.node.cluster() else { return };
    let release = |node| async move {
        let route = Some(cluster.route(GroupId::META, node));
        let request = peer::ReleaseRequest { route, id: id.0.to_vec().into() };
        client(cluster, node, |peer| &peer.read)?.release(request).await
    };
    let releases = Vec::from_iter(cluster.view().peers.keys().copied().map(release));
    // Nodes of release 0.2.0 lack this call.
    let _best_effort = timeout(RELEASE_TIMEOUT, join_all(releases)).await;
}

/// The way to another node, over one of its connections.
fn client(
    cluster: &Cluster,
    node: NodeId,
    channel: fn(&Peer) -> &Channel,
) -> Result<BackupClient<Channel>, Status> {
    let peer = cluster.peer(node).ok_or_else(|| Status::not_found("it is no member"))?;
    Ok(BackupClient::new(channel(&peer).clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

fn leader(cluster: &Cluster, gid: GroupId) -> Result<NodeId, Status> {
    let leader = cluster.access(gid).map_err(unavailable)?.leader();
    leader.ok_or_else(|| unavailable("it has no leader"))
}

fn unavailable(why: impl ToString) -> Status {
    Status::unavailable(why.to_string())
}
