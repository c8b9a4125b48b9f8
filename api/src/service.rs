//! Service: what a node does for its doors.
//!
//! HTTP and gRPC dialects parse their input into these requests and turn
//! these answers back into their own shapes. Whatever reaches a [`Service`]
//! has been checked against the limits; whatever a service refuses says
//! whether it took effect.

mod error;
mod unavailable;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::auth::audit::{Actor, Record};
use crate::auth::{self, AuthStore, Changed, Enforcement, TokenId};
use crate::backup::{BackupId, Cut, Spool};
use crate::cluster::{AdminOp, Map, Moves, Plan};
use crate::command::Operation;
use crate::id::{GroupId, RequestId, ShardId};
use crate::metrics::Metrics;
use crate::outcome::Outcome;
use crate::snapshot::SnapshotRequested;
use crate::status::{Diagnostics, Status};

pub use error::RequestError;
pub use unavailable::{Applied, Unavailable};

/// A running node, as its doors see it. Works on whichever node is asked:
/// calls are routed to the right group and forwarded to its leader.
pub trait Service: Send + Sync + 'static {
    /// Changes one row. A collection that does not exist counts as empty, and is created
    /// only if the operation writes a row.
    fn write(
        &self,
        call: Call,
        write: Write,
    ) -> impl Future<Output = Result<Written, RequestError>> + Send;

    /// Reads one row by key.
    fn get(&self, call: Call, get: Get)
    -> impl Future<Output = Result<Found, RequestError>> + Send;

    /// Reads rows in order, over all shards of a collection. An unknown
    /// collection is an empty one.
    fn scan(
        &self,
        call: Call,
        scan: Scan,
    ) -> impl Future<Output = Result<Page, RequestError>> + Send;

    /// Makes sure the collection exists.
    fn create_collection(
        &self,
        call: Call,
        name: String,
    ) -> impl Future<Output = Result<Ack, RequestError>> + Send;

    /// Drops the collection of that name; when this returns, no reader finds a row of it.
    fn drop_collection(
        &self,
        call: Call,
        name: String,
    ) -> impl Future<Output = Result<Ack, RequestError>> + Send;

    /// The names of all collections, in byte order.
    fn list_collections(
        &self,
        call: Call,
    ) -> impl Future<Output = Result<Vec<String>, RequestError>> + Send;

    /// Has the meta group take an order, or says what it would do. Returns before the work is
    /// done, which goes on whoever dies; [`Status::cluster`] shows how far it is.
    fn order(
        &self,
        call: Call,
        order: AdminOp,
        dry_run: bool,
    ) -> impl Future<Output = Result<Plan, RequestError>> + Send;

    /// The configuration with this number. Without one, or with one that is not reached yet,
    /// the latest, which is read linearizably.
    fn map(
        &self,
        call: Call,
        number: Option<u64>,
    ) -> impl Future<Output = Result<Map, RequestError>> + Send;

    /// The shards that move, as far as this node knows. Needs no majority.
    fn moves(&self, call: Call) -> impl Future<Output = Result<Moves, RequestError>> + Send;

    /// Has the meta group change the rights, and waits a moment until all nodes judge by them.
    fn change_auth(
        &self,
        call: Call,
        change: auth::Change,
    ) -> impl Future<Output = Result<Changed, RequestError>> + Send;

    /// The rights, read linearizably.
    fn auth_store(
        &self,
        call: Call,
    ) -> impl Future<Output = Result<Arc<AuthStore>, RequestError>> + Send;

    /// Some of the audit log's records behind this number; none after the last.
    fn audit(
        &self,
        call: Call,
        after: u64,
    ) -> impl Future<Output = Result<Vec<Record>, RequestError>> + Send;

    /// Begins a backup: fixes the state of all groups at one instant, and has it spooled.
    fn cut(&self, call: Call) -> impl Future<Output = Result<Cut, RequestError>> + Send;

    /// Some whole frames of a spool, from this byte on; none if they are not written yet.
    fn frames(
        &self,
        id: BackupId,
        spool: Spool,
        offset: u64,
    ) -> impl Future<Output = Result<Bytes, RequestError>> + Send;

    /// Ends a backup: frees its slot and spools on the nodes that can be reached.
    fn release(&self, id: BackupId) -> impl Future<Output = ()> + Send;

    /// Whether the cluster has a data group, as far as this node knows.
    fn has_groups(&self) -> bool;

    /// What this node judges requests by. Cheap: it is asked for each.
    fn enforcement(&self) -> Enforcement;

    /// Has the meta group note soon that a token was used.
    fn note_use(&self, token: TokenId);

    /// Takes note that every group here shall take a snapshot. Returns at once:
    /// cheap however often it is called.
    fn ask_snapshots(&self) -> Result<SnapshotRequested, RequestError>;

    /// What this node knows of the cluster, without asking anyone and without
    /// touching the disk.
    fn status(&self) -> Status;

    /// The rest of the status. Does not block either.
    fn diagnostics(&self) -> Diagnostics;

    /// Whether this node should get requests from a proxy, check by check.
    fn readiness(&self) -> Vec<Check>;

    /// What this node measures of itself. Blocks: some of it is read from the disk.
    fn metrics(&self) -> Metrics;
}

/// What every call carries.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request's id, if it came with one.
    pub request_id: Option<OutsideId>,
    /// How long the client waits for an answer.
    pub timeout: Duration,
    /// Whom the audit log names for what the call changes in the meta group.
    pub actor: Option<Arc<Actor>>,
}

impl Call {
    /// A call without an id or an actor.
    #[must_use]
    pub const fn within(timeout: Duration) -> Self {
        Self { request_id: None, timeout, actor: None }
    }
}

/// A request id that was made outside the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutsideId {
    /// By a client, as its `Idempotency-Key`.
    Client(RequestId),
    /// The same, from a key in quotes.
    Quoted {
        /// Of the key between the quotes.
        id: RequestId,
        /// Of the header as it was sent, which is how release 0.1.0 reads it.
        verbatim: RequestId,
    },
    /// By the proxy or a stream's client, when it sent the request first. It may send
    /// the same request to another node soon after, and never later than that.
    Dated {
        /// The id.
        id: RequestId,
        /// When that was by the sender's clock, milliseconds since 1970.
        sent_at_ms: u64,
    },
    /// By a client whose certificate became a principal so lately that this may be a retry
    /// from before.
    Renamed {
        /// The id.
        id: RequestId,
        /// What it was before.
        former: RequestId,
        /// As in [`Self::Dated`], if it is that.
        sent_at_ms: Option<u64>,
    },
}

/// A change of one row.
#[derive(Clone, Debug)]
pub struct Write {
    /// The collection's name.
    pub collection: String,
    /// What to do.
    pub operation: Operation,
}

/// A read of one row.
#[derive(Clone, Debug)]
pub struct Get {
    /// The collection's name.
    pub collection: String,
    /// The user key.
    pub key: Bytes,
    /// How fresh the answer must be.
    pub consistency: Consistency,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// It sees every write that was acknowledged before it was asked.
    #[default]
    Linearizable,
    /// What this node has, however old.
    Stale,
}

/// A read of many rows, in order.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The collection's name.
    pub collection: String,
    /// Which rows, in which order.
    pub range: Range,
    /// Rows at most, in `1..=RANGE_ROWS_MAX`.
    pub limit: usize,
    /// Where the last page ended, as [`Page::cursor`] gave it.
    pub cursor: Option<String>,
    /// How fresh the answer must be.
    pub consistency: Consistency,
}

/// Which rows a scan reads, in which order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Range {
    /// By value, then key; `start` included, `end` excluded.
    Values(Bounds),
    /// By key; `start` included, `end` excluded.
    Keys(Bounds),
    /// Rows that hold exactly this value, by key.
    Value(Bytes),
}

impl Range {
    /// Whether it takes a value index to read them.
    #[must_use]
    pub fn is_by_value(&self) -> bool {
        match self {
            Self::Values(_) | Self::Value(_) => true,
            Self::Keys(_) => false,
        }
    }
}

/// From where to where.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// The first that may be in it.
    pub start: Bytes,
    /// The first that is past it.
    pub end: Option<Bytes>,
    /// What all in it start with.
    pub prefix: Bytes,
}

/// A row as a read finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The user key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The row's version.
    pub version: u64,
}

/// The answer to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// What the command came to.
    pub outcome: Outcome,
    /// It had run before; this is that answer again.
    pub replay: bool,
    /// Where it ran.
    pub route: Option<Route>,
}

/// The answer to a read of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The row, if there is one.
    pub row: Option<Row>,
    /// Where it was read. `None`: nowhere, because the collection does not exist.
    pub route: Option<Route>,
}

/// Rows in order, and where to go on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The rows.
    pub rows: Vec<Row>,
    /// Pass it back to read on; `None` after the last row.
    pub cursor: Option<String>,
}

/// The answer to a change of the catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// It had run before; this is that answer again.
    pub replay: bool,
}

/// Where a request was served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The row's shard.
    pub shard: ShardId,
    /// The shard's group.
    pub group: GroupId,
    /// The name of the node that leads the group, as far as is known.
    pub leader: Option<String>,
}

/// One readiness check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// Its name.
    pub name: &'static str,
    /// Why it fails, if it does.
    pub failure: Option<String>,
}

// The names in release 0.2.0.
#[doc(hidden)]
pub use self::Ack as Ran;
#[doc(hidden)]
pub use self::RequestError as Failure;
#[doc(hidden)]
pub use self::Unavailable as Refusal;
