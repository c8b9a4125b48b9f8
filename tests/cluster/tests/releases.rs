//! Releases: does this build serve beside an earlier one, and open what that one stored?

use std::time::Duration;

use serde_json::Value;
use tests::proxy::Proxy;
use tests::released::{self, OLDEST};
use tests::replicas;
use tests::workload::{Size, Workload};
use tests::{Cluster, Command, Node, Options, Protocol, binary};

const READY_MAX: Duration = Duration::from_secs(30);
const PROGRESS_MAX: Duration = Duration::from_secs(30);
const EQUAL_MAX: Duration = Duration::from_secs(30);
const SIZE: Size = Size { writers: 8, soloists: 4, readers: 2, keys: 100 };

/// From now on the node runs this build. It comes back behind the others' snapshots.
async fn upgrade(cluster: &Cluster, index: usize) {
    let node = cluster.node(index);
    node.terminate();
    several_of_everything(cluster.node((index + 1) % cluster.nodes.len()), index).await;
    node.start_ready(READY_MAX).await;
}

/// Every kind of entry there is, from the node that is asked.
async fn several_of_everything(node: &Node, turn: usize) {
    let (ask, kept, gone) = (&node.client, format!("kept-{turn}"), format!("gone-{turn}"));
    for collection in [&kept, &gone] {
        ask.ok(&Command::create_collection(collection)).await;
        for n in 0..20 {
            let key = format!("k{n}");
            let put = Command::put_key(collection, &key, &format!("v{}", n % 7));
            ask.ok(&put.id(format!("{collection}-{key}"))).await;
            ask.ok(&Command::append(collection, &key, &"+".repeat(n * n + 1))).await;
        }
        ask.ok(&Command::put(collection, &"long ".repeat(20_000))).await;
        ask.ok(&Command::delete_key(collection, "k3")).await;
        let answer = ask.ok(&Command::put_key(collection, "k4", "one")).await;
        let version = answer.version().expect("a write has a version");
        ask.ok(&Command::cas(collection, "k4", "two", version)).await;
        // The first search has every group make an index.
        tests::deadline::until("a search", READY_MAX, async || {
            let found = ask.ask(&Command::find(collection, "two")).await;
            if found.status == 200 { Ok(()) } else { Err(found.text()) }
        })
        .await;
    }
    ask.ok(&Command::drop_collection(&gone)).await;
}

/// A key in quotes, which the releases read differently, is retried at every node.
async fn quoted_keys_run_once(cluster: &Cluster, key: &str, first: usize) {
    let append = Command::append("quoted", key, "x").id(format!("\"{key}\""));
    for node in cluster.nodes.iter().cycle().skip(first).take(cluster.nodes.len()) {
        assert_eq!(node.client.ok(&append).await.triple().value, "x", "at {}", node.name);
    }
}

/// Replicas of all nodes are equal at equal index, whichever build applied the entries.
async fn compare(cluster: &Cluster) {
    tests::deadline::until("replicas at one index", EQUAL_MAX, async || {
        let mut all = Vec::new();
        for node in &cluster.nodes {
            let found = replicas::inspect(&node.data)?;
            all.push(found.ok_or_else(|| format!("{} goes on", node.name))?);
        }
        let indexes = |of: &std::collections::BTreeMap<u64, replicas::Replica>| {
            of.values().map(|replica| replica.applied).collect::<Vec<_>>()
        };
        if all.iter().any(|one| indexes(one) != indexes(&all[0])) {
            return Err(format!("not at one index: {all:?}"));
        }
        assert!(all.iter().all(|one| *one == all[0]), "replicas differ: {all:#?}");
        assert_eq!(all[0].len(), cluster.groups().len());
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_the_oldest_release_and_of_this_one_serve_as_one_cluster() {
    let old = released::binary(OLDEST).await;
    let options = Options::default().small_snapshots().binary(&old);
    let mut cluster = Cluster::start_with(options).await;
    several_of_everything(cluster.node(0), 90).await;
    let proxy = Proxy::before(&cluster).await;
    let new = binary::path().to_string_lossy().into_owned();
    for node in &mut cluster.nodes {
        new.clone_into(&mut node.command[0]);
    }
    // Compared while three nodes run this build and two the other, and when all run this one.
    for (part, upgraded) in [("most", 0..3), ("all", 3..5)] {
        let load = Workload::start(cluster.clients(), part, SIZE);
        let clients = [Protocol::Http1, Protocol::Http2].map(|protocol| proxy.client(protocol));
        let size = Size { writers: 1, readers: 1, ..SIZE };
        let proxied = Workload::start(clients.into(), &format!("proxied-{part}"), size);
        for index in upgraded {
            load.wait_acknowledged(100, PROGRESS_MAX).await;
            upgrade(&cluster, index).await;
            // Whichever build leads, the other follows.
            several_of_everything(cluster.node(index), 10 + index).await;
            several_of_everything(cluster.node(4), 20 + index).await;
        }
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        let (ledger, proxied) = (load.finish().await, proxied.finish().await);
        assert!(proxied.solos().1.is_empty(), "through the proxy: {}", proxied.last_failure());
        proxied.judge(&cluster.clients()).await;
        ledger.judge(&cluster.clients()).await;
        quoted_keys_run_once(&cluster, "new-first", 0).await;
        quoted_keys_run_once(&cluster, "old-first", 4).await;
        cluster.wait_caught_up(READY_MAX).await;
        compare(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_oldest_release_stored_opens_whole_and_its_requests_do_not_run_again() {
    let old = released::binary(OLDEST).await;
    let options = Options::default().small_snapshots().binary(&old);
    let mut cluster = Cluster::start_with(options).await;
    several_of_everything(cluster.node(2), 1).await;
    let once = Command::append("kept-1", "once", "x").id("the-only-time");
    cluster.node(1).client.ok(&once).await;
    quoted_keys_run_once(&cluster, "before", 0).await;
    let all = Command::range("kept-1", "").with("limit", 1000);
    let before: Value = cluster.node(0).client.ok(&all).await.json();
    // Half of the nodes are stopped in order, and half are not.
    cluster.node(0).terminate();
    cluster.node(1).terminate();
    cluster.kill_all();
    cluster.use_binary(&binary::path());
    cluster.resume(&[]).await;
    assert_eq!(cluster.node(3).client.ok(&all).await.json(), before);
    let again = cluster.node(4).client.ok(&once).await;
    assert!(again.is_replay(), "{again:?}");
    assert_eq!(again.triple().value, "x");
    quoted_keys_run_once(&cluster, "before", 0).await;
    quoted_keys_run_once(&cluster, "after", 0).await;
    let bare = Command::append("quoted", "after", "x").id("after");
    assert!(cluster.node(0).client.ok(&bare).await.is_replay());
    cluster.wait_caught_up(READY_MAX).await;
    compare(&cluster).await;
}
