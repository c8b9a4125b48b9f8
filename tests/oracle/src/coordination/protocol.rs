//! The requests and responses of the coordination workload, as drivers send and record them.

#![allow(missing_docs, reason = "the fields are those of the REST API")]

use std::fmt;

use serde::{Deserialize, Serialize};

/// The client number of the watch that reads a collection's whole change log at the end.
pub const AUDITOR: u64 = 0;

/// The error codes that a correct cluster never returns to the workload.
const UNEXPECTED: [&str; 15] = [
    "bad_cursor",
    "compacted",
    "dropped",
    "duplicate_key",
    "future_revision",
    "history_disabled",
    "idempotency_key_reused",
    "key_taken",
    "layout_mismatch",
    "lease_exists",
    "needs_ordered",
    "no_such_collection",
    "no_such_key",
    "not_a_number",
    "overflow",
];

/// A request, including its retries, and its response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exchange {
    /// Names the exchange in findings.
    pub id: u64,
    /// The client. All watches of one client continue each other.
    pub client: u64,
    #[serde(default, skip_serializing_if = "Api::is_native")]
    pub api: Api,
    pub collection: String,
    pub request: Request,
    pub response: Response,
    /// Before the first attempt was sent.
    pub call_ns: u64,
    /// After the last attempt ended.
    pub ret_ns: u64,
}

/// The API that a client uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Api {
    #[default]
    Native,
    /// It has no hashed collections, no TTLs on rows and no counters. Leases last whole seconds.
    Etcd,
}

/// How wrong the nodes' wall clocks may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Clocks {
    /// How far a group's time may differ from the recorder's, or `None` if nothing bounds that.
    pub skew_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Creates the collection, with history that has no age limit.
    Create {
        ordered: bool,
    },
    Put(Put),
    Delete {
        key: String,
    },
    Get {
        key: String,
    },
    /// Reads all rows, in several pages.
    List {
        revision: Option<u64>,
    },
    Txn(Txn),
    Grant {
        ttl_ms: u64,
    },
    Renew {
        lease: String,
    },
    Revoke {
        lease: String,
    },
    /// Lists the leases.
    Leases,
    Lock {
        name: String,
        lease: String,
        wait: bool,
    },
    Unlock {
        name: String,
        lease: String,
    },
    /// Opens a watch with previous rows, and collects its messages for `for_ms`.
    Watch {
        prefix: String,
        cursor: Option<String>,
        for_ms: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The request succeeded, and has no result.
    Done,
    /// The version that a put wrote or a delete removed. It is 0 if a delete found no row.
    Version(u64),
    Row(Option<StoredRow>),
    Rows {
        rows: Vec<StoredRow>,
        revision: Option<u64>,
    },
    /// The results are `None` if the node omitted them.
    Txn {
        succeeded: bool,
        revision: u64,
        results: Option<Vec<OpResult>>,
    },
    /// The lease that was granted.
    Lease(String),
    Leases(Vec<String>),
    /// The fencing token, or `None` while the contender is queued.
    Token(Option<u64>),
    /// The messages of a watch, up to its end or its first error.
    Messages(Vec<Message>),
    NoSuchLease,
    Locked,
    /// An error that a valid request must never get.
    Rejected(String),
    NotApplied(String),
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    pub key: String,
    pub value: String,
    pub lifetime: Lifetime,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lifetime {
    Forever,
    TtlMs(u64),
    Lease(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txn {
    pub compare: Vec<Compare>,
    pub then: Vec<TxnOp>,
    pub otherwise: Vec<TxnOp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    pub keys: Keys,
    pub relation: Relation,
    pub operand: Operand,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Keys {
    Key(String),
    Prefix(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    #[serde(rename = "=")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = ">")]
    Greater,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operand {
    Value(String),
    Version(u64),
    Created(u64),
    Writes(u64),
    Number(i64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TxnOp {
    Range {
        keys: Keys,
        revision: Option<u64>,
    },
    Put {
        put: Put,
        previous: bool,
    },
    /// Adds 1 to the row with this key.
    Increment(String),
    Push {
        key: String,
        values: Vec<String>,
    },
    /// Changes the value or the lease of a row without a TTL, and keeps the other.
    Update {
        key: String,
        value: Option<String>,
        lease: Option<String>,
    },
    /// Deletes rows, and returns them.
    Delete(Keys),
    Txn(Txn),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OpResult {
    /// The rows that were read or deleted, or the previous row of a put.
    Rows(Vec<StoredRow>),
    /// The value after an increment, or the last number of a push.
    Value(String),
    Txn {
        succeeded: bool,
        results: Vec<OpResult>,
    },
}

/// A row. `created` and `writes` are 0 in a hashed collection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRow {
    pub key: String,
    pub value: String,
    pub version: u64,
    pub created: u64,
    pub writes: u64,
    pub lease: Option<String>,
    pub has_ttl: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// When the message was received.
    pub at_ns: u64,
    pub cursor: String,
    pub events: Vec<Event>,
}

/// A change of one row. After a delete, `row` has only the key and the version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Why the row was deleted, or `None` for a put.
    pub cause: Option<Cause>,
    pub row: StoredRow,
    pub previous: Option<StoredRow>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    Client,
    Ttl,
    Lease,
    /// etcd's API does not say why a row was deleted.
    Unstated,
}

impl Api {
    fn is_native(&self) -> bool {
        *self == Self::Native
    }
}

impl Request {
    /// Whether a retry under the same idempotency key takes effect at most once.
    pub fn is_deduplicated(&self) -> bool {
        use Request::{Delete, Grant, Put, Revoke, Txn, Unlock};
        matches!(
            self,
            Put(_) | Delete { .. } | Txn(_) | Grant { .. } | Revoke { .. } | Unlock { .. }
        )
    }

    /// The puts that the request may make, in either branch.
    pub fn puts(&self) -> Vec<&Put> {
        match self {
            Self::Put(put) => vec![put],
            Self::Txn(txn) => txn.puts(),
            _ => Vec::new(),
        }
    }
}

impl Response {
    /// Classifies an error by its code, and by whether the node knows that it had no effect.
    pub fn from_error(code: &str, is_unknown: bool, text: String) -> Self {
        match code {
            "no_such_lease" => Self::NoSuchLease,
            "locked" => Self::Locked,
            _ if UNEXPECTED.contains(&code) => Self::Rejected(text),
            _ if is_unknown => Self::Unknown(text),
            _ => Self::NotApplied(text),
        }
    }

    /// The response to a watch that delivered `messages` and then failed with this error.
    #[must_use]
    pub fn after(self, messages: Vec<Message>) -> Self {
        if matches!(self, Self::Rejected(_)) { self } else { Self::Messages(messages) }
    }

    /// Whether the request succeeded.
    pub fn is_ok(&self) -> bool {
        use Response::{Locked, NoSuchLease, NotApplied, Rejected, Unknown};
        !matches!(self, NoSuchLease | Locked | Rejected(_) | NotApplied(_) | Unknown(_))
    }

    /// Whether the request succeeded, or has an unknown outcome.
    pub(super) fn may_have_applied(&self) -> bool {
        self.is_ok() || matches!(self, Self::Unknown(_))
    }

    pub(super) fn messages(&self) -> &[Message] {
        if let Self::Messages(messages) = self { messages } else { &[] }
    }
}

impl Txn {
    /// The operations of the branch that runs if the compares hold, or of the other.
    pub fn branch(&self, succeeded: bool) -> &[TxnOp] {
        if succeeded { &self.then } else { &self.otherwise }
    }

    fn puts(&self) -> Vec<&Put> {
        let ops = self.then.iter().chain(&self.otherwise);
        let puts = ops.flat_map(|op| match op {
            TxnOp::Put { put, .. } => vec![put],
            TxnOp::Txn(nested) => nested.puts(),
            _ => Vec::new(),
        });
        puts.collect()
    }
}

impl Keys {
    pub(super) fn contains(&self, key: &str) -> bool {
        match self {
            Self::Key(only) => key == only,
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, api, collection, request, response, call_ns, ret_ns, .. } = self;
        let api = if api.is_native() { "" } else { " (etcd)" };
        write!(f, "exchange {id}{api} on {collection} at {call_ns}..{ret_ns} ns, {request:?}")?;
        match response {
            Response::Messages(_) => Ok(()),
            _ => write!(f, " -> {response:?}"),
        }
    }
}
