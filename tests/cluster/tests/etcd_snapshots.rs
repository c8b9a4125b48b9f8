//! Snapshots take a store from a real etcd to rdb and back, and `HashKV` compares replicas.

use std::fs;
use std::time::Duration;

use api::wire::etcd::lease_client::LeaseClient;
use api::wire::etcd::maintenance_client::MaintenanceClient;
use api::wire::etcd::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, KeyValue, LeaseRevokeRequest,
    RangeRequest, SnapshotRequest, SnapshotResponse,
};
use futures::TryStreamExt;
use serde_json::Value;
use tests::deadline::until;
use tests::etcd::{self, Etcd};
use tests::proxy::Proxy;
use tests::{Cluster, Options};
use tonic::{Code, Request, Status, Streaming};

use crate::etcd_import::{Store, etcdctl};
use crate::signals::spools;

const WAIT_MAX: Duration = Duration::from_secs(30);

/// What a snapshot preserves. It has no `Debug`, because its values are large.
#[derive(PartialEq)]
pub(crate) struct Contents {
    keys: Vec<KeyValue>,
    leases: Vec<(i64, i64, Vec<bytes::Bytes>)>,
}

impl Store {
    pub(crate) async fn contents(&self) -> Contents {
        Contents { keys: self.keys_at(0).await.unwrap(), leases: self.leases().await }
    }

    async fn revision(&self) -> i64 {
        let range = RangeRequest { key: "none".into(), ..<_>::default() };
        self.kv().range(range).await.unwrap().into_inner().header.unwrap().revision
    }

    /// Deletes the keys from `start` up to `end`, and returns the revision.
    async fn delete(&self, start: &'static str, end: &'static str) -> i64 {
        let delete =
            DeleteRangeRequest { key: start.into(), range_end: end.into(), prev_kv: false };
        self.kv().delete_range(delete).await.unwrap().into_inner().header.unwrap().revision
    }

    async fn compact(&self, revision: i64) {
        self.kv().compact(CompactionRequest { revision, physical: true }).await.unwrap();
    }

    async fn hash(&self, revision: i64) -> Result<u32, Status> {
        let response =
            MaintenanceClient::new(self.0.clone()).hash_kv(HashKvRequest { revision }).await;
        Ok(response?.into_inner().hash)
    }

    async fn snapshot(&self, name: &str) -> Streaming<SnapshotResponse> {
        let mut request = Request::new(SnapshotRequest {});
        request.metadata_mut().insert("rdb-collection", name.parse().unwrap());
        MaintenanceClient::new(self.0.clone()).snapshot(request).await.unwrap().into_inner()
    }

    /// Writes more than the buffers of a connection hold, so that an unread snapshot stalls.
    async fn fill(&self) {
        self.grant(7, 600).await;
        for n in 0..10 {
            self.put(format!("large/{n}"), vec![n; 1 << 20], 7).await;
        }
    }
}

/// Saves a snapshot with `etcdctl`, and has `etcdutl` check it.
pub(crate) fn save(cluster: &Cluster, url: &str, file: &str) {
    let ca = if url.starts_with("https") {
        format!("--cacert {}", cluster.ca.display())
    } else {
        String::new()
    };
    cluster.shell(&format!("{} {ca} snapshot save {file}", etcdctl(url))).ok();
    cluster.shell(&format!("{} snapshot status {file}", etcd::program("etcdutl").display())).ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_goes_from_etcd_to_rdb_and_back() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let rdb = Store::of_rdb(&cluster);
    let rdb_url = cluster.node(0).client.base();
    save(&cluster, rdb_url, "empty.db");
    let mut first = Etcd::restore(&cluster.root().join("empty.db"));
    let source = Store::of_etcd(&first);
    assert_eq!(source.revision().await, rdb.revision().await);
    for (id, ttl) in [(7, 600), (i64::MAX, 9_000_000_000), (-2, 900)] {
        source.grant(id, ttl).await;
    }
    for n in 0..150 {
        source.put(format!("key/{:02}", n * 7 % 100), vec![1; n * 30], [0, 7, 0, -2][n % 4]).await;
    }
    source.delete("key/1", "key/3").await;
    source.put("key/20", "again", 0).await;
    source.put(&b"\0"[..], "", 0).await;
    source.put(vec![0xff; 1_536], &b"\xfe\0"[..], 7).await;
    source.put("large", vec![7; (3 << 19) - 64], 0).await;
    let revision = source.delete("key/99", "").await;
    save(&cluster, first.url(), "there.db");
    let result: Value = cluster.shell("rdbctl import there.db --timeout 60s -o json").json();
    assert_eq!(result["source_revision"], revision);
    assert!(rdb.contents().await == source.contents().await);

    source.compact(revision).await;
    first.stop();
    fs::copy(first.db_file(), cluster.root().join("member.db")).unwrap();
    other_inputs_are_recognized_or_rejected(&cluster, revision);
    assert_eq!(cluster.library().collections().await.unwrap().len(), 1);

    let txn = "printf '\\nput b 1\\nput a 2\\nput c 3\\n\\n\\n'";
    cluster
        .shell(&format!("{txn} | {} --cacert {} txn", etcdctl(rdb_url), cluster.ca.display()))
        .ok();
    let revision = rdb.delete("key/98", "").await;
    save(&cluster, rdb_url, "back.db");
    let mut second = Etcd::restore(&cluster.root().join("back.db"));
    let target = Store::of_etcd(&second);
    assert_eq!(target.revision().await, revision);
    assert!(target.contents().await == rdb.contents().await);
    for store in [&target, &rdb] {
        store.put("b", "4", 7).await;
        store.compact(store.delete("key/3", "key/9").await).await;
    }
    second.stop();
    second.resume();
    assert!(Store::of_etcd(&second).contents().await == rdb.contents().await);
}

fn other_inputs_are_recognized_or_rejected(cluster: &Cluster, revision: i64) {
    cluster.shell("rdbctl import member.db --into other").fails(2, "--skip-hash-check");
    for line in [
        "rdbctl import member.db --into other --skip-hash-check",
        "rdbctl import --from-etcd there.db other",
        "cat there.db | rdbctl import - -c other",
        "gzip <there.db | rdbctl import --from-etcd - other",
    ] {
        let output = cluster.shell(&format!("{line} --dry-run"));
        let what = format!("83 rows and 3 leases at revision {revision} into other");
        assert_eq!(output.ok(), format!("dry run: would import {what}\n"));
    }
    let import = |bytes: &[u8]| {
        fs::write(cluster.root().join("damaged.db"), bytes).unwrap();
        cluster.shell("rdbctl import damaged.db --into other")
    };
    let mut file = fs::read(cluster.root().join("there.db")).unwrap();
    import(&file[..1 << 20]).fails(2, "truncated");
    file[1 << 16..1 << 20].fill(0);
    import(&file).fails(2, "SHA-256 does not match");
    import(&file[..file.len() - 32]).fails(2, "is damaged");
    cluster.shell("rdbctl import there.db --into other --skip 1").fails(2, "remove --skip");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_and_the_proxy_give_the_same_snapshot_and_hash() {
    let cluster = Cluster::start_with(Options::default().replicas(3).groups(1)).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let store = Store::of_rdb(&cluster);
    store.put("a", vec![1; 1 << 20], 0).await;
    let before = store.put("b", "1", 0).await;
    let hash_before = store.hash(0).await.unwrap();
    let now = store.put("b", "2", 0).await;
    let hash_now = store.hash(0).await.unwrap();
    assert_ne!(hash_before, hash_now);
    save(&cluster, &proxy.etcd, "proxy.db");
    for node in &cluster.nodes {
        save(&cluster, node.client.base(), "node.db");
        cluster.shell("cmp node.db proxy.db").ok();
        let store = Store::of_node(&cluster, node.index);
        assert_eq!(store.hash(before).await.unwrap(), hash_before);
        assert_eq!(store.hash(0).await.unwrap(), hash_now);
    }
    store.compact(now).await;
    assert_eq!(store.hash(now).await.unwrap(), hash_now);
    assert!(store.hash(before).await.unwrap_err().message().contains("compacted"));
    assert!(store.hash(now + 1).await.unwrap_err().message().contains("future"));
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_snapshots_are_limited_and_end_with_their_clients() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let store = Store::of_rdb(&cluster);
    store.fill().await;
    let start = async |name| Store::of_rdb(&cluster).snapshot(name).await;
    let stalled = [start("etcd").await, start("etcd").await];
    wait_for_spool_files(&cluster, 2).await;
    until("a third snapshot is rejected as busy", WAIT_MAX, async || {
        let mut request = Request::new(SnapshotRequest {});
        request.set_timeout(Duration::from_millis(400));
        let status = MaintenanceClient::new(store.0.clone()).snapshot(request).await.unwrap_err();
        (status.code() == Code::ResourceExhausted).then_some(()).ok_or(status.to_string())
    })
    .await;
    start("other").await;
    cluster.shell("rdbctl backup - >/dev/null").ok();
    drop(stalled);
    start("etcd").await;
    wait_for_spool_files(&cluster, 0).await;
}

async fn wait_for_spool_files(cluster: &Cluster, expected: usize) {
    until("the spool files", WAIT_MAX, async || {
        let open = spools(cluster);
        (open == expected).then_some(()).ok_or(format!("{open} are open, not {expected}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_pauses_gets_the_rest_of_the_same_snapshot_from_a_file() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let store = Store::of_rdb(&cluster);
    store.fill().await;
    let read = async |messages: Streaming<SnapshotResponse>| {
        messages.map_ok(|message| message.blob.to_vec()).try_concat().await.unwrap()
    };

    let paused = Store::of_rdb(&cluster).snapshot("etcd").await;
    wait_for_spool_files(&cluster, 1).await;
    let expected = read(store.snapshot("etcd").await).await;
    store.delete("large/", "large0").await;

    assert!(read(paused).await == expected);
}

/// With little space there is no spool file, so most rows are read after they have been deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_needs_no_spool_file_and_ignores_later_changes() {
    // Writes need the reserve, and a spool file needs a quarter more.
    let disk = nix::sys::statvfs::statvfs(&std::env::temp_dir()).unwrap();
    let free_mib = (disk.blocks_available() * disk.fragment_size()) >> 20;
    let reserve = format!("{}MiB", free_mib * 82 / 100);
    let options = Options::default().nodes(1).groups(1).set("storage.disk_reserve", &reserve);
    let cluster = Cluster::start_with(options).await;
    let store = Store::of_rdb(&cluster);
    store.fill().await;
    let expected = store.contents().await;
    let mut messages = Store::of_rdb(&cluster).snapshot("etcd").await;
    LeaseClient::new(store.0.clone()).lease_revoke(LeaseRevokeRequest { id: 7 }).await.unwrap();
    store.compact(store.revision().await).await;
    let mut file = Vec::new();
    let mut lengths = Vec::new();
    while let Some(message) = messages.message().await.unwrap() {
        file.extend_from_slice(&message.blob);
        lengths.push(file.len() as u64 + message.remaining_bytes);
    }
    lengths.dedup();
    assert_eq!(lengths, [file.len() as u64 - 32, file.len() as u64]);
    fs::write(cluster.root().join("file.db"), file).unwrap();
    let etcd = Etcd::restore(&cluster.root().join("file.db"));
    assert!(Store::of_etcd(&etcd).contents().await == expected);
}
