//! Group: one Raft group's copy on this node, ready to write and read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use failpoints::InjectedBug;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{RwLock, Semaphore, watch};
use tokio::time::{Instant, timeout};

use api::meter::{Counter, DurationHistogram};
use api::{Command, CommandResult, Content, GroupId, MetaCommand, NodeId, Payload, Unavailable};
use state::{Applied, Store};

use crate::campaign::changes::LeaderChanges;
use crate::membership::view::Cluster;
use crate::node::binding::{LogId, Types, Vote};
use crate::node::clock::ClusterClock;
use crate::node::codec::Codec;
use crate::node::handle::Handle;
use crate::node::space::Space;
use crate::request::confirmations::{self, Confirmations};
use crate::request::forward;
use crate::request::group_time::GroupTime;
use crate::request::read_index::ReadIndex;
use crate::request::reader::{Confirm, Reader};
use crate::request::writer::{Propose, Writer};
use crate::sharding::outbound::Outbound;
use crate::transport::BoxFuture;
use crate::transport::network::Network;

/// How long a majority may take to confirm a leader, plus a round trip.
const CONFIRMED_MAX: Duration = Duration::from_secs(1);

/// How long a stale read waits for this replica to apply what it has: several times what
/// the longest backlog takes.
const FRESH_MAX: Duration = Duration::from_secs(1);

/// Who leads a group, as this node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The current term.
    pub term: u64,
    /// Who leads in it.
    pub leader: Option<NodeId>,
}

impl Leadership {
    /// openraft's figures have the last vote that is on disk beside the leader that is
    /// followed already. Until that leader's own vote is there, its term is not known,
    /// and on a slow disk that of the leader before would be taken for it.
    fn paired((term, voted): (u64, NodeId), followed: Option<NodeId>) -> Self {
        Self { term, leader: followed.filter(|leader| *leader == voted) }
    }
}

/// A reader of one group's log.
pub type LogReader = wal::LogReader<Types, Codec>;

/// One group's copy on this node.
pub struct Group {
    /// The group.
    pub gid: GroupId,
    /// Its consensus.
    pub handle: Handle,
    /// Its state.
    pub store: Store,
    /// Who leads it; changes are seen at once.
    pub leadership: watch::Receiver<Leadership>,
    /// How far its state is.
    pub applied: watch::Receiver<Applied>,
    /// Its write path.
    pub writer: Arc<Writer>,
    /// Its read gate.
    pub reader: Arc<Reader>,
    /// Its time, as this replica knows it.
    pub time: Arc<GroupTime>,
    /// Held while a snapshot from a peer arrives and is installed.
    pub arrival: Arc<Semaphore>,
    /// The last candidate whose log was shorter than this member's.
    pub(crate) outdone: watch::Sender<Option<NodeId>>,
    /// Leaders seen to take office.
    pub(crate) leader_changes: Arc<LeaderChanges>,
    /// Snapshots from a peer that broke off or were refused.
    pub(crate) arrivals_failed: Counter,
    /// How long entries of this node took until a majority had them.
    pub(crate) commits: Arc<DurationHistogram>,
    /// When it last took entries or a heartbeat from a leader.
    pub(crate) heard: Arc<Mutex<Option<Instant>>>,
    /// What its leader knows of the shards that it sends away.
    pub(crate) outbound: Arc<Outbound>,
    /// Each proposal holds it for reading until it is applied; the cut of a backup, for writing.
    pub(crate) proposals: Arc<RwLock<()>>,
    /// The way to its leader.
    path: Arc<Path>,
    /// Its log, for figures.
    pub(crate) log: LogReader,
    /// Its log had entries beyond the first membership when it was opened.
    pub(crate) opened_with_entries: bool,
    /// What the log had taken in when the last snapshot was started.
    snapshot_at_bytes: AtomicU64,
    /// Set before it is closed on a node that goes on.
    pub(super) closed: AtomicBool,
    caught_up: AtomicBool,
}

impl Group {
    /// Joins the parts of a running group.
    #[must_use]
    pub fn new(
        network: Network,
        handle: Handle,
        store: Store,
        clock: Arc<ClusterClock>,
    ) -> Arc<Self> {
        let Network { group: gid, cluster, log, space, .. } = network;
        let leader_changes = Arc::<LeaderChanges>::default();
        let changes = Arc::clone(&leader_changes);
        let leadership = watch_leadership(gid, &handle, Arc::clone(&cluster), changes);
        let applied = store.applied();
        let commits = Arc::<DurationHistogram>::default();
        let confirmations = Arc::new(Confirmations::new(gid, Arc::clone(&cluster), log.clone()));
        let time = Arc::<GroupTime>::default();
        let path = Arc::new(Path {
            gid,
            handle: handle.clone(),
            leadership: leadership.clone(),
            cluster,
            clock,
            time: Arc::clone(&time),
            space,
            confirmations,
            outbound: Arc::default(),
            proposals: Arc::default(),
            forwarded: Counter::default(),
            commits: Arc::clone(&commits),
        });
        let writer = Writer::new(gid, Arc::clone(&path) as Arc<dyn Propose>);
        let reader = Reader::new(gid, Arc::clone(&path) as Arc<dyn Confirm>);
        tokio::spawn(Arc::clone(&time).follow(applied.clone()));
        let snapshot_at_bytes = AtomicU64::new(0);
        Arc::new(Self {
            gid,
            handle,
            store,
            leadership,
            applied,
            writer,
            reader,
            time,
            arrival: Arc::new(Semaphore::new(1)),
            outdone: watch::Sender::default(),
            leader_changes,
            arrivals_failed: Counter::default(),
            commits,
            heard: Arc::default(),
            outbound: Arc::clone(&path.outbound),
            proposals: Arc::clone(&path.proposals),
            path,
            opened_with_entries: log.flushed_index() > Some(0),
            log,
            snapshot_at_bytes,
            closed: AtomicBool::new(false),
            caught_up: AtomicBool::new(false),
        })
    }

    /// Whether it has all that its group committed before this stay, and so may vote (C5).
    #[must_use]
    pub fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::SeqCst)
    }

    /// From here on it votes, stands, and serves this node's requests.
    pub(crate) fn set_caught_up(&self) {
        self.caught_up.store(true, Ordering::SeqCst);
        self.handle.0.runtime_config().elect(true);
    }

    /// Whether it has left the view while the node goes on: its requests are routed anew.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Its state, to read; `None` if it is closed.
    pub fn state(&self) -> Result<Option<state::View>, disk::Fault> {
        let state = self.store.view();
        if self.is_closed() { Ok(None) } else { state.map(Some) }
    }

    /// Whether this node's last vote is for `leader`.
    #[must_use]
    pub fn follows(&self, leader: &Vote) -> bool {
        confirmations::follows(self.log.vote().as_ref(), leader)
    }

    /// Bytes of log since the last snapshot, or since the start of the process.
    #[must_use]
    pub fn log_bytes_behind_snapshot(&self) -> u64 {
        self.appended_bytes().saturating_sub(self.snapshot_at_bytes.load(Ordering::Relaxed))
    }

    /// Bytes that the log has taken in since the start of the process.
    #[must_use]
    pub fn appended_bytes(&self) -> u64 {
        self.log.appended_bytes()
    }

    /// There is a snapshot from when the log had taken in so many bytes.
    pub fn count_log_from(&self, appended_bytes: u64) {
        self.snapshot_at_bytes.store(appended_bytes, Ordering::Relaxed);
    }

    /// The last index in the newest snapshot on the disk.
    #[must_use]
    pub fn newest_snapshot(&self) -> Option<u64> {
        self.store.listed_snapshot()?.header().last_index()
    }

    /// Waits until this replica may answer a read.
    pub async fn wait_applied(
        &self,
        read: ReadIndex,
        deadline: Instant,
    ) -> Result<(), Unavailable> {
        self.store.want(read.index);
        let mut applied = self.applied.clone();
        let reached = applied.wait_for(|applied| read.is_covered_by(applied));
        let reached = tokio::time::timeout_at(deadline, reached);
        tokio::select! {
            biased;
            reached = reached => match reached {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(Unavailable::Stopping),
                Err(_) => Err(Unavailable::NoLeader { group: self.gid }),
            },
            () = self.stopped() => Err(Unavailable::Stopping),
        }
    }

    /// Has the committed entries applied at once, without waiting for that.
    pub fn freshen(&self) {
        if let Some(committed) = self.committed() {
            self.store.want(committed.index);
        }
    }

    /// The same, and waits for it, but not for long: a stale read is answered whatever is
    /// broken.
    pub async fn fresh(&self) {
        let Some(committed) = self.committed() else { return };
        let _late = self.wait_applied(committed.into(), Instant::now() + FRESH_MAX).await;
    }

    /// Waits until the group has stopped here: it applies nothing and follows nobody any
    /// more, and whoever waits for either would wait in vain.
    pub async fn stopped(&self) {
        let mut leadership = self.leadership.clone();
        while leadership.changed().await.is_ok() {}
    }

    /// The index of the last entry applied here; 0 before the first.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.applied.borrow().index().unwrap_or(0)
    }

    /// The last entry that the log knows to be committed. openraft's own figure may be
    /// older: it is published when openraft is done with what else there was to do.
    #[must_use]
    pub fn committed(&self) -> Option<LogId> {
        self.log.committed()
    }

    /// The time for an entry that this node proposes as the leader.
    #[must_use]
    pub fn stamp_ms(&self, earliest_ms: u64) -> u64 {
        self.path.stamp_ms(earliest_ms)
    }

    /// Refuses what takes so many bytes if the group has no room for them. Its leader judges.
    pub fn admit_bytes(&self, bytes: u64) -> Result<(), Unavailable> {
        self.path.admit_bytes(bytes)
    }

    /// Commands of clients of this node that were sent on to the leader.
    #[must_use]
    pub fn forwarded(&self) -> u64 {
        self.path.forwarded.get()
    }

    /// Who leads now, as far as this node knows.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.leadership.borrow().leader
    }
}

/// Follows openraft's metrics until the group stops, and feeds its membership to the view.
fn watch_leadership(
    group: GroupId,
    handle: &Handle,
    cluster: Arc<Cluster>,
    changes: Arc<LeaderChanges>,
) -> watch::Receiver<Leadership> {
    let mut metrics = handle.0.server_metrics();
    let (sender, receiver) = watch::channel(Leadership::default());
    tokio::spawn(async move {
        // The same leader, lost from sight and seen again, did not change.
        let mut in_office = Leadership::default();
        loop {
            let (now, membership) = {
                let metrics = metrics.borrow_and_update();
                let vote = &metrics.vote.leader_id;
                let now = Leadership::paired((vote.term, vote.node_id), metrics.current_leader);
                (now, Arc::clone(&metrics.membership_config))
            };
            if cluster.view().memberships.get(&group) != Some(&membership) {
                cluster.update(|view| drop(view.memberships.insert(group, membership)));
            }
            let before = *sender.borrow();
            if now != before {
                sender.send_replace(now);
            }
            if now.leader.is_some() && now != in_office {
                in_office = now;
                changes.add();
            }
            match now.leader {
                _ if now == before => {}
                Some(leader) => {
                    let leader = cluster.name(leader);
                    tracing::info!(%group, term = now.term, leader, "new leader");
                }
                None if before.leader.is_some() => {
                    tracing::info!(%group, term = now.term, "the leader is lost");
                }
                None => {}
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    });
    receiver
}

/// The way from this node to the group's leader.
struct Path {
    gid: GroupId,
    handle: Handle,
    leadership: watch::Receiver<Leadership>,
    cluster: Arc<Cluster>,
    clock: Arc<ClusterClock>,
    time: Arc<GroupTime>,
    space: Arc<Space>,
    confirmations: Arc<Confirmations>,
    outbound: Arc<Outbound>,
    proposals: Arc<RwLock<()>>,
    /// Commands sent on to the leader.
    forwarded: Counter,
    commits: Arc<DurationHistogram>,
}

/// Where a call goes.
enum Target {
    Here,
    There(NodeId),
}

impl Path {
    fn target(&self, may_forward: bool) -> Result<Target, Unavailable> {
        let group = self.gid;
        match self.leadership.borrow().leader {
            Some(leader) if leader == self.cluster.me => Ok(Target::Here),
            Some(leader) if may_forward => Ok(Target::There(leader)),
            leader @ Some(_) => Err(Unavailable::NotLeader { group, leader }),
            None => Err(Unavailable::NoLeader { group }),
        }
    }

    fn stamp_ms(&self, earliest_ms: u64) -> u64 {
        let term = self.leadership.borrow().term;
        // Time travels with shards, so a small group must not go by its own few clocks.
        let view = self.cluster.view();
        let (own, meta) = (view.voters(self.gid), view.voters(GroupId::META));
        let voters = std::cmp::max_by_key(meta, own, |voters| voters.first().map(|it| it.len()));
        let clock_ms = self.clock.stamp_ms(self.cluster.me, voters);
        self.time.stamp(term, clock_ms.max(earliest_ms))
    }

    /// Refuses what there is no room for, wherever it came from.
    fn admit(&self, commands: &[Bytes]) -> Result<(), Unavailable> {
        if !self.grows_state(commands) {
            return Ok(());
        }
        self.admit_bytes(commands.iter().map(|command| command.len() as u64).sum())
    }

    fn admit_bytes(&self, bytes: u64) -> Result<(), Unavailable> {
        self.space.admit(bytes, self.cluster.me, self.cluster.view().voters(self.gid))
    }
}

impl Propose for Path {
    fn propose(
        &self,
        mut commands: Vec<Bytes>,
        may_forward: bool,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Vec<CommandResult>, Unavailable>> {
        let group = self.gid;
        match self.target(may_forward) {
            Err(refusal) => Box::pin(async { Err(refusal) }),
            Ok(Target::Here) => {
                let refused = self.outbound.filter(&mut commands);
                if commands.is_empty() {
                    return Box::pin(async { Ok(refused.among(Vec::new())) });
                }
                if let Err(refusal) = self.admit(&commands) {
                    return Box::pin(async { Err(refusal) });
                }
                let content = Content::Commands(commands);
                let payload = Payload::encode(self.stamp_ms(0), &content);
                let (handle, commits) = (self.handle.clone(), Arc::clone(&self.commits));
                let proposals = Arc::clone(&self.proposals);
                Box::pin(async move {
                    let _under_way = proposals.read().await;
                    Ok(refused.among(handle.propose(group, payload, commits).await?.0))
                })
            }
            Ok(Target::There(leader)) => {
                self.forwarded.add_many(commands.len() as u64);
                Box::pin(forward::propose(
                    Arc::clone(&self.cluster),
                    group,
                    leader,
                    self.leadership.clone(),
                    commands,
                    deadline,
                ))
            }
        }
    }

    fn leads(&self) -> bool {
        self.leadership.borrow().leader == Some(self.cluster.me)
    }

    fn grows_state(&self, commands: &[Bytes]) -> bool {
        commands.iter().any(|command| match self.gid {
            GroupId::META => MetaCommand::grows_state(command),
            _ => Command::grows_state(command),
        })
    }
}

impl Confirm for Path {
    fn confirm(&self, may_forward: bool) -> BoxFuture<'static, Result<ReadIndex, Unavailable>> {
        let group = self.gid;
        match self.target(may_forward) {
            Err(refusal) => Box::pin(async { Err(refusal) }),
            Ok(Target::Here) => {
                let (handle, confirmations) =
                    (self.handle.clone(), Arc::clone(&self.confirmations));
                let limit = CONFIRMED_MAX + self.round_trip();
                Box::pin(async move {
                    let no_leader = || Unavailable::NoLeader { group };
                    if InjectedBug::ReadWithoutQuorum.is_active() {
                        return handle
                            .metrics()
                            .local_committed
                            .map(Into::into)
                            .ok_or_else(no_leader);
                    }
                    let confirmed = async {
                        let confirmed = timeout(limit, confirmations.confirm(&handle)).await;
                        confirmed.ok().flatten().ok_or_else(no_leader)
                    };
                    let named = handle.read_index(group, !may_forward);
                    let (named, confirmed) = tokio::try_join!(named, confirmed)?;
                    ReadIndex::vouched(named, confirmed).ok_or_else(no_leader)
                })
            }
            Ok(Target::There(leader)) => Box::pin(forward::read_index(
                Arc::clone(&self.cluster),
                group,
                leader,
                self.leadership.clone(),
            )),
        }
    }

    fn round_trip(&self) -> Duration {
        self.cluster.round_trip()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_named_with_its_own_term_or_not_yet() {
        let [one, four] = [NodeId(1), NodeId(4)];
        let known = Leadership { term: 6, leader: Some(one) };
        assert_eq!(Leadership::paired((6, one), Some(one)), known);
        // Node 4 led in term 5; the vote for node 1, in term 6, is not on disk yet.
        assert_eq!(Leadership::paired((5, four), Some(one)), Leadership { term: 5, leader: None });
        assert_eq!(Leadership::paired((6, one), None), Leadership { term: 6, leader: None });
    }
}
