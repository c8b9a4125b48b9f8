//! Tests that a salvaged state never passes wrong rows for intact ones, before or after a replay.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use api::action::{Action, LeaseOp, Maintenance};
use api::moves::{MoveOp, MovedRow, Part};
use api::row::{LeaseId, Lifetime};
use api::{
    ClusterId, CollectionId, Command, Condition, Content, Epoch, Fingerprint, GroupId, Header,
    Incarnation, MoveId, NodeId, Operation, Payload, RequestClass, RequestId, RowKind, ShardId,
    ShardSet,
};
use bytes::Bytes;
use disk::Fault;
use disk::environment::DATA_FILE;
use openraft::EntryPayload;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use super::{Damage, salvage};
use crate::data::backup::Selection;
use crate::format::membership::log_id;
use crate::store::Entry;
use crate::{Driver, LogWatermark, OpenOptions, Partition, Store};

const SHARDS: u16 = 8;
const COLLECTION: CollectionId = CollectionId(1);
const PAGE_BYTES: usize = 4096;

struct Flushed;

impl LogWatermark for Flushed {
    fn wait_until(&self, _: u64, _: Duration) -> bool {
        true
    }
}

fn options() -> OpenOptions {
    let cluster = ClusterId([7; 16]);
    let options = OpenOptions::new(
        cluster,
        GroupId(1),
        Incarnation([1; 16]),
        "boot".into(),
        Arc::new(Flushed),
    );
    OpenOptions { map_bytes: 64 << 20, driver: Driver::Inline, ..options }
}

/// An undamaged group, and the entries that it has applied since [`Self::checkpoint`].
struct Group {
    directory: TempDir,
    store: Store,
    requests: u64,
    tail: Vec<Entry>,
}

impl Group {
    async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path(), options()).unwrap();
        let mut group = Self { directory, store, requests: 0, tail: Vec::new() };
        let shards = (0..SHARDS).map(ShardId).collect();
        group.apply(Content::Assign { epoch: Epoch(1), shards }).await;
        group
    }

    async fn apply(&mut self, content: Content) {
        let index = self.store.position().0.map_or(0, |last| last.index + 1);
        let payload = EntryPayload::Normal(Payload::encode(1_000_000, &content));
        let entry = Entry { log_id: log_id(1, NodeId(1), index), payload };
        apply(&self.store, &entry).await;
        self.tail.push(entry);
    }

    /// Applies one entry with these actions, each in its shard.
    async fn run(&mut self, actions: impl IntoIterator<Item = (u16, Action)>) {
        let encode = |(shard, action)| {
            self.requests += 1;
            let header = Header {
                id: RequestId::made_here(2, self.requests),
                class: RequestClass::Internal,
                issued_at_ms: 1_000_000,
                fingerprint: Fingerprint::default(),
                shard: ShardId(shard),
                collection: COLLECTION,
            };
            Command { header, action, author: None }.encode()
        };
        let commands = actions.into_iter().map(encode).collect();
        self.apply(Content::Commands(commands)).await;
    }

    /// Returns the data file with all entries so far.
    async fn checkpoint(&mut self) -> Vec<u8> {
        self.store.checkpoint().await.unwrap();
        self.tail.clear();
        fs::read(self.directory.path().join(DATA_FILE)).unwrap()
    }
}

struct Salvaged {
    store: Store,
    damage: Damage,
    /// How many entries of the tail were applied.
    admitted: usize,
    _directory: TempDir,
}

impl Salvaged {
    /// Salvages `file`, and replays as much of `tail` as it admits.
    async fn open(file: &[u8], tail: &[Entry]) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(DATA_FILE), file).unwrap();
        let (store, mut damage) = salvage(directory.path(), options()).ok()?;

        let mut admitted = 0;
        for entry in tail {
            let next = store.position().0.map(|last| last.index + 1);
            if next != Some(entry.log_id.index)
                || !damage.admit(&store.view().unwrap(), entry).unwrap()
            {
                break;
            }
            apply(&store, entry).await;
            admitted += 1;
        }
        Some(Self { store, damage, admitted, _directory: directory })
    }

    fn lost_keys(&self, shard: u16) -> Vec<String> {
        let lost = &self.damage.lost[&Partition { shard: ShardId(shard), collection: COLLECTION }];
        assert_eq!(lost.count, lost.keys.len() as u64);
        lost.keys.iter().map(|key| key.escape_ascii().to_string()).collect()
    }
}

impl Drop for Salvaged {
    fn drop(&mut self) {
        self.store.close().unwrap();
    }
}

async fn apply(store: &Store, entry: &Entry) {
    store.apply(vec![entry.clone()], drop).await.unwrap();
    store.settle().await.unwrap();
}

/// Returns the rows that a backup of the shard has.
fn rows(store: &Store, shard: u16) -> Vec<MovedRow> {
    let shards = set(&[shard]);
    let selection = Selection { shards, next_collection: CollectionId(2), ..Selection::default() };
    let mut rows = Vec::new();
    let collect = |part: &Part| {
        rows.extend(part.rows.iter().cloned());
        Ok::<_, Fault>(())
    };
    store.view().unwrap().back_up(&selection, collect).unwrap();
    rows
}

fn user_rows(store: &Store, shard: u16) -> Vec<MovedRow> {
    let mut rows = rows(store, shard);
    rows.retain(|row| row.place().unwrap().1.kind() == Some(RowKind::User));
    rows
}

fn set(shards: &[u16]) -> ShardSet {
    shards.iter().copied().map(ShardId).collect()
}

fn put_for(key: &str, value: &str, lifetime: Lifetime) -> Action {
    let key = Bytes::from(key.to_owned());
    let value = Bytes::from(value.to_owned());
    let operation = Operation::Put { key, value, condition: Condition::Always };
    Action::Write { operation, lifetime, ordered: matches!(lifetime, Lifetime::Lease(_)) }
}

fn put(key: &str, value: &str) -> Action {
    put_for(key, value, Lifetime::Forever)
}

fn append(key: &str) -> Action {
    let key = Bytes::from(key.to_owned());
    Operation::Append { key, value: Bytes::from("+"), bytes_max: 1 << 20 }.into()
}

/// Flips a bit at `offset` from each occurrence of `words`.
fn flip(file: &mut [u8], words: &[u8], offset: usize) {
    let found: Vec<_> = (0..file.len()).filter(|at| file[*at..].starts_with(words)).collect();
    assert!(!found.is_empty(), "the file lacks {}", words.escape_ascii());
    found.into_iter().for_each(|at| file[at + offset] ^= 1);
}

/// Returns a group with two rows in shard 0 and one in shard 1, and a file that has lost the first.
async fn with_damaged_row() -> (Group, Vec<u8>) {
    let mut group = Group::new().await;
    group.run([(0, put("a", "doomed")), (0, put("b", "kept")), (1, put("c", "kept"))]).await;
    let mut file = group.checkpoint().await;
    flip(&mut file, b"doomed", 0);
    (group, file)
}

/// V5.
#[tokio::test]
async fn a_damaged_shard_keeps_its_readable_rows_and_takes_no_commands() {
    let (mut group, file) = with_damaged_row().await;
    let readable = rows(&group.store, 0).split_off(1);
    group.run([(0, append("a")), (1, append("c"))]).await;

    let salvaged = Salvaged::open(&file, &group.tail).await.unwrap();

    assert_eq!(salvaged.lost_keys(0), ["a"]);
    assert_eq!(salvaged.damage.outdated, set(&[0]));
    assert_eq!(rows(&salvaged.store, 0), readable);
    assert_eq!(rows(&salvaged.store, 1), rows(&group.store, 1));
}

/// V5.
#[tokio::test]
async fn a_replay_stops_at_an_entry_that_may_depend_on_a_rejected_command() {
    let start_history = Action::Maintain(Maintenance::StartHistory { ordered: false });
    let (mut group, file) = with_damaged_row().await;
    group.run([(1, start_history), (1, append("c"))]).await;
    group.run([(0, append("b")), (2, put("d", "without history"))]).await;
    group.run([(1, append("c"))]).await;
    assert_eq!(Salvaged::open(&file, &group.tail).await.unwrap().admitted, 2);

    let expire = || Action::Maintain(Maintenance::Expire);
    let (mut group, file) = with_damaged_row().await;
    group.run([(1, expire()), (0, expire())]).await;
    group.run([(0, expire()), (1, expire())]).await;
    assert_eq!(Salvaged::open(&file, &group.tail).await.unwrap().admitted, 1);
}

/// V5.
#[tokio::test]
async fn a_replay_follows_only_moves_of_intact_shards() {
    let (mut group, file) = with_damaged_row().await;
    group.apply(Content::Move(MoveId(2), MoveOp::Send(set(&[1])))).await;
    group.apply(Content::Move(MoveId(2), MoveOp::Freeze)).await;
    group.apply(Content::Move(MoveId(3), MoveOp::Send(set(&[0, 2])))).await;
    assert_eq!(Salvaged::open(&file, &group.tail).await.unwrap().admitted, 2);

    let mut file = group.checkpoint().await;
    flip(&mut file, b"doomed", 0);
    group.run([(2, put("d", "while it is sent"))]).await;
    group.apply(Content::Move(MoveId(3), MoveOp::Freeze)).await;
    let salvaged = Salvaged::open(&file, &group.tail).await.unwrap();
    assert_eq!(salvaged.admitted, 1);
    assert_eq!(salvaged.store.view().unwrap().whole_shards().unwrap().len(), usize::from(SHARDS));
    assert_eq!(rows(&salvaged.store, 2), rows(&group.store, 2));
}

#[tokio::test]
async fn a_lost_request_id_prevents_a_replay_but_costs_no_row() {
    let mut group = Group::new().await;
    group.run([(0, append("a"))]).await;
    let mut file = group.checkpoint().await;
    flip(&mut file, &RequestId::made_here(2, 1).0, 0);
    group.requests = 0;
    group.run([(0, append("a"))]).await;

    let salvaged = Salvaged::open(&file, &group.tail).await.unwrap();

    assert_eq!(salvaged.admitted, 0);
    assert!(salvaged.damage.lost.is_empty() && !salvaged.damage.is_unreliable);
    assert_eq!(rows(&salvaged.store, 0), rows(&group.store, 0));
}

#[tokio::test]
async fn expiry_entries_and_leases_agree_with_the_rows_that_are_left() {
    let mut group = Group::new().await;
    for (number, owner) in [(1, "doomed owner"), (2, "owner")] {
        let id = LeaseId::new(number).unwrap();
        let grant = LeaseOp::Grant { id: Some(id), ttl_ms: 60_000, owner: owner.to_owned() };
        group.run([(0, Action::Lease(grant))]).await;
        for (key, value) in [("a", "doomed"), ("b", "kept")] {
            group.run([(0, put_for(&format!("{key}{number}"), value, Lifetime::Lease(id)))]).await;
        }
    }
    for (key, value) in [("a", "doomed"), ("b", "kept")] {
        group.run([(1, put_for(key, value, Lifetime::Ttl(60_000)))]).await;
    }
    let mut file = group.checkpoint().await;
    flip(&mut file, b"doomed", 0);

    let salvaged = Salvaged::open(&file, &[]).await.unwrap();

    assert_eq!(salvaged.lost_keys(0), ["a1", "a2", "b1"]);
    assert_eq!(salvaged.lost_keys(1), ["a"]);
    let backup = [rows(&salvaged.store, 0), rows(&salvaged.store, 1)].concat();
    let kinds: Vec<_> = backup.iter().filter_map(|row| row.place()?.1.kind()).collect();
    let [user, lease, binding] = [RowKind::User, RowKind::Lease, RowKind::LeaseKey];
    assert_eq!(kinds, [user, lease, binding, user, RowKind::Expiry]);
    let partition = Partition { shard: ShardId(0), collection: COLLECTION };
    let view = salvaged.store.view().unwrap();
    let lease = view.reader(partition).describe_lease(LeaseId::new(2).unwrap(), true, 0);
    let lease = lease.unwrap().unwrap();
    assert_eq!((lease.rows, lease.keys), (1, vec![Bytes::from("b2")]));
}

#[tokio::test]
async fn a_row_whose_shard_number_is_damaged_is_not_saved_in_another_shard() {
    let mut group = Group::new().await;
    group.run([(2, put("stray", "v")), (3, put("settled", "v"))]).await;
    let mut file = group.checkpoint().await;
    flip(&mut file, b"\0\x02\0\0\0\x01stray", 1);

    let salvaged = Salvaged::open(&file, &[]).await.unwrap();

    let lost: Vec<_> =
        salvaged.damage.lost.iter().map(|(at, rows)| (at.shard.0, rows.count)).collect();
    assert_eq!(lost, [(2, 1)]);
    assert_eq!(rows(&salvaged.store, 3), rows(&group.store, 3));
}

/// V5.
#[tokio::test]
async fn no_damage_to_any_page_passes_wrong_rows_for_intact_ones() {
    let mut group = Group::new().await;
    let mut files = Vec::new();
    for round in 0..3 {
        for number in 0..40 {
            // The longer values are blobs, and have pages of their own.
            let value = round.to_string().repeat([20, 300, 1_500, 6_000][number % 4]);
            let shard = u16::try_from(number).unwrap() / 5;
            group.run([(shard, put(&format!("key {number}"), &value))]).await;
        }
        files.push(group.checkpoint().await);
    }
    let before: Vec<_> = (0..SHARDS).map(|shard| user_rows(&group.store, shard)).collect();
    group.run((0..SHARDS).map(|shard| (shard, append(&format!("key {}", shard * 5))))).await;
    let after: Vec<_> = (0..SHARDS).map(|shard| user_rows(&group.store, shard)).collect();
    let checkpointed = group.tail[0].log_id.index - 1;

    let mut random = StdRng::seed_from_u64(1);
    let mut partial = 0;
    let file = &files[2];
    for page in 0..file.len() / PAGE_BYTES {
        let bytes = page * PAGE_BYTES..(page + 1) * PAGE_BYTES;
        let mut damaged = [file.clone(), file.clone(), file.clone()];
        damaged[0][bytes.clone()].fill(0);
        damaged[1][random.random_range(bytes.clone())] ^= 1 << random.random_range(0..8);
        // The disk has lost a write.
        let older = files[1].get(bytes.clone()).unwrap_or(&[0xff; PAGE_BYTES]);
        damaged[2][bytes].copy_from_slice(older);

        for file in damaged {
            let Some(salvaged) = Salvaged::open(&file, &group.tail).await else { continue };
            let Salvaged { store, damage, .. } = &salvaged;
            let last = store.position().0.map(|last| last.index);
            if damage.is_unreliable || last < Some(checkpointed) {
                continue;
            }
            for shard in 0..SHARDS {
                let has_run = salvaged.admitted == 1 && !damage.outdated.contains(ShardId(shard));
                let expected = &if has_run { &after } else { &before }[usize::from(shard)];
                let is_partial = damage.lost.keys().any(|at| at.shard.0 == shard);
                assert!(is_partial || user_rows(store, shard) == *expected, "page {page}");
                partial += usize::from(is_partial);
            }
        }
    }
    assert!(partial > 10, "{partial}");
}
