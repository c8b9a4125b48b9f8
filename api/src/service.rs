//! The interface between a node and its client APIs.
//!
//! The HTTP and gRPC front ends parse their input into these requests, and render these responses.
//! A node accepts any request, and routes it to the right group and its leader. A request that
//! reaches the node is within the limits, and every [`RequestError`] says whether it took effect.

mod admin;
mod auth;
mod error;
mod kv;
mod monitor;
mod unavailable;
mod write;

use std::sync::Arc;
use std::time::Duration;

use crate::auth::audit::Actor;
use crate::id::RequestId;

pub use admin::Admin;
pub use auth::Auth;
pub use error::RequestError;
pub use kv::{Ack, Bounds, Consistency, Found, Get, Kv, Page, Range, Route, Row, Scan};
pub use monitor::{Check, Monitor};
pub use unavailable::{Applied, Unavailable};
pub use write::{InvalidWrite, Write, WriteResult, Written};

/// Everything that a node offers to its client APIs.
pub trait Service: Kv + Admin + Auth + Monitor + Send + Sync + 'static {}

impl<S: Kv + Admin + Auth + Monitor + Send + Sync + 'static> Service for S {}

/// The future that a call to the node returns.
pub trait Response<T>: Future<Output = Result<T, RequestError>> + Send {}

impl<T, F: Future<Output = Result<T, RequestError>> + Send> Response<T> for F {}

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

// The names in release 0.2.0.
#[doc(hidden)]
pub use self::Ack as Ran;
#[doc(hidden)]
pub use self::RequestError as Failure;
#[doc(hidden)]
pub use self::Unavailable as Refusal;
