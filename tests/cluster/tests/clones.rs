//! Tests that a process on a copy of a running node's directory never displaces that node.

use std::time::Duration;

use tests::deadline::until;
use tests::etcd::free_port;
use tests::node::Described;
use tests::{Cluster, Command, Node, Options};

const WAIT_MAX: Duration = Duration::from_secs(60);
const REFUSED: Option<i32> = Some(22);

async fn start() -> Cluster {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1).replicas(3)).await;
    cluster.library().kv("rows").put("k", "before the image").await.unwrap();
    cluster.wait_caught_up(WAIT_MAX).await;

    // The cluster serves before its followers have met each other, which can take another second.
    for node in &cluster.nodes {
        wait_for_generations(node, cluster.nodes.len() - 1).await;
    }
    cluster
}

/// Waits until the node has stored the generations of its peers, and so stops writing that file.
async fn wait_for_generations(node: &Node, peers: usize) {
    until("the generations of all peers", WAIT_MAX, async || {
        let stored = std::fs::read_to_string(node.data.join("editions")).unwrap();
        if stored.matches("incarnation").count() == peers { Ok(()) } else { Err(stored) }
    })
    .await;
}

/// Takes an atomic image of a node. The clone has its own ports, and reads its seeds from a file.
fn clone_of(cluster: &Cluster, original: &Node) -> Node {
    let data = cluster.directory().join(format!("clone-{}", original.index));
    original.take_image(&data);
    std::fs::remove_file(data.join("lock")).unwrap();

    let https_port = free_port();
    let peer = format!("127.0.0.1:{}", free_port());
    let flags = [
        format!("--node-data-dir={}", data.display()),
        format!("--https-listen=127.0.0.1:{https_port}"),
        format!("--peer-listen={peer}"),
        format!("--peer-seeds-file={}", data.with_extension("seeds").display()),
    ];
    let log = data.with_extension("log");
    let described = Described {
        name: original.name.clone(),
        node_id: original.node_id,
        pid: 0,
        https: format!("https://localhost:{https_port}"),
        peer,
        data,
        command: [&original.command[..], &flags].concat(),
    };
    Node::new(original.index, &described, &cluster.ca, log)
}

fn set_seeds(clone: &Node, seeds: [&Node; 3]) {
    let lines = seeds.map(|seed| format!("{}={}\n", seed.name, seed.peer));
    std::fs::write(clone.data.with_extension("seeds"), lines.concat()).unwrap();
}

async fn assert_originals_serve(cluster: &Cluster, value: &str) {
    for node in &cluster.nodes {
        node.wait_ready(WAIT_MAX).await;
        assert_eq!(node.client.ok(&Command::get_key("rows", "k")).await.triple().value, value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_exits_and_stays_rejected_when_its_original_is_down() {
    let cluster = start().await;
    let original = cluster.node(2);
    let clone = clone_of(&cluster, original);
    set_seeds(&clone, [cluster.node(0), cluster.node(1), &clone]);
    cluster.library().kv("rows").put("k", "after the image").await.unwrap();

    let ended = clone.run_to_end(&[], WAIT_MAX).await;
    assert!(ended.code == REFUSED && ended.output.contains("which is running"), "{ended:?}");
    assert_originals_serve(&cluster, "after the image").await;

    original.kill();
    assert_eq!(clone.run_to_end(&[], WAIT_MAX).await.code, REFUSED);
    original.start();
    assert_originals_serve(&cluster, "after the image").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_exits_although_the_disk_of_its_original_hangs() {
    let cluster = start().await;
    let original = cluster.node(2);
    let clone = clone_of(&cluster, original);
    set_seeds(&clone, [cluster.node(0), cluster.node(1), &clone]);
    // The next write of the generations blocks when it opens this pipe.
    let pipe = original.data.join("editions.tmp");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());

    let ended = clone.run_to_end(&[], WAIT_MAX).await;
    let has_given_up = ended.output.contains("in contact with another copy");
    assert!(ended.code == REFUSED && has_given_up, "{ended:?}");

    original.kill();
    std::fs::remove_file(pipe).unwrap();
    original.start();
    assert_originals_serve(&cluster, "before the image").await;
}

/// The copies run apart at first, and so get higher generations, terms and log indexes.
#[tokio::test(flavor = "multi_thread")]
async fn an_original_restarts_beside_a_copied_cluster_that_reaches_its_peer() {
    let cluster = start().await;
    let [first, second, unused] = [0, 1, 2].map(|n| clone_of(&cluster, cluster.node(n)));
    for copy in [&first, &second] {
        set_seeds(copy, [&first, &second, &unused]);
        copy.start();
    }
    first.wait_ready(WAIT_MAX).await;
    first.client.ok(&Command::put_key("rows", "k", "in the copy")).await;

    for copy in [&first, &second] {
        set_seeds(copy, [&first, &second, cluster.node(2)]);
    }
    until("the original to notice", WAIT_MAX, async || {
        let log = cluster.node(0).log();
        if log.contains("started on a copy") { Ok(()) } else { Err(log) }
    })
    .await;
    assert_originals_serve(&cluster, "before the image").await;

    cluster.node(0).terminate();
    tokio::time::sleep(Duration::from_secs(4)).await;
    cluster.node(0).start();
    assert_originals_serve(&cluster, "before the image").await;
}
