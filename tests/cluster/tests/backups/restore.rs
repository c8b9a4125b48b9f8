//! Tests how the commands choose a backup in a directory, and that they reject an unusable one.

use std::fs;
use std::path::Path;
use std::time::Duration;

use api::auth::audit::time_text;
use archive::testing::KeyPair;
use serde_json::Value;
use tests::deadline::{until, until_blocking};
use tests::process::Process;
use tests::{Cluster, Node, Options, shell};

use crate::backup::fill;

const WAIT_MAX: Duration = Duration::from_secs(90);

/// While no node runs, the test's shell has an empty list of endpoints, which `rdbctl` rejects.
const LIST: &str = "env -u RDBCTL_ENDPOINTS rdbctl backups list";

/// Writes a new private key to `file`, and returns its public key.
fn generate_key(file: &Path) -> String {
    let key = KeyPair::generate();
    fs::write(file, key.identity).unwrap();
    key.recipient.to_string()
}

fn list(cluster: &Cluster, destination: &str) -> Vec<Value> {
    cluster.shell(&format!("{LIST} {destination} -o json")).json()
}

/// Waits for a backup whose summary is `wanted`, and returns its entry in the list.
async fn wait_for_backup(cluster: &Cluster, to: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    until("a scheduled backup", WAIT_MAX, async || {
        let listed = list(cluster, to);
        let found = listed.iter().find(|entry| wanted(&entry["backup"]));
        found.cloned().ok_or_else(|| format!("{listed:?}"))
    })
    .await
}

/// Asserts that both restore commands fail on `source` without creating their data directory.
#[track_caller]
fn assert_not_restored(cluster: &Cluster, source: &str, code: i32, cause: &str) {
    for command in [
        "rdb restore --config cluster/node-0.toml --node-data-dir new",
        "rdb dev --data-dir new --restore",
    ] {
        cluster.shell(&format!("{command} {source}")).fails(code, cause);
        assert!(!cluster.root().join("new").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_cluster_keeps_the_old_backups_and_a_restore_requires_the_cluster_id() {
    let folder = tempfile::tempdir().unwrap();
    let to = folder.path().to_str().unwrap();
    let keys = tempfile::tempdir().unwrap();
    let key = keys.path().join("key.txt");
    let identity = format!("--identity={}", key.display());
    let options = Options::default()
        .nodes(1)
        .set("backup.to", to)
        .set("backup.every", "5s")
        .set("backup.keep_last", "1")
        .set("backup.keep_daily", "0")
        .set("backup.recipients", &generate_key(&key));
    let mut cluster = Cluster::start_with(options).await;
    let old_id = cluster.cluster_id.clone();
    let old_source = format!("{to} --cluster {old_id}");
    fill(&cluster, 100);
    let rows = cluster.shell("rdbctl export").ok();
    wait_for_backup(&cluster, to, |backup| backup["rows"] == 100).await;
    cluster.kill_all();
    let old_backups = list(&cluster, to);

    // Once the new cluster has a second backup, it has applied retention at least once.
    cluster.resume(&["--fresh"]).await;
    let is_new = |backup: &Value| backup["cluster"] == cluster.cluster_id;
    let first = wait_for_backup(&cluster, to, is_new).await;
    wait_for_backup(&cluster, to, |backup| is_new(backup) && *backup != first["backup"]).await;
    cluster.kill_all();
    assert_eq!(list(&cluster, &old_source), old_backups);
    for cause in ["--cluster", old_id.as_str(), cluster.cluster_id.as_str()] {
        assert_not_restored(&cluster, &format!("{to} {identity}"), 2, cause);
    }
    let too_early = format!("{old_source} {identity} --at 2020-01-01T01:00:00+01:00");
    assert_not_restored(&cluster, &too_early, 2, "2020-01-01T00:00:00");

    let newest = old_backups.last().unwrap();
    let at = time_text(newest["backup"]["taken_ms"].as_u64().unwrap());
    assert!(cluster.shell(&format!("{LIST} {to}")).ok().contains(&at));
    let flags = ["--fresh", "--restore", to, "--cluster", &old_id, "--at", &at, &identity];
    cluster.resume(&flags).await;
    assert!(cluster.dev_output().contains(newest["file"].as_str().unwrap()));
    assert_eq!(cluster.shell("rdbctl export").ok(), rows);

    // At a second disaster, the restored cluster outdates these sources, unlike the wiped one.
    let restored_id = cluster.cluster_id.clone();
    wait_for_backup(&cluster, to, |backup| backup["cluster"] == restored_id).await;
    cluster.kill_all();
    cluster.node(0).wipe();
    let restore = format!("rdb restore --if-needed {identity} --config cluster/node-0.toml");
    let ignore = format!("--ignore-cluster {restored_id}");
    for source in [&old_source, newest["file"].as_str().unwrap()] {
        cluster.shell(&format!("{restore} {source}")).fails(2, &ignore);
    }
    cluster.shell(&format!("{restore} {old_source} {ignore}")).ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_key_or_a_damaged_encrypted_backup_is_rejected_before_anything_is_written() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    // The file must be longer than one of age's chunks, so that its start can still be decrypted.
    let rows = "head -c 300000 /dev/urandom | base64 -w 4000 | nl -w1 -s,";
    cluster.shell(&format!("(echo key,value; {rows}) | rdbctl import -c big")).ok();
    let recipient = generate_key(&cluster.root().join("key.txt"));
    generate_key(&cluster.root().join("other.txt"));
    let backup = format!("rdbctl backup --recipient {recipient}");
    let verify = "rdbctl backup verify - --identity other.txt --identity key.txt";
    assert!(cluster.shell(&format!("{backup} - | {verify}")).ok().contains("100 rows"));
    let file = cluster.shell(&format!("{backup} kept/ -o plain")).ok();
    assert!(file.starts_with("kept/rdb-20") && file.ends_with("Z.backup.age\n"), "{file}");

    let whole = fs::read(cluster.root().join(file.trim())).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() - 100] ^= 1;
    for (bytes, flags, cause) in [
        (&whole[..], "", "--identity"),
        (&whole[..], "--identity other.txt", "--identity"),
        (&whole[..whole.len() - 100], "--identity key.txt", "truncated"),
        (&flipped[..], "--identity key.txt", "damaged"),
    ] {
        fs::write(cluster.root().join("bad"), bytes).unwrap();
        cluster.shell(&format!("rdbctl backup verify bad {flags}")).fails(1, cause);
        assert_not_restored(&cluster, &format!("bad {flags}"), 22, cause);
    }

    let secret = cluster.shell("grep AGE-SECRET-KEY key.txt").ok();
    let mistaken = cluster.shell(&format!("rdbctl backup ./never --recipient {secret}"));
    assert!(!mistaken.err.contains(secret.trim()), "{mistaken:?}");
    assert_eq!(mistaken.code, Some(2));
    assert!(!cluster.root().join("never").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_reaches_a_restore_through_a_pipe_and_leaves_no_copy() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    cluster.shell("rdbctl put users alice 1 && mkdir scratch").ok();
    cluster.kill_all();
    fs::rename(&cluster.node(0).data, cluster.root().join("survivor")).unwrap();

    let recover = "export TMPDIR=$PWD/scratch; rdb recover survivor --yes --file -";
    let restore = "rdb restore - --config cluster/node-0.toml";
    cluster.shell(&format!("{recover} | head -c -20 | {restore}")).fails(22, "cannot restore");
    cluster.shell(&format!("{recover} | {restore} && rmdir scratch")).ok();

    cluster.node(0).start_ready(WAIT_MAX).await;
    assert_eq!(cluster.shell("rdbctl get users alice").ok().trim(), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_backups_and_recoveries_encrypt_to_the_configured_recipients() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let recipient = generate_key(&cluster.root().join("key.txt"));
    let variable = format!("RDB_BACKUP_RECIPIENTS={recipient}");
    cluster.shell(&format!("rdbctl put users alice 1 && {variable} rdbctl backup ./manual")).ok();

    cluster.kill_all();
    fs::rename(&cluster.node(0).data, cluster.root().join("survivor")).unwrap();
    for flags in ["--only-file --file saved", "--config cluster/node-0.toml --file restored"] {
        cluster.shell(&format!("{variable} rdb recover survivor --yes {flags}")).ok();
    }
    cluster.node(0).start_ready(WAIT_MAX).await;

    assert_eq!(cluster.shell("rdbctl get users alice").ok().trim(), "1");
    for file in ["manual", "saved", "restored"] {
        cluster.shell(&format!("rdbctl backup verify {file}")).fails(1, "encrypted");
        cluster.shell(&format!("rdbctl backup verify {file} --identity - <key.txt")).ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_node_that_restores_another_backup_fails_and_loads_nothing() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).replicas(3)).await;
    cluster.shell("rdbctl put users alice first && rdbctl backup ./first").ok();
    let rows = cluster.shell("rdbctl export").ok();
    cluster.shell("rdbctl put users bob second && rdbctl backup ./second").ok();
    cluster.kill_all();
    cluster.nodes.iter().for_each(Node::wipe);
    cluster.node(2).start();
    // The first node bootstraps the cluster, so its backup is the one that counts.
    let mut first = shell::program(cluster.root(), "rdb");
    first.args(["restore", "first", "--config=cluster/node-0.toml"]);
    first.args(["--cluster-founding-delay=0s", "--log-level=error"]);
    let mut first = Process::start(&mut first).unwrap();
    let second = cluster.shell("rdb restore second --config cluster/node-1.toml");
    second.fails(1, "on one node only");
    cluster.node(1).start();
    until_blocking("the end of the restore", WAIT_MAX, || {
        if first.is_running() { Err("it is running".to_owned()) } else { Ok(()) }
    });
    cluster.node(0).start_ready(WAIT_MAX).await;
    assert_eq!(cluster.shell("rdbctl export").ok(), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn if_needed_resumes_its_backup_and_never_restores_into_an_existing_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let to = folder.path().to_str().unwrap();
    let options = Options::default().nodes(3).set("backup.to", to).set("backup.every", "5s");
    let mut cluster = Cluster::start_with(options).await;
    cluster.shell("rdbctl put users alice first").ok();
    let older = wait_for_backup(&cluster, to, |backup| backup["rows"] == 1).await;
    cluster.shell("rdbctl put users bob second").ok();
    wait_for_backup(&cluster, to, |backup| backup["rows"] == 2).await;
    cluster.kill_all();
    cluster.nodes.iter().for_each(Node::wipe);
    let restore = |node: usize, source: &str| {
        let config = format!("--config cluster/node-{node}.toml");
        cluster.shell(&format!("rdb restore --if-needed {source} {config}"))
    };

    // Without free space on the other nodes, the restore begins but cannot finish.
    let full_disk = ["env".to_owned(), "RDB_STORAGE_DISK_RESERVE=1000000GiB".to_owned()];
    for node in [1, 2] {
        restore(node, "missing").ok();
        cluster.node(node).start_through(&full_disk);
    }
    restore(0, "missing").fails(2, "missing");
    let flags = "--config cluster/node-0.toml --cluster-initial-members rdb_replica_1";
    cluster.shell(&format!("rdb restore {to} {flags}")).fails(2, "cluster.initial_members");
    let at = time_text(older["backup"]["taken_ms"].as_u64().unwrap());
    let mut interrupted = shell::program(cluster.root(), "rdb");
    interrupted.args(["restore", "--if-needed", to, "--at", &at, "--config=cluster/node-0.toml"]);
    let interrupted = Process::start(&mut interrupted).unwrap();
    for node in &cluster.nodes {
        node.wait_reason(&["is being restored"], WAIT_MAX).await;
    }
    drop(interrupted);
    for node in &cluster.nodes[1..] {
        node.kill();
        node.start();
    }
    fs::create_dir(cluster.root().join("empty")).unwrap();
    restore(0, "empty").fails(2, "whose restore has begun");
    restore(0, to).ok();
    cluster.node(0).start_ready(WAIT_MAX).await;
    assert_eq!(cluster.shell("rdbctl count users").ok().trim(), "1");

    cluster.shell("rdbctl put users alice later").ok();
    cluster.node(0).terminate();
    restore(0, "missing").ok();
    cluster.node(0).wipe();
    restore(0, "missing").ok();
    cluster.node(0).start_ready(WAIT_MAX).await;
    assert_eq!(cluster.shell("rdbctl get users alice").ok().trim(), "later");
}
