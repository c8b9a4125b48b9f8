//! Tests `rdbctl collections restore`.

use std::cell::Cell;
use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

use api::backup::{Collection, LAST_FRAME, Manifest, final_part, frame};
use api::limits::KEY_BYTES_MAX;
use api::moves::{End, MovedRow, Part};
use api::reshard::Size;
use api::row::checksum;
use api::{CollectionId, ShardId, ShardSet};
use client::collections::{History, Layout};
use client::{Client, watch};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::try_join_all;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tests::{Cluster, Options};

use super::undo::{ETCD_ONLY_BYTES, HOUR, contents, counts};

/// How far the time of a shard may differ from the clock.
const TTL_SLACK: Duration = Duration::from_secs(1);

async fn restore(cluster: &Cluster, arguments: &str) -> Value {
    counts(cluster, &format!("collections restore --from saved {arguments}"), 0).await
}

/// Creates a collection with a history setting, 100 long binary keys, and a row with a TTL.
async fn fill(client: &Client, layout: Layout) {
    let name = layout.name();
    let history = History::kept().max_bytes(7_000_000);
    client.create_collection_with(name, layout, Some(history)).await.unwrap();
    let keys = Vec::from_iter((156..=255_u8).map(|byte| [byte; KEY_BYTES_MAX]));
    try_join_all(keys.iter().map(|key| client.kv(name).put(key, &key[..2]).into_future()))
        .await
        .unwrap();
    client.kv(name).put("ttl", "").ttl(HOUR).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_are_restored_under_other_names_while_shards_move() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let client = cluster.library();
    fill(&client, Layout::Hashed).await;
    fill(&client, Layout::Ordered).await;
    cluster.shell("rdbctl backup ./saved").ok();
    let has_moved = Cell::new(false);
    let move_all_shards = async {
        cluster.shell_beside("rdbctl group add && rdbctl group remove 1").await.ok();
        has_moved.set(true);
    };
    let copy_until_moved = async |name: &str| {
        let mut copies = Vec::new();
        while copies.is_empty() || !has_moved.get() {
            let copy = format!("{name}-{}", copies.len());
            let started = Instant::now();
            let ttl = client.kv(name).get("ttl").await.unwrap().unwrap().ttl.unwrap();
            let result = restore(&cluster, &format!("{name} --into {copy}")).await;
            assert_eq!(result, json!({"restored": 101}));
            let left = client.kv(&copy).get("ttl").await.unwrap().unwrap().ttl.unwrap();
            assert!(left < ttl + TTL_SLACK && ttl < left + started.elapsed() + TTL_SLACK);
            copies.push(copy);
        }
        let original = client.collection(name).await.unwrap();
        let rows = contents(&client, name).await;
        for copy in &copies {
            let described = client.collection(copy).await.unwrap();
            assert_eq!((described.layout, described.history), (original.layout, original.history));
            assert!(contents(&client, copy).await == rows, "{copy}");
            assert!(client.kv(copy).get([0xff_u8; KEY_BYTES_MAX]).await.unwrap().is_some());
        }
    };
    let hashed = Box::pin(copy_until_moved("hashed"));
    let ordered = Box::pin(copy_until_moved("ordered"));
    tokio::join!(move_all_shards, hashed, ordered);
}

/// Y8.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_collection_keeps_later_writes_and_reuses_no_revision() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    Box::pin(a_dropped_store_comes_back(&cluster)).await;
    Box::pin(existing_rows_are_kept_or_replaced(&cluster)).await;
    Box::pin(unusable_input_writes_nothing(&cluster)).await;
    Box::pin(old_backups_are_read(&cluster)).await;
}

async fn a_dropped_store_comes_back(cluster: &Cluster) {
    let client = cluster.library();
    let store = client.kv("etcd");
    let lease = client.lease("etcd", HOUR).await.unwrap();
    for key in ["a", "a", "b"] {
        store.put(key, "saved").await.unwrap();
    }
    store.put("ttl", "saved").ttl(HOUR).await.unwrap();
    let large = vec![0xff_u8; ETCD_ONLY_BYTES];
    assert!(client.put_through_etcd("etcd", b"large", &large, None).await.unwrap());
    let rows = contents(&client, "etcd").await;
    let row = store.get("a").await.unwrap();
    let saved = store.put("lock", "held").lease(lease.id()).await.unwrap().version;
    cluster.shell("rdbctl backup ./saved").ok();
    let lost = store.put("a", "lost").await.unwrap().version;
    client.drop_collection("etcd").await.unwrap();

    let expected = json!({"restored": 4, "leased": 1});
    assert_eq!(restore(cluster, "etcd --dry-run").await, expected);
    assert!(client.collections().await.unwrap().is_empty());
    // Another name has another shard, which does not remember the store's revisions.
    for name in ["copy", "etcd"] {
        assert_eq!(restore(cluster, &format!("etcd --into {name}")).await, expected);
        assert!(contents(&client, name).await == rows);
        assert_eq!(client.kv(name).get("a").await.unwrap(), row);
        for revision in [saved, lost] {
            let resumed = Box::pin(client.watch(name, watch::Options::default().after(revision)));
            assert_eq!(resumed.await.unwrap_err().code(), Some("compacted"));
        }
    }
}

async fn existing_rows_are_kept_or_replaced(cluster: &Cluster) {
    let client = cluster.library();
    let store = client.kv("etcd");
    store.put("new", "later").await.unwrap();
    let overwritten = contents(&client, "etcd").await;
    for key in ["a", "large", "ttl"] {
        store.put(key, "later").await.unwrap();
    }
    let completed = contents(&client, "etcd").await;
    store.delete("b").await.unwrap();
    for arguments in ["etcd --missing --dry-run", "etcd --missing"] {
        let expected = json!({"restored": 1, "existing": 3, "leased": 1});
        assert_eq!(restore(cluster, arguments).await, expected);
    }
    assert_eq!(contents(&client, "etcd").await, completed);
    let replaced = json!({"restored": 1, "replaced": 1});
    assert_eq!(restore(cluster, "etcd --overwrite --prefix a").await, replaced);

    client.create_collection("recreated").await.unwrap();
    let command = "rdbctl collections restore etcd --from saved --overwrite";
    let warned = cluster.shell(&format!("{command} --prefix a --into recreated"));
    assert!(warned.err.contains("stays hashed, but is ordered"), "{warned:?}");
    let declined = cluster.shell(&format!("echo no | script -qec '{command}' /dev/null"));
    assert!(declined.code == Some(1) && declined.out.contains("replace 4 rows"), "{declined:?}");

    store.delete("b").await.unwrap();
    for arguments in ["etcd --overwrite --dry-run", "etcd --overwrite"] {
        let expected = json!({"restored": 4, "replaced": 3, "leased": 1});
        assert_eq!(restore(cluster, arguments).await, expected);
    }
    assert!(contents(&client, "etcd").await == overwritten);
}

async fn unusable_input_writes_nothing(cluster: &Cluster) {
    let client = cluster.library();
    client.create_collection("hashed").await.unwrap();
    client.begin_load("killed", 1).await.unwrap();
    cluster.shell("head -c -10 saved >cut").ok();
    let before = client.collections().await.unwrap();
    for (arguments, code, words) in [
        ("etcd --from saved", 6, "--missing"),
        ("typo --from saved", 3, "collections: etcd"),
        ("etcd --from saved --into new --prefix typo", 3, "no key with the prefix"),
        ("etcd --from cut --into new", 1, "truncated"),
        ("etcd --from saved --into hashed --missing", 9, "the value of `large`"),
        ("etcd --from saved --into killed --missing", 6, "rdbctl collections drop killed"),
    ] {
        cluster.shell(&format!("rdbctl collections restore {arguments}")).fails(code, words);
    }
    cluster.shell("rdbctl import saved -c new").fails(2, "this is a backup");
    cluster.shell(": >etcd.db && rdbctl import etcd.db -c new").fails(2, "is empty");
    assert_eq!(client.collections().await.unwrap(), before);
    assert!(contents(&client, "hashed").await.is_empty());
}

async fn old_backups_are_read(cluster: &Cluster) {
    write_backup(cluster, None);
    assert_eq!(restore(cluster, "old").await, json!({"restored": 1}));
    assert_eq!(cluster.library().kv("old").get(b"\xff").await.unwrap().unwrap().value, "v");
    write_backup(cluster, Some(1_000));
    assert_eq!(restore(cluster, "old --into expired").await, json!({"expired": 1}));
    assert!(contents(&cluster.library(), "expired").await.is_empty());
}

/// Writes a backup from 1970 with one row. It has format 1, unless the row expires.
fn write_backup(cluster: &Cluster, expiry_ms: Option<u64>) {
    let collections = vec![Collection { name: "old".to_owned(), id: 1, indexed: false }];
    let manifest = Manifest { collections, next_collection: 2, ..Manifest::default() };
    let mut headers = vec![serde_json::to_string(&manifest).unwrap()];
    headers.extend(expiry_ms.map(|_| json!({"settings": {}}).to_string()));
    let mut bytes = b"rdb-backup".to_vec();
    bytes.push(if expiry_ms.is_some() { 2 } else { 1 });
    for header in headers {
        bytes.extend(u32::try_from(header.len()).unwrap().to_be_bytes());
        bytes.extend(header.bytes());
    }
    // Shard 0, collection 1, and the key.
    let key = b"\0\0\0\0\0\x01\xff".to_vec().into();
    let mut row = MovedRow { key, version: 3, value: "v".into(), ..MovedRow::default() };
    row.attributes.expiry_ms = expiry_ms;
    let digest = checksum(CollectionId(1), b"\xff", row.version, row.attributes, &row.value);
    bytes.extend(frame(&Part { rows: vec![row], ..Part::default() }));
    for shard in ShardSet::ALL.iter() {
        let mut end = End { sequences: vec![(shard, 3)], ..End::default() };
        if shard == ShardId(0) {
            end.counts.push((CollectionId(1), Size { rows: 1, bytes: 2 }, digest));
        }
        bytes.extend(frame(&final_part(0, end)));
    }
    bytes.extend(LAST_FRAME);
    let file = File::create(cluster.root().join("saved")).unwrap();
    let mut packed = GzEncoder::new(file, Compression::fast());
    packed.write_all(&bytes).unwrap();
    packed.write_all(&Sha256::digest(&bytes)).unwrap();
    packed.finish().unwrap();
}
