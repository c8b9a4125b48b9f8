//! Tests that a node does not run on a data directory that is outdated, foreign or in use.

use std::fs;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;
use tests::deadline::until;
use tests::node::copy_directory;
use tests::workload::Workload;
use tests::{Cluster, Command, Options};

const READY_MAX: Duration = Duration::from_secs(60);
const PROGRESS_MAX: Duration = Duration::from_secs(60);
const EXIT_MAX: Duration = Duration::from_secs(60);
/// The exit code for a directory that the node must not run on.
const REFUSED: Option<i32> = Some(22);

/// The old copy lacks an acknowledged write. If it voted, it could form a majority without that
/// write together with two other nodes.
#[tokio::test(flavor = "multi_thread")]
async fn old_copy_of_a_directory_is_rejected_and_the_newest_is_accepted() {
    let cluster = Cluster::start().await;
    let node = cluster.node(2);
    let [old, newest] = ["old", "newest"].map(|name| cluster.root().join(name));
    node.kill();
    copy_directory(&node.data, &old).unwrap();
    node.start();
    let put = Command::put_key("rows", "k", "acknowledged");
    until("the restarted node", READY_MAX, async || {
        let response = node.client.send(&put).await.map_err(|none| none.why)?;
        if response.status == 200 { Ok(()) } else { Err(response.text().to_owned()) }
    })
    .await;
    node.kill();
    fs::rename(&node.data, &newest).unwrap();

    copy_directory(&old, &node.data).unwrap();
    let ended = node.run_to_end(&[], EXIT_MAX).await;
    assert_eq!(ended.code, REFUSED, "{}", ended.output);
    for words in ["old copy", "a newer copy of it with generation 2", "Do not delete"] {
        assert!(ended.output.contains(words), "{words:?} is not in {}", ended.output);
    }

    // A supervisor that restarts it must not get it accepted.
    for _ in 0..3 {
        assert_eq!(node.run_to_end(&[], EXIT_MAX).await.code, REFUSED);
    }

    fs::remove_dir_all(&node.data).unwrap();
    fs::rename(&newest, &node.data).unwrap();
    node.start();
    until("the newest copy", READY_MAX, async || {
        let found = node.client.send(&Command::get_key("rows", "k")).await;
        let response = found.map_err(|none| none.why)?;
        if response.status == 200 { Ok(()) } else { Err(response.text().to_owned()) }
    })
    .await;
}

/// The copy has the newest generation, so only a leader can detect that its log went back.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_running_directory_stops_and_names_the_cause() {
    // Only a leader that has the node's acknowledgements notices, so none may be replaced.
    let options = Options::default().nodes(3).groups(1).replicas(3);
    let options = options.set("raft.election_min", "4s").set("raft.election_max", "5s");
    let cluster = Cluster::start_with(options).await;
    let leader = cluster.leader(1).await;
    // The meta group may have another leader. This node leads neither group.
    let node = cluster.holder(&[0, 1]).await;
    let copy = cluster.root().join("copy");
    leader.client.ok(&Command::put_key("rows", "k", "old")).await;
    cluster.wait_caught_up(PROGRESS_MAX).await;
    node.take_image(&copy);
    leader.client.ok(&Command::put_key("rows", "k", "new")).await;
    until("the node's acknowledgement", PROGRESS_MAX, async || {
        let status = leader.status().await?;
        let group = status.group(1).unwrap();
        let has_all = group.replicas.iter().all(|it| it.applied >= Some(group.committed));
        if has_all { Ok(()) } else { Err(format!("{group:?}")) }
    })
    .await;
    node.kill();
    fs::remove_dir_all(&node.data).unwrap();
    fs::rename(&copy, &node.data).unwrap();

    for cause in ["which this node had acknowledged", "is an old copy"] {
        let ended = node.run_to_end(&[], EXIT_MAX).await;
        assert!(ended.code == REFUSED && ended.output.contains(cause), "{ended:?}");
    }
    let row = leader.client.ok(&Command::get_key("rows", "k")).await.triple();
    assert_eq!(row.value, "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_of_another_program_or_node_is_rejected() {
    let cluster = Cluster::start().await;
    let [node, other] = [cluster.node(1), cluster.node(2)];
    let kept = cluster.root().join("kept");
    node.kill();
    fs::rename(&node.data, &kept).unwrap();

    fs::create_dir_all(&node.data).unwrap();
    fs::write(node.data.join("thesis.txt"), "not ours").unwrap();
    let ended = node.run_to_end(&[], EXIT_MAX).await;
    assert_eq!(ended.code, REFUSED, "{}", ended.output);
    assert!(ended.output.contains("identity"), "{}", ended.output);
    assert_eq!(fs::read_to_string(node.data.join("thesis.txt")).unwrap(), "not ours");

    other.kill();
    fs::remove_dir_all(&node.data).unwrap();
    copy_directory(&other.data, &node.data).unwrap();
    let ended = node.run_to_end(&[], EXIT_MAX).await;
    assert_eq!(ended.code, REFUSED, "{}", ended.output);
    assert!(ended.output.contains(&other.name), "{}", ended.output);

    fs::remove_dir_all(&node.data).unwrap();
    copy_directory(&kept, &node.data).unwrap();
    fs::remove_dir_all(node.replication()).unwrap();
    let ended = node.run_to_end(&[], EXIT_MAX).await;
    assert_eq!(ended.code, REFUSED, "{}", ended.output);
    assert!(ended.output.contains("log"), "{}", ended.output);

    fs::remove_dir_all(&node.data).unwrap();
    fs::rename(&kept, &node.data).unwrap();
    node.start_ready(READY_MAX).await;
    other.start_ready(READY_MAX).await;
    cluster.wait_settled().await;
}

/// The node's name, ports and certificates are the same. Only the cluster id differs.
#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_another_cluster_is_rejected() {
    let mut cluster = Cluster::start().await;
    cluster.node(0).client.ok(&Command::put("rows", "of the first cluster")).await;
    assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0));
    let kept = cluster.root().join("kept");
    copy_directory(&cluster.node(4).data, &kept).unwrap();
    let first = cluster.cluster_id.clone();
    cluster.resume(&["--fresh"]).await;
    assert_ne!(cluster.cluster_id, first);
    let load = Workload::without_failures(&cluster.library(), "second");
    let before = cluster.wait_idle().await;
    let node = cluster.node(4);
    node.kill();
    fs::remove_dir_all(&node.data).unwrap();
    copy_directory(&kept, &node.data).unwrap();
    let ended = node.run_to_end(&[], EXIT_MAX).await;
    assert_eq!(ended.code, REFUSED, "{}", ended.output);
    assert!(ended.output.contains("cluster"), "{}", ended.output);
    load.wait_acknowledged(50, PROGRESS_MAX).await;
    load.finish().await.verify(&cluster.clients_but(4)).await;
    for other in cluster.running() {
        assert_eq!(other.client.overview().await.unwrap().version, before.version);
        let found = other.client.ok(&Command::get("rows", "of the first cluster")).await;
        assert_eq!(found.triple().value, "");
    }
    let identity = |data: &Path| fs::read(data.join("identity")).unwrap();
    assert_eq!(identity(&node.data), identity(&kept), "it took something from this cluster");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_on_a_directory_is_rejected_and_the_first_goes_on() {
    let cluster = Cluster::start().await;
    let node = cluster.node(0);
    let pid = node.pid().unwrap();
    let [https, peer] = cluster.spare_addresses();
    let elsewhere = ["--https-listen", &https, "--peer-listen", &peer];
    for args in [&[][..], &elsewhere] {
        let ended = node.run_to_end(args, EXIT_MAX).await;
        assert_eq!(ended.code, REFUSED, "{}", ended.output);
        assert!(ended.output.contains(&pid.to_string()), "{}", ended.output);
    }
    assert_eq!(node.pid(), Some(pid));
    node.client.ok(&Command::put("rows", "still here")).await;
    let dev =
        tests::binary::command().args(["dev", "--data-dir"]).arg(cluster.directory()).output();
    let dev = dev.unwrap();
    assert_eq!(dev.status.code(), REFUSED, "{}", String::from_utf8_lossy(&dev.stderr));
    node.client.ok(&Command::put("rows", "and still")).await;
}
