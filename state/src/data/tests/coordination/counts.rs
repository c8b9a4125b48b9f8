//! Tests of the key index, through counts and reads of past revisions.

use std::collections::{BTreeMap, VecDeque};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::Interrupt;
use crate::data::tests::cluster::Cluster;

fn key(number: u16) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn between(start: u16, end: u16) -> KeyRange {
    KeyRange { start: key(start), end: Some(key(end)) }
}

fn put_all(numbers: impl Iterator<Item = u16>) -> Action {
    txn(numbers.map(|number| write_op(put(key(number), ""), Lifetime::Forever)))
}

fn count(view: &View, range: KeyRange, revision: Option<u64>) -> u64 {
    let found = query(view, &[0], 1, Read::Count { range, revision }).unwrap().found;
    let ReadOutput::Count(rows) = found else { panic!("{found:?}") };
    rows
}

/// Counts a range, unless that visits more than about 40 rows.
fn count_briefly(group: &Harness, range: KeyRange, revision: Option<u64>) -> Option<u64> {
    let interrupt = Interrupt::after(11_000);
    let rows = count(&group.view().with_interrupt(Some(&interrupt)), range, revision);
    (!interrupt.has_fired()).then_some(rows)
}

#[test]
fn counts_and_past_reads_agree_with_a_model_in_old_and_new_views() {
    for seed in 0..4 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut group = Harness::serving(&[0]);
        let mut versions: BTreeMap<Bytes, u64> = BTreeMap::new();
        let mut history = Vec::new();
        let mut views = VecDeque::new();
        for step in 0..200 {
            if step % 70 == 69 {
                views.clear();
                group.reopen();
            }
            let first: u16 = random.random_range(0..400);
            let past = first + random.random_range(1..60);
            if step % 3 == 2 {
                let range = between(first, past);
                versions.retain(|key, _| !range.contains(key));
                group.act(txn([TxnOp::Delete { range, previous: false }]));
            } else {
                let numbers = (first..past).step_by(random.random_range(1..8));
                let revision = group.act(put_all(numbers.clone())).number;
                versions.extend(numbers.map(|number| (key(number), revision)));
            }
            history.push((group.revision(), versions.clone()));
            views.push_front((step, group.view()));
            views.truncate(4);
            count_briefly(&group, between(first / 2, past), None);
            for (newest, view) in views.iter().rev() {
                let age = random.random_range(0..10);
                let (revision, then) = &history[usize::saturating_sub(*newest, age)];
                let revision = Some(*revision);
                let mut range = between(random.random_range(0..300), random.random_range(0..500));
                range.end.take_if(|_| random.random_bool(0.2));
                let mut expected = then.clone();
                expected.retain(|key, _| range.contains(key));
                let counted = count(view, range.clone(), revision);
                assert_eq!(counted, expected.len() as u64, "seed {seed}, step {step}");
                let read = Read::Rows(RangeRead { range, revision, limit: 500, keys_only: true });
                let found = query(view, &[0], 1, read).unwrap().found;
                let ReadOutput::Rows { rows, .. } = found else { panic!("{found:?}") };
                let rows = rows.into_iter().map(|row| (row.key, row.version));
                assert!(rows.eq(expected), "seed {seed}, step {step}");
            }
        }
    }
}

#[test]
fn interrupted_counts_make_progress_and_later_ones_stay_cheap_under_writes() {
    let mut group = Harness::serving(&[0]);
    let revision = group.act(put_all((0..2_000).step_by(2))).number;
    group.reopen();
    assert_eq!(count_briefly(&group, between(4, 1_996), None), Some(996));
    let half = || between(500, 1_500);
    assert_eq!(count_briefly(&group, half(), None), None);
    assert_eq!((0..50).find_map(|_| count_briefly(&group, half(), None)), Some(500));
    group.act(put_all(600..1_400));
    assert_eq!(count_briefly(&group, half(), None), Some(900));
    assert_eq!(count_briefly(&group, half(), Some(revision)), Some(500));
}

#[test]
fn counts_are_right_after_a_shard_has_left_and_returned() {
    let mut cluster = Cluster::new();
    let revision = cluster.write(0, 1, put_all((0..100).step_by(2))).1.number;
    assert_eq!(count(&cluster.view(1), between(20, 60), None), 20);
    cluster.shift("0", 2);
    cluster.write(0, 1, put_all(0..100));
    cluster.shift("0", 1);
    assert_eq!(count(&cluster.view(1), between(20, 60), None), 40);
    assert_eq!(count(&cluster.view(1), between(20, 60), Some(revision)), 20);
}
