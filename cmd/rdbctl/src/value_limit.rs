//! Decides whether a row that a cluster once held can be written back.
//!
//! Clients of etcd may store values above `limits.value_bytes_max`. Such a row has to return
//! through etcd's API, which has no TTLs and needs an ordered collection.

use api::limits::ETCD_REQUEST_BYTES_MAX;

/// The most that protobuf adds to a transaction with one comparison and one put.
const ENCODING_BYTES_MAX: usize = 40;

/// Returns the size of the largest value that can be put under `key` in an ordered collection.
pub(crate) fn in_ordered(key: &[u8], has_ttl: bool, value_bytes_max: usize) -> usize {
    let through_etcd = ETCD_REQUEST_BYTES_MAX.saturating_sub(2 * key.len() + ENCODING_BYTES_MAX);
    if has_ttl { value_bytes_max } else { value_bytes_max.max(through_etcd) }
}
