//! The source's side of a move: the leader of the group that owns the shards serves the target's
//! pulls.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use failpoints::CrashPoint;
use failpoints::bounds::or_tiny;
use tonic::{Request, Response, Status};

use api::codec::Reader;
use api::moves::{Cursor, MoveOp, Part};
use api::wire::peer;
use api::wire::peer::pull_request::Mode;
use api::wire::peer::sharding_client::ShardingClient;
use api::wire::peer::sharding_server::Sharding;
use api::{Content, GroupId, MoveId, NodeId, Unavailable};
use state::data::export::Export;
use state::data::moves::Stage;

use super::{is_taken, progress};
use node::Node;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::transport::peers::MESSAGE_BYTES_MAX;

/// The approximate size of a part. The target's clients wait while a part is applied.
const PART_BYTES: usize = 256 << 10;

/// How long the source may take to learn of a move that its target knows, plus a round trip.
const META_TIMEOUT: Duration = Duration::from_secs(1);

/// The target's request for the next part.
pub(super) struct Pull {
    pub(super) id: MoveId,
    pub(super) cursor: Cursor,
    pub(super) mode: Mode,
}

impl Pull {
    /// Sends the request to the source's leader once. Returns `None` if it fails, or if the leader
    /// changes meanwhile.
    pub(super) async fn call(&self, node: &Node, source: GroupId) -> Option<Export> {
        let cluster = node.groups.cluster()?;
        let mut leadership = cluster.access(source).ok()?.leadership().clone();
        let leader = leadership.wait_for(|now| now.leader.is_some()).await.ok()?.leader?;
        let response = async {
            if leader == cluster.me {
                self.serve(node, cluster.group(source).ok()?).await.ok()?
            } else {
                self.send(&cluster, source, leader).await
            }
        };
        tokio::select! {
            biased;
            response = response => response,
            _ = leadership.wait_for(|now| now.leader != Some(leader)) => None,
        }
    }

    async fn send(&self, cluster: &Cluster, source: GroupId, leader: NodeId) -> Option<Export> {
        let mut client = ShardingClient::new(cluster.peer(leader)?.read.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut cursor = BytesMut::new();
        self.cursor.encode(&mut cursor);
        let request = peer::PullRequest {
            route: Some(cluster.route(source, leader)),
            id: self.id.0,
            cursor: cursor.freeze(),
            mode: self.mode.into(),
        };
        let peer::PullResponse { part, behind } = client.pull(request).await.ok()?.into_inner();
        Some(Export { part: Part::decode(&mut Reader::new(part)).ok()?, behind })
    }

    /// Serves the request on the source's leader. Returns `None` if the move is already decided, or
    /// if the group does not serve the move's shards yet.
    async fn serve(&self, node: &Node, group: Arc<Group>) -> Result<Option<Export>, Unavailable> {
        let id = self.id;
        let cluster = node.groups.cluster().ok_or(Unavailable::Stopping)?;
        let meta = cluster.meta_from(id.0, META_TIMEOUT + cluster.round_trip()).await?;
        let found = meta
            .sharding
            .undecided()
            .find(|(other, transfer)| *other == id && transfer.from == group.gid);
        let Some(shards) = found.map(|(_, transfer)| transfer.shards) else { return Ok(None) };
        group.outbound.progress(id, self.cursor.parts);

        let stage = group.read(|state| state.side(id))?.map(|side| side.stage);
        if stage.is_none() {
            let results = group.take_step(Content::Move(id, MoveOp::Send(shards))).await?;
            is_taken(&results, CrashPoint::MoveSending);
        }

        match self.mode {
            Mode::Freeze if stage != Some(Stage::Frozen) => {
                let results = group.take_step(Content::Move(id, MoveOp::Freeze)).await?;
                if is_taken(&results, CrashPoint::MoveFrozen) {
                    group.outbound.set_frozen(shards);
                }
            }
            Mode::Throttle => group.outbound.throttle(shards, cluster.round_trip()),
            Mode::Freeze | Mode::Serve => {}
        }

        // Make applied writes visible first. Otherwise they would have to be copied later, while
        // the shards are frozen.
        if self.mode != Mode::Freeze {
            group.fresh().await;
        }
        let cursor = self.cursor.clone();
        let read = move || {
            group
                .state()?
                .map_or(Ok(None), |view| view.export(id, &cursor, or_tiny(PART_BYTES, 4 << 10)))
        };
        let read = disk::blocking::run(read).await.map_err(|_| Unavailable::Stopping)?;
        read.map_err(|fault| node.fault(&fault))
    }
}

/// Serves other nodes' requests for the parts of a move, and for shard sizes.
pub(crate) struct ShardingService(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl Sharding for ShardingService {
    async fn pull(
        &self,
        request: Request<peer::PullRequest>,
    ) -> Result<Response<peer::PullResponse>, Status> {
        let group = self.0.groups.group(&request, |message| message.route.as_ref())?;
        let message = request.into_inner();
        let cursor = Cursor::decode(&mut Reader::new(message.cursor.clone()));
        let cursor = cursor.map_err(|why| Status::invalid_argument(why.to_string()))?;
        let pull = Pull { id: MoveId(message.id), cursor, mode: message.mode() };
        let export = pull.serve(&self.0, group).await.map_err(unavailable)?;
        let Export { part, behind } =
            export.ok_or(Status::failed_precondition("the group is not sending this move"))?;
        let mut buf = BytesMut::with_capacity(part.bytes());
        part.encode(&mut buf);
        Ok(Response::new(peer::PullResponse { part: buf.freeze(), behind }))
    }

    async fn sizes(
        &self,
        request: Request<peer::Route>,
    ) -> Result<Response<peer::ShardSizes>, Status> {
        let group = self.0.groups.group(&request, |route| Some(route))?;
        let sizes = progress::measure(group).await.map_err(unavailable)?;
        let (rows, bytes) = sizes.iter().map(|size| (size.rows, size.bytes)).unzip();
        Ok(Response::new(peer::ShardSizes { rows, bytes }))
    }
}

fn unavailable(why: Unavailable) -> Status {
    Status::unavailable(why.to_string())
}
