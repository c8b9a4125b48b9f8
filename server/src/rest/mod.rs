//! Serves the REST API: rows, collections, transactions, watches, leases and locks.
//!
//! * [`kv`] serves single rows, with [`precondition`]s, and [`list`] pages and counts of rows.
//! * [`collections`], [`load`], [`txn`], [`watch`], [`leases`] and [`locks`] serve the routes of
//!   those names. Each handler parses a [`request`], and runs one call.
//! * [`fields`] has the JSON that their bodies share, and [`stream`] sends endless responses.

pub(crate) mod collections;
mod fields;
mod kv;
pub(crate) mod leases;
pub(crate) mod list;
pub(crate) mod load;
pub(crate) mod locks;
mod precondition;
mod stream;
pub(crate) mod txn;
pub(crate) mod watch;

use axum::http::Method;
use axum::http::request::Parts;
use futures::FutureExt;

use crate::guard::Guard;
use crate::http::body::RequestBody;
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::reply::Reply;
use crate::metrics::requests::RequestTimer;
use crate::request::Request;

pub(crate) use kv::handle as handle_rows;
pub(crate) use stream::{is_event_source, retry_reply};

/// A resource of the REST API other than rows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Resource {
    Collections,
    Collection,
    Compaction,
    Load,
    Txn,
    Watch,
    Leases,
    Lease,
    Renewal,
    Locks,
    Lock,
}

/// Handles a request whose method the route table has checked.
pub(crate) async fn handle(
    guard: Guard,
    parts: (&Caller, &Parts, RequestBody),
    resource: Resource,
    timer: &mut RequestTimer,
) -> Result<Reply, HttpError> {
    timer.set_op(match resource {
        Resource::Collections | Resource::Collection => "collection",
        Resource::Compaction | Resource::Load => "collection",
        Resource::Txn => "txn",
        Resource::Watch => "watch",
        Resource::Leases | Resource::Lease | Resource::Renewal => "lease",
        Resource::Locks | Resource::Lock => "lock",
    });
    let request = Request::new(guard, parts)?;
    // Each handler is boxed, so that it does not enlarge the future of a request for a row.
    let handler = match (resource, &request.head.method) {
        (Resource::Collections, _) => collections::list(request).boxed(),
        (Resource::Collection, &Method::PUT) => collections::create(request).boxed(),
        (Resource::Collection, &Method::PATCH) => collections::change(request).boxed(),
        (Resource::Collection, &Method::DELETE) => collections::delete(request).boxed(),
        (Resource::Collection, _) => collections::describe(request).boxed(),
        (Resource::Compaction, _) => collections::compact(request).boxed(),
        (Resource::Load, _) => load::run(request).boxed(),
        (Resource::Txn, _) => txn::run(request).boxed(),
        (Resource::Watch, _) => watch::watch(request).boxed(),
        (Resource::Leases, &Method::POST) => leases::grant(request).boxed(),
        (Resource::Leases, _) => leases::list(request).boxed(),
        (Resource::Lease, &Method::DELETE) => leases::revoke(request).boxed(),
        (Resource::Lease, _) => leases::get(request).boxed(),
        (Resource::Renewal, _) => leases::renew(request).boxed(),
        (Resource::Locks, _) => locks::list(request).boxed(),
        (Resource::Lock, &Method::POST) => locks::lock(request).boxed(),
        (Resource::Lock, &Method::DELETE) => locks::unlock(request).boxed(),
        (Resource::Lock, _) => locks::holder(request).boxed(),
    };
    handler.await
}
