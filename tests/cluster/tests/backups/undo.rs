//! Tests `rdbctl history` and `rdbctl undo`.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use api::auth::audit::time_text;
use api::limits::{KEY_BYTES_MAX, TXN_OPS_MAX};
use bytes::Bytes;
use client::txn::{Op, Txn};
use client::{Client, Keys};
use futures::TryStreamExt;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::process::Process;
use tests::{Cluster, Options, readme, shell};

use crate::auth::grant;
use crate::etcd_import::etcdctl;

const WAIT_MAX: Duration = Duration::from_secs(120);
pub(super) const HOUR: Duration = Duration::from_secs(3_600);

/// Above the default of `limits.value_bytes_max`, and within etcd's limit.
pub(super) const ETCD_ONLY_BYTES: usize = 1_100_000;

/// Returns the keys and values of a collection.
pub(super) async fn contents(client: &Client, name: &str) -> BTreeMap<Bytes, Bytes> {
    let rows = client.kv(name).scan(Keys::all());
    rows.map_ok(|row| (row.key, row.value)).try_collect().await.unwrap()
}

/// Runs `rdbctl`, checks its exit code, and returns the counts in its result that are not 0.
pub(super) async fn counts(cluster: &Cluster, arguments: &str, code: i32) -> Value {
    let output = cluster.shell_beside(&format!("rdbctl {arguments} --timeout 60s -o json")).await;
    assert_eq!(output.code, Some(code), "{output:?}");
    let mut result: Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!(result["dry_run"], arguments.contains("--dry-run"));
    result.as_object_mut().unwrap().retain(|_, count| count.as_u64() > Some(0));
    result
}

/// Deletes a prefix of the default store with `etcdctl`, and finds that revision in the history.
pub(crate) fn delete_with_etcdctl(cluster: &Cluster, prefix: &str) -> u64 {
    let etcdctl = etcdctl(cluster.node(0).client.base());
    let ca = cluster.ca.display();
    let deleted: u64 =
        cluster.shell(&format!("{etcdctl} --cacert {ca} del --prefix {prefix}")).json();
    let history = format!("rdbctl history etcd --prefix {prefix} --limit 5 --timeout 60s -o json");
    let revisions: Vec<Value> = cluster.shell(&history).json();
    let found = revisions.iter().find(|revision| revision["deletes"] == deleted);
    found.unwrap_or_else(|| panic!("{revisions:?}"))["revision"].as_u64().unwrap()
}

/// Returns a program whose environment points `rdbctl` to the cluster.
fn program(cluster: &Cluster, name: &str) -> Command {
    let mut command = shell::program(cluster.root(), name);
    command.env("RDBCTL_ENDPOINTS", cluster.node(0).client.base());
    command.env("RDBCTL_CACERT", &cluster.ca).env("RDBCTL_TIMEOUT", "60s");
    command
}

async fn revision(client: &Client, name: &str) -> u64 {
    client.collection(name).await.unwrap().revision.unwrap()
}

/// Waits until the default store has reached a revision.
async fn wait_revision(client: &Client, wanted: u64) {
    until("the undo writes", WAIT_MAX, async || {
        let current = revision(client, "etcd").await;
        (current >= wanted).then_some(()).ok_or(format!("revision {current}"))
    })
    .await;
}

/// Y8.
#[tokio::test(flavor = "multi_thread")]
async fn an_undo_of_50000_keys_keeps_later_writes_even_if_it_is_killed() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let client = cluster.library();
    let store = client.kv("etcd");
    let keys = Vec::from_iter((0..50_000).map(|number| Bytes::from(format!("/k/{number:05}"))));
    for chunk in keys.chunks(TXN_OPS_MAX) {
        let puts = chunk.iter().map(|key| Op::put(key, key));
        client.txn("etcd", &puts.fold(Txn::new(), Txn::then)).await.unwrap();
    }
    let mistake = delete_with_etcdctl(&cluster, "/k/");
    let mut expected = BTreeMap::from_iter(keys.iter().map(|key| (key.clone(), key.clone())));
    let mut write_later = async |rewritten: usize, deleted: usize| {
        store.put(&keys[rewritten], "later").await.unwrap();
        store.put(&keys[deleted], "later").await.unwrap();
        store.delete(&keys[deleted]).await.unwrap();
        expected.insert(keys[rewritten].clone(), "later".into());
        expected.remove(&keys[deleted]);
    };
    write_later(7, 30_000).await;

    let arguments = format!("undo etcd --revision {mistake} --yes");
    let first = Process::start(program(&cluster, "rdbctl").args(arguments.split(' '))).unwrap();
    wait_revision(&client, mistake + 4).await;
    drop(first);

    // One more transaction of the killed run may arrive, so only the second is from the new run.
    let resumed = revision(&client, "etcd").await + 2;
    let interfere = async {
        wait_revision(&client, resumed.min(mistake + 100)).await;
        write_later(49_998, 49_999).await;
    };
    let (result, ()) = tokio::join!(counts(&cluster, &arguments, 6), interfere);
    let count = |name: &str| result[name].as_u64().unwrap_or_default();
    assert!(count("unchanged") >= 500 && (2..=4).contains(&count("changed_since")), "{result}");
    assert_eq!(count("restored") + count("unchanged") + count("changed_since"), 50_000);
    assert!(contents(&client, "etcd").await == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_restores_exact_rows_and_explains_what_it_cannot_do() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let example = readme::parse(&readme::page("docs/operations/undo.md"), "```bash");
    assert!(example.len() > 10, "{example:?}");
    let mut bash = program(&cluster, "bash");
    tokio::task::block_in_place(|| readme::check(&example, &mut bash, cluster.root(), ""));

    Box::pin(a_delete_in_steps_is_undone(&cluster)).await;
    Box::pin(puts_are_undone_and_so_is_an_undo(&cluster)).await;
    Box::pin(a_move_is_undone_whole_or_on_request(&cluster)).await;
    Box::pin(a_role_undoes_only_its_prefix(&cluster)).await;
}

async fn a_delete_in_steps_is_undone(cluster: &Cluster) {
    let client = cluster.library();
    let rows = client.kv("rows");
    let lease = client.lease("rows", HOUR).await.unwrap();
    for byte in 236..=255_u8 {
        rows.put([byte; KEY_BYTES_MAX], [0, byte]).await.unwrap();
    }
    rows.put("empty", "").await.unwrap();
    rows.put("ttl", "v").ttl(HOUR).await.unwrap();
    // JSON needs six bytes for each of these.
    rows.put("escaped", vec![1_u8; 1 << 20]).await.unwrap();
    let large = vec![0xff_u8; ETCD_ONLY_BYTES];
    assert!(client.put_through_etcd("rows", b"large", &large, Some(0)).await.unwrap());
    let before = contents(&client, "rows").await;
    let first = rows.put("lock", "v").lease(lease.id()).await.unwrap().version + 1;
    cluster.shell("rdbctl del rows '' --prefix --yes").ok();
    let last = revision(&client, "rows").await;
    assert!(first < last);

    let undo = format!("undo rows --revision {first}-{last}");
    let binary = format!("{undo} --escaped --prefix '\\xff'");
    assert_eq!(counts(cluster, &format!("{binary} --dry-run"), 0).await, json!({"restored": 1}));
    cluster.shell(&format!("rdbctl {binary}")).fails(2, "--yes");
    assert_eq!(revision(&client, "rows").await, last);
    assert_eq!(counts(cluster, &format!("{binary} --yes"), 0).await, json!({"restored": 1}));
    let rest = counts(cluster, &format!("{undo} --yes"), 0).await;
    assert_eq!(rest, json!({"restored": 23, "unchanged": 1, "skipped": 1}));
    assert!(contents(&client, "rows").await == before);
    assert!(rows.get("ttl").await.unwrap().unwrap().ttl.unwrap() < HOUR);

    client.compact("rows", last).await.unwrap();
    cluster.shell(&format!("rdbctl {undo}")).fails(6, "collections restore");
    client.kv("hashed").put("k", "v").await.unwrap();
    for command in ["history", "undo --revision 1"] {
        cluster.shell(&format!("rdbctl {command} hashed")).fails(6, "collections restore");
        cluster.shell(&format!("rdbctl {command} absent")).fails(3, "collections restore");
    }
}

async fn puts_are_undone_and_so_is_an_undo(cluster: &Cluster) {
    let client = cluster.library();
    let start = client.txn("puts", &Txn::new().then(Op::put("a", "old"))).await.unwrap().revision;
    let good = contents(&client, "puts").await;
    let mistake = Txn::new().then(Op::put(b"\xff", "new")).then(Op::put("a", "bad"));
    client.txn("puts", &mistake).await.unwrap();
    let bad = contents(&client, "puts").await;
    let undo = |offset: u64| format!("undo puts --revision {} --yes", start + offset);
    assert_eq!(counts(cluster, &undo(1), 0).await, json!({"restored": 1, "deleted": 1}));
    assert_eq!(contents(&client, "puts").await, good);
    assert_eq!(counts(cluster, &undo(1), 0).await, json!({"unchanged": 2}));
    assert_eq!(counts(cluster, &undo(2), 0).await, json!({"restored": 2}));
    assert_eq!(contents(&client, "puts").await, bad);
    cluster.shell(&format!("rdbctl {}", undo(1))).fails(6, "\n  \\xff\n");
    cluster.shell(&format!("rdbctl {}", undo(4))).fails(2, "does not exist");

    for _ in 0..5 {
        client.kv("puts").put("other", "v").await.unwrap();
    }
    let history =
        |flags: &str| cluster.shell(&format!("rdbctl history puts -o plain {flags}")).ok();
    let expected = format!("{}\t1\t0\t0\t\\xff\n{}\t0\t1\t0\t\\xff\n", start + 3, start + 2);
    assert_eq!(history("--escaped --prefix '\\xff' --limit 2"), expected);
    assert_eq!(history("").lines().count(), 9);
}

/// Y10.
async fn a_move_is_undone_whole_or_on_request(cluster: &Cluster) {
    let client = cluster.library();
    let numbers = 0..TXN_OPS_MAX / 2;
    let puts = numbers.clone().map(|number| Op::put(format!("old/{number}"), "v"));
    client.txn("moves", &puts.fold(Txn::new(), Txn::then)).await.unwrap();
    let puts = numbers.map(|number| Op::put(format!("new/{number}"), "v"));
    let mistake = puts.fold(Txn::new().then(Op::delete(Keys::prefix("old/"))), Txn::then);
    let undo = async |revision: u64, flags: &str, code| {
        counts(cluster, &format!("undo moves --revision {revision} --yes {flags}"), code).await
    };

    let first = client.txn("moves", &mistake).await.unwrap().revision;
    assert_eq!(undo(first, "--prefix new/", 6).await, json!({"held_back": 500}));
    assert_eq!(undo(first, "", 0).await, json!({"restored": 500, "deleted": 500}));
    assert_eq!(revision(&client, "moves").await, first + 1);

    let second = client.txn("moves", &mistake).await.unwrap().revision;
    client.kv("moves").put("old/7", "later").await.unwrap();
    assert_eq!(undo(second, "", 6).await, json!({"changed_since": 1, "held_back": 999}));
    assert_eq!(revision(&client, "moves").await, second + 1);
    let partial = json!({"changed_since": 1, "restored": 499, "deleted": 500});
    assert_eq!(undo(second, "--partial", 6).await, partial);
}

async fn a_role_undoes_only_its_prefix(cluster: &Cluster) {
    let operator = cluster.operator();
    let both = Txn::new().then(Op::put("own/k", "v")).then(Op::put("other/k", "v"));
    let mistake = operator.txn("shared", &both).await.unwrap().revision;
    operator.enable_auth(true, None).await.unwrap();
    grant(&operator, "team", "shared", "own/", &["read", "write"]).await;
    let token = operator.create_token("team", None, None).await.unwrap().token;
    let undo = format!("RDBCTL_TOKEN={token} rdbctl undo shared --revision {mistake} --yes");
    cluster.shell(&undo).fails(7, "nothing was written");
    assert_eq!(cluster.shell(&format!("{undo} --prefix own/")).code, Some(6));
    assert_eq!(contents(&operator, "shared").await.len(), 2);
    cluster.shell(&format!("{undo} --prefix own/ --partial")).ok();
    assert_eq!(Vec::from_iter(contents(&operator, "shared").await.into_keys()), ["other/k"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn history_shows_the_same_time_on_nodes_with_and_without_a_replica() {
    let cluster = Cluster::start_with(Options::default().nodes(3).replicas(1).groups(1)).await;
    cluster.library().txn("rows", &Txn::new().then(Op::put("k", "v"))).await.unwrap();

    let listed: Value = cluster.shell("rdbctl history rows -o json").json();
    let time_ms = listed[0]["time_ms"].as_u64().unwrap();
    assert!(UNIX_EPOCH.elapsed().unwrap().abs_diff(Duration::from_millis(time_ms)) < HOUR);
    for node in &cluster.nodes {
        let table =
            cluster.shell(&format!("rdbctl history rows -o table -e {}", node.client.base())).ok();
        assert!(table.contains(&time_text(time_ms)), "{table}");
    }
}
