//! Tests nodes that run like the pods of a StatefulSet: with one certificate, stale addresses and
//! reused volumes.

use std::fs;
use std::time::Duration;

use api::cluster::AdminOp;
use tests::ca::{Leaf, TestCa};
use tests::deadline::until;
use tests::workload::Workload;
use tests::{Cluster, Node, Options};

const READY_MAX: Duration = Duration::from_secs(60);

/// No node listens on this IP, so a seed with it is like a DNS record that stays stale.
const STALE_IP: &str = "127.0.0.2";

/// Sets a flag for the node's next start.
fn set_flag(node: &mut Node, flag: &str, value: &str) {
    match node.command.iter().position(|word| word == flag) {
        Some(index) => value.clone_into(&mut node.command[index + 1]),
        None => node.command.extend([flag.to_owned(), value.to_owned()]),
    }
}

/// Gives all nodes the same seeds, in which only the first `current` addresses work.
fn set_addresses(cluster: &mut Cluster, current: usize) {
    let seeds = cluster.nodes.iter().map(|node| {
        let host = if node.index < current { "localhost" } else { STALE_IP };
        let (_, port) = node.peer.rsplit_once(':').unwrap();
        format!("{}={host}:{port}", node.name)
    });
    let seeds = Vec::from_iter(seeds).join(",");
    for node in &mut cluster.nodes {
        set_flag(node, "--peer-seeds", &seeds);
    }
}

/// Returns four empty nodes that are not started, of which three are initial members.
async fn four_pods() -> Cluster {
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1).replicas(5)).await;
    cluster.kill_all();
    cluster.keep_no_records();
    cluster.node(0).wipe();
    cluster.set_seeds(0, &[0]);
    for _ in 1..4 {
        cluster.prepare_node(0);
    }
    let shared = TestCa::of(&cluster).issue("tls", &Leaf { name: None, ..Leaf::node(STALE_IP) });
    for node in &mut cluster.nodes {
        set_flag(node, "--peer-cert", shared.cert.to_str().unwrap());
        set_flag(node, "--peer-key", shared.key.to_str().unwrap());
        set_flag(node, "--cluster-initial-members", "rdb_replica_0,rdb_replica_1,rdb_replica_2");
        set_flag(node, "--cluster-founding-delay", "0ms");
        for flag in ["--peer-shared-cert", "--node-rejoin"] {
            node.command.push(format!("{flag}=true"));
        }
    }
    set_addresses(&mut cluster, 4);
    cluster
}

async fn start_ready(nodes: &[Node]) {
    nodes.iter().for_each(Node::start);
    for node in nodes {
        node.wait_ready(READY_MAX).await;
    }
}

/// Waits until the node has saved the IP addresses of the three others.
async fn wait_saved(node: &Node) {
    until("three saved addresses", READY_MAX, async || {
        let text = fs::read_to_string(node.data.join("addresses")).unwrap_or_default();
        if text.matches("127.0.0.1").count() == 3 { Ok(()) } else { Err(text) }
    })
    .await;
}

async fn wait_logged(node: &Node, words: &str) {
    until(words, READY_MAX, async || {
        let log = node.log();
        if log.contains(words) { Ok(()) } else { Err(log) }
    })
    .await;
}

/// Returns the deleted files of the data directory that the node still has open.
fn open_deleted_files(node: &Node) -> Vec<String> {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.pid().unwrap())).unwrap();
    let paths = descriptors.flatten().flat_map(|entry| fs::read_link(entry.path()));
    let paths = paths.filter(|path| path.starts_with(&node.data));
    paths
        .map(|path| path.display().to_string())
        .filter(|path| path.ends_with("(deleted)"))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_bootstrap_join_and_restart_although_their_addresses_are_stale() {
    let mut cluster = four_pods().await;
    set_addresses(&mut cluster, 1);
    start_ready(&cluster.nodes).await;
    let load = Workload::without_failures(&cluster.library(), "rows");
    load.wait_acknowledged(20, READY_MAX).await;
    let write_log = load.finish().await;

    let wiped = cluster.node(3);
    wiped.kill();
    wiped.wipe();
    wiped.start_ready(READY_MAX).await;
    cluster.wait_idle().await;
    for node in &cluster.nodes {
        wait_saved(node).await;
    }

    // Without the first node, no listed address works, and only the saved ones remain.
    cluster.kill_all();
    start_ready(&cluster.nodes[1..]).await;
    write_log.verify(&cluster.clients_but(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_initial_members_do_not_bootstrap_while_another_pod_is_down_or_has_data() {
    let mut cluster = four_pods().await;
    start_ready(&cluster.nodes).await;
    let cluster_id = cluster.node(3).client.status().await.unwrap().cluster_id;
    cluster.kill_all();
    let (survivor, wiped) = cluster.nodes.split_last().unwrap();
    wiped.iter().for_each(Node::wipe);
    wiped.iter().for_each(Node::start);
    wiped[0].wait_reason(&["no response yet from rdb_replica_3"], READY_MAX).await;
    survivor.start();
    for node in wiped {
        node.wait_reason(&["waiting to join", &cluster_id], READY_MAX).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_pod_keeps_its_data_until_the_cluster_has_a_majority_and_then_rejoins() {
    let cluster = four_pods().await;
    start_ready(&cluster.nodes).await;
    let load = Workload::without_failures(&cluster.library(), "rows");
    load.wait_acknowledged(20, READY_MAX).await;
    let write_log = load.finish().await;
    let pod = cluster.node(3);
    pod.kill();
    cluster.run_admin_op(AdminOp::Remove(pod.name.clone())).await;
    cluster.wait_idle().await;

    cluster.nodes[1..3].iter().for_each(Node::kill);
    pod.start();
    let pid = pod.started();
    wait_logged(pod, "keeping this node's data").await;
    pod.wait_reason(&["was removed", "majority of every group"], READY_MAX).await;
    assert!(pod.state(1).join("data.mdb").exists());

    start_ready(&cluster.nodes[1..3]).await;
    pod.wait_ready(READY_MAX).await;
    assert_eq!(pod.wait_id(READY_MAX).await, 5);

    // This time it is removed while it runs, with its files open.
    cluster.run_admin_op(AdminOp::Drain(pod.name.clone())).await;
    cluster.run_admin_op(AdminOp::Remove(pod.name.clone())).await;
    cluster.wait_overview("a new id", |it| it.nodes.iter().any(|node| node.node_id == 6)).await;
    pod.wait_ready(READY_MAX).await;
    assert_eq!(pod.pid(), pid);
    assert_eq!(open_deleted_files(pod), [""; 0]);
    assert!(!pod.data.join("rejoin").exists());
    write_log.verify(&cluster.clients()).await;
}
