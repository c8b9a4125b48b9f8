//! Tests how a node starts when one of its files is missing, empty or truncated.

use std::fs;
use std::time::Duration;

use tests::{Cluster, Command};

const READY_MAX: Duration = Duration::from_secs(30);
const EXIT_MAX: Duration = Duration::from_secs(60);
const STORAGE_FAULT: i32 = 20;
const REFUSED: i32 = 22;

/// An exit code, and text that the output must contain.
type End = (i32, &'static str);

/// A file that cannot be recreated, and how a node exits if it is missing, empty or cut in half.
struct Lost {
    file: &'static str,
    missing: End,
    empty: End,
    half: End,
}

const REPLACE: End = (STORAGE_FAULT, "this node must be replaced");
const REBUILD: End = (STORAGE_FAULT, "rdb rebuild-state");
const LOST_LOG: End = (REFUSED, "has lost its log");
const RESTORE: End = (STORAGE_FAULT, "restore the file");
const PUT_BACK: End = (STORAGE_FAULT, "put this file back");

const LOST: [Lost; 5] = [
    Lost { file: "replication/data.mdb", missing: LOST_LOG, empty: LOST_LOG, half: REPLACE },
    Lost { file: "replication/journal", missing: REPLACE, empty: REPLACE, half: REPLACE },
    Lost { file: "identity", missing: (REFUSED, "no identity"), empty: RESTORE, half: RESTORE },
    Lost { file: "editions", missing: (REFUSED, "old copy"), empty: PUT_BACK, half: PUT_BACK },
    Lost {
        file: "state/1/marker",
        missing: (REFUSED, "rdb rebuild-state"),
        empty: REBUILD,
        half: REBUILD,
    },
];

#[tokio::test(flavor = "multi_thread")]
async fn node_that_lost_a_file_refuses_to_run_and_prints_a_hint() {
    let cluster = Cluster::start_with(crate::flips::without_repair()).await;
    let node = cluster.holder(&[1]).await;
    node.client.ok(&Command::put("rows", "acknowledged")).await;
    cluster.wait_caught_up(READY_MAX).await;
    node.kill();
    for Lost { file, missing, empty, half } in LOST {
        let path = node.data.join(file);
        let whole = fs::read(&path).unwrap();
        let halved = whole[..whole.len() / 2].to_vec();
        for (left, (code, words)) in [(None, missing), (Some(vec![]), empty), (Some(halved), half)]
        {
            match &left {
                None => fs::remove_file(&path).unwrap(),
                Some(left) => fs::write(&path, left).unwrap(),
            }
            let ended = node.run_to_end(&[], EXIT_MAX).await;
            let left = left.map(|left| left.len());
            assert_eq!(ended.code, Some(code), "{file}, {left:?}: {}", ended.output);
            assert!(ended.output.contains(words), "{file}, {left:?}: {}", ended.output);
            fs::write(&path, &whole).unwrap();
        }
    }
    // The state is rebuilt from the snapshot and the log.
    for left in [None, Some("")] {
        let state = node.state(1).join("data.mdb");
        fs::remove_file(&state).unwrap();
        if let Some(left) = left {
            fs::write(&state, left).unwrap();
        }
        node.start_ready(READY_MAX).await;
        node.kill();
    }
}

/// No node has taken a snapshot yet, and the other nodes have moved ahead.
#[tokio::test(flavor = "multi_thread")]
async fn rebuild_makes_a_peer_take_a_snapshot_if_none_exists() {
    let cluster = Cluster::start().await;
    let node = cluster.holder(&[1, 2]).await;
    let other = cluster.beside(node);
    let gid = other.client.ok(&Command::put_key("rows", "k", "before")).await.group().unwrap();
    node.kill();
    other.client.ok(&Command::put_key("rows", "k", "after")).await;
    assert!(cluster.nodes.iter().all(|node| node.snapshots(gid).is_empty()));
    fs::write(node.state(gid).join("marker"), "").unwrap();
    let rebuilt = node.rebuild_state(gid);
    assert!(rebuilt.status.success(), "{}", String::from_utf8_lossy(&rebuilt.stderr));
    node.start_ready(READY_MAX).await;
    let shown = node.client.ok(&Command::get_key("rows", "k").stale()).await.triple();
    assert_eq!(shown.value, "after");

    // With all other nodes down, no peer can provide a snapshot.
    cluster.nodes.iter().for_each(tests::Node::kill);
    let rebuilt = node.rebuild_state(gid);
    let stderr = String::from_utf8_lossy(&rebuilt.stderr);
    assert_eq!(rebuilt.status.code(), Some(5), "{stderr}");
    assert!(stderr.contains("rdbctl snapshot"), "{stderr}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_in_an_empty_directory_writes_no_identity() {
    let cluster = Cluster::start().await;
    let node = cluster.holder(&[1]).await;
    node.kill();
    node.wipe();
    fs::create_dir_all(&node.data).unwrap();
    assert_eq!(node.rebuild_state(1).status.code(), Some(REFUSED));
    assert!(!node.data.join("identity").exists());
}
