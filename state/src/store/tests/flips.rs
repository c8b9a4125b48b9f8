//! Tests single bit flips, anywhere in a stopped group's directory and in the files of a running
//! group.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use api::{
    CollectionId, Command, Condition, Content, Epoch, Header, NodeId, Operation, Payload,
    RequestClass, RequestId, ShardId,
};
use bytes::Bytes;
use openraft::EntryPayload;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::data::GROUP;
use super::fixture::{Fixture, THIS_BOOT, copy_folder, membership};
use crate::format::membership::log_id;
use crate::store::recovery::OpenError;
use crate::store::scrub::Pass;
use crate::store::{Entry, OpenOptions, Store};
use crate::tests::Dump;

/// How many flips are tested in a cleanly closed directory, and again in one that was not closed.
const FLIPS: usize = 250;

const SHARDS_OWNED: u16 = 12;

/// Rows of every size in several shards and collections; some are written over,
/// some deleted, one collection is dropped.
fn entry(index: u64) -> Entry {
    let shards = || (0..SHARDS_OWNED).map(|shard| ShardId(shard * 80)).collect();
    let content = match index {
        0 => None,
        1 => Some(Content::Assign { epoch: Epoch(1), shards: shards() }),
        150 => {
            let config = api::ConfigVersion(4);
            Some(Content::Fence { collection: CollectionId(3), config })
        }
        // Collection 1 is partly indexed, and collection 2 fully.
        60 => Some(Content::Index { collection: CollectionId(1), rows_max: 20 }),
        61 => Some(Content::Index { collection: CollectionId(2), rows_max: 1000 }),
        151 => Some(Content::Sweep { collection: CollectionId(3), rows_max: 100 }),
        index => {
            Some(Content::Commands((0..4).map(|part| command(index * 4 + part).encode()).collect()))
        }
    };
    let payload = match content {
        None => EntryPayload::Membership(membership()),
        Some(content) => EntryPayload::Normal(Payload::encode(1_000_000 + index, &content)),
    };
    Entry { log_id: log_id(1, NodeId(1), index), payload }
}

fn command(number: u64) -> Command {
    let key = Bytes::from(format!("key {}", number % 500));
    let size = [3, 20, 100, 700, 3_000, 9_000][usize::try_from(number % 6).unwrap()];
    let operation = if number % 11 == 10 {
        Operation::Delete { key, condition: Condition::Always }
    } else {
        let value = Bytes::from(vec![u8::try_from(number % 251).unwrap(); size]);
        Operation::Put { key, value, condition: Condition::Always }
    };
    let shard = u16::try_from(number % 500 % u64::from(SHARDS_OWNED)).unwrap();
    let header = Header {
        id: RequestId::made_here(2, number),
        class: RequestClass::Internal,
        issued_at_ms: 1_000_000 + number / 4,
        fingerprint: operation.fingerprint("c"),
        shard: ShardId(shard * 80),
        collection: CollectionId(u32::try_from(1 + number % 500 % 3).unwrap()),
    };
    Command { header, action: operation.into(), author: None }
}

fn log(entries: std::ops::Range<u64>) -> Vec<Entry> {
    entries.map(entry).collect()
}

fn open(fixture: &Fixture) -> Result<Store, OpenError> {
    Store::open(&fixture.path(), OpenOptions { group: GROUP, ..fixture.options(THIS_BOOT) })
}

fn dump(store: &Store) -> Dump {
    crate::tests::dump(&store.view().unwrap())
}

/// The folders of a group that was closed, and of one that was killed, what both
/// hold, and what they hold after some more entries.
struct Before {
    closed: Fixture,
    killed: Fixture,
    rows: Dump,
    later: Dump,
}

impl Before {
    fn new() -> Self {
        let (running, closed, killed) =
            (Fixture::in_memory(), Fixture::in_memory(), Fixture::in_memory());
        let store = open(&running).unwrap();
        for from in (0..200).step_by(20) {
            running.apply(&store, &log(from..from + 20));
        }
        store.build_snapshot().unwrap();
        for from in 200..220 {
            running.apply(&store, &log(from..from + 1));
        }
        store.build_snapshot().unwrap();
        running.apply(&store, &log(220..240));
        let rows = dump(&store);
        copy_folder(&running.path(), &killed.path());
        store.close().unwrap();
        copy_folder(&running.path(), &closed.path());
        let store = open(&running).unwrap();
        running.apply(&store, &log(240..265));
        let later = dump(&store);
        store.close().unwrap();
        Self { closed, killed, rows, later }
    }

    /// Flips `bit` of `file` in a copy of `folder` in `fixture`. Returns how it ended.
    fn flip(&self, folder: &Path, fixture: &Fixture, file: &Path, bit: u64) -> &'static str {
        fixture.become_copy_of(folder);
        flip(&fixture.path().join(file), bit);
        let what = format!("{} bit {bit}", file.display());
        let store = match open(fixture) {
            Ok(store) => store,
            Err(error) => {
                assert!(!error.to_string().is_empty(), "{what}");
                return "rejected";
            }
        };
        // A corrupt snapshot is ignored, and the state does not need it.
        if let Some(snapshot) = store.newest_snapshot().unwrap() {
            snapshot.verify_content().unwrap();
        }
        assert!(dump(&store) == self.rows, "{what}: something else is served");
        fixture.apply(&store, &log(240..265));
        store.close().unwrap();
        let store = open(fixture).unwrap_or_else(|error| panic!("{what}, after writing: {error}"));
        assert!(dump(&store) == self.later, "{what}: something else is served later");
        store.close().unwrap();
        "harmless"
    }
}

/// Every file below `folder`, relative to it.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(
                self::files(&path)
                    .into_iter()
                    .map(|below| Path::new(path.file_name().unwrap()).join(below)),
            );
        } else {
            files.push(path.file_name().unwrap().into());
        }
    }
    files.sort();
    files
}

fn flip(path: &Path, bit: u64) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, bit / 8).unwrap();
    byte[0] ^= 1 << (bit % 8);
    file.write_all_at(&byte, bit / 8).unwrap();
}

#[test]
fn a_bit_flipped_anywhere_in_a_stopped_folder_is_rejected_or_harmless() {
    let before = Before::new();
    let fixture = Fixture::in_memory();
    let mut random = StdRng::seed_from_u64(1);
    let mut ends = BTreeMap::<_, usize>::new();
    let mut hit = BTreeSet::new();
    for folder in [before.closed.path(), before.killed.path()] {
        let files = files(&folder);
        let data = PathBuf::from("data.mdb");
        for run in 0..FLIPS {
            // Most flips hit the data file, but the other files are covered too.
            let small = run % 4 == 0;
            let file = if small { &files[random.random_range(0..files.len())] } else { &data };
            let bytes = fs::metadata(folder.join(file)).unwrap().len();
            let end = before.flip(&folder, &fixture, file, random.random_range(0..bytes * 8));
            *ends.entry(end).or_default() += 1;
            hit.insert(file.clone());
        }
        assert!(files.iter().all(|file| hit.contains(file)), "{files:?}, {hit:?}");
    }
    println!("{ends:?}");
    assert_eq!(ends.values().sum::<usize>(), 2 * FLIPS);
    assert!(ends["rejected"] > FLIPS / 2 && ends["harmless"] > 10, "{ends:?}");
}

#[test]
fn every_flipped_bit_of_a_marker_is_rejected() {
    let before = Before::new();
    let fixture = Fixture::in_memory();
    for folder in [before.closed.path(), before.killed.path()] {
        let bytes = fs::metadata(folder.join("marker")).unwrap().len();
        for bit in 0..bytes * 8 {
            assert_eq!(
                before.flip(&folder, &fixture, Path::new("marker"), bit),
                "rejected",
                "{bit}"
            );
        }
    }
}

/// A whole pass of the scrubber.
fn scrub(store: &Store) -> Result<u64, disk::Fault> {
    let (mut pass, mut read) = (Pass::default(), 0);
    while !pass.is_over() {
        read += store.scrub(&mut pass)?;
    }
    Ok(read)
}

#[test]
fn a_bit_flipped_under_a_running_group_is_found_by_the_scrub() {
    let before = Before::new();
    let fixture = Fixture::in_memory();
    fixture.become_copy_of(&before.closed.path());
    let store = open(&fixture).unwrap();
    let rows = before.rows.len() as u64;
    // Index entries are read with their rows, too.
    assert!(scrub(&store).unwrap() >= rows);

    // The value of one row, wherever LMDB keeps it.
    let data = fixture.path().join("data.mdb");
    let bytes = fs::read(&data).unwrap();
    let live = before.rows.iter().filter(|(table, ..)| *table == "rows");
    let (.., row) = live.max_by_key(|(.., row)| row.len()).unwrap();
    let at = bytes.windows(row.len()).rposition(|window| window == &row[..]).unwrap();
    flip(&data, (at as u64 + 500) * 8);
    let fault = scrub(&store).unwrap_err();
    assert!(fault.is_corruption(), "{fault}");
    assert!(fault.to_string().contains("rdb rebuild-state"), "{fault}");
    assert_eq!(fixture.faults.lock().len(), 1);
    assert!(store.view().is_err(), "G4: nothing is served any more");
    assert!(store.close().is_err());
}

#[test]
fn a_page_or_a_snapshot_that_changed_under_a_running_group_is_found() {
    let before = Before::new();
    for file in ["page", "snapshot"] {
        let fixture = Fixture::in_memory();
        fixture.become_copy_of(&before.closed.path());
        let store = open(&fixture).unwrap();
        match file {
            // Flip the page's own number, which no row checksum covers.
            "page" => {
                let data = fixture.path().join("data.mdb");
                let bytes = fs::read(&data).unwrap();
                // A leaf whose number is right, and whose row is the newest.
                let (.., row) = before.rows.iter().find(|(table, ..)| *table == "shards").unwrap();
                let at = bytes.windows(row.len()).rposition(|window| window == &row[..]).unwrap();
                flip(&data, (at / 4096 * 4096 * 8) as u64);
            }
            _ => {
                let snapshot = store.listed_snapshot().unwrap();
                flip(snapshot.path(), snapshot.bytes() * 4);
            }
        }
        let fault = scrub(&store).unwrap_err();
        assert!(fault.is_corruption(), "{fault}");
        assert!(fault.to_string().contains(file), "{fault}");
    }
}
