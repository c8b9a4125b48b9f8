//! Checks names, keys and values against their limits, for every API.
//!
//! An error names the field as its API does, and states the limit.

use api::limits::{
    COLLECTION_NAME_BYTES_MAX, KEY_BYTES_MAX, LEASE_TTL_MS, LOCK_NAME_BYTES_MAX,
    RANGE_ROWS_DEFAULT, RANGE_ROWS_MAX, TTL_MS_MAX,
};
use api::listing::{Delimiter, Projection};
use api::row::{LeaseId, Lifetime};
use api::service::{Consistency, ErrorCode, InvalidWrite, Transaction, Write};
use api::txn::{InvalidTxn, Keep, Txn, TxnOp};
use api::{Condition, Operation};
use axum::http::StatusCode;
use bytes::Bytes;

use crate::http::error::{HttpError, Limit};

/// What an API calls the parts of a write, for its error messages.
pub(crate) struct FieldNames {
    pub(crate) collection: &'static str,
    pub(crate) key: &'static str,
    pub(crate) value: &'static str,
    pub(crate) expected: &'static str,
}

/// The names in gRPC messages, which also suit the other APIs that have no special ones.
pub(crate) const PLAIN: FieldNames =
    FieldNames { collection: "collection", key: "key", value: "value", expected: "if_value" };

/// Builds a write, or the error that names its invalid field.
pub(crate) fn write(
    collection: String,
    operation: Operation,
    value_bytes_max: usize,
    names: &FieldNames,
) -> Result<Write, HttpError> {
    Write::new(collection, operation, value_bytes_max)
        .map_err(|invalid| invalid_write(invalid, value_bytes_max, names))
}

/// Gives a write's row a TTL or a lease.
pub(crate) fn with_lifetime(write: Write, lifetime: Lifetime) -> Result<Write, HttpError> {
    write.with_lifetime(lifetime).map_err(|invalid| invalid_write(invalid, 0, &PLAIN))
}

fn invalid_write(invalid: InvalidWrite, value_bytes_max: usize, names: &FieldNames) -> HttpError {
    match invalid {
        InvalidWrite::EmptyCollection => empty_collection(names.collection),
        InvalidWrite::LongCollection => too_long(names.collection, COLLECTION_NAME_BYTES_MAX),
        InvalidWrite::EmptyKey => empty_key(names.key),
        InvalidWrite::LongKey => too_long(names.key, KEY_BYTES_MAX),
        InvalidWrite::LongValue => too_large(names.value, value_bytes_max),
        InvalidWrite::LongExpectedValue => too_large(names.expected, value_bytes_max),
        InvalidWrite::Ttl => HttpError::bad_request(format!("ttl_ms must be in 1..={TTL_MS_MAX}")),
        InvalidWrite::LifetimeOfDelete => {
            HttpError::bad_request("a delete takes neither ttl_ms nor lease: leave them out")
        }
    }
}

/// Builds a row's lifetime from the fields `ttl_ms` and `lease`, which exclude each other.
pub(crate) fn lifetime(ttl_ms: Option<u64>, lease: Option<LeaseId>) -> Result<Lifetime, HttpError> {
    match (ttl_ms, lease) {
        (None, None) => Ok(Lifetime::Forever),
        (Some(ms), None) => Ok(Lifetime::Ttl(ms)),
        (None, Some(id)) => Ok(Lifetime::Lease(id)),
        (Some(_), Some(_)) => {
            Err(HttpError::bad_request("ttl_ms and lease are both given: give one"))
        }
    }
}

/// Builds the put that keeps what an `update` omits.
pub(crate) fn update(
    key: Bytes,
    value: Option<Bytes>,
    lifetime: Lifetime,
    previous: bool,
) -> Result<TxnOp, HttpError> {
    let keep = Keep { value: value.is_none(), lifetime: lifetime == Lifetime::Forever };
    if keep.value && keep.lifetime {
        return Err(HttpError::bad_request("an update is empty: give value, ttl_ms or lease"));
    }

    let value = value.unwrap_or_default();
    let operation = Operation::Put { key, value, condition: Condition::Always };
    Ok(TxnOp::Write { operation, lifetime, keep, previous })
}

/// Builds a transaction, or the error that says which rule it breaks.
pub(crate) fn transaction(
    collection: String,
    txn: Txn,
    value_bytes_max: usize,
) -> Result<Transaction, HttpError> {
    Transaction::new(collection, txn, value_bytes_max).map_err(|invalid| {
        let text = invalid.to_string();
        match invalid {
            InvalidTxn::Value(max) => HttpError::too_large(&text, max),
            InvalidTxn::TooLarge => {
                HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, text)
            }
            InvalidTxn::DuplicateKey(_) => {
                HttpError::new(StatusCode::BAD_REQUEST, ErrorCode::DuplicateKey, text)
            }
            _ => HttpError::bad_request(text),
        }
    })
}

/// Parses a lease id.
pub(crate) fn lease_id(text: &str, field: &str) -> Result<LeaseId, HttpError> {
    text.parse().map_err(|bad| HttpError::bad_request(format!("{field} is invalid: {bad}")))
}

/// Checks the TTL of a lease.
pub(crate) fn lease_ttl(ttl_ms: u64) -> Result<(), HttpError> {
    if LEASE_TTL_MS.contains(&ttl_ms) {
        return Ok(());
    }
    Err(HttpError::bad_request(format!("the ttl_ms of a lease must be in {LEASE_TTL_MS:?}")))
}

/// Checks the name of a lock.
pub(crate) fn lock_name(name: &[u8]) -> Result<(), HttpError> {
    if name.is_empty() {
        return Err(HttpError::bad_request("the lock's name is missing or empty: name the lock"));
    }
    at_most(name.len(), LOCK_NAME_BYTES_MAX, "the lock's name")
}

/// Checks a collection's name.
pub(crate) fn collection(name: &str, field: &str) -> Result<(), HttpError> {
    if name.is_empty() {
        return Err(empty_collection(field));
    }
    at_most(name.len(), COLLECTION_NAME_BYTES_MAX, field)
}

/// Checks the key of a row that is to be read.
pub(crate) fn row_key(key: &[u8], field: &str) -> Result<(), HttpError> {
    if key.is_empty() {
        return Err(empty_key(field));
    }
    self::key(key.len(), field)
}

/// Checks the length of a key, or of a bound of a range of keys.
pub(crate) fn key(length: usize, field: &str) -> Result<(), HttpError> {
    at_most(length, KEY_BYTES_MAX, field)
}

/// Builds the projection of a list of the keys with `prefix`. An empty delimiter counts as absent.
pub(crate) fn projection(
    prefix: &[u8],
    delimiter: Bytes,
    keys_only: bool,
) -> Result<Projection, HttpError> {
    key(delimiter.len(), "delimiter")?;
    Ok(Projection { keys_only, delimiter: Delimiter::below(prefix, delimiter) })
}

/// Checks the length of a value that is searched for.
pub(crate) fn value(length: usize, max: usize, field: &str) -> Result<(), HttpError> {
    if length <= max { Ok(()) } else { Err(too_large(field, max)) }
}

/// Builds the condition of a delete. Version 0 means "no row", and is rejected.
pub(crate) fn delete_condition(version: Option<u64>, field: &str) -> Result<Condition, HttpError> {
    if version == Some(0) {
        let text = format!("{field} is 0, which means no row: give the row's version");
        return Err(HttpError::bad_request(text));
    }
    Ok(version.map_or(Condition::Always, Condition::Version))
}

/// Checks the number of rows per page, or returns the default.
pub(crate) fn rows(limit: Option<u64>, field: &str) -> Result<usize, HttpError> {
    let Some(limit) = limit else { return Ok(RANGE_ROWS_DEFAULT) };
    match usize::try_from(limit) {
        Ok(limit) if (1..=RANGE_ROWS_MAX).contains(&limit) => Ok(limit),
        _ => Err(limited(format!("{field} must be in 1..={RANGE_ROWS_MAX}"), RANGE_ROWS_MAX)),
    }
}

/// Parses a consistency. It must agree with an `earlier` one of the same request.
pub(crate) fn consistency(
    name: &str,
    earlier: Option<Consistency>,
) -> Result<Consistency, HttpError> {
    let named = match name {
        "linearizable" => Consistency::Linearizable,
        "stale" => Consistency::Stale,
        _ => {
            return Err(HttpError::bad_request(
                "consistency is unknown: give linearizable or stale",
            ));
        }
    };
    if earlier.is_some_and(|earlier| earlier != named) {
        return Err(HttpError::bad_request("consistency is given twice and differs: give one"));
    }
    Ok(named)
}

fn at_most(length: usize, max: usize, field: &str) -> Result<(), HttpError> {
    if length <= max { Ok(()) } else { Err(too_long(field, max)) }
}

fn empty_collection(field: &str) -> HttpError {
    HttpError::bad_request(format!("{field} is missing or empty: name the collection"))
}

fn empty_key(field: &str) -> HttpError {
    HttpError::bad_request(format!("{field} is missing or empty: give the row's key"))
}

fn too_long(field: &str, max: usize) -> HttpError {
    limited(format!("{field} is too long: at most {max} bytes"), max)
}

fn too_large(field: &str, max: usize) -> HttpError {
    HttpError::too_large(&format!("{field} is too large: at most {max} bytes"), max)
}

fn limited(text: String, max: usize) -> HttpError {
    HttpError { limit: Some(Limit { max, setting: None }), ..HttpError::bad_request(text) }
}
