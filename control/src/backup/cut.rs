//! Cut: finds one instant at which the state of every group is known.
//!
//! Each data group's leader takes a view. Then the meta group is read, and then each leader
//! confirms by a read round that its group has committed nothing since. If all do, the views
//! are the cluster as it was when the meta group was read. Otherwise it is tried again.
//!
//! Leaders hold their proposals back meanwhile. That only makes success likely: safety depends on
//! no timer. At any instant, the owner that the map names has all rows of a shard, whatever moves.
//!
//! # Invariants
//!
//! * Y2: a backup is the state of all groups at one instant after it was asked for.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use api::backup::{BackupId, Cut, Spool};
use api::limits::{BACKUP_HOLD_MAX, SHARDS};
use api::service::{Call, RequestError};
use api::wire::peer;
use api::wire::peer::cut_request::Step;
use api::{GroupId, NodeId, ShardSet};

use super::{client, leader, spool, unavailable};
use crate::Control;
use raft::group::view::Cluster;
use raft::node::Node;

/// The round trips for which a leader may have to hold its proposals: two until all leaders hold,
/// up to seven to read the meta group behind other rounds, and three to confirm. Six are usual.
const HOLD_TRIPS: u32 = 12;

/// The time limits of a cut, which grow with the distance between nodes.
pub(super) struct Timeouts {
    /// How long a leader waits for the proposals in flight.
    pub(super) drain: Duration,
    /// How long it then holds the next ones back, unless it is asked to confirm sooner.
    pub(super) hold: Duration,
    /// How long a step waits for the group, and a view for its next step.
    pub(super) step: Duration,
    /// How long a node may take for a step, or for frames.
    response: Duration,
    /// Between two attempts, so that writes get through.
    pause: Duration,
}

impl Timeouts {
    pub(super) fn of(node: &Node) -> Self {
        let (round_trip, ms) = (node.peers.round_trips().cluster, Duration::from_millis);
        // A view also waits while the others confirm, and for the request to copy it.
        let step = ms(2_000) + (HOLD_TRIPS + 2) * round_trip;
        Self {
            drain: ms(200) + 2 * round_trip,
            hold: BACKUP_HOLD_MAX + HOLD_TRIPS * round_trip,
            step,
            response: step + ms(1_000),
            pause: ms(300) + 2 * round_trip,
        }
    }
}

/// One attempt.
struct Attempt<'a> {
    control: &'a Control,
    cluster: &'a Cluster,
    id: BackupId,
    leaders: BTreeMap<GroupId, NodeId>,
}

impl Control {
    pub(crate) async fn take_cut(&self, call: Call) -> Result<Cut, RequestError> {
        let (cluster, deadline) = (self.node.cluster()?, Instant::now() + call.timeout);
        cluster.check_supported(api::version::BACKUPS)?;
        self.router.catch_up_with_meta(&cluster, Call::within(call.timeout)).await?;
        let mut failure = again("it took too long");
        while Instant::now() < deadline {
            match tokio::time::timeout_at(deadline, self.try_cut(&cluster)).await {
                Ok(Ok(cut)) => {
                    let by = call.actor.as_ref().map(|actor| &actor.principal);
                    tracing::info!(backup = %cut.manifest.id, by, "took a backup's cut");
                    return Ok(cut);
                }
                Ok(Err(RequestError::NoGroups)) => return Err(RequestError::NoGroups),
                Ok(Err(last)) => failure = last,
                Err(_) => break,
            }
            let pause = Timeouts::of(&self.node).pause;
            sleep(pause.min(deadline.saturating_duration_since(Instant::now()))).await;
        }
        Err(failure)
    }

    async fn try_cut(&self, cluster: &Cluster) -> Result<Cut, RequestError> {
        let groups = cluster.meta()?.groups.clone();
        if groups.is_empty() {
            return Err(RequestError::NoGroups);
        }
        let led = |&gid| Ok((gid, leader(cluster, gid).map_err(|it| of_group(gid, &it))?));
        let leaders = groups.iter().map(led).collect::<Result<_, RequestError>>()?;
        let id = BackupId(self.node.world.entropy.id());
        let attempt = Attempt { control: self, cluster, id, leaders };
        let bare = |_| peer::CutRequest::default();
        // Nothing is held back for a group that cannot answer.
        attempt.all(Step::CatchUp, bare).await?;
        let read = async {
            attempt.all(Step::Hold, bare).await?;
            let call = Call::within(Timeouts::of(&self.node).response);
            self.router.catch_up_with_meta(cluster, call).await?;
            Ok::<_, RequestError>(cluster.meta()?)
        };
        let read = read.await;
        // Also after a failure, since it ends the holds.
        let confirmed = attempt.all(Step::Confirm, bare).await;
        let meta = read.and_then(|meta| confirmed.map(|()| meta))?;
        let owners = meta.owners();
        if meta.groups != groups
            || owners.values().map(ShardSet::len).sum::<usize>() < SHARDS.into()
        {
            return Err(again("groups come or go"));
        }
        let selection = |gid| peer::CutRequest {
            shards: owners.get(&gid).map(ToString::to_string),
            next_collection: meta.next_collection.0,
            dropped: meta.drops.keys().map(|id| id.0).collect(),
            ..peer::CutRequest::default()
        };
        if let Err(failure) = attempt.all(Step::Copy, selection).await {
            super::release(&self.spools, id).await;
            return Err(failure);
        }
        let spools = attempt.leaders.iter().map(|(gid, node)| Spool { group: gid.0, node: node.0 });
        Ok(Cut { manifest: meta.manifest(id, self.node.wall_ms()), spools: spools.collect() })
    }

    pub(crate) async fn fetch_frames(
        &self,
        id: BackupId,
        Spool { group, node }: Spool,
        offset: u64,
    ) -> Result<Bytes, RequestError> {
        let (cluster, node) = (self.node.cluster()?, NodeId(node));
        // By the meta group, which every node has: the replica may have left since.
        let route = Some(cluster.route(GroupId::META, node));
        let request = peer::FetchRequest { route, id: id.0.to_vec().into(), group, offset };
        let fetch = async {
            if node == cluster.me {
                return spool::read(&self.spools, &request).await;
            }
            let mut client = client(&cluster, node, |peer| &peer.bulk)?;
            Ok(client.fetch(request).await?.into_inner().frames)
        };
        in_time(&self.node, fetch).await.map_err(|status| RequestError::BackupFailed {
            why: format!("group {group} on {}: {}", cluster.name(node), status.message()),
            retryable: status.code() != Code::NotFound,
        })
    }
}

impl Attempt<'_> {
    /// Has all leaders take a step at once.
    async fn all(
        &self,
        step: Step,
        request: impl Fn(GroupId) -> peer::CutRequest,
    ) -> Result<(), RequestError> {
        let Self { control, cluster, id, leaders } = self;
        let take = |(&gid, &leader): (&GroupId, &NodeId)| {
            let (route, id) = (Some(cluster.route(gid, leader)), id.0.to_vec().into());
            let request = peer::CutRequest { route, id, step: step.into(), ..request(gid) };
            let taken = async move {
                if leader == cluster.me {
                    let group = cluster.group(gid).map_err(unavailable)?;
                    return spool::take_step(&control.spools, group, request).await;
                }
                client(cluster, leader, |peer| &peer.read)?.cut(request).await.map(drop)
            };
            async move { in_time(&control.node, taken).await.map_err(|why| of_group(gid, &why)) }
        };
        let steps = Vec::from_iter(leaders.iter().map(take));
        join_all(steps).await.into_iter().collect()
    }
}

async fn in_time<T>(
    node: &Node,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let limit = Timeouts::of(node).response;
    timeout(limit, call).await.unwrap_or_else(|_| Err(unavailable("it did not answer")))
}

fn of_group(gid: GroupId, status: &Status) -> RequestError {
    again(&format!("group {gid}: {}", status.message()))
}

fn again(why: &str) -> RequestError {
    RequestError::BackupFailed { why: why.to_owned(), retryable: true }
}
