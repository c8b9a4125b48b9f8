//! Bounds: are names, keys and values within their limits? For every dialect.
//!
//! A refusal names the field as its dialect calls it, the limit, and what to do.

use api::Condition;
use api::limits::{COLLECTION_NAME_BYTES_MAX, KEY_BYTES_MAX, RANGE_ROWS_DEFAULT, RANGE_ROWS_MAX};
use api::service::Consistency;

use crate::refused::{Limit, Refused};

/// A collection's name.
pub(crate) fn collection(name: &str, field: &str) -> Result<(), Refused> {
    if name.is_empty() {
        let text = format!("{field} is missing or empty: name the collection");
        return Err(Refused::bad_request(text));
    }
    at_most(name.len(), COLLECTION_NAME_BYTES_MAX, field)
}

/// The length of a key, or of where a range of keys begins or ends.
pub(crate) fn key(length: usize, field: &str) -> Result<(), Refused> {
    at_most(length, KEY_BYTES_MAX, field)
}

/// The length of a value, where the operator allows `most`.
pub(crate) fn value(length: usize, most: usize, field: &str) -> Result<(), Refused> {
    if length <= most {
        return Ok(());
    }
    Err(Refused::too_large(&format!("{field} is too large: at most {most} bytes"), most))
}

/// The condition of a delete. Version 0 stands for "no row", which cannot be deleted.
pub(crate) fn delete_condition(version: Option<u64>, field: &str) -> Result<Condition, Refused> {
    if version == Some(0) {
        let text = format!("{field} is 0, which means no row: give the row's version");
        return Err(Refused::bad_request(text));
    }
    Ok(version.map_or(Condition::Always, Condition::Version))
}

/// How many rows a page may have.
pub(crate) fn rows(limit: Option<u64>, field: &str) -> Result<usize, Refused> {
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
) -> Result<Consistency, Refused> {
    let named = match name {
        "linearizable" => Consistency::Linearizable,
        "stale" => Consistency::Stale,
        _ => {
            return Err(Refused::bad_request("consistency is unknown: give linearizable or stale"));
        }
    };
    if earlier.is_some_and(|earlier| earlier != named) {
        return Err(Refused::bad_request("consistency is given twice and differs: give one"));
    }
    Ok(named)
}

fn at_most(length: usize, most: usize, field: &str) -> Result<(), Refused> {
    if length <= most {
        return Ok(());
    }
    Err(limited(format!("{field} is too long: at most {most} bytes"), most))
}

fn limited(text: String, most: usize) -> Refused {
    Refused { limit: Some(Limit { most, setting: None }), ..Refused::bad_request(text) }
}
