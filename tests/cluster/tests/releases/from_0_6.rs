//! Tests upgrades from release 0.6.0, and the way back to it.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::cluster::AdminOp;
use api::collection::Layout;
use api::limits::KEY_BYTES_MAX;
use api::version::{MINIMUM, PREVIOUS_RELEASE, latest};
use serde_json::Value;
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::released::{self, V0_6};
use tests::replicas::compare;
use tests::workload::{Size, Workload};
use tests::{Cluster, Command, NODES, Node, Options, Protocol, binary};

use super::{
    AS_OPERATOR, PROGRESS_MAX, READY_MAX, SIZE, cluster_of, has_voters, several_of_everything,
    start_with,
};
use crate::auth::grant;
use crate::backup::coordination::ok;

const WAIT_MAX: Duration = Duration::from_secs(120);
const QUOTA_BYTES: u64 = 1 << 30;
/// A value of this size is stored as a blob.
const BLOB: &[u8] = &[7; 8192];

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_keeps_all_writes() {
    let mut cluster = cluster_of(V0_6, NODES).await;
    several_of_everything(cluster.node(0), 90).await;
    let proxy = Proxy::for_cluster(&cluster).await;
    // Compared while one node still runs the release, and when all run this build.
    for (part, upgraded) in [("most", 0..4), ("all", 4..5)] {
        let load = Workload::start(cluster.clients(), part, SIZE);
        let clients = [Protocol::Http1, Protocol::Http2].map(|protocol| proxy.client(protocol));
        let size = Size { writers: 1, readers: 1, ..SIZE };
        let proxied = Workload::start(clients.into(), &format!("proxied-{part}"), size);
        for index in upgraded {
            load.wait_acknowledged(100, PROGRESS_MAX).await;
            upgrade(&mut cluster, index).await;
            // Whichever build leads, the other follows.
            tokio::join!(
                several_of_everything(cluster.node(index), 10 + index),
                several_of_everything(cluster.node(4), 20 + index),
            );
        }
        match part {
            "most" => use_the_old_features(&cluster).await,
            _ => {
                has_voters(&cluster, NODES).await;
                cluster.rdbctl_eventually("cluster finish-upgrade").await;
                assert_eq!(cluster.overview().await.level, api::version::LATEST);
                several_of_everything(cluster.node(0), 91).await;
            }
        }
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        let (write_log, proxied) = (load.finish().await, proxied.finish().await);
        assert!(
            proxied.single_puts().1.is_empty(),
            "through the proxy: {}",
            proxied.last_failure()
        );
        proxied.verify(&cluster.clients()).await;
        write_log.verify(&cluster.clients()).await;
        quoted_keys_run_once(&cluster, "new-first", 0).await;
        quoted_keys_run_once(&cluster, "old-first", 4).await;
        compare(&cluster).await;
    }

    assert_data_of_the_old_features(&cluster.library()).await;
}

/// Restarts the node with this build, after the others have taken snapshots beyond its log.
async fn upgrade(cluster: &mut Cluster, index: usize) {
    cluster.node(index).terminate();
    several_of_everything(cluster.beside(cluster.node(index)), index).await;
    start_with(&mut cluster.nodes[index..=index], &binary::path());
    cluster.node(index).wait_ready(READY_MAX).await;
}

/// Sends one write to every node, with an idempotency key in quotes.
async fn quoted_keys_run_once(cluster: &Cluster, key: &str, first: usize) {
    let append = Command::append("quoted", key, "x").id(format!("\"{key}\""));
    for node in cluster.nodes.iter().cycle().skip(first).take(cluster.nodes.len()) {
        assert_eq!(node.client.ok(&append).await.triple().value, "x", "at {}", node.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_goes_forward_back_and_forward_again_under_load() {
    let old = released::binary(V0_6).await;
    let old_rdbctl = released::rdbctl(V0_6).await;
    let destination = tempfile::tempdir().unwrap();
    let options = Options::default()
        .nodes(NODES)
        .small_snapshots()
        .set("limits.request_timeout", "10s")
        .set("backup.to", destination.path().to_str().unwrap())
        .set("backup.every", "15s");
    let mut cluster = Cluster::start_with(options.binary(&old)).await;
    let load = Workload::start(cluster.clients(), "load", SIZE);

    roll(&mut cluster, &binary::path(), &load, 0).await;
    assert_releases(&cluster, env!("CARGO_PKG_VERSION")).await;
    use_the_old_features(&cluster).await;
    shrink_a_state(&cluster).await;
    repair_a_state(cluster.node(1)).await;
    move_a_shard(&cluster).await;
    cluster.rdbctl_eventually("snapshot").await;
    cluster.rdbctl_eventually(&format!("{AS_OPERATOR} backup manual.backup")).await;
    let scheduled = copy_next_scheduled_backup(&cluster, destination.path()).await;
    assert_eq!(cluster.overview().await.level, MINIMUM);

    let log_lengths: Vec<_> = cluster.nodes.iter().map(|node| node.log().len()).collect();
    roll(&mut cluster, &old, &load, 1).await;
    assert_releases(&cluster, PREVIOUS_RELEASE).await;
    assert_data_of_the_old_features(&cluster.library()).await;
    // The old release prunes by the policy files that this build wrote.
    copy_next_scheduled_backup(&cluster, destination.path()).await;
    for (node, length) in cluster.nodes.iter().zip(log_lengths) {
        // A repair would hide a file that the old release cannot read.
        assert!(!node.log()[length..].contains("damage"), "{}", &node.log()[length..]);
        cluster.shell(&format!("{} inspect {} verify", old.display(), node.data.display())).ok();
    }
    cluster.shell(&format!("{} wait --for 2m", old_rdbctl.display())).ok();

    roll(&mut cluster, &binary::path(), &load, 2).await;
    assert_releases(&cluster, env!("CARGO_PKG_VERSION")).await;
    cluster.rdbctl_eventually("cluster finish-upgrade").await;
    cluster.wait_overview("the latest version", |overview| overview.level == latest()).await;
    load.wait_acknowledged(50, PROGRESS_MAX).await;
    load.finish().await.verify(&cluster.clients()).await;
    assert_data_of_the_old_features(&cluster.library()).await;
    compare(&cluster).await;

    // A second cluster could wait for this one's slot forever.
    let manual = destination.path().join("manual");
    fs::copy(cluster.root().join("manual.backup"), &manual).unwrap();
    drop(cluster);
    for file in [manual, scheduled] {
        let options = Options::default().nodes(1).binary(&old).restored(&file, &[]);
        assert_data_of_the_old_features(&Cluster::start_with(options).await.library()).await;
    }
}

/// The history then has changes of both releases, and the move copies both kinds.
#[tokio::test(flavor = "multi_thread")]
async fn a_collection_keeps_its_past_when_it_moves_while_the_upgrade_is_finished() {
    let mut cluster = cluster_of(V0_6, 3).await;
    cluster.rdbctl_eventually("collections create jobs --ordered").await;
    let client = cluster.library();
    let jobs = client.kv("jobs");
    let mut versions = Vec::new();
    let mut count = async || {
        let value = versions.len().to_string();
        versions.push(jobs.put("counter", value).await.unwrap().version);
    };

    // These rows make the move outlast the end of the upgrade.
    for key in 0..40 {
        jobs.put(format!("large-{key}"), vec![b'v'; 1_000_000]).await.unwrap();
        count().await;
    }
    for index in 0..cluster.nodes.len() {
        cluster.node(index).terminate();
        start_with(&mut cluster.nodes[index..=index], &binary::path());
        cluster.node(index).wait_ready(READY_MAX).await;
    }
    cluster.wait_led().await;

    let is_done = Cell::new(false);
    let changes = async {
        tokio::join!(move_a_shard(&cluster), cluster.rdbctl_eventually("cluster finish-upgrade"));
        is_done.set(true);
    };
    let writes = async {
        while !is_done.get() {
            count().await;
        }
    };
    tokio::join!(changes, writes);
    for _ in 0..40 {
        count().await;
    }

    for (number, version) in versions.iter().enumerate() {
        let row = jobs.get("counter").revision(*version).await.unwrap().unwrap();
        assert_eq!(row.value, number.to_string());
    }
    compare(&cluster).await;
}

/// Restarts the nodes one by one with `program`. The node at index `killed` gets no clean stop.
async fn roll(cluster: &mut Cluster, program: &Path, load: &Workload, killed: usize) {
    for index in 0..cluster.nodes.len() {
        load.wait_acknowledged(50, PROGRESS_MAX).await;
        if index == killed {
            cluster.node(index).kill();
        } else {
            cluster.node(index).terminate();
        }
        load.wait_acknowledged(50, PROGRESS_MAX).await;

        cluster.nodes[index].command[0] = program.display().to_string();
        cluster.node(index).start_ready(WAIT_MAX).await;
        cluster.wait_led().await;
    }
    several_of_everything(cluster.node(killed), killed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_star_stays_literal_and_patterns_and_authors_wait_for_the_end_of_the_upgrade() {
    let mut cluster = cluster_of(V0_6, 3).await;
    let operator = cluster.operator();
    let admin = operator.enable_auth(false, None).await.unwrap().token;
    grant(&operator, "old", "t-*", "", &["write"]).await;
    let old = operator.create_token("old", None, None).await.unwrap().token;

    upgrade(&mut cluster, 0).await;
    let rdbctl = |cluster: &Cluster, token: &str, line: &str| {
        let base = cluster.node(0).client.base();
        cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl -e {base} --timeout 60s {line}"))
    };
    let pattern = "auth role put new --on 't-*' --allow write";
    assert_ne!(rdbctl(&cluster, &admin, pattern).code, Some(0));
    rdbctl(&cluster, &admin, "collections create c --ordered").ok();
    rdbctl(&cluster, &admin, "put c k before").ok();
    let file = r#"apply - <<'END'
[collections.new]
layout = "ordered"
[roles.new]
rules = [{ collection = "t-*", allow = ["read"] }]
END"#;
    rdbctl(&cluster, &admin, file).fails(6, "finish-upgrade");
    assert!(!rdbctl(&cluster, &admin, "collections list").ok().contains("new"));

    for index in [1, 2] {
        upgrade(&mut cluster, index).await;
    }
    cluster.rdbctl_eventually("cluster finish-upgrade").await;
    rdbctl(&cluster, &admin, pattern).ok();
    rdbctl(&cluster, &admin, "put c k after").ok();
    let authors = rdbctl(&cluster, &admin, "history c k --exact -o plain | cut -f3").ok();
    assert_eq!(authors, "token:admin\n-\n");

    rdbctl(&cluster, &admin, "apply --print > access.toml").ok();
    // The command that revoked the rule in 0.6.0 still does.
    rdbctl(&cluster, &admin, "auth role put old --on 't-*' --allow none").ok();
    rdbctl(&cluster, &old, "put 't-*' k v").fails(7, "role old lacks");
    rdbctl(&cluster, &admin, "apply access.toml").ok();
    let backup = tempfile::tempdir().unwrap();
    let backup = backup.path().join("b.backup");
    rdbctl(&cluster, &admin, &format!("backup {}", backup.display())).ok();
    drop(cluster);

    let restored = Cluster::start_with(Options::default().nodes(1).restored(&backup, &[])).await;
    rdbctl(&restored, &old, "put 't-*' k v").ok();
    rdbctl(&restored, &old, "put t-1 k v").fails(7, "lacks `write`");
    assert!(rdbctl(&restored, &admin, "auth audit").ok().contains(r#""action":"restore""#));
}

async fn assert_releases(cluster: &Cluster, expected: &str) {
    for node in &cluster.nodes {
        let status = node.client.page("/v1/status").await.unwrap().json();
        assert_eq!(status["release"], expected, "{}", node.name);
    }
}

async fn use_the_old_features(cluster: &Cluster) {
    let long_key = format!("/v1/kv/kept-90/{}", "k".repeat(KEY_BYTES_MAX));
    for (method, path, body) in [
        ("PUT", "/v1/kv/kept-90/ttl?ttl_ms=3600000", "v"),
        ("PUT", &long_key, "v"),
        ("PATCH", "/v1/collections/kept-90", r#"{"history": {}}"#),
        ("PUT", "/v1/collections/jobs", r#"{"layout": "ordered"}"#),
        ("POST", "/v1/txn/jobs", r#"{"then": [{"put": {"key": "k", "value": "v"}}]}"#),
        ("POST", "/v1/txn/jobs", r#"{"compare": [{"key": "n", "number": 0}]}"#),
        ("POST", "/v1/txn/jobs", r#"{"then": [{"push": {"key": "n", "values": ["v"]}}]}"#),
        ("POST", "/v1/leases/jobs?ttl_ms=3600000", ""),
        ("POST", "/v1/locks/jobs/lock?ttl_ms=3600000", ""),
    ] {
        ok(cluster, method, path, body).await;
    }

    let client = cluster.library();
    client.set_quota("jobs", Some(QUOTA_BYTES)).await.unwrap();
    client.kv("jobs").put("blob", BLOB).await.unwrap();
    // The harness sends no credentials, so anonymous clients keep their access.
    cluster.operator().enable_auth(false, None).await.unwrap();
}

async fn assert_data_of_the_old_features(client: &client::Client) {
    assert_eq!(client.collection("jobs").await.unwrap().quota.unwrap().max_bytes, QUOTA_BYTES);
    assert_eq!(client.kv("jobs").get("blob").await.unwrap().unwrap().value, BLOB);
    assert!(client.kv("kept-90").get("ttl").await.unwrap().is_some());
    assert!(client.holder("jobs", "lock").await.unwrap().is_some());
}

/// Fills one group's state and frees it again, until some node has shrunk that file.
async fn shrink_a_state(cluster: &Cluster) {
    let shrinks = || -> usize {
        cluster.nodes.iter().map(|node| node.log().matches("shrank the state").count()).sum()
    };
    let shrinks_before = shrinks();

    let client = cluster.library();
    cluster.rdbctl_eventually("collections create large --ordered").await;
    for key in 0..30 {
        client.kv("large").put(key.to_string(), vec![b'v'; 1_000_000]).await.unwrap();
    }
    // Rows reach the file only with a checkpoint.
    cluster.rdbctl_eventually("snapshot").await;
    client.drop_collection("large").await.unwrap();

    until("a shrink", WAIT_MAX, async || {
        (shrinks() > shrinks_before).then_some(()).ok_or("no node has shrunk a state".to_owned())
    })
    .await;
}

async fn repair_a_state(node: &Node) {
    node.terminate();
    fs::write(node.state(1).join("data.mdb"), vec![0xAB; 16 << 10]).unwrap();
    node.start_ready(WAIT_MAX).await;

    until("a repair", WAIT_MAX, async || {
        let log = node.log();
        log.contains("repaired damage to the state").then_some(()).ok_or(log)
    })
    .await;
    node.wait_ready(READY_MAX).await;
}

/// Moves the shard of the ordered collection at least once, wherever it is now.
async fn move_a_shard(cluster: &Cluster) {
    let shards = Layout::Ordered.shards("jobs");
    for to in [1, 2] {
        cluster.run_admin_op(AdminOp::Pin { shards, to }).await;
    }
}

/// Waits for a scheduled backup of the current data, and returns a copy that is not pruned.
async fn copy_next_scheduled_backup(cluster: &Cluster, destination: &Path) -> PathBuf {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    let name = until("a scheduled backup", WAIT_MAX, async || {
        let response = cluster.node(0).client.page("/v1/backups").await.map_err(|none| none.why)?;
        let backups: Value = response.json();
        let newest = backups["nodes"].as_array().into_iter().flatten().find_map(|node| {
            let taken = Duration::from_millis(node["last"]["taken_ms"].as_u64()?);
            (taken > now).then(|| node["last"]["name"].as_str())?
        });
        newest.map(str::to_owned).ok_or_else(|| backups.to_string())
    })
    .await;

    let copy = destination.join(format!("copy-{}", now.as_millis()));
    fs::copy(destination.join(&cluster.cluster_id).join(name), &copy).unwrap();
    copy
}
