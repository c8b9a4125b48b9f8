//! Tests that corruption is detected, both by the scrub and by reads.

use api::service::{Bounds, Range};
use api::{CollectionId, ShardId};

use super::harness::Harness;
use crate::format::counts::Counts;
use crate::format::key;
use crate::format::seal::Record;
use crate::tests::Dump;

fn filled() -> Harness {
    let mut harness = Harness::serving(&[0, 1]);
    for number in 0..8_u8 {
        harness.put(u16::from(number % 2), 1, &[number], &[number; 200]);
    }
    harness.index(1);
    // Two rows, one of them indexed.
    harness.put(0, 3, b"first", b"v");
    harness.put(1, 3, b"second", b"v");
    harness.apply(&api::Content::Index { collection: CollectionId(3), rows_max: 1 });
    harness.put(0, 2, b"dropped", b"v");
    let collection = CollectionId(2);
    harness.apply(&api::Content::Fence { collection, config: api::ConfigVersion(3) });
    harness.apply(&api::Content::Sweep { collection, rows_max: 5 });
    harness
}

#[test]
fn sound_tables_are_sound() {
    let report = filled().verify();
    assert!(report.is_sound(), "{:#?}", report.described);
    assert_eq!(report.total.rows, 10);
    assert_eq!(report.total.bytes, 8 * 201 + 13);
    assert_eq!(report.dedup_items, 11);
}

#[test]
fn every_lost_row_of_every_table_is_found_or_harmless() {
    let mut harness = filled();
    let before: Dump = harness.dump();
    for (name, key, value) in &before {
        harness.damage(name, key, None);
        let report = harness.verify();
        // In these tables, a missing row is indistinguishable from the initial state.
        let undetectable = matches!(*name, "dedup" | "fences" | "system");
        assert!(undetectable || !report.is_sound(), "lost {name} {}", hex::encode(key));
        harness.damage(name, key, Some(value));
        harness.assert_sound();
    }
}

#[test]
fn every_flipped_bit_of_every_value_is_found() {
    let mut harness = filled();
    let before: Dump = harness.dump();
    for (name, key, value) in before.iter().filter(|(.., value)| !value.is_empty()) {
        for byte in [0, value.len() / 2, value.len() - 1] {
            let mut flipped = value.clone();
            flipped[byte] ^= 0x10;
            harness.damage(name, key, Some(&flipped));
            assert!(!harness.verify().is_sound(), "{name} {} byte {byte}", hex::encode(key));
        }
        harness.damage(name, key, Some(value));
    }
    harness.assert_sound();
}

#[test]
fn a_row_from_elsewhere_is_found_and_not_served() {
    let mut harness = filled();
    let row = |number: u8| key::row(ShardId(0), CollectionId(1), &[number]);
    let dump = harness.dump();
    let (.., other) = dump.iter().find(|(_, key, _)| *key == row(2)).unwrap();
    harness.damage("rows", &row(4), Some(other));
    assert!(!harness.verify().is_sound());
    let view = harness.view();
    let fault = view.get(ShardId(0), CollectionId(1), &[4]).unwrap_err();
    assert!(fault.is_corruption());
}

#[test]
fn a_scan_meets_damage_as_a_fault() {
    let mut harness = filled();
    harness.damage("rows", &key::row(ShardId(1), CollectionId(1), &[3]), None);
    let view = harness.view();
    let range = Range::Values(Bounds::default());
    let request = crate::read::scan::ScanRequest {
        collection: CollectionId(1),
        range: &range,
        projection: &Default::default(),
        after: None,
        limit: 100,
        shards: None,
    };
    assert!(view.scan(&request).unwrap_err().is_corruption());
}

#[test]
fn replicas_with_other_rows_have_other_digests() {
    let (harness, mut other) = (filled(), filled());
    let totals = |harness: &Harness| {
        let view = harness.view();
        let counts = Counts::read_all(&view.tables, &view.txn).unwrap();
        [0, 1].map(ShardId).map(|shard| {
            let its = counts.iter().filter(|(partition, _)| partition.shard == shard);
            (shard, its.map(|(_, counts)| *counts).fold(Counts::default(), Counts::plus))
        })
    };
    assert_eq!(totals(&harness), totals(&other));
    other.put(1, 1, &[1], &[1; 200]);
    let (ours, theirs) = (totals(&harness), totals(&other));
    assert_eq!(ours[0], theirs[0]);
    assert_ne!(ours[1].1.digest, theirs[1].1.digest);
}
