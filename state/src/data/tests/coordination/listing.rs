//! Lists with a delimiter in both layouts, and lists of locks.

use api::limits::LOCK_WAITERS_LISTED;
use api::listing::{Delimiter, Projection};
use api::query::{LockFilter, LockPage};
use api::service::{Bounds, Range};

use super::*;
use crate::read::scan::ScanRequest;

/// Every key of one to four bytes from an alphabet that has both delimiters and their neighbours.
fn all_keys() -> Vec<Bytes> {
    let mut keys = vec![Vec::new()];
    for length in 0..4 {
        let shorter = Vec::from_iter(keys.iter().filter(|key| key.len() == length).cloned());
        keys.extend(shorter.iter().flat_map(|key| b"/0\xff".map(|it| [&key[..], &[it]].concat())));
    }
    keys.sort();
    keys.into_iter().skip(1).map(Bytes::from).collect()
}

/// Checks the pages that `read` returns against the definition, for many lists of [`all_keys`].
fn assert_lists(read: impl Fn(KeyRange, &Projection, usize) -> (Vec<Row>, bool)) {
    for prefix in [&b""[..], b"/", b"0/", b"\xff"] {
        for (text, limit) in [(&b"/"[..], 1), (b"/", 100), (b"\xff", 3), (b"//", 7)] {
            let delimiter = Delimiter::below(prefix, text.into());
            let projection = Projection { delimiter, keys_only: false };
            let mut expected = all_keys();
            expected.retain(|key| key.starts_with(prefix));
            expected.dedup_by(|key, kept| {
                projection.common_prefix(kept).is_some_and(|common| key.starts_with(common))
            });
            let (mut range, mut rows) = (KeyRange::prefix(prefix.into()), Vec::new());
            loop {
                let (page, more) = read(range.clone(), &projection, limit);
                assert!(page.len() == limit || (!more && !page.is_empty()));
                range = projection.after(range, &page.last().unwrap().key);
                rows.extend(page);
                if !more {
                    break;
                }
            }
            assert!(rows.iter().all(|it| it.value.is_empty() != projection.has_value(&it.key)));
            assert_eq!(Vec::from_iter(rows.into_iter().map(|row| row.key)), expected);
        }
    }
}

fn scan(
    group: &Harness,
    keys: KeyRange,
    projection: &Projection,
    limit: usize,
) -> (Vec<Row>, bool) {
    let range = &Range::Keys(Bounds { start: keys.start, end: keys.end, prefix: Bytes::new() });
    let request = ScanRequest {
        collection: PARTITION.collection,
        range,
        projection,
        after: None,
        limit,
        shards: None,
    };
    let part = group.view().scan(&request).unwrap().unwrap();
    (part.rows, part.more)
}

#[test]
fn a_scan_of_several_shards_returns_the_first_row_of_each_common_prefix() {
    let mut group = Harness::serving(&[0, 1, 2]);
    for (key, shard) in all_keys().iter().zip([0, 1, 1, 2, 0].into_iter().cycle()) {
        group.put(shard, 1, key, b"v");
    }
    assert_lists(|range, projection, limit| scan(&group, range, projection, limit));
}

#[test]
fn a_scan_does_not_read_the_other_rows_of_a_common_prefix() {
    let mut group = Harness::serving(&[0]);
    for key in ["a/1", "a/2", "a/3", "a/4", "b"] {
        group.put(0, 1, key.as_bytes(), b"v");
    }
    // Reading this row is a fault. The seek past the prefix verifies only the last one.
    group.damage(
        "rows",
        &crate::format::key::row(PARTITION.shard, PARTITION.collection, b"a/3"),
        Some(b"?"),
    );
    let delimiter = Delimiter { text: "/".into(), offset: 0 };
    let projection = Projection { delimiter: Some(delimiter.clone()), keys_only: true };
    let (rows, _) = scan(&group, KeyRange::default(), &projection, 10);
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row.key)), ["a/1", "b"]);
    let read = RangeRead { range: KeyRange::default(), revision: None, limit: 10, keys_only: true };
    let found = group.query(Read::Delimited { read, delimiter }).unwrap().found;
    assert_eq!(found, ReadOutput::Rows { rows, more: false });
}

#[test]
fn an_ordered_collection_has_the_common_prefixes_of_the_requested_revision() {
    let mut group = Harness::serving(&[0]);
    group.act_all(all_keys().into_iter().map(|key| set(key, "v")));
    let revision = Some(group.revision());
    let check = |group: &Harness| {
        assert_lists(|range, projection, limit| {
            let limit = limit.try_into().unwrap();
            let read = RangeRead { range, revision, limit, keys_only: false };
            let delimiter = projection.delimiter.clone().unwrap();
            let found = group.query(Read::Delimited { read, delimiter }).unwrap().found;
            let ReadOutput::Rows { rows, more } = found else { panic!("{found:?}") };
            (rows, more)
        });
    };
    check(&group);
    group.act_all([txn([delete_all()]), set("0/later/x", "v"), set("/!", "v")]);
    check(&group);
}

fn locks(group: &Harness, names: KeyRange, readable: &'static str, limit: u32) -> LockPage {
    let filter = LockFilter { names, readable: vec![readable.into()], limit };
    let ReadOutput::Locks(page) = group.query(Read::Locks(filter)).unwrap().found else { panic!() };
    page
}

#[test]
fn locks_are_listed_by_name_with_their_queues_in_the_order_of_arrival() {
    let mut group = Harness::serving(&[0]);
    group.act_all([grant(1, 9_000), grant(0xa, 9_000)]);
    // The last two rows have a lease, but are not named for it.
    let rows = [("b/a", 0xa), ("b/0001", 1), ("b/c/1", 1), ("a/1", 1), ("d/2", 1), ("e", 1)];
    group.act_all(rows.map(|(key, lease)| write(put(key, "v"), leased(lease))));
    group.act_all((0..LOCK_WAITERS_LISTED).map(|number| set(format!("b/-{number}"), "v")));
    let names =
        |page: LockPage| (Vec::from_iter(page.locks.into_iter().map(|it| it.name)), page.more);
    let all = KeyRange::default;
    let page = locks(&group, all(), "", 3);
    let lock = page.locks[1].clone();
    assert_eq!(names(page), (vec!["a".into(), "b".into(), "b/c".into()], false));
    assert_eq!([&lock.holder.key, &lock.holder.value, &lock.queue[0].key], ["b/a", "", "b/0001"]);
    assert_eq!((lock.queue.len(), lock.waiting), (LOCK_WAITERS_LISTED, 101));
    assert_eq!(names(locks(&group, all().after(b"a"), "", 1)), (vec!["b".into()], true));
    assert_eq!(names(locks(&group, all(), "b/c", 1)), (vec!["b/c".into()], false));
    assert_eq!(names(locks(&group, all(), "a/1", 1)), (Vec::new(), false));
}

#[test]
fn a_lock_is_listed_although_its_holder_has_no_lease() {
    let mut group = Harness::serving(&[0]);
    let keys = ["rdb/094d7a1c03b2e85f", "etcd/94d7a1c03b2e85f", "log/1700000000000", "own/row"];
    group.act_all(keys.map(|key| set(key, "v")));

    assert_eq!(all_locks(&group, KeyRange::default(), 1), ["etcd", "rdb"]);
    assert_eq!(all_locks(&group, KeyRange::prefix("own".into()), 1), ["own"]);
}

/// Follows the pages of a list of locks, and returns all names.
fn all_locks(group: &Harness, mut range: KeyRange, limit: u32) -> Vec<Bytes> {
    let mut names = Vec::new();
    loop {
        let page = locks(group, range.clone(), "", limit);
        names.extend(page.locks.into_iter().map(|lock| lock.name));
        if !page.more {
            return names;
        }
        range = range.after(names.last().unwrap());
    }
}

/// The lock `a` precedes `a-` and `a/-`, but its key `a/1` follows theirs.
#[test]
fn pages_have_every_lock_although_names_and_keys_sort_differently() {
    let rename = |key: &Bytes| key.iter().map(|it| if *it == b'0' { b'-' } else { *it }).collect();
    let mut names: Vec<Bytes> = all_keys().iter().map(rename).collect();
    names.sort();
    for (step, other_leased_rows) in [(1, 0), (1, 500), (2, 500), (7, 0), (7, 500)] {
        let (mut group, names) = (Harness::serving(&[0]), names.iter().step_by(step));
        group.act_all([grant(1, 9_000), grant(2, 9_000)]);
        group.act_all((0..other_leased_rows).map(|it| write(put(format!("!{it}"), ""), leased(1))));
        group.act_all(names.clone().map(|it| write(put([it, &b"/2"[..]].concat(), ""), leased(2))));
        for prefix in [&b""[..], b"-", b"/-", b"\xff"] {
            let expected = Vec::from_iter(names.clone().filter(|name| name.starts_with(prefix)));
            for limit in [1, 5, 1_000] {
                assert_eq!(all_locks(&group, KeyRange::prefix(prefix.into()), limit), expected);
            }
        }
    }
}

#[test]
fn the_rows_that_a_list_of_locks_opens_grow_only_with_their_number() {
    let work = |locks: usize, other_rows: u32| {
        let mut group = Harness::serving(&[0]);
        group.act(grant(1, 9_000));
        group.act_all((0..locks).map(|it| write(put(format!("job/{it:03}/1"), ""), leased(1))));
        group.act_all((0..other_rows).map(|it| set(format!("data/{it}"), "")));
        rows_opened(|| assert_eq!(all_locks(&group, KeyRange::default(), 10).len(), locks))
    };
    let (few, many) = (work(100, 0), work(1_000, 0));
    assert!(many < 11 * few, "{few} and {many} rows");
    assert_eq!(work(10, 100), work(10, 1_000));
}
