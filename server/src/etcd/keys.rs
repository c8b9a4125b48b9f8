//! Converts etcd's key ranges and lease ids.

use api::limits::KEY_BYTES_MAX;
use api::row::{KeyRange, LeaseId};
use bytes::Bytes;

use super::error::{EMPTY_KEY, Error};

/// The range that a request names. Its key must not be empty.
pub(super) fn range(key: Bytes, range_end: Bytes) -> Result<KeyRange, Error> {
    let KeyRange { start, end } = match &*range_end {
        _ if key.is_empty() => return Err(Error::invalid(EMPTY_KEY)),
        [] => KeyRange::key(key),
        [0] => KeyRange { start: key, end: None },
        _ => KeyRange { start: key, end: Some(range_end) },
    };
    // No key is empty, so a range from the first possible key has them all. Only in this form does
    // it match a permission on the whole collection.
    let is_from_first = *start == [0] && end.as_deref() != Some(&[0, 0]);
    let start = if is_from_first { Bytes::new() } else { shorten(start) };
    Ok(KeyRange { start, end: end.map(shorten) })
}

/// Replaces a bound that is longer than any key by a short one with the same keys on each side.
fn shorten(bound: Bytes) -> Bytes {
    match bound.get(..KEY_BYTES_MAX) {
        Some(longest) if bound.len() > KEY_BYTES_MAX => [longest, &[0]].concat().into(),
        // A slice would keep its whole request in memory, for as long as a watch lasts.
        _ => Bytes::copy_from_slice(&bound),
    }
}

/// The lease with etcd's signed id, or `None` for 0.
pub(super) fn lease(id: i64) -> Option<LeaseId> {
    LeaseId::new(id.cast_unsigned())
}

/// etcd's id of a lease.
pub(super) fn lease_number(id: LeaseId) -> i64 {
    id.get().cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_the_same_keys_as_in_etcd_however_long_its_bounds_are() {
        let longest = vec![b'k'; KEY_BYTES_MAX];
        let with = |end: &[u8]| [&longest[..], end].concat();
        let mut next = longest.clone();
        next[KEY_BYTES_MAX - 1] += 1;
        let keys = [vec![0], vec![0, 0], b"k".to_vec(), longest.clone(), next];
        let longer = [with(b"\0"), with(b"\0\0"), with(b"zz")];
        let bounds = Vec::from_iter(keys.iter().chain(&longer).cloned());
        for start in &bounds {
            for end in bounds.iter().chain([&Vec::new()]) {
                let range = range(start.clone().into(), end.clone().into()).unwrap();
                assert!(range.bytes() <= 2 * (KEY_BYTES_MAX + 1));
                for key in &keys {
                    let expected = match &end[..] {
                        [] => key == start,
                        [0] => key >= start,
                        _ => key >= start && key < end,
                    };
                    assert_eq!(range.contains(key), expected);
                }
            }
        }
    }

    #[test]
    fn a_range_does_not_keep_its_request_in_memory() {
        let request = Bytes::from(vec![b'k'; 1 << 20]);
        let _range = range(request.slice(..1), request.slice(..2)).unwrap();
        assert!(request.is_unique());
    }
}
