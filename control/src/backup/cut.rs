//! Takes the cut of a backup, which is the state of all groups at one instant.
//!
//! Each data group's leader opens a view of its state. The coordinating node then reads the meta
//! group, and each leader confirms with a read round that its group has committed nothing since it
//! opened the view. If all of them confirm, the views show the cluster as it was when the meta
//! group was read. Otherwise the cut is retried.
//!
//! Leaders hold back their proposals during the cut. That only makes success likely; safety does
//! not depend on any timer. Shard moves need no special handling, because at every instant the
//! owner in the shard map has all rows of the shard.
//!
//! # Invariants
//!
//! * Y2: a backup is the state of all groups at one instant after it was requested.

use std::collections::BTreeMap;
use std::time::Duration;

use backup::FRAMES_WAIT_MAX;
use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use api::backup::{Backup, BackupId, Spool};
use api::limits::{BACKUP_HOLD_MAX, SHARDS};
use api::service::{Call, RequestError};
use api::wire::peer;
use api::wire::peer::cut_request::Step;
use api::{GroupId, NodeId, ShardSet};

use super::{client, leader, spool, unavailable};
use crate::Control;
use node::Node;
use raft::group::view::Cluster;

/// For how many round trips a leader may have to hold back proposals: two until all leaders hold,
/// up to seven to read the meta group behind other read rounds, and three to confirm. Six is
/// typical.
const HOLD_TRIPS: u32 = 12;

/// The timeouts of a cut. They grow with the round-trip time between nodes.
pub(super) struct Timeouts {
    /// How long a leader waits for the proposals in flight.
    pub(super) drain: Duration,
    /// How long it then holds back new proposals, unless the confirm step arrives sooner.
    pub(super) hold: Duration,
    /// How long a step waits for the group, and how long a view is kept for its next step.
    pub(super) step: Duration,
    /// How long a node may take to respond to a step.
    response: Duration,
    /// The pause between two attempts, which lets writes through.
    pause: Duration,
}

impl Timeouts {
    pub(super) fn for_node(node: &Node) -> Self {
        let round_trip = node.peers.round_trips().cluster;
        let ms = Duration::from_millis;
        // A view must also last while the other groups confirm, and until the copy request arrives.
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

/// One attempt at a cut, with a fixed leader for each data group.
struct Attempt<'a> {
    control: &'a Control,
    cluster: &'a Cluster,
    id: BackupId,
    leaders: BTreeMap<GroupId, NodeId>,
}

impl Control {
    /// Attempts a cut until one succeeds or the call times out.
    pub(crate) async fn take_cut(&self, call: Call) -> Result<Backup, RequestError> {
        let cluster = self.node.cluster()?;
        let deadline = Instant::now() + call.timeout;
        self.router.catch_up_with_meta(&cluster, Call::within(call.timeout)).await?;

        let mut failure = retryable_error("timed out");
        while Instant::now() < deadline {
            match tokio::time::timeout_at(deadline, self.try_cut(&cluster)).await {
                Ok(Ok(cut)) => {
                    let by = call.actor.as_ref().map(|actor| &actor.principal);
                    tracing::info!(backup = %cut.manifest.id, by, "started a backup");
                    return Ok(cut);
                }
                Ok(Err(
                    error @ (RequestError::NoGroups
                    | RequestError::BackupFailed { retryable: false, .. }),
                )) => return Err(error),
                Ok(Err(last)) => failure = last,
                Err(_) => break,
            }

            let pause = Timeouts::for_node(&self.node).pause;
            sleep(pause.min(deadline.saturating_duration_since(Instant::now()))).await;
        }
        Err(failure)
    }

    async fn try_cut(&self, cluster: &Cluster) -> Result<Backup, RequestError> {
        let groups = cluster.meta()?.groups.clone();
        if groups.is_empty() {
            return Err(RequestError::NoGroups);
        }

        let leader_of =
            |&gid| Ok((gid, leader(cluster, gid).map_err(|status| group_error(gid, &status))?));
        let leaders = groups.iter().map(leader_of).collect::<Result<_, RequestError>>()?;
        let id = BackupId(self.node.world.entropy.id());
        let attempt = Attempt { control: self, cluster, id, leaders };
        let empty = |_| peer::CutRequest::default();

        // Check first that every group responds, so that no writes are held back in vain.
        attempt.all(Step::CatchUp, empty).await?;

        // The meta group is read after all views are open and before any is confirmed, so that all
        // of them show that instant (Y2).
        let read = async {
            attempt.all(Step::Hold, empty).await?;
            let call = Call::within(Timeouts::for_node(&self.node).response);
            self.router.catch_up_with_meta(cluster, call).await?;
            Ok::<_, RequestError>(cluster.meta()?)
        };
        let read = read.await;
        // Confirm even after a failure, because that step releases the held proposals.
        let confirmed = attempt.all(Step::Confirm, empty).await;
        let meta = read.and_then(|meta| confirmed.map(|()| meta))?;

        let owners = meta.owners();
        if meta.groups != groups
            || owners.values().map(ShardSet::len).sum::<usize>() < SHARDS.into()
        {
            return Err(retryable_error("groups are being added or removed"));
        }

        let selection = |gid| peer::CutRequest {
            shards: owners.get(&gid).map(ToString::to_string),
            next_collection: meta.next_collection.0,
            dropped: meta.drops.keys().map(|id| id.0).collect(),
            // Without this, a leader of 0.6.0 would copy only what fits format 1.
            extended: true,
            ..peer::CutRequest::default()
        };
        if let Err(failure) = attempt.all(Step::Copy, selection).await {
            super::release(&self.spools, id).await;
            return Err(failure);
        }

        let spools = attempt.leaders.iter().map(|(gid, node)| Spool { group: gid.0, node: node.0 });
        let manifest = meta.manifest(id, cluster.group(GroupId::META)?.clock_ms());
        Ok(Backup::new(manifest, Some(meta.backup_extension()), spools.collect()))
    }

    /// Reads the frames of a spool from `offset`, on the node that holds the spool.
    pub(crate) async fn fetch_frames(
        &self,
        id: BackupId,
        Spool { group, node }: Spool,
        offset: u64,
    ) -> Result<Bytes, RequestError> {
        let cluster = self.node.cluster()?;
        let node = NodeId(node);
        // Route by the meta group, which every node has. The node may have lost its replica of the
        // data group since the cut.
        let route = Some(cluster.route(GroupId::META, node));
        let request = peer::FetchRequest { route, id: id.0.to_vec().into(), group, offset };

        let fetch = async {
            if node == cluster.me {
                return spool::read(&self.spools, &request).await;
            }
            let mut client = client(&cluster, node, |peer| &peer.bulk)?;
            Ok(client.fetch(request).await?.into_inner().frames)
        };
        // The frames may need long on a slow link. A silent connection closes by itself.
        within(FRAMES_WAIT_MAX, fetch).await.map_err(|status| RequestError::BackupFailed {
            why: format!("group {group} on {}: {}", cluster.name(node), status.message()),
            retryable: status.code() != Code::NotFound,
        })
    }
}

impl Attempt<'_> {
    /// Runs one step of the cut on all leaders concurrently.
    async fn all(
        &self,
        step: Step,
        request: impl Fn(GroupId) -> peer::CutRequest,
    ) -> Result<(), RequestError> {
        let Self { control, cluster, id, leaders } = self;
        let take = |(&gid, &leader): (&GroupId, &NodeId)| {
            let request = peer::CutRequest {
                route: Some(cluster.route(gid, leader)),
                id: id.0.to_vec().into(),
                step: step.into(),
                ..request(gid)
            };
            let taken = async move {
                if leader == cluster.me {
                    let group = cluster.group(gid).map_err(unavailable)?;
                    return spool::take_step(&control.spools, group, request).await;
                }
                client(cluster, leader, |peer| &peer.read)?.cut(request).await.map(drop)
            };
            async move { bounded(&control.node, taken).await.map_err(|why| group_error(gid, &why)) }
        };

        let steps: Vec<_> = leaders.iter().map(take).collect();
        join_all(steps).await.into_iter().collect()
    }
}

pub(super) async fn bounded<T>(
    node: &Node,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    within(Timeouts::for_node(node).response, call).await
}

pub(super) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    timeout(limit, call).await.unwrap_or_else(|_| Err(unavailable("the node did not respond")))
}

fn group_error(gid: GroupId, status: &Status) -> RequestError {
    retryable_error(&format!("group {gid}: {}", status.message()))
}

fn retryable_error(why: &str) -> RequestError {
    RequestError::BackupFailed { why: why.to_owned(), retryable: true }
}
