//! Tests that a node with a damaged log keeps the copy that a full disk elsewhere lacks.

use tests::Command;
use tests::damage::{flip, positions};
use tests::deadline::until;

use super::{MIB, on_small_disks, wait_for_rejected_entries, write_rows};
use crate::space::{WAIT_MAX, write_eventually};

const VALUE: &str = "a value that only two nodes have";

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_kept_while_the_third_replica_confirms_reads_but_takes_no_entries() {
    let (cluster, disks) = on_small_disks(3).await;
    let [sound, damaged, full] = [0, 1, 2].map(|index| cluster.node(index));
    write_rows(&sound.client, 1).await;
    disks[2].fill(4 * MIB);
    full.wait_reason(&["disk full"], WAIT_MAX).await;
    write_eventually(&sound.client, &Command::put_key("rows", "k", VALUE)).await;
    wait_for_rejected_entries(full).await;

    damaged.terminate();
    let log = disks[1].path().join("replication/data.mdb");
    positions(&log, VALUE).into_iter().for_each(|at| flip(&log, at));
    until("a read without the damaged node", WAIT_MAX, async || {
        let response = sound.send(&Command::get_key("rows", "k")).await.map_err(|none| none.why)?;
        (response.status == 200).then_some(()).ok_or(response.text())
    })
    .await;
    disks[1].start(damaged);

    damaged.wait_reason(&["its log is damaged; it keeps its data"], WAIT_MAX).await;
    assert_eq!(damaged.wait_id(WAIT_MAX).await, damaged.node_id);

    disks[2].remove_filler();
    damaged.wait_ready(WAIT_MAX).await;
    assert_ne!(damaged.wait_id(WAIT_MAX).await, damaged.node_id);
    assert_eq!(damaged.client.ok(&Command::get_key("rows", "k")).await.triple().value, VALUE);
}
