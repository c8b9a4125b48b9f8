//! One Raft group's replica on this node, and this node's [`view`] of all groups.
//!
//! A [`Group`] batches commands in its [`writer`], and confirms linearizable reads in rounds of its
//! [`reader`]. A request reaches a group through an [`access`], whether or not this node has a
//! replica. A peer's message reaches it through the [`registry`].

pub mod access;
mod admission;
mod batching;
pub(crate) mod changes;
pub(crate) mod commit_demand;
mod contradiction;
pub(crate) mod digests;
mod leadership;
pub mod link;
pub mod outbound;
pub(crate) mod pacing;
mod pipeline;
pub mod read_index;
pub mod reader;
pub mod registry;
mod rejected;
mod sample;
mod status;
mod steps;
pub mod survey;
pub mod time;
pub mod view;
pub mod working_clock;
pub mod writer;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{RwLock, Semaphore, SetOnce, watch};
use tokio::time::Instant;

use api::replay::PayloadFormat;
use api::{Content, GroupId, NodeId, Payload, Unavailable};
use fitness::Cause;
use runtime::meter::{Counter, DurationHistogram};
use space::Space;
use state::cost::UnappliedValues;
use state::{Applied, Store};

use self::changes::LeaderChanges;
use self::commit_demand::CommitDemand;
use self::contradiction::Contradiction;
use self::digests::Digests;
use self::link::Network;
use self::outbound::Outbound;
use self::pacing::Pacing;
use self::read_index::ReadIndex;
use self::reader::{Confirm, Reader};
use self::survey::Survey;
use self::time::GroupTime;
use self::view::Cluster;
use self::working_clock::WorkingClock;
use self::writer::{Propose, Writer};
use crate::consensus::codec::Codec;
use crate::consensus::election_hold::ElectionHold;
use crate::consensus::handle::Handle;
use crate::consensus::{LogId, Types, Vote};
use crate::host::clock::ClusterClock;

pub use leadership::Leadership;

/// How long a stale read waits for this replica to apply its committed entries. It is several times
/// what the longest backlog takes.
const FRESH_MAX: Duration = Duration::from_secs(1);

/// A reader of one group's log.
pub type LogReader = wal::LogReader<Types, Codec>;

/// One group's replica on this node.
pub struct Group {
    /// The group's id.
    pub gid: GroupId,
    /// The replica's openraft instance.
    pub handle: Handle,
    /// The replica's state machine.
    pub store: Store,
    /// The group's term and leader. Changes are published at once.
    pub leadership: watch::Receiver<Leadership>,
    /// The position up to which the state has applied the log.
    pub applied: watch::Receiver<Applied>,
    /// Batches the group's writes.
    pub writer: Arc<Writer>,
    /// Runs the group's read rounds.
    pub reader: Arc<Reader>,
    /// The group's time, as this replica knows it.
    pub time: Arc<GroupTime>,
    /// Held only to wind or copy it.
    working_clock: Mutex<WorkingClock>,
    /// Held while a snapshot from a peer is received and installed.
    pub arrival: Arc<Semaphore>,
    /// The last candidate whose log was shorter than this member's.
    pub(crate) stale_candidate: watch::Sender<Option<NodeId>>,
    /// Restricts the replica's votes after an unclean stop.
    pub(crate) survey: Survey,
    election_hold: Arc<ElectionHold>,
    /// The leader changes that this replica has observed.
    pub(crate) leader_changes: Arc<LeaderChanges>,
    /// The number of incoming snapshots that were interrupted or rejected.
    pub(crate) arrivals_failed: Counter,
    /// The commit latency of the entries that this node proposed.
    pub(crate) commits: Arc<DurationHistogram>,
    /// When the replica last accepted entries or a heartbeat from a leader.
    pub(crate) last_contact: Arc<Mutex<Option<Instant>>>,
    /// Whether the replica rejects entries and snapshots for lack of space.
    lacks_space: AtomicBool,
    /// For the estimates of a follower whose disk is low. Held only to copy or replace it.
    unapplied: Mutex<UnappliedValues>,
    /// The leader's in-memory state for shards that are moving out of the group.
    pub outbound: Arc<Outbound>,
    /// Each proposal holds this for reading until it is applied. A backup's cut holds it for
    /// writing.
    pub proposals: Arc<RwLock<()>>,
    /// The followers whose readers wait for this leader's commits.
    pub(crate) commit_demand: CommitDemand,
    shared: Arc<Shared>,
    /// A reader of the replica's log.
    pub log: LogReader,
    /// Whether the log had entries beyond the first membership when it was opened.
    pub(crate) opened_with_entries: bool,
    /// The replica's recent digests, and how they compare with those of the others.
    pub(crate) digests: Digests,
    /// Set once a leader has contradicted what the replica has committed.
    pub contradiction: SetOnce<Contradiction>,
    /// Set once the replica is known not to have its group's data, with the details.
    pub divergence: OnceLock<(Cause, String)>,
    /// The log's appended bytes when the last snapshot was started.
    snapshot_at_bytes: AtomicU64,
    /// Set before the replica is closed while its node keeps running.
    pub(crate) closed: AtomicBool,
    caught_up: AtomicBool,
}

impl Group {
    /// Assembles a running group. `proposer` builds the component that takes its write batches and
    /// read rounds to the leader.
    pub(crate) fn new<P: Propose + Confirm + 'static>(
        network: Network,
        handle: Handle,
        store: Store,
        clock: Arc<ClusterClock>,
        proposer: impl FnOnce(Arc<Shared>) -> P,
    ) -> Arc<Self> {
        let Network { group: gid, cluster, log, space, commit_demand, pacing, .. } = network;
        let leader_changes = Arc::<LeaderChanges>::default();
        let changes = Arc::clone(&leader_changes);
        let leadership = leadership::watch_leadership(gid, &handle, Arc::clone(&cluster), changes);
        let applied = store.applied();
        let commits = Arc::<DurationHistogram>::default();
        let time = Arc::<GroupTime>::default();

        let shared = Arc::new(Shared {
            gid,
            handle: handle.clone(),
            leadership: leadership.clone(),
            cluster,
            clock,
            time: Arc::clone(&time),
            space,
            store: store.clone(),
            log: log.clone(),
            pacing,
            outbound: Arc::default(),
            proposals: Arc::default(),
            forwarded: Counter::default(),
            commits: Arc::clone(&commits),
        });

        let proposer = Arc::new(proposer(Arc::clone(&shared)));
        let writer = Writer::new(gid, Arc::clone(&proposer) as Arc<dyn Propose>);
        let reader = Reader::new(gid, proposer);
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
            working_clock: Mutex::default(),
            arrival: Arc::new(Semaphore::new(1)),
            stale_candidate: watch::Sender::default(),
            survey: Survey::default(),
            election_hold: network.election_hold,
            leader_changes,
            arrivals_failed: Counter::default(),
            commits,
            last_contact: Arc::default(),
            lacks_space: AtomicBool::new(false),
            unapplied: Mutex::default(),
            outbound: Arc::clone(&shared.outbound),
            proposals: Arc::clone(&shared.proposals),
            commit_demand,
            shared,
            opened_with_entries: log.flushed_index() > Some(0),
            log,
            digests: Digests::default(),
            contradiction: SetOnce::new(),
            divergence: OnceLock::new(),
            snapshot_at_bytes,
            closed: AtomicBool::new(false),
            caught_up: AtomicBool::new(false),
        })
    }

    /// Whether the replica has everything that its group committed before the replica was added,
    /// and so may vote (C5).
    pub fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::SeqCst)
    }

    /// Whether other nodes may read rows from the replica.
    pub(crate) fn serves_peers(&self) -> bool {
        self.gid != GroupId::META && self.has_caught_up() && self.divergence.get().is_none()
    }

    /// Marks the replica as caught up. From now on it votes, campaigns, and serves this node's
    /// requests.
    pub fn set_caught_up(&self) {
        self.caught_up.store(true, Ordering::SeqCst);
        self.handle.0.runtime_config().elect(true);
    }

    /// Whether the replica's survey lets it vote for a candidate with this last log id (C7).
    pub(crate) fn may_vote_for(&self, last_log_id: Option<LogId>) -> bool {
        self.survey.allows(last_log_id, self.shared.cluster.view().voters(self.gid))
    }

    /// Whether the replica has heard no leader since an unclean stop.
    pub fn is_surveying(&self) -> bool {
        self.survey.is_running()
    }

    /// Whether the replica's last election is slow, and may still succeed.
    pub(crate) fn awaits_election(&self) -> bool {
        self.election_hold.is_active(self.committed())
    }

    /// Whether the replica was removed from the view while its node keeps running. Requests must
    /// then be routed again.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Whether requests must be routed again, because the replica is closed or bypassed.
    pub(crate) fn is_out_of_service(&self) -> bool {
        self.is_closed() || self.shared.cluster.view().standing.bypasses(self.gid)
    }

    /// Returns a read view of the state, or `None` if the replica is closed.
    pub fn state(&self) -> Result<Option<state::View>, disk::Fault> {
        let reached_ms = self.time.continued_ms();
        let state = self.store.view();
        let clock = Arc::clone(&self.shared);
        if self.is_closed() { Ok(None) } else { Ok(Some(state?.with_clock(clock, reached_ms))) }
    }

    /// Whether this node's last vote is for `leader`.
    pub fn follows(&self, leader: &Vote) -> bool {
        follows(self.log.vote().as_ref(), leader)
    }

    /// Returns the entry that the readers on `follower` must wait for, if this node is the leader
    /// of `vote` and the two are a majority (R3). `vote` must be the follower's last vote at a
    /// moment after its readers arrived.
    pub(crate) async fn read_index_with(&self, follower: NodeId, vote: &Vote) -> Option<LogId> {
        let cluster = &self.shared.cluster;
        if vote.leader_id.node_id != cluster.me || !self.follows(vote) {
            return None;
        }
        self.commit_demand.record(follower, cluster.round_trip());
        let (membership, named) = tokio::join!(
            biased;
            self.handle.effective_membership(),
            self.handle.read_index(self.gid)
        );
        if !read_index::are_majority(membership?.get_joint_config(), cluster.me, follower) {
            return None;
        }
        ReadIndex::if_confirmed(named.ok()?, vote.leader_id).map(|read| read.entry())
    }

    /// Returns the bytes appended to the log since the last snapshot, or since the process started.
    pub fn log_bytes_behind_snapshot(&self) -> u64 {
        self.appended_bytes().saturating_sub(self.snapshot_at_bytes.load(Ordering::Relaxed))
    }

    /// Returns the bytes appended to the log since the process started.
    pub fn appended_bytes(&self) -> u64 {
        self.log.appended_bytes()
    }

    /// Records that the newest snapshot was started when the log had appended `appended_bytes`.
    pub(crate) fn count_log_from(&self, appended_bytes: u64) {
        self.snapshot_at_bytes.store(appended_bytes, Ordering::Relaxed);
    }

    /// Returns the last index in the newest snapshot on disk.
    pub fn newest_snapshot(&self) -> Option<u64> {
        self.store.listed_snapshot()?.header().last_index()
    }

    /// Whether the state could be rebuilt from this node's snapshot and log.
    pub(crate) fn has_second_copy(&self) -> bool {
        self.newest_snapshot() >= self.log.purged_index()
    }

    /// Waits until this replica has applied enough to serve `read`.
    pub async fn wait_applied(
        &self,
        read: ReadIndex,
        deadline: Instant,
    ) -> Result<(), Unavailable> {
        self.store.want(read.index);
        if read.is_covered_by(&self.applied.borrow()) {
            return Ok(());
        }
        // The box keeps the wait out of the future of every read.
        Box::pin(self.wait_until_covered(read, deadline)).await
    }

    async fn wait_until_covered(
        &self,
        read: ReadIndex,
        deadline: Instant,
    ) -> Result<(), Unavailable> {
        let waited = deadline.saturating_duration_since(Instant::now());
        let mut applied = self.applied.clone();
        let reached = applied.wait_for(|applied| read.is_covered_by(applied));
        let reached = tokio::time::timeout_at(deadline, reached);

        tokio::select! {
            biased;
            reached = reached => match reached {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(Unavailable::Stopping),
                Err(_) if self.leader().is_none() => Err(Unavailable::NoLeader { group: self.gid }),
                Err(_) => Err(Unavailable::Expired { group: self.gid, waited }),
            },
            () = self.stopped() => Err(Unavailable::Stopping),
            error = self.shared.cluster.fault(self.gid) => Err(error),
        }
    }

    /// Whether a reader waits for an entry that this replica does not know to be committed.
    pub(crate) fn awaits_commit(&self) -> bool {
        self.store.wanted() > self.committed().map_or(0, |entry| entry.index)
    }

    /// Starts applying the committed entries at once, and does not wait for them.
    pub fn freshen(&self) {
        if let Some(committed) = self.committed() {
            self.store.want(committed.index);
        }
    }

    /// Applies the committed entries and waits for them, for a limited time. It never fails,
    /// because a stale read must be served even if the group is unhealthy.
    pub async fn fresh(&self) {
        let Some(committed) = self.committed() else { return };
        let _late = self.wait_applied(committed.into(), Instant::now() + FRESH_MAX).await;
    }

    /// Waits until the replica has stopped. After that, its applied index and leadership never
    /// change, so tasks that wait for either must also wait for this.
    pub async fn stopped(&self) {
        let mut leadership = self.leadership.clone();
        while leadership.changed().await.is_ok() {}
    }

    /// The index of the last entry applied here; 0 before the first.
    pub fn applied_index(&self) -> u64 {
        self.applied.borrow().index().unwrap_or(0)
    }

    /// Returns the last entry that the log knows to be committed. openraft's metrics may be older,
    /// because it publishes them only after its other pending work.
    pub fn committed(&self) -> Option<LogId> {
        self.log.committed()
    }

    /// Returns the timestamp that an entry would get if this node proposed it now as the leader.
    pub fn now_ms(&self) -> u64 {
        let term = self.leadership.borrow().term;
        self.time.peek(term, self.clock_ms())
    }

    /// Lets the clock of the leases run for `time`. An outage before earns at least `grace_min`.
    pub fn wind_clock(&self, time: Duration, grace_min: Duration) {
        self.working_clock.lock().wind(time, grace_min);
    }

    /// Returns a copy of the clock that times this replica's leases. Read it at once.
    pub fn working_clock(&self) -> WorkingClock {
        self.working_clock.lock().clone()
    }

    /// Returns the wall time that a majority of the nodes supports. Group time may be ahead of it.
    pub fn clock_ms(&self) -> u64 {
        self.shared.clock_ms()
    }

    /// Rejects a write of `bytes` if the group lacks the space for it. Call this on the leader.
    pub fn admit_bytes(&self, bytes: u64) -> Result<(), Unavailable> {
        self.shared.admit_bytes(bytes)
    }

    /// Rejects background work that would grow the state to `state_bytes`, unless it leaves a
    /// margin for clients' writes. Call this on the leader.
    pub fn admit_background(&self, state_bytes: u64) -> Result<(), Unavailable> {
        let Shared { space, cluster, .. } = &*self.shared;
        space.admit_move(self.gid, state_bytes, cluster.me, cluster.view().voters(self.gid))
    }

    /// Returns the number of commands that this node has forwarded to the leader.
    pub fn forwarded(&self) -> u64 {
        self.shared.forwarded.get()
    }

    /// Whether this replica leads, or has accepted the last message that a leader sent it.
    pub fn is_replicating(&self) -> bool {
        self.leader() == Some(self.shared.cluster.me) || self.last_contact.lock().is_some()
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.shared.cluster.round_trip()
    }

    /// Returns the current leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.leadership.borrow().leader
    }
}

/// The parts of a replica that its writer and reader share with it.
pub(crate) struct Shared {
    pub(crate) gid: GroupId,
    pub(crate) handle: Handle,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) log: LogReader,
    clock: Arc<ClusterClock>,
    time: Arc<GroupTime>,
    space: Arc<Space>,
    store: Store,
    pub(crate) pacing: Arc<Pacing>,
    pub(crate) outbound: Arc<Outbound>,
    pub(crate) proposals: Arc<RwLock<()>>,
    /// Commands that were forwarded to the leader.
    pub(crate) forwarded: Counter,
    pub(crate) commits: Arc<DurationHistogram>,
}

impl Shared {
    pub(crate) fn stamp_ms(&self, earliest_ms: u64) -> u64 {
        let term = self.leadership.borrow().term;
        self.time.stamp(term, self.clock_ms().max(earliest_ms))
    }

    /// Stamps and encodes an entry that this node proposes.
    pub(crate) fn payload(&self, content: &Content) -> Payload {
        let format = PayloadFormat::at(self.cluster.topology().cluster_version);
        Payload::encode_as(format, self.stamp_ms(content.earliest_ms()), content)
    }

    /// The wall time that this node's clock and those of a majority support.
    fn clock_ms(&self) -> u64 {
        // Group time moves with shards to other groups, so a small group must not rely on its own
        // few clocks.
        let view = self.cluster.view();
        let own = view.voters(self.gid);
        let meta = view.voters(GroupId::META);
        let voters = std::cmp::max_by_key(meta, own, |voters| voters.first().map(|set| set.len()));
        self.clock.stamp_ms(self.cluster.me, voters)
    }
}

impl state::GroupClock for Shared {
    fn now_ms(&self) -> u64 {
        self.clock_ms()
    }
}

/// Whether a member whose last vote is `last` still follows `leader`, and has seen no newer one.
pub fn follows(last: Option<&Vote>, leader: &Vote) -> bool {
    last.is_some_and(|last| last.leader_id == leader.leader_id)
}
