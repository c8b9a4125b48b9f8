//! Backs up the whole cluster as of one instant, and restores such a backup into a new cluster.
//!
//! * `cut`: any node coordinates the groups to capture their states at one instant.
//! * `spool`: each group's leader copies its state to a local file, which the client then fetches.
//! * `schedule`: a node takes backups by itself, and stores them in a destination.
//! * `continuous`: one node at a time stores the new entries of all logs in that destination.
//! * `etcd`: streams one ordered collection from a spool, in etcd's file format.
//! * `restore`: an initial member of a new cluster loads each group's shards, as a move would.

pub(crate) mod continuous;
mod cut;
mod etcd;
mod restore;
pub(crate) mod schedule;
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

use self::continuous::{RecoveryPoint, source};
use self::schedule::turn::Tickets;
use self::spool::Spools;
use raft::consensus::message;
use raft::group::view::Cluster;
use raft::transport::peers::{MESSAGE_BYTES_MAX, Peer};

/// How long a release waits for the other nodes. A node that misses it lets its spools expire.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves the backup and restore requests of other nodes.
pub(crate) struct BackupService {
    pub(crate) spools: Arc<Spools>,
    pub(crate) tickets: Arc<Tickets>,
    pub(crate) recovery_point: Arc<RecoveryPoint>,
}

#[tonic::async_trait]
impl Backup for BackupService {
    async fn cut(
        &self,
        request: Request<peer::CutRequest>,
    ) -> Result<Response<peer::Blank>, Status> {
        let group = self.spools.node.groups.group(&request, |message| message.route.as_ref())?;
        spool::take_step(&self.spools, group, request.into_inner()).await?;
        Ok(Response::new(peer::Blank {}))
    }

    async fn export(
        &self,
        request: Request<peer::ExportRequest>,
    ) -> Result<Response<peer::Exported>, Status> {
        let group = self.spools.node.groups.group(&request, |message| message.route.as_ref())?;
        spool::etcd::start(&self.spools, &group, request.get_ref()).await.map(Response::new)
    }

    async fn fetch(
        &self,
        request: Request<peer::FetchRequest>,
    ) -> Result<Response<peer::Frames>, Status> {
        self.spools.node.groups.group(&request, |message| message.route.as_ref())?;
        Ok(Response::new(peer::Frames {
            frames: spool::read(&self.spools, request.get_ref()).await?,
        }))
    }

    async fn release(
        &self,
        request: Request<peer::ReleaseRequest>,
    ) -> Result<Response<peer::Blank>, Status> {
        self.spools.node.groups.group(&request, |message| message.route.as_ref())?;
        spool::release(&self.spools, spool::id(&request.get_ref().id)?);
        Ok(Response::new(peer::Blank {}))
    }

    async fn restore(
        &self,
        request: Request<peer::RestoreRequest>,
    ) -> Result<Response<peer::Restored>, Status> {
        let group = self.spools.node.groups.group(&request, |message| message.route.as_ref())?;
        restore::take_steps(&self.spools.node, &group, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn ticket(
        &self,
        request: Request<peer::Route>,
    ) -> Result<Response<peer::TicketResponse>, Status> {
        self.spools.node.groups.group(&request, |route| Some(route))?;
        Ok(Response::new(self.tickets.numbers()))
    }

    async fn confirm_end(
        &self,
        request: Request<peer::Route>,
    ) -> Result<Response<peer::LogEnd>, Status> {
        let group = self.spools.node.groups.group(&request, |route| Some(route))?;
        source::confirm_end(&group).await.map(Response::new)
    }

    async fn read_entries(
        &self,
        request: Request<peer::EntriesRequest>,
    ) -> Result<Response<peer::Entries>, Status> {
        let group = self.spools.node.groups.group(&request, |message| message.route.as_ref())?;
        let peer::EntriesRequest { first, last, .. } = *request.get_ref();
        let entries = source::read_entries(&group, first, last).await?;
        Ok(Response::new(peer::Entries { entries: entries.iter().map(message::entry).collect() }))
    }

    async fn archived(
        &self,
        request: Request<peer::ArchiveProgress>,
    ) -> Result<Response<peer::Blank>, Status> {
        self.spools.node.groups.group(&request, |message| message.route.as_ref())?;
        let cluster = self.spools.node.cluster().map_err(unavailable)?;
        self.recovery_point.record(&cluster, request.get_ref());
        Ok(Response::new(peer::Blank {}))
    }
}

/// Frees the spools of a backup on all nodes that respond.
pub(crate) async fn release(spools: &Spools, id: BackupId) {
    spool::release(spools, id);
    let Ok(cluster) = &spools.node.cluster() else { return };
    let release = |node: &NodeId| release_on(spools, id, *node);
    let releases: Vec<_> = cluster.view().peers.keys().map(release).collect();
    join_all(releases).await;
}

/// Frees the spools of a backup on one node, if it responds.
async fn release_on(spools: &Spools, id: BackupId, node: NodeId) {
    let Ok(cluster) = &spools.node.cluster() else { return };
    if node == cluster.me {
        return spool::release(spools, id);
    }
    let Ok(mut client) = client(cluster, node, |peer| &peer.read) else { return };
    let route = Some(cluster.route(GroupId::META, node));
    let request = peer::ReleaseRequest { route, id: id.0.to_vec().into() };
    let _best_effort = timeout(RELEASE_TIMEOUT, client.release(request)).await;
}

/// Returns a client for another node, on the connection that `channel` selects.
fn client(
    cluster: &Cluster,
    node: NodeId,
    channel: fn(&Peer) -> &Channel,
) -> Result<BackupClient<Channel>, Status> {
    let peer = cluster.peer(node).ok_or_else(|| Status::not_found("the node is not a member"))?;
    Ok(BackupClient::new(channel(&peer).clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

fn leader(cluster: &Cluster, gid: GroupId) -> Result<NodeId, Status> {
    let leader = cluster.access(gid).map_err(unavailable)?.leader();
    leader.ok_or_else(|| unavailable("the group has no leader"))
}

fn unavailable(why: impl ToString) -> Status {
    Status::unavailable(why.to_string())
}
