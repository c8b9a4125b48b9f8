//! Serves requests for a data group that has no replica on this node, or a stalled one.
//!
//! The group's voters stream its leader and its time to this node. Writes are batched and forwarded
//! as on a follower. Linearizable reads go to the leader, and stale reads to any voter.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{self, Stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use api::service::RequestError;
use api::wire::peer;
use api::wire::peer::request_client::RequestClient;
use api::{Command, CommandResult, GroupId, NodeId, Unavailable};

use crate::group::access::Remote;
use crate::group::time::GroupTime;
use crate::group::view::{Cluster, View};
use crate::group::writer::{Propose, Writer};
use crate::group::{Group, Leadership};
use crate::request::attempts::Attempts;
use crate::request::query::{Query, Reply};
use crate::request::{ForwardStreams, LocalNode, forward};
use crate::transport::BoxFuture;

/// How often a voter sends an update, with the group's time, while the leader does not change.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// The pause before reconnecting to a voter whose stream failed or ended.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// How long a stale read waits for one voter before it tries the next, plus the round trips of
/// connecting and reading.
const STALE_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the group's [`Remote`] in the view until the group ends, and updates it while no local
/// replica serves requests.
pub async fn follow(cluster: Arc<Cluster>, gid: GroupId) {
    let (leaders, leadership) = watch::channel(Leadership::default());
    let path = Path {
        gid,
        cluster: Arc::clone(&cluster),
        leadership: leadership.clone(),
        streams: Arc::default(),
    };
    let remote = Arc::new(Remote {
        gid,
        leadership,
        writer: Writer::new(gid, Arc::new(path)),
        time: GroupTime::default(),
        state_bytes: 0.into(),
        ended: false.into(),
    });
    cluster.update(|view| {
        view.remotes.insert(gid, Arc::clone(&remote));
    });

    let sources = |view: &View| match view.serving(gid) {
        Some(_) => BTreeSet::new(),
        None => view.holders(gid),
    };
    let mut views = cluster.subscribe();
    while !cluster.topology().has_ended(gid) {
        let voters = sources(&cluster.view());
        let listen = async {
            join_all(voters.iter().map(|voter| remote.listen(&cluster, *voter, &leaders))).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            _ = views.wait_for(|view| sources(view) != voters || view.topology.has_ended(gid)) => {}
            () = listen => {}
        }
    }

    cluster.update(|view| {
        view.remotes.remove(&gid);
    });
    remote.ended.store(true, Ordering::SeqCst);
}

/// Streams a replica's updates to a node that has no replica, until the replica closes.
pub(super) fn updates<N: LocalNode>(
    node: Arc<N>,
    group: &Group,
) -> impl Stream<Item = peer::GroupNews> + use<N> {
    let gid = group.gid;
    let mut leadership = group.leadership.clone();
    leadership.mark_changed();
    stream::unfold((node, leadership), move |(node, mut leadership)| async move {
        timeout(UPDATE_INTERVAL, leadership.changed()).await.unwrap_or(Ok(())).ok()?;
        let Leadership { term, leader } = *leadership.borrow_and_update();
        let group = node.groups().cluster()?.group(gid).ok()?;
        let time_ms = group.applied.borrow().group_time_ms;
        let state_bytes = node.space().usage().state_bytes(gid).unwrap_or(0);
        let update = peer::GroupNews { term, leader: leader.map(|id| id.0), time_ms, state_bytes };
        Some((update, (node, leadership)))
    })
}

impl Remote {
    async fn listen(&self, cluster: &Cluster, voter: NodeId, leaders: &watch::Sender<Leadership>) {
        while cluster.view().peers.contains_key(&voter) {
            let client = cluster.peer(voter).map(|peer| RequestClient::new(peer.control.clone()));
            if let Some(mut client) = client
                && let Ok(mut stream) = client.watch(cluster.route(self.gid, voter)).await
            {
                while let Ok(Some(update)) = stream.get_mut().message().await {
                    self.time.applied(update.time_ms);
                    self.state_bytes.store(update.state_bytes, Ordering::Relaxed);
                    let reported =
                        Leadership { term: update.term, leader: update.leader.map(NodeId) };
                    leaders.send_if_modified(|known| merge_report(known, voter, reported));
                }
            }
            leaders.send_if_modified(|known| merge_report(known, voter, Leadership::default()));
            sleep(RECONNECT_INTERVAL).await;
        }
    }

    /// Makes one attempt to read from a replica. Returns `None` if the caller should retry.
    pub(super) async fn try_read(
        &self,
        cluster: &Cluster,
        query: &Query,
        attempts: &mut Attempts,
    ) -> Result<Option<Reply>, RequestError> {
        match self.read(cluster, query, attempts.deadline).await {
            Ok(reply) => Ok(Some(reply)),
            Err(error) => attempts.handle_error(self.gid, error).map(|()| None),
        }
    }

    pub(super) async fn read(
        &self,
        cluster: &Cluster,
        query: &Query,
        deadline: Instant,
    ) -> Result<Reply, Unavailable> {
        let send = |to, timeout| forward::read(cluster, self.gid, to, query, timeout);
        self.call(cluster, query.stale, deadline, send).await
    }

    /// Sends a read to the leader or, if it may be `stale`, to one voter after another. `send` gets
    /// the node and the timeout.
    pub(super) async fn call<T, F: Future<Output = Result<T, Unavailable>>>(
        &self,
        cluster: &Cluster,
        stale: bool,
        deadline: Instant,
        send: impl Fn(NodeId, Duration) -> F,
    ) -> Result<T, Unavailable> {
        let group = self.gid;
        let leader = self.leadership.borrow().leader;
        let left = || deadline.saturating_duration_since(Instant::now());
        let no_leader = Unavailable::NoLeader { group };

        if stale {
            let mut voters: Vec<_> = cluster.view().holders(group).into_iter().collect();
            voters.sort_by_cached_key(|id| (!cluster.is_reachable(*id), Some(*id) != leader));
            let limit = STALE_READ_TIMEOUT + 3 * cluster.round_trip();
            for voter in voters {
                if let Ok(reply) = send(voter, left().min(limit)).await {
                    return Ok(reply);
                }
            }
            return Err(no_leader);
        }

        cluster.view().standing.check_remote(group)?;
        let Some(leader) = leader else { return Err(no_leader) };
        let mut leadership = self.leadership.clone();
        tokio::select! {
            biased;
            reply = send(leader, left()) => reply,
            _ = leadership.wait_for(|now| now.leader != Some(leader)) => Err(no_leader),
        }
    }
}

/// Merges a voter's report into the `known` leadership, and returns whether that changed.
///
/// A node counts as the leader only if it says so itself, and until it retracts that or another
/// node claims a later term.
fn merge_report(known: &mut Leadership, voter: NodeId, reported: Leadership) -> bool {
    let before = *known;
    if reported.leader == Some(voter)
        && (reported.term, reported.leader) > (known.term, known.leader)
    {
        *known = reported;
    } else if reported.leader != Some(voter) && known.leader == Some(voter) {
        known.leader = None;
    }
    *known != before
}

/// Forwards write batches to the group's leader.
struct Path {
    gid: GroupId,
    cluster: Arc<Cluster>,
    leadership: watch::Receiver<Leadership>,
    streams: Arc<ForwardStreams>,
}

impl Propose for Path {
    fn propose(
        &self,
        commands: Vec<Bytes>,
        _may_forward: bool,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Vec<CommandResult>, Unavailable>> {
        let cluster = Arc::clone(&self.cluster);
        let group = self.gid;
        let leadership = self.leadership.clone();
        let streams = Arc::clone(&self.streams);
        Box::pin(async move {
            cluster.view().standing.check_remote(group)?;
            let leader = leadership.borrow().leader.ok_or(Unavailable::NoLeader { group })?;
            forward::propose(&cluster, &streams, (group, leader), leadership, commands, deadline)
                .await
        })
    }

    fn leads(&self) -> bool {
        false
    }

    fn grows_state(&self, commands: &[Bytes]) -> bool {
        commands.iter().any(|command| Command::grows_state(command))
    }

    fn distance(&self) -> Duration {
        let leader = self.leadership.borrow().leader;
        self.cluster.distance(self.gid, leader)
    }
}
