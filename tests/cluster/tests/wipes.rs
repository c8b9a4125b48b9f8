//! Tests that a node that lost its data directory rejoins, and never bootstraps a second cluster.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use api::cluster::{Removed, WarningCode};
use tests::bulk::Bulk;
use tests::deadline::until;
use tests::node::copy_directory;
use tests::workload::Workload;
use tests::{Cluster, Command, Effect, NODES, Node, Options, replicas};

const READY_MAX: Duration = Duration::from_secs(40);
/// Longer than an empty node waits for a hello before it bootstraps a cluster.
const WATCHED: Duration = Duration::from_secs(4);
/// Enough for small snapshots, so that the log's beginning is gone.
const BULK: Bulk = Bulk { rows: 1000, value_bytes: 400, writers: 32 };

/// Asserts that the nodes stay without a cluster for a while, and reject a write.
async fn assert_no_bootstrap(wiped: &[Node]) {
    let start = Instant::now();
    while start.elapsed() < WATCHED {
        for node in wiped {
            let status = until("a status", READY_MAX, || node.status()).await;
            assert_eq!((status.node_id, &*status.cluster_id), (0, ""), "{status:?}");
            assert!(!status.ready && status.groups.is_empty(), "{status:?}");
        }
        tokio::time::sleep(WATCHED / 10).await;
    }
    let rejected = wiped[0].client.response_to(&Command::put("rows", "new")).await;
    assert_eq!((rejected.status, rejected.effect()), (503, Effect::None), "{}", rejected.text());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_leader_gets_a_new_id_and_replaces_its_old_one_in_every_group() {
    let cluster = Cluster::start_with(Options::default().small_snapshots()).await;
    BULK.load(&cluster.clients()).await;
    let load = Workload::without_failures(&cluster.library(), "wiped");
    load.wait_acknowledged(50, READY_MAX).await;
    let (wiped, before) = (cluster.leader(1).await, cluster.overview().await);
    wiped.kill();
    let old = cluster.root().join("old");
    copy_directory(&wiped.data, &old).unwrap();
    wiped.wipe();
    wiped.start();
    let id = wiped.wait_id(READY_MAX).await;
    assert!(before.nodes.iter().all(|node| node.node_id < id), "{id} after {before:?}");

    let ended = [Removed { name: wiped.name.clone(), node_id: wiped.node_id }];
    cluster.wait_overview("the end of the old id", |overview| overview.removed == ended).await;
    let after = cluster.wait_idle().await;
    assert_eq!(after.nodes.len(), NODES);
    for node in &before.nodes {
        assert_eq!(after.node(&node.name).unwrap().replicas, node.replicas, "{}", node.name);
    }
    assert_eq!(wiped.client.status().await.unwrap().cluster_id, cluster.cluster_id);
    load.wait_acknowledged(50, READY_MAX).await;
    load.finish().await.verify(&cluster.clients()).await;
    replicas::compare(&cluster).await;

    wiped.kill();
    wiped.wipe();
    copy_directory(&old, &wiped.data).unwrap();
    let ended = wiped.run_to_end(&[], READY_MAX).await;
    assert_eq!(ended.code, Some(23), "the old id is back: {}", ended.output);
}

/// The old process may only be restarting, because nothing else has taken its address.
#[tokio::test(flavor = "multi_thread")]
async fn same_name_at_another_address_joins_only_after_the_full_timeout() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).replicas(3)).await;
    let namesake = cluster.prepare_node(0);
    cluster.nodes[namesake].name = cluster.node(2).name.clone();
    cluster.set_seeds(namesake, &[namesake, 0]);
    let (old, namesake) = (cluster.node(2), cluster.node(namesake));

    // The last hello was sent up to a second earlier, and more on a busy machine.
    let killed_at = Instant::now();
    old.kill();
    namesake.start();
    assert_ne!(namesake.wait_id(READY_MAX).await, old.node_id);
    assert!(killed_at.elapsed() > Duration::from_secs(5), "{:?}", killed_at.elapsed());
}

/// Two nodes and the wiped one would be a quorum, if it voted.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_never_votes() {
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    cluster.node(0).client.ok(&Command::put_key("votes", "k", "before")).await;
    cluster.nodes[2..].iter().for_each(Node::kill);
    let wiped = cluster.node(2);
    wiped.wipe();
    wiped.start();
    wiped.wait_reason(&[&cluster.cluster_id], READY_MAX).await;
    for _ in 0..2 {
        for node in &cluster.nodes[..2] {
            let response = node.client.response_to(&Command::put_key("votes", "k", "after")).await;
            assert!(
                matches!(response.status, 503 | 504),
                "{}: {}",
                response.status,
                response.text()
            );
        }
    }
    cluster.node(3).start_ready(READY_MAX).await;
    assert_ne!(wiped.wait_id(READY_MAX).await, wiped.node_id);
    cluster.library().kv("votes").put("k", "again").await.unwrap();
}

/// The nodes first use their own seeds, then seeds that name only each other.
#[tokio::test(flavor = "multi_thread")]
async fn three_wiped_nodes_of_five_do_not_bootstrap_and_heal_when_one_is_restored() {
    let mut cluster = Cluster::start_with(Options::default().replicas(5)).await;
    let load = Workload::without_failures(&cluster.library(), "rows");
    load.wait_acknowledged(100, READY_MAX).await;
    let write_log = load.finish().await;
    cluster.kill_all();
    let kept = cluster.root().join("kept");
    copy_directory(&cluster.node(0).data, &kept).unwrap();
    cluster.keep_no_records();
    cluster.nodes[..3].iter().for_each(Node::wipe);
    cluster.nodes.iter().for_each(Node::start);
    assert_no_bootstrap(&cluster.nodes[..3]).await;
    cluster.wait_warning(WarningCode::NoMajority, "").await;

    for index in 0..3 {
        cluster.node(index).kill();
        cluster.node(index).wipe();
        cluster.set_seeds(index, &[0, 1, 2]);
    }
    let wiped = &cluster.nodes[..3];
    wiped.iter().for_each(Node::start);
    assert_no_bootstrap(wiped).await;
    for node in wiped {
        node.wait_reason(&[&cluster.cluster_id], READY_MAX).await;
    }

    wiped[0].kill();
    wiped[0].wipe();
    fs::rename(&kept, &wiped[0].data).unwrap();
    wiped[0].start_ready(READY_MAX).await;
    cluster.wait_overview("the end of two ids", |overview| overview.removed.len() == 2).await;
    cluster.wait_idle().await;
    for gid in cluster.groups() {
        assert_eq!(cluster.voters(gid).await.len(), 5, "group {gid}");
    }
    write_log.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn four_wiped_nodes_do_not_bootstrap_while_the_fifth_is_away_or_back() {
    let mut cluster = Cluster::start().await;
    cluster.kill_all();
    cluster.keep_no_records();
    let (fifth, wiped) = cluster.nodes.split_first().unwrap();
    wiped.iter().for_each(Node::wipe);
    wiped.iter().for_each(Node::start);
    for node in wiped {
        node.wait_reason(&["no response yet from", &fifth.name], READY_MAX).await;
    }
    assert_no_bootstrap(wiped).await;
    fifth.start();
    for node in wiped {
        node.wait_reason(&[&cluster.cluster_id], READY_MAX).await;
    }
    assert_no_bootstrap(wiped).await;
    let status = fifth.client.status().await.unwrap();
    assert_eq!((status.ready, &status.cluster_id), (false, &cluster.cluster_id));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wiped_first_node_of_a_grown_cluster_rejoins_though_it_is_its_only_seed() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    // `rdb dev` would add the others to the seeds in its file.
    cluster.set_seeds(0, &[0]);
    cluster.node(0).kill();
    cluster.node(0).start_ready(READY_MAX).await;
    let growing = Workload::without_failures(&cluster.library(), "growing");
    growing.wait_acknowledged(50, READY_MAX).await;
    for (seed, voters) in [(0, 1), (1, 3)] {
        let added = cluster.add_node(seed);
        cluster.node(added).wait_ready(READY_MAX).await;
        let warnings = cluster.wait_idle().await.warnings;
        assert_eq!(cluster.voters(1).await.len(), voters);
        let warns = warnings.iter().any(|warning| warning.code == WarningCode::SingleVoter);
        assert_eq!(warns, voters == 1, "{warnings:?}");
    }
    let (grown, first) = (growing.finish().await, cluster.node(0));
    cluster.wait_warning(WarningCode::LoneSeeds, &first.name).await;

    let load = Workload::without_failures(&cluster.library(), "healing");
    first.kill();
    first.wipe();
    first.start();
    assert_eq!(first.wait_id(READY_MAX).await, 4);
    assert_eq!(first.client.status().await.unwrap().cluster_id, cluster.cluster_id);
    cluster.wait_idle().await;
    assert_eq!(cluster.voters(1).await.len(), 3);
    load.finish().await.verify(&cluster.clients()).await;
    grown.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_directories_become_a_new_cluster_only_when_all_records_are_deleted() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3)).await;
    let records = cluster.directory().join("records");
    let files = || Vec::from_iter(fs::read_dir(&records).unwrap().map(|it| it.unwrap().path()));
    let is_done = |file: &PathBuf| file.extension().unwrap() == "txt";
    until("the records", READY_MAX, async || {
        (files().into_iter().filter(is_done).count() == 3).then_some(()).ok_or(String::new())
    })
    .await;
    cluster.kill_all();
    cluster.nodes.iter().for_each(Node::wipe);

    // The node that would bootstrap is not the one that remembers.
    let last = cluster.node(2);
    let is_of_last = |file: &PathBuf| file.to_str().unwrap().contains(&last.name);
    let (kept, deleted): (Vec<_>, Vec<_>) = files().into_iter().partition(is_of_last);
    deleted.iter().for_each(|file| fs::remove_file(file).unwrap());
    cluster.nodes.iter().for_each(Node::start);
    for node in &cluster.nodes {
        node.wait_reason(&[&cluster.cluster_id, kept[0].to_str().unwrap()], READY_MAX).await;
    }
    assert_no_bootstrap(&cluster.nodes).await;

    last.kill();
    fs::remove_file(&kept[0]).unwrap();
    last.start_ready(READY_MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_working_directory_does_not_bootstrap_a_cluster() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    cluster.kill_all();
    let config = cluster.directory().join("node-0.toml");
    let run_until = |folder: &str, variables: &str, words: &str| {
        let node = format!("rdb node --config {} --node-data-dir data", config.display());
        cluster.shell(&format!(
            "mkdir {folder} && cd {folder} && {{ {variables} {node} >log 2>&1 & }}; trap 'kill $!; \
             wait' EXIT; until {words}; do sleep 0.1; done"
        ))
    };

    run_until("first", "", "ls ~/.local/state/rdb/records/*.txt").ok();
    run_until("second", "", "grep -q 'this node belonged to.*first/data' log").ok();
    run_until("third", "XDG_STATE_HOME=/dev/null", "grep -q 'absolute path' log").ok();
}
