//! Tests that neither collisions nor damage in the index change a result.

use std::collections::HashMap;

use api::{CollectionId, Fingerprint, ShardId, Verdict};

use super::*;
use crate::overlay::{RoTxn, RwTxn};

fn header(number: u64) -> Header {
    Header {
        id: RequestId::made_here(1, number),
        class: RequestClass::Client,
        issued_at_ms: 1,
        fingerprint: Fingerprint(5),
        shard: ShardId(0),
        collection: CollectionId(1),
    }
}

fn run(dedup: &mut Dedup, tables: &Tables, txn: &RoTxn<'_>, number: u64) {
    assert_eq!(dedup.check(tables, txn, &header(number), false).unwrap(), None);
    dedup.record(&header(number), Outcome::bare(Verdict::Done, number));
}

fn assert_remembered(dedup: &mut Dedup, tables: &Tables, txn: &RoTxn<'_>, number: u64) {
    let mut check = |header| dedup.check(tables, txn, &header, false).unwrap();
    let outcome = Outcome::bare(Verdict::Done, number);
    assert_eq!(check(header(number)), Some(CommandResult::Executed { outcome, replay: true }));

    let reused = Header { fingerprint: Fingerprint(6), ..header(number) };
    assert_eq!(check(reused), Some(CommandResult::Rejected(ApplyError::IdReused)));
}

#[test]
fn ids_with_the_same_hash_are_different_requests() {
    let dir = tempfile::tempdir().unwrap();
    let (environment, tables) = crate::tests::open(dir.path());
    let txn = &mut RwTxn::direct(&environment).unwrap();
    let mut dedup = Dedup::load(&tables, txn).unwrap();
    // Two of about 650,000 ids collide.
    let mut seen = HashMap::new();
    let hash = |number| dedup.client.index.hash(&header(number).id);
    let pair = (1..).find_map(|number| Some([seen.insert(hash(number), number)?, number])).unwrap();

    for number in pair {
        dedup.begin(&tables, txn, 1, number).unwrap();
        run(&mut dedup, &tables, txn, number);
        dedup.finish(&tables, txn, 0).unwrap();
    }

    pair.into_iter().for_each(|number| assert_remembered(&mut dedup, &tables, txn, number));
    dedup.begin(&tables, txn, 1_000_000, u64::MAX).unwrap();
    assert_eq!(dedup.len(), 0);
}

#[test]
fn a_damaged_index_is_rebuilt_at_any_point_of_an_entry() {
    let dir = tempfile::tempdir().unwrap();
    let (environment, tables) = crate::tests::open(dir.path());
    let txn = &mut RwTxn::direct(&environment).unwrap();
    let mut dedup = Dedup::load(&tables, txn).unwrap();

    for entry in 0..10 {
        dedup.begin(&tables, txn, 1, entry).unwrap();
        for number in 1_000 * entry..1_000 * (entry + 1) {
            run(&mut dedup, &tables, txn, number);
            // A lookup meets the first damage, and a merge the second.
            if [8_500, 9_999].contains(&number) {
                assert!(dedup.client.index.damage() > 0);
            }
        }
        dedup.finish(&tables, txn, 0).unwrap();
    }

    (0..10_000).for_each(|number| assert_remembered(&mut dedup, &tables, txn, number));
    assert_eq!(dedup.len(), 10_000);
}
