//! The value index, which orders the rows of a collection by value.
//!
//! The table `values` has one entry for each [`indexed`](super::indexed) row:
//!
//! * key: `shard:2 | cid:4 | value part | mark:2 | key part`
//! * value: empty, or the user key if it does not fit the key part
//!
//! The value part is the value's first [`VALUE_PART_BYTES`] bytes, with every `00` escaped as
//! `00 ff` so that the mark can terminate it. The mark is `00 00` if the value is complete, and
//! `00 01` if it is truncated. The key part is the user key if that has at most [`KEY_PART_BYTES`]
//! bytes, and otherwise a prefix of that length followed by the key's xxh3_128. Entries therefore
//! sort bytewise by (value, key), except for those that differ only after a truncation point.
//!
//! Such entries form a *class*. The entries of a class are adjacent, and classes sort by (value,
//! key). A reader sorts the rows within a class itself. Most classes have a single entry and need
//! no sorting.
//!
//! # Invariants
//!
//! * K4: every indexed row has exactly one entry, and every entry has its row.

use api::{CollectionId, ShardId};
use disk::Fault;
use disk::fault::OrFault;
use xxhash_rust::xxh3::xxh3_128;

use super::key::{self, LMDB_KEY_BYTES_MAX, PREFIX_BYTES};
use super::tables::Tables;
use crate::overlay::RwTxn;

/// How many leading bytes of a value determine the order of its entry.
pub(crate) const VALUE_PART_BYTES: usize = 160;

/// How many leading bytes of a user key determine the order of its entry.
pub(crate) const KEY_PART_BYTES: usize = 160;

const MARK_WHOLE: [u8; 2] = [0x00, 0x00];
const MARK_TRUNCATED: [u8; 2] = [0x00, 0x01];
const ESCAPED_ZERO: [u8; 2] = [0x00, 0xff];
const HASH_BYTES: usize = 16;

const _: () = assert!(
    PREFIX_BYTES + 2 * VALUE_PART_BYTES + MARK_WHOLE.len() + KEY_PART_BYTES + HASH_BYTES
        <= LMDB_KEY_BYTES_MAX,
    "an index entry of zeros must fit an LMDB key"
);

/// One entry of the index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IndexEntry<'k> {
    /// The entry's key in the table `values`.
    pub key: Vec<u8>,
    /// The entry's value in the table `values`.
    pub value: &'k [u8],
}

/// A parsed index entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parsed<'t> {
    /// The entry's class: its key without shard and collection, up to the first truncation point.
    pub class: &'t [u8],
    /// The user key of the row.
    pub user_key: &'t [u8],
}

/// Builds the index entry of a row.
pub(crate) fn entry<'k>(
    shard: ShardId,
    collection: CollectionId,
    user_key: &'k [u8],
    value: &[u8],
) -> IndexEntry<'k> {
    // This capacity is enough unless the value has many zeros to escape.
    let parts = value.len().min(VALUE_PART_BYTES) + user_key.len().min(KEY_PART_BYTES);
    let mut key = Vec::with_capacity(PREFIX_BYTES + parts + MARK_WHOLE.len() + HASH_BYTES);
    key.extend_from_slice(&key::prefix(shard, collection));
    put_value(&mut key, value);

    match truncated(user_key, KEY_PART_BYTES) {
        None => {
            key.extend_from_slice(user_key);
            IndexEntry { key, value: &[] }
        }
        Some(part) => {
            key.extend_from_slice(part);
            key.extend_from_slice(&xxh3_128(user_key).to_be_bytes());
            IndexEntry { key, value: user_key }
        }
    }
}

/// Returns the class of the entry for a row with this value and key.
pub(crate) fn class(value: &[u8], user_key: &[u8]) -> Vec<u8> {
    let mut class = Vec::new();
    put_value(&mut class, value);
    if truncated(value, VALUE_PART_BYTES).is_none() {
        class.extend_from_slice(truncated(user_key, KEY_PART_BYTES).unwrap_or(user_key));
    }
    class
}

/// Returns the prefix shared by the classes of all rows with exactly this value.
pub(crate) fn value_class(value: &[u8]) -> Vec<u8> {
    let mut class = Vec::new();
    put_value(&mut class, value);
    class
}

/// Returns an inclusive lower bound for the classes of all values at or above `value`.
pub(crate) fn lower_edge(value: &[u8]) -> Vec<u8> {
    let mut edge = Vec::new();
    put_escaped(&mut edge, truncated(value, VALUE_PART_BYTES).unwrap_or(value));
    edge
}

/// Returns an exclusive upper bound for the classes of all values below `value`.
pub(crate) fn upper_edge(value: &[u8]) -> Vec<u8> {
    let mut edge = lower_edge(value);
    if truncated(value, VALUE_PART_BYTES).is_some() {
        // Values with this prefix may sort on either side of `value`, so include them all.
        edge.extend_from_slice(&[0x00, 0x02]);
    }
    edge
}

/// Parses a stored entry. Returns `None` if it is malformed.
pub(crate) fn parse<'t>(stored_key: &'t [u8], stored_value: &'t [u8]) -> Option<Parsed<'t>> {
    let entry = stored_key.get(PREFIX_BYTES..)?;
    let (mark, mark_end) = find_mark(entry)?;
    let key_part = entry.get(mark_end..)?;
    let (user_key, key_class_end) = match key_part.len().checked_sub(HASH_BYTES) {
        Some(KEY_PART_BYTES) => (stored_value, mark_end + KEY_PART_BYTES),
        _ if key_part.len() <= KEY_PART_BYTES && stored_value.is_empty() => (key_part, entry.len()),
        _ => return None,
    };
    let class_end = if mark == MARK_TRUNCATED { mark_end } else { key_class_end };
    Some(Parsed { class: entry.get(..class_end)?, user_key })
}

/// Inserts the entry of an indexed row that does not have one yet.
pub(crate) fn insert(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    entry: &IndexEntry<'_>,
) -> Result<(), Fault> {
    tables.values.put(txn, &entry.key, entry.value).or_fault("write value index", tables.path())
}

/// Removes the entry of an indexed row.
pub(crate) fn remove(tables: &Tables, txn: &mut RwTxn<'_>, entry_key: &[u8]) -> Result<(), Fault> {
    if !tables.values.delete(txn, entry_key).or_fault("delete from value index", tables.path())? {
        let what = format!("K4: index entry {} is missing", hex::encode(entry_key));
        return Err(Fault::corrupt("delete from value index", tables.path(), what));
    }
    Ok(())
}

/// Returns the first `bytes_max` bytes, or `None` if `bytes` needs no truncation.
fn truncated(bytes: &[u8], bytes_max: usize) -> Option<&[u8]> {
    match bytes.split_at_checked(bytes_max) {
        Some((part, rest)) if !rest.is_empty() => Some(part),
        _ => None,
    }
}

fn put_value(key: &mut Vec<u8>, value: &[u8]) {
    let part = truncated(value, VALUE_PART_BYTES);
    put_escaped(key, part.unwrap_or(value));
    key.extend_from_slice(if part.is_some() { &MARK_TRUNCATED } else { &MARK_WHOLE });
}

fn put_escaped(key: &mut Vec<u8>, bytes: &[u8]) {
    for (n, run) in bytes.split(|byte| *byte == 0).enumerate() {
        if n > 0 {
            key.extend_from_slice(&ESCAPED_ZERO);
        }
        key.extend_from_slice(run);
    }
}

/// Finds the mark in an entry's key. Returns the mark and the offset just past it.
fn find_mark(entry: &[u8]) -> Option<([u8; 2], usize)> {
    let mut from = 0;
    loop {
        let rest = entry.get(from..)?;
        let zero = rest.iter().position(|byte| *byte == 0)?;
        let pair = *rest.get(zero..)?.first_chunk::<2>()?;
        from += zero + pair.len();
        match pair {
            ESCAPED_ZERO => {}
            MARK_WHOLE | MARK_TRUNCATED => return Some((pair, from)),
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};
    use proptest::prelude::*;

    use super::*;

    const PLACE: (ShardId, CollectionId) = (ShardId(1), CollectionId(2));

    fn entry_of<'k>(value: &[u8], user_key: &'k [u8]) -> IndexEntry<'k> {
        entry(PLACE.0, PLACE.1, user_key, value)
    }

    /// Byte strings of about `length` bytes, with long common prefixes and many zeros.
    fn near(length: usize) -> impl Strategy<Value = Vec<u8>> {
        let lengths = prop_oneof![0..4_usize, length - 2..length + 3];
        let last = proptest::collection::vec(prop_oneof![Just(0_u8), Just(1), any::<u8>()], 0..3);
        (lengths, prop_oneof![Just(0_u8), Just(0xff), Just(b'a')], last).prop_map(
            |(length, fill, last)| {
                let mut bytes = vec![fill; length];
                bytes.extend(last);
                bytes
            },
        )
    }

    proptest! {
        #[test]
        fn entries_fit_and_parse_back(
            value in near(VALUE_PART_BYTES),
            key in near(KEY_PART_BYTES),
        ) {
            let entry = entry_of(&value, &key);
            prop_assert!(entry.key.len() <= LMDB_KEY_BYTES_MAX);
            let parsed = parse(&entry.key, entry.value).unwrap();
            prop_assert_eq!(parsed.user_key, &*key);
            prop_assert_eq!(parsed.class, &*class(&value, &key));
        }

        #[test]
        fn classes_are_ordered_as_values_and_keys(
            value in near(VALUE_PART_BYTES), key in near(KEY_PART_BYTES),
            other_value in near(VALUE_PART_BYTES), other_key in near(KEY_PART_BYTES),
        ) {
            let (class, other_class) = (class(&value, &key), class(&other_value, &other_key));
            let order = (&value, &key).cmp(&(&other_value, &other_key));
            if class != other_class {
                prop_assert_eq!(class.cmp(&other_class), order);
                let (entry, other) = (entry_of(&value, &key), entry_of(&other_value, &other_key));
                prop_assert_eq!(entry.key.cmp(&other.key), order);
            }
        }

        #[test]
        fn edges_enclose_what_they_should(
            value in near(VALUE_PART_BYTES), key in near(KEY_PART_BYTES),
            bound in near(VALUE_PART_BYTES),
        ) {
            let class = class(&value, &key);
            if value >= bound {
                prop_assert!(class >= lower_edge(&bound));
            } else {
                prop_assert!(class < upper_edge(&bound));
            }
            prop_assert!(class.starts_with(&value_class(&value)));
        }

        #[test]
        fn any_bytes_parse_or_do_not(
            key in proptest::collection::vec(0..3_u8, 0..40), value: Vec<u8>,
        ) {
            let _parsed = parse(&key, &value);
        }
    }

    /// The input is the length of the stored key, the stored key, and the stored value.
    #[test]
    fn fuzz_index_entries() {
        let long = [0_u8; 400];
        let rows: [(&[u8], &[u8]); 4] =
            [(b"value", b"key"), (&long, b"key"), (b"a\0b", &long), (&[0xff; 161], &[0xff; 161])];
        let seeds = rows.map(|(value, user_key)| {
            let entry = entry_of(value, user_key);
            let length = u16::try_from(entry.key.len()).unwrap().to_be_bytes();
            [&length[..], &entry.key, entry.value].concat()
        });
        Target::new("index entries", seeds).memory(|_| 0).run(|input| {
            let Some((length, rest)) = input.bytes.split_first_chunk::<2>() else {
                return Taken::refused("no length");
            };
            let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
            let (stored_key, stored_value) = rest.split_at(length);
            match input.decode(|_| parse(stored_key, stored_value)) {
                Some(parsed) => {
                    assert!(stored_key[PREFIX_BYTES..].starts_with(parsed.class));
                    let short = parsed.user_key.len() <= KEY_PART_BYTES;
                    assert!(short || parsed.user_key == stored_value);
                    Taken::Read
                }
                None => Taken::refused("no entry"),
            }
        });
    }
}
