//! Damages system rows, and checks that `verify` reports each kind of mismatch.

use api::RowKind;
use api::encode::Encode;

use super::*;
use crate::format::system_rows::{LeaseRecord, Metadata};
use crate::format::{key, row};
use crate::rows::partition::numbered;

fn filled() -> Harness {
    let mut group = Harness::serving(&[0]);
    group.act_all([
        grant(1, 2_000),
        write(put("a", ""), leased(1)),
        write(put("b", ""), Lifetime::Ttl(9)),
    ]);
    group.assert_sound();
    group
}

/// Returns the key and the value of the first row of a kind.
fn first_row(group: &Harness, kind: RowKind) -> (Vec<u8>, Bytes) {
    let view = group.view();
    let (key, row) = view.reader(PARTITION).first(kind, b"").unwrap().unwrap();
    (key.to_vec(), Bytes::copy_from_slice(row.value))
}

/// Writes or deletes a row behind the machine's back, and expects a problem with this text.
#[track_caller]
fn assert_reported(kind: RowKind, key: &[u8], value: Option<&[u8]>, text: &str) {
    let (mut group, id, mut stored) = (filled(), PARTITION.collection.with_kind(kind), Vec::new());
    if let Some(value) = value {
        row::Row::new(id, key, 4, value).write_to(&mut stored).unwrap();
    }
    group.damage("rows", &key::row(PARTITION.shard, id, key), value.map(|_| &stored[..]));
    let problems = group.verify().described;
    assert!(problems.iter().any(|it| it.contains(text)), "{kind:?}: {text}: {problems:#?}");
}

#[test]
fn a_missing_row_of_each_kind_is_reported() {
    let group = filled();
    for (kind, text) in [
        (RowKind::User, "its row or lease is gone"),
        (RowKind::Change, "it has no change log row"),
        (RowKind::Undo, "it has no undo row"),
        (RowKind::Expiry, "it has no expiry entry"),
        (RowKind::Lease, "its row or lease is gone"),
        (RowKind::LeaseKey, "its lease does not list it"),
        (RowKind::LeaseKey, "it miscounts its rows"),
    ] {
        assert_reported(kind, &first_row(&group, kind).0, None, text);
    }
}

#[test]
fn a_system_row_that_does_not_fit_is_reported() {
    assert_reported(RowKind::Expiry, &numbered(5, b"b"), Some(b""), "no row expires at that time");
    assert_reported(RowKind::LeaseKey, &numbered(1, b"b"), Some(b""), "its row or lease is gone");
    let ahead =
        Metadata { ordered: true, revision: 99, compacted: 1, ..Metadata::default() }.to_bytes();
    assert_reported(RowKind::Metadata, b"", Some(&ahead), "HISTORY-3");
    assert_reported(RowKind::Change, b"short", Some(b""), "is corrupt");
    let (key, value) = first_row(&filled(), RowKind::Lease);
    let mut lease = LeaseRecord::from_bytes(value).unwrap();
    lease.bytes += 1;
    assert_reported(RowKind::Lease, &key, Some(&lease.to_bytes()), "it miscounts its rows");
}

#[test]
fn the_bytes_of_system_rows_never_change() {
    let mut group = Harness::serving(&[0]);
    let owned = LeaseOp::Grant { id: Some(lease(1)), ttl_ms: 2_000, owner: "o".into() };
    group.act_all([
        Action::Lease(owned),
        write(put("a", "v"), leased(1)),
        write(put("b", ""), Lifetime::Ttl(9)),
    ]);
    let number = |number: u64| format!("{number:016x}");
    let [zero, one, two, three] = [0, 1, 2, 3].map(number);
    let (now, ttl) = (number(1_000_000), number(2_000));
    let attributes = format!("00 01 {two} {one} 01 {one}");
    for (kind, key, value) in [
        (RowKind::Metadata, String::new(), format!("01 {three} {one} {zero} 00 00")),
        (RowKind::Change, format!("{two} 0000 61"), format!("{now} 01 {attributes} 00000001 76")),
        (RowKind::Undo, format!("6100000000000000 01 {two}"), "0000".into()),
        (RowKind::Expiry, format!("{} 62", number(1_000_009)), String::new()),
        (RowKind::Lease, one.clone(), format!("{ttl} {ttl} {two} {now} 00000001 6f {one} {two}")),
        (RowKind::LeaseKey, format!("{one} 61"), String::new()),
    ] {
        let found = first_row(&group, kind);
        let expected = [key, value].map(|text| text.replace(' ', ""));
        assert_eq!([hex::encode(found.0), hex::encode(found.1)], expected, "{kind:?}");
    }
    let view = group.view();
    let stored =
        |key| view.rows.stored(&view.txn, &key::row(PARTITION.shard, PARTITION.collection, key));
    let (a, b) = (stored(b"a").unwrap().unwrap(), stored(b"b").unwrap().unwrap());
    assert_eq!(hex::encode(&b[..17]), format!("{three}01{}", number(1_000_009)));
    assert_eq!(hex::encode(&a[33..]), format!("{two}{one}{one}76"));
    let checked = [&[0, 0, 0, 1, 0, 1, b'a'][..], &a[..17], &a[33..]].concat();
    assert_eq!(a[17..33], xxhash_rust::xxh3::xxh3_128(&checked).to_be_bytes());
}
