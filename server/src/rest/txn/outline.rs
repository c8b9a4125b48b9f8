//! Bounds the parts of a transaction's or a batch's JSON before it is parsed.
//!
//! An empty object or string takes many times its length in memory. Serde also reads an object from
//! an array, so only lists may be arrays. And it reads `null` as an absent field, which would turn
//! JavaScript's `NaN` into a delete without an end, or a row without a TTL.

use api::limits::TXN_OPS_MAX;
use api::txn::InvalidTxn;

use crate::http::error::HttpError;
use crate::http::json;

/// The most JSON objects in a valid transaction: itself, one per compare, and two per operation.
pub(super) const OBJECTS_MAX: usize = 1 + 3 * TXN_OPS_MAX;

/// The fields in which `null` has a meaning: no lease, the current revision, `=`, and the value
/// that an update keeps.
pub(crate) const NULLABLE: [&str; 4] = ["lease", "revision", "op", "value"];

/// What differs between the bodies that are checked.
pub(in crate::rest) struct Form {
    /// The fields whose values are lists of objects.
    pub(in crate::rest) lists: &'static [&'static str],
    /// Says which fields are arrays.
    pub(in crate::rest) arrays: &'static str,
    pub(in crate::rest) example: &'static str,
}

/// Rejects a body with too many objects or pushed values, or with an array or a `null` in the wrong
/// place.
pub(in crate::rest) fn check(body: &[u8], form: &Form) -> Result<(), HttpError> {
    let mut objects = 0;
    let mut values = 0;
    let mut is_in_values = false;
    let mut field: &[u8] = b"";

    let mut rest = body;
    while let Some(byte) = rest.split_off_first() {
        match byte {
            b'"' => {
                field = split_string(&mut rest);
                values += usize::from(is_in_values);
            }
            b'{' => objects += 1,
            b'[' if field == b"values" => is_in_values = true,
            b'[' if !form.lists.iter().any(|list| list.as_bytes() == field) => {
                return Err(misplaced_array(field, form));
            }
            b']' => is_in_values = false,
            b'n' if rest.starts_with(b"ull") && !NULLABLE.map(str::as_bytes).contains(&field) => {
                let field = String::from_utf8_lossy(field);
                return Err(json::wrong(&format!("`{field:.64}` must not be null"), form.example));
            }
            _ => {}
        }
        if matches!(byte, b'{' | b'[' | b',') {
            field = b"";
        }
        if objects > OBJECTS_MAX || values > TXN_OPS_MAX {
            return Err(HttpError::bad_request(InvalidTxn::TooManyOps.to_string()));
        }
    }
    Ok(())
}

/// Removes the rest of a string with its closing quote, and returns it without that.
fn split_string<'b>(rest: &mut &'b [u8]) -> &'b [u8] {
    let start = *rest;
    while let Some(byte) = rest.split_off_first() {
        if *byte == b'"' {
            return start.split_at(start.len() - rest.len() - 1).0;
        }
        if *byte == b'\\' {
            rest.split_off_first();
        }
    }
    start
}

fn misplaced_array(field: &[u8], form: &Form) -> HttpError {
    let mut why = form.arrays.to_owned();
    if !field.is_empty() {
        why += &format!(", not `{:.64}`", String::from_utf8_lossy(field));
    }
    json::wrong(&why, form.example)
}
