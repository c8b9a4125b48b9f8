//! Checks the memtable against a plain in-memory map.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use api::{CollectionId, ShardId};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::format::key;
use crate::overlay::tests::Subject;
use crate::overlay::{RoTxn, RwTxn, Table};

const KEYS: u32 = 400;
const ROUNDS: u32 = 800;
const CHANGES: u32 = 10;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

/// Checks that range reads and point reads match the model.
fn check(rows: Table, txn: &RoTxn<'_>, model: &Model) {
    let pairs = rows.iter(txn).unwrap().map(Result::unwrap);
    assert!(pairs.eq(model.iter().map(|(key, row)| (&key[..], &row[..]))));

    let mut keys = rows.iter(txn).unwrap();
    keys.skip_values();
    assert!(keys.map(|pair| pair.unwrap().0).eq(model.keys()));

    for key in (0..KEYS).map(row_key) {
        assert_eq!(rows.get(txn, &key).unwrap(), model.get(&key).map(Vec::as_slice));
    }
}

/// Returns a key in one of ten shards, which span six bands.
fn row_key(number: u32) -> Vec<u8> {
    key_in(u16::try_from(number % 10).unwrap() * 40, number)
}

fn key_in(shard: u16, number: u32) -> Vec<u8> {
    key::row(ShardId(shard), CollectionId(1), &number.to_be_bytes())
}

/// Writes a row, which may be long, or removes some.
fn change(random: &mut StdRng, rows: Table, txn: &mut RwTxn<'_>, model: &mut Model) {
    let number = random.random_range(0..KEYS);
    let key = row_key(number);
    match random.random_range(0..40) {
        0 => {
            let past = row_key(number + 50);
            let bounds = (Bound::Included(&key[..]), Bound::Excluded(&past[..]));
            let before = model.len();
            model.retain(|kept, _| !(&key..&past).contains(&kept));
            assert_eq!(rows.delete_range(txn, &bounds).unwrap(), before - model.len());
        }
        1..8 => assert_eq!(rows.delete(txn, &key).unwrap(), model.remove(&key).is_some()),
        _ => {
            let bytes = [1, 100, 900, 1_024, 5_000][random.random_range(0..5)];
            let row = vec![random.random(); bytes];
            rows.put(txn, &key, &row).unwrap();
            model.insert(key, row);
        }
    }
}

#[test]
fn rows_read_the_same_whether_buffered_or_merged() {
    let subject = Subject::new();
    let rows = subject.tables.rows;
    let (mut random, mut model) = (StdRng::seed_from_u64(1), Model::new());
    let mut old_view = (subject.read(), model.clone());
    let mut most_records = 0;

    for round in 0..ROUNDS {
        // A small limit makes the transaction direct halfway.
        let layer_bytes_max = if random.random_ratio(1, 10) { 4_000 } else { usize::MAX };
        subject.change(layer_bytes_max, |txn| {
            (0..CHANGES).for_each(|_| change(&mut random, rows, txn, &mut model));
            check(rows, txn, &model);
        });

        match random.random_range(0..10) {
            0..5 => subject.freeze(),
            5 => subject.checkpoint(),
            6 => old_view = (subject.read(), model.clone()),
            7 | 8 => {
                subject.flush();
                let restarted = subject.tables.load(&subject.environment).unwrap();
                check(rows, &restarted, &model);
                if round % 4 == 0 {
                    subject.memtable.replace(Arc::clone(restarted.memtable()));
                }
            }
            _ => {}
        }

        check(rows, &subject.read(), &model);
        check(rows, &old_view.0, &old_view.1);
        most_records = most_records.max(subject.tables.recent.len(&subject.read()).unwrap());
    }

    // Rows were buffered, and their records were eventually deleted.
    assert!((100..u64::from(ROUNDS * CHANGES) / 4).contains(&most_records), "{most_records}");
}

/// Writes rows of 100 bytes in one checkpoint, and returns how many of them it has buffered.
fn put_all(subject: &Subject, keys: impl IntoIterator<Item = Vec<u8>>) -> usize {
    let keys = Vec::from_iter(keys);
    subject.change(usize::MAX, |txn| {
        keys.iter().for_each(|key| subject.tables.rows.put(txn, key, &[7; 100]).unwrap());
    });
    subject.flush();
    keys.iter().filter(|key| subject.memtable.borrow().is_buffered(key)).count()
}

/// Returns a table of about 300 pages.
fn large_table() -> Subject {
    let subject = Subject::new();
    assert_eq!(put_all(&subject, (0..10_000).map(|number| key_in(0, number))), 0);
    subject
}

#[test]
fn only_scattered_rows_are_buffered() {
    let subject = large_table();
    let every =
        |step: u32, first: u32| (0..100).map(move |number| key_in(0, first + number * step));

    assert_eq!(put_all(&subject, every(1, 10_000)), 0, "appended");
    assert_eq!(put_all(&subject, every(2, 5_000)), 0, "dense");
    assert_eq!(put_all(&subject, every(100, 0)), 100, "scattered");

    let one_per_page = (0..400).map(|number| key_in(0, 25 * number));
    assert_eq!(put_all(&large_table(), one_per_page), 400);
}

#[test]
fn a_put_counts_as_a_page_unless_merged_rows_share_theirs() {
    let subject = large_table();
    let pages = |table_pages| subject.memtable.borrow().pages_of_puts(40, table_pages);
    assert_eq!(pages(50), 40);

    put_all(&subject, (0..100).map(|number| key_in(0, 100 * number)));
    assert_eq!([1_000, 50, 5].map(pages), [40, 20, 10]);
}

#[test]
fn the_map_stays_within_its_limit() {
    let subject = large_table();
    put_all(&subject, (0..100).map(|number| key_in(0, 100 * number)));
    assert!(subject.memtable.borrow().buffered.bytes() > 2_000);

    let mut txn = subject.direct();
    txn.merge(2_000, &|| ()).unwrap();

    assert!(txn.memtable().buffered.bytes() <= 2_000);
}

#[test]
fn a_band_that_is_emptied_keeps_no_record() {
    let subject = large_table();
    let tables = &subject.tables;
    let records = || tables.recent.prefix_iter(&subject.read(), &[0, 0]).unwrap().count();
    put_all(&subject, (0..100).map(|number| key_in(0, 100 * number)));
    assert_eq!(records(), 100);

    subject.change(usize::MAX, |txn| tables.rows.delete_range(txn, &..).unwrap());
    for _ in 0..5 {
        put_all(&subject, [key_in(64, 0)]);
    }

    assert_eq!(records(), 0);
}

#[cfg(target_os = "linux")]
#[test]
fn a_scan_of_uncached_rows_does_not_wait_for_each_page() {
    use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
    use nix::sys::resource::{UsageWho, getrusage};

    const ROWS: u32 = 8_000;
    let subject = Subject::new();
    let Subject { environment, tables, .. } = &subject;
    let mut txn = subject.direct();
    for number in 0..ROWS {
        tables.rows.put(&mut txn, &number.to_be_bytes(), &[7; 900]).unwrap();
    }
    txn.commit().unwrap();
    environment.sync().unwrap();
    // The pages were written with system calls and are not mapped yet, so the kernel can drop them.
    let file = std::fs::File::open(environment.path().join(disk::environment::DATA_FILE)).unwrap();
    posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED).unwrap();

    let faults = || getrusage(UsageWho::RUSAGE_THREAD).unwrap().major_page_faults();
    let txn = subject.read();
    let before = faults();
    let rows = tables.rows.iter(&txn).unwrap();
    assert_eq!(rows.map(Result::unwrap).count(), ROWS as usize);
    let (waits, pages) = (faults() - before, tables.rows.stat(&txn).unwrap().leaf_pages);
    assert!(usize::try_from(waits).unwrap() < pages / 4, "{waits} faults for {pages} pages");
}

#[test]
fn a_huge_layer_does_not_put_all_its_keys_into_the_map() {
    let subject = Subject::new();
    let long_key = |number| [key_in(0, number), vec![0; 1_500]].concat();
    put_all(&subject, (0..30_000).map(long_key));

    let buffered = put_all(&subject, (0..7_000).map(|number| long_key(4 * number)));

    assert!((1_000..6_000).contains(&buffered), "{buffered}");
}
