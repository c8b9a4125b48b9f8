//! One Raft group's replica on this node, and this node's [`view`] of all groups.
//!
//! A [`Group`] batches commands in its [`writer`], and confirms linearizable reads in rounds of its
//! [`reader`]. A request reaches a group through an [`access`], whether or not this node has a
//! replica. A peer's message reaches it through the [`registry`].

pub mod access;
mod batching;
pub(crate) mod changes;
mod leadership;
pub mod link;
pub mod outbound;
pub mod read_index;
pub mod reader;
pub mod registry;
mod steps;
pub mod time;
pub mod view;
pub mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{RwLock, Semaphore, watch};
use tokio::time::Instant;

use api::meter::{Counter, DurationHistogram};
use api::{GroupId, NodeId, Unavailable};
use state::{Applied, Store};

use self::changes::LeaderChanges;
use self::link::Network;
use self::outbound::Outbound;
use self::read_index::ReadIndex;
use self::reader::{Confirm, Reader};
use self::time::GroupTime;
use self::view::Cluster;
use self::writer::{Propose, Writer};
use crate::consensus::codec::Codec;
use crate::consensus::handle::Handle;
use crate::consensus::{LogId, Types, Vote};
use crate::host::clock::ClusterClock;
use crate::host::space::Space;

pub use leadership::Leadership;

/// How long a stale read waits for this replica to apply what it has: several times what
/// the longest backlog takes.
const FRESH_MAX: Duration = Duration::from_secs(1);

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
    pub outbound: Arc<Outbound>,
    /// Each proposal holds it for reading until it is applied; the cut of a backup, for writing.
    pub proposals: Arc<RwLock<()>>,
    shared: Arc<Shared>,
    /// Its log, for figures.
    pub(crate) log: LogReader,
    /// Its log had entries beyond the first membership when it was opened.
    pub(crate) opened_with_entries: bool,
    /// What the log had taken in when the last snapshot was started.
    snapshot_at_bytes: AtomicU64,
    /// Set before it is closed on a node that goes on.
    pub(crate) closed: AtomicBool,
    caught_up: AtomicBool,
}

impl Group {
    /// Assembles a running group. `proposer` builds what takes its batches and read rounds to the
    /// leader.
    pub(crate) fn new<P: Propose + Confirm + 'static>(
        network: Network,
        handle: Handle,
        store: Store,
        clock: Arc<ClusterClock>,
        proposer: impl FnOnce(Arc<Shared>) -> P,
    ) -> Arc<Self> {
        let Network { group: gid, cluster, log, space, .. } = network;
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
            log: log.clone(),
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
            arrival: Arc::new(Semaphore::new(1)),
            outdone: watch::Sender::default(),
            leader_changes,
            arrivals_failed: Counter::default(),
            commits,
            heard: Arc::default(),
            outbound: Arc::clone(&shared.outbound),
            proposals: Arc::clone(&shared.proposals),
            shared,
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
    pub fn set_caught_up(&self) {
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
        follows(self.log.vote().as_ref(), leader)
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
        self.shared.stamp_ms(earliest_ms)
    }

    /// Refuses what takes so many bytes if the group has no room for them. Its leader judges.
    pub fn admit_bytes(&self, bytes: u64) -> Result<(), Unavailable> {
        self.shared.admit_bytes(bytes)
    }

    /// Commands of clients of this node that were sent on to the leader.
    #[must_use]
    pub fn forwarded(&self) -> u64 {
        self.shared.forwarded.get()
    }

    /// Who leads now, as far as this node knows.
    #[must_use]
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
    pub(crate) outbound: Arc<Outbound>,
    pub(crate) proposals: Arc<RwLock<()>>,
    /// Commands that were forwarded to the leader.
    pub(crate) forwarded: Counter,
    pub(crate) commits: Arc<DurationHistogram>,
}

impl Shared {
    pub(crate) fn stamp_ms(&self, earliest_ms: u64) -> u64 {
        let term = self.leadership.borrow().term;
        // Time travels with shards, so a small group must not go by its own few clocks.
        let view = self.cluster.view();
        let (own, meta) = (view.voters(self.gid), view.voters(GroupId::META));
        let voters = std::cmp::max_by_key(meta, own, |voters| voters.first().map(|it| it.len()));
        let clock_ms = self.clock.stamp_ms(self.cluster.me, voters);
        self.time.stamp(term, clock_ms.max(earliest_ms))
    }

    pub(crate) fn admit_bytes(&self, bytes: u64) -> Result<(), Unavailable> {
        self.space.admit(bytes, self.cluster.me, self.cluster.view().voters(self.gid))
    }
}

/// Whether a member whose last vote is `last` has heard of nobody newer than `leader`.
#[must_use]
pub fn follows(last: Option<&Vote>, leader: &Vote) -> bool {
    last.is_some_and(|last| last.leader_id == leader.leader_id)
}
