//! Counts the calls to one store of etcd's API, by gRPC method and status code.

use std::sync::Arc;

use runtime::meter::{Counter, DurationHistogram};

/// The names of gRPC's status codes in Go, by number.
pub(crate) const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The meters of a store that has a listener on this node.
#[derive(Debug, Default)]
pub(crate) struct StoreMeters {
    /// The name of its collection.
    pub(crate) name: String,
    pub(crate) methods: Vec<Arc<MethodMeters>>,
    /// The operations that have run, alone or in a transaction.
    pub(crate) puts: Counter,
    pub(crate) deletes: Counter,
    pub(crate) ranges: Counter,
    /// The transactions that have run more than one compare or operation.
    pub(crate) txns: Counter,
    /// Each open watch holds a clone.
    pub(crate) watches: Arc<()>,
}

/// The labels and meters of one method.
#[derive(Debug, Default)]
pub(crate) struct MethodMeters {
    pub(crate) method: String,
    pub(crate) service: String,
    /// `unary`, `server_stream` or `bidi_stream`.
    pub(crate) kind: &'static str,
    pub(crate) started: Counter,
    pub(crate) handled: [Counter; CODES.len()],
    pub(crate) took: DurationHistogram,
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
}
