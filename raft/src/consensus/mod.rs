//! Binds openraft's type parameters.
//!
//! [`Types`] is the `RaftTypeConfig` of every group. The aliases here make openraft's generic types
//! concrete for the rest of the crate.

pub mod codec;
pub(crate) mod election_hold;
pub mod handle;
pub mod message;
pub mod runtime;
pub mod storage;

use std::time::Duration;

use openraft::alias::{EntryOf, SnapshotMetaOf, SnapshotOf, VoteOf};
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;
use openraft::{EntryPayload, OptionalSend};

use api::{CommandResults, Member, NodeId, Payload};

use crate::consensus::runtime::Runtime;

/// The types that openraft is instantiated with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types;

pub use state::membership::{LeaderId, LogId, Membership, StoredMembership};

/// A vote: a term, a candidate, and whether a majority has granted it.
pub type Vote = VoteOf<Types>;
/// A log entry.
pub type Entry = EntryOf<Types>;
/// The content of a log entry.
pub type EntryContent = EntryPayload<Payload, Membership>;
/// The last log id and the membership that a snapshot covers.
pub type SnapshotMeta = SnapshotMetaOf<Types>;
/// A snapshot file with its metadata.
pub type Snapshot = SnapshotOf<Types, state::SnapshotHandle>;
/// The result of a proposal.
pub type ProposalResult = ClientWriteResult<Types>;
/// The result of one append request.
pub type AppendResult = openraft::raft::AppendResult<Types>;

// Written out because `openraft::declare_raft_types!` cannot set `Responder<T>`.
impl openraft::RaftTypeConfig for Types {
    type D = Payload;
    type R = CommandResults;
    type NodeId = NodeId;
    type Node = Member;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Member>;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = openraft::impls::Vote<LeaderId>;
    type Payload = EntryContent;
    type Entry = openraft::Entry<LeaderId, EntryContent>;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = Callback<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Runs one closure when a proposal is committed, and another with its result. Both run on
/// openraft's own tasks, so they must not block.
pub struct Callback<T> {
    committed: Box<dyn Fn() + Send>,
    done: Box<dyn FnOnce(T) + Send>,
}

impl<T> Callback<T> {
    /// Wraps the closures.
    pub fn new(
        committed: impl Fn() + Send + 'static,
        done: impl FnOnce(T) + Send + 'static,
    ) -> Self {
        Self { committed: Box::new(committed), done: Box::new(done) }
    }
}

impl<T: OptionalSend + 'static> Responder<Types, T> for Callback<T> {
    fn on_commit(&mut self, _at: LogId) {
        (self.committed)();
    }

    fn on_complete(self, result: T) {
        (self.done)(result);
    }
}

/// The heartbeat interval and the election timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Timers {
    /// The longest interval between two messages from a leader to a follower.
    pub heartbeat: Duration,
    /// The minimum election timeout: how long a follower waits for its leader before it campaigns.
    pub election_min: Duration,
    /// The maximum election timeout.
    pub election_max: Duration,
}

impl Timers {
    /// How long work may stand still before it counts as stalled. An election fits into this.
    pub fn stall_timeout(&self, round_trip: Duration) -> Duration {
        (3 * self.election_max).max(Duration::from_secs(2)) + 4 * round_trip
    }
}
