//! The interface between a node and its client APIs.
//!
//! The HTTP and gRPC front ends parse their input into these requests, and render these responses.
//! A node accepts any request, and routes it to the right group and its leader. A request that
//! reaches the node is within the limits, and every [`RequestError`] says whether it took effect.

mod admin;
mod auth;
mod collections;
mod elections;
mod error;
mod error_code;
mod kv;
mod leases;
mod monitor;
mod tenant;
mod transaction;
mod unavailable;
mod watch;
mod write;

use std::sync::Arc;
use std::time::Duration;

use crate::auth::audit::Actor;
use crate::id::RequestId;

pub use crate::row::Row;
pub use admin::Admin;
pub use auth::Auth;
pub use collections::{
    Collections, Configured, Created, Description, EtcdSnapshot, Loaded, LogPosition, Revised,
};
pub use elections::{Candidate, Elections, Leader, Leaders, Ticket};
pub use error::RequestError;
pub use error_code::ErrorCode;
pub use kv::{Ack, Bounds, Consistency, Count, Counted, Found, Get, Kv, Page, Range, Route, Scan};
pub use leases::{
    Grant, Granted, Holder, Holders, Leases, LockLease, LockName, LockRequest, LockState, Locks,
};
pub use monitor::{Check, LocalStore, Monitor, PeerReport, Reporter, Topic};
pub use tenant::Tenant;
pub use transaction::{Transacted, Transaction};
pub use unavailable::{Applied, Unavailable};
pub use watch::{ProgressTarget, Watch, WatchMessage, WatchRequest, WatchStream};
pub use write::{InvalidWrite, Write, WriteResult, Written};

/// Everything that a node offers to its client APIs.
pub trait Service: Data + Admin + Auth + Monitor + Send + Sync + 'static {}

impl<S: Data + Admin + Auth + Monitor + Send + Sync + 'static> Service for S {}

/// The roles that read and change users' data.
pub trait Data: Kv + Collections + Watch + Leases + Locks + Elections {}

impl<S: Kv + Collections + Watch + Leases + Locks + Elections> Data for S {}

/// The future that a call to the node returns.
pub trait Response<T>: Future<Output = Result<T, RequestError>> + Send {}

impl<T, F: Future<Output = Result<T, RequestError>> + Send> Response<T> for F {}

/// The metadata that accompanies every call.
#[derive(Clone, Debug)]
pub struct Call {
    /// The request's id, if the client or the proxy supplied one.
    pub request_id: Option<OutsideId>,
    /// How long the client waits for a response.
    pub timeout: Duration,
    /// The caller, whom the history and the audit log name. It is `None` while auth is disabled.
    pub actor: Option<Arc<Actor>>,
    /// Whose share of the node the call uses.
    pub tenant: Tenant,
}

impl Call {
    /// Creates a call with this timeout, and without an id, an actor or a tenant.
    pub const fn within(timeout: Duration) -> Self {
        Self { request_id: None, timeout, actor: None, tenant: Tenant::Unnamed }
    }

    /// Creates the call for a read that is part of this call, and so has the same tenant.
    #[must_use]
    pub fn read_within(&self, timeout: Duration) -> Self {
        Self { tenant: self.tenant, ..Self::within(timeout) }
    }
}

/// A request id that was assigned outside of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutsideId {
    /// The id of a client's `Idempotency-Key`.
    Client(RequestId),
    /// An id that the proxy or a stream's client assigned when it first sent the request. The
    /// sender may retry on another node, but only for a short time.
    Dated {
        /// The request id.
        id: RequestId,
        /// When the request was first sent, by the sender's clock, in milliseconds since 1970.
        sent_at_ms: u64,
    },
    /// An id from a client whose certificate became a principal only recently. The request may be
    /// a retry of one that ran before its id was scoped to the principal.
    Renamed {
        /// The id, scoped to the principal.
        id: RequestId,
        /// The unscoped id, under which an earlier attempt may have run.
        former: RequestId,
        /// When the request was first sent, if the unscoped id was [`Self::Dated`].
        sent_at_ms: Option<u64>,
    },
}

impl OutsideId {
    /// Derives the id of one of several writes that serve this request.
    #[must_use]
    pub fn for_step(self, step: &str) -> Self {
        let of = |id: RequestId| id.for_step(step);
        match self {
            Self::Client(id) => Self::Client(of(id)),
            Self::Dated { id, sent_at_ms } => Self::Dated { id: of(id), sent_at_ms },
            Self::Renamed { id, former, sent_at_ms } => {
                Self::Renamed { id: of(id), former: of(former), sent_at_ms }
            }
        }
    }
}
