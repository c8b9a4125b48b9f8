//! Serves `/v1/locks`.

use std::borrow::Cow;

use api::query::{Lock, LockPage};
use api::row::{KeyRange, Lifetime, Row};
use api::service::{Grant, Holder, LockLease, LockName, LockRequest, LockState, RequestError};
use api::wire::error::Format;
use axum::http::StatusCode;
use axum::http::request::Parts;
use serde::Serialize;

use super::collections::done;
use super::fields::Encoding;
use super::stream::{self, Framing, Opening};
use crate::http::body::Kind;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::http::{header, query};
use crate::request::Request;

/// The locks in a page, if the request sets no limit.
const LOCKS_DEFAULT: u64 = 100;

/// The query parameters for reading a holder.
const HOLDER_PARAMETERS: &[&str] = &["watch", "format"];

/// A contender's place in a lock's queue.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Contender<'c> {
    /// The lease that holds the place. The caller must keep renewing it.
    lease: String,
    /// How long the lease lasts after each renewal.
    ttl_ms: u64,
    /// The key of the contender's row.
    key: Cow<'c, str>,
    encoding: Encoding,
    /// The fencing token. It is absent while the contender is still queued.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<u64>,
}

/// The holder of a lock.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LockHolder<'h> {
    /// The key of the holder's row.
    key: Cow<'h, str>,
    /// The value that the holder published.
    value: Cow<'h, str>,
    encoding: Encoding,
    /// The holder's lease, or `null` if its row was written directly and has none.
    lease: Option<String>,
    /// The fencing token, which is higher than that of every earlier holder.
    token: u64,
}

/// One message of the stream of a lock's holders.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct HolderMessage<'h> {
    /// The holder, or `null` if the lock is free.
    holder: Option<LockHolder<'h>>,
}

impl<'h> From<&'h Holder> for LockHolder<'h> {
    fn from(Holder { key, lease, value, token }: &'h Holder) -> Self {
        let encoding = Encoding::for_fields([key, value]);
        let key = encoding.encode(key);
        let value = encoding.encode(value);
        Self { key, value, encoding, lease: lease.map(String::from), token: *token }
    }
}

/// A page of the locks that are held.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LockList<'l> {
    /// The locks, in the order of their names.
    locks: Vec<ListedLock<'l>>,
    /// The cursor for the next page. It is absent after the last lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

/// A lock with its holder and its queue.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ListedLock<'l> {
    /// The lock's name.
    name: Cow<'l, str>,
    encoding: Encoding,
    /// The holder.
    holder: ListedContender<'l>,
    /// The first 100 waiters, in the order in which they will get the lock.
    queue: Vec<ListedContender<'l>>,
    /// The number of all waiters.
    waiting: u64,
}

/// The holder of a lock, or a waiter.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ListedContender<'c> {
    /// The key of its row.
    key: Cow<'c, str>,
    encoding: Encoding,
    /// Its lease, or `null` if its row was written directly and has none.
    lease: Option<String>,
    /// The revision that created its row. That is its fencing token while it holds the lock.
    created: u64,
}

impl<'l> From<&'l Lock> for ListedLock<'l> {
    fn from(Lock { name, holder, queue, waiting }: &'l Lock) -> Self {
        let encoding = Encoding::for_fields([name]);
        let queue = queue.iter().map(Into::into).collect();
        let name = encoding.encode(name);
        Self { name, encoding, holder: holder.into(), queue, waiting: *waiting }
    }
}

impl<'c> From<&'c Row> for ListedContender<'c> {
    fn from(row: &'c Row) -> Self {
        let encoding = Encoding::for_fields([&row.key]);
        let lease = row.lease().map(String::from);
        let created = row.lineage.map_or(0, |lineage| lineage.created);
        Self { key: encoding.encode(&row.key), encoding, lease, created }
    }
}

/// Handles `GET /v1/locks/C`. A cursor is the name of the previous page's last lock, in hex.
pub(crate) async fn list(request: Request<'_>) -> Result<Reply, HttpError> {
    let collection = request.collection()?;
    let query = request.query(&["prefix", "limit", "cursor"])?;
    let prefix = query.bytes("prefix").unwrap_or_default();
    bounds::key(prefix.len(), "prefix")?;
    let limit = bounds::rows(query.number("limit")?.or(Some(LOCKS_DEFAULT)), "limit")?;
    let last = hex::decode(query.bytes("cursor").unwrap_or_default());
    let last = last.map_err(|_| HttpError::from_service(&RequestError::BadCursor, false))?;
    let names = KeyRange::prefix(prefix).after(&last);
    let listed = request.run(|guard, call| async move {
        let LockPage { locks, more } = guard.list_locks(call, collection, names, limit).await?;
        let cursor = locks.last().filter(|_| more).map(|lock| hex::encode(&lock.name));
        Ok(Reply::json(&LockList { locks: locks.iter().map(Into::into).collect(), cursor }))
    });
    listed.await
}

/// Handles `POST /v1/locks/C/NAME`.
pub(crate) async fn lock(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let lock = lock_in_path(&request)?;
    let query = request.query(&["ttl_ms", "lease", "wait"])?;
    let lease = match query.lifetime()? {
        Lifetime::Ttl(ttl_ms) => LockLease::New(Grant { id: None, ttl_ms, owner: String::new() }),
        Lifetime::Lease(id) => LockLease::Existing(id),
        Lifetime::Forever => {
            let text = "a lock needs a lease: give ttl_ms for a new one, or lease";
            return Err(HttpError::bad_request(text));
        }
    };
    let wait = query.flag("wait")?;

    if header::is_encoded(&request.head.headers) {
        return Err(HttpError::encoded());
    }
    let value = request.body(Kind::Value).await?;

    let locked = request.run(|guard, call| async move {
        let LockState { lease, ttl_ms, key, token, replay } =
            guard.lock(call, LockRequest { lock, lease, value, wait }).await?;
        let lease = lease.into();
        let encoding = Encoding::for_fields([&key]);
        let contender = Contender { lease, ttl_ms, key: encoding.encode(&key), encoding, token };
        let status = if token.is_some() { StatusCode::OK } else { StatusCode::ACCEPTED };
        Ok(Reply::json(&contender).status(status).replay(replay))
    });
    locked.await
}

/// Handles `DELETE /v1/locks/C/NAME`.
pub(crate) async fn unlock(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.reject_body().await?;
    let lock = lock_in_path(&request)?;
    let Lifetime::Lease(lease) = request.query(&["lease"])?.lifetime()? else {
        let text = "query parameter lease is missing: give the lease that holds the lock";
        return Err(HttpError::bad_request(text));
    };
    request.run(|guard, call| async move { guard.unlock(call, lock, lease).await.map(done) }).await
}

/// Handles `GET /v1/locks/C/NAME`, which returns the holder or streams it.
pub(crate) async fn holder(request: Request<'_>) -> Result<Reply, HttpError> {
    let lock = lock_in_path(&request)?;
    let query = request.query(HOLDER_PARAMETERS)?;
    if query.flag("watch")? {
        let opening = Opening::new(&request, &query)?;
        let observed = request.run(|guard, call| async move {
            let outlet = guard.outlet();
            let render = move |holder: Option<Holder>, framing: Framing| {
                let message = HolderMessage { holder: holder.as_ref().map(Into::into) };
                outlet.reserve(framing.message(None, &message))
            };
            opening.reply(guard.observe_lock(call, lock).await?, render).await
        });
        return observed.await;
    }

    if query.bytes("format").is_some() {
        return Err(HttpError::bad_request("format needs watch=true: leave it out"));
    }
    let found = request.run(|guard, call| async move {
        Ok(match guard.lock_holder(call, lock).await? {
            Some(holder) => Reply::json(&LockHolder::from(&holder)),
            None => Reply::missing_row("the lock has no holder", Format::Problem),
        })
    });
    found.await
}

/// Whether the request is that of an `EventSource`.
pub(crate) fn is_event_source(head: &Parts) -> bool {
    Query::parse(head.uri.query(), HOLDER_PARAMETERS)
        .is_ok_and(|query| query.flag("watch") == Ok(true) && stream::is_event_source(head, &query))
}

fn lock_in_path(request: &Request<'_>) -> Result<LockName, HttpError> {
    let name = query::path(request.rest_of_path(), "the lock's name")?.into();
    Ok(LockName { collection: request.collection()?, name })
}
