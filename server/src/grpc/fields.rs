//! Converts the fields that several messages share: rows, sets of keys, lifetimes and leases.

use api::row::{KeyRange, LeaseId, Lifetime, Row};
use api::service::{Ack, Consistency};
use api::wire::kv;
use api::wire::kv::keys::Kind;
use bytes::Bytes;

use crate::http::bounds;
use crate::http::error::HttpError;

/// Converts a row to its message.
pub(super) fn row(row: Row) -> kv::Row {
    let Row { key, value, version, ttl_ms, lineage } = row;
    let lineage = lineage.unwrap_or_default();
    kv::Row {
        key,
        value,
        version,
        ttl_ms,
        lease: lineage.lease.map(LeaseId::get),
        created: lineage.created,
        writes: lineage.writes,
    }
}

/// Converts rows to their messages.
pub(super) fn rows(rows: Vec<Row>) -> Vec<kv::Row> {
    rows.into_iter().map(row).collect()
}

/// Converts the response to a change that has no result.
pub(super) fn ack(ack: impl Into<Ack>) -> kv::Ack {
    kv::Ack { replay: ack.into().replay }
}

/// Validates a collection's name.
pub(super) fn collection(name: String) -> Result<String, HttpError> {
    bounds::collection(&name, "collection").map(|()| name)
}

/// Validates a set of keys. Returns `None` if the message gives none.
pub(super) fn keys(keys: Option<kv::Keys>) -> Result<Option<KeyRange>, HttpError> {
    let Some(kind) = keys.and_then(|keys| keys.kind) else { return Ok(None) };
    Ok(Some(match kind {
        Kind::Key(key) => {
            bounds::row_key(&key, "key")?;
            KeyRange::key(bound(key, "key")?)
        }
        Kind::Prefix(prefix) => KeyRange::prefix(bound(prefix, "prefix")?),
        Kind::Span(kv::keys::Span { start, end }) => {
            KeyRange { start: bound(start, "start")?, end: upper_bound(end)? }
        }
    }))
}

/// Validates a bound of a range of keys.
pub(super) fn bound(key: Bytes, field: &str) -> Result<Bytes, HttpError> {
    // A slice would keep its whole request in memory, for as long as a watch lasts.
    bounds::key(key.len(), field).map(|()| Bytes::copy_from_slice(&key))
}

/// Validates the field `end`, which is empty if the range has no upper bound.
pub(super) fn upper_bound(end: Bytes) -> Result<Option<Bytes>, HttpError> {
    Ok(Some(bound(end, "end")?).filter(|end| !end.is_empty()))
}

/// Validates a lease id.
pub(super) fn lease(id: u64) -> Result<LeaseId, HttpError> {
    LeaseId::new(id).ok_or_else(|| HttpError::bad_request("lease is 0: give the id of a lease"))
}

/// Combines the fields `ttl_ms` and `lease`, of which at most one may be set.
pub(super) fn lifetime(ttl_ms: Option<u64>, id: Option<u64>) -> Result<Lifetime, HttpError> {
    bounds::lifetime(ttl_ms, id.map(lease).transpose()?)
}

/// Converts the field `stale`.
pub(super) fn consistency(stale: bool) -> Consistency {
    if stale { Consistency::Stale } else { Consistency::Linearizable }
}
