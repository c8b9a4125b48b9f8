//! Decides how many old rows fit into one transaction.

use api::limits::{TXN_BYTES_MAX, TXN_CHANGED_BYTES_MAX};

use super::spool::OldRow;

/// The most that the current rows of a transaction may have. It both compares and changes them.
pub(super) const CURRENT_BYTES_MAX: u64 = TXN_CHANGED_BYTES_MAX / 2;

/// The most JSON around one key's comparison and write.
const OVERHEAD_BYTES: usize = 240;

/// The length of an escaped control character. A request body may have this many bytes for each
/// byte of the value limit.
const ESCAPE_BYTES: usize = 6;

/// Returns the size of the largest transaction.
pub(super) fn request_bytes_max(value_bytes_max: usize) -> usize {
    TXN_BYTES_MAX.min(ESCAPE_BYTES * value_bytes_max)
}

/// Returns the most that reverting a key adds to a request.
pub(super) fn request_bytes(row: &OldRow, value_bytes_max: usize) -> usize {
    let value = row.value.as_deref().unwrap_or_default();
    if value.len() > value_bytes_max {
        // It goes through etcd's API, and so shares its request with no other row.
        return TXN_BYTES_MAX;
    }
    OVERHEAD_BYTES + 2 * json_bytes(&row.key) + json_bytes(value)
}

/// Text is sent in base64 too if its key or value is binary.
fn json_bytes(bytes: &[u8]) -> usize {
    let escaped = str::from_utf8(bytes).unwrap_or_default().bytes().map(|byte| match byte {
        b'"' | b'\\' | b'\n' => 2,
        ..b' ' => ESCAPE_BYTES,
        _ => 1,
    });
    escaped.sum::<usize>().max(4 * bytes.len().div_ceil(3))
}
