//! Tests the commands that read a node's directory from another container, or as another user.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use tests::deadline::until;
use tests::etcd::Background;
use tests::{Cluster, Options, shell};

use super::READY_MAX;

const DATA: &str = "cluster/rdb_replica_0";

/// The flags of `unshare` that run a program as pid 1.
const CONTAINER: [&str; 2] = ["-rpf", "--kill-child"];

async fn one_node() -> Cluster {
    Cluster::start_with(Options::default().nodes(1).groups(1)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn with_the_pid_of_the_node_inspect_reads_and_recover_refuses() {
    let cluster = one_node().await;
    let node = cluster.node(0);
    node.terminate();
    let mut command = shell::program(cluster.root(), "unshare");
    command.args(CONTAINER).args(&node.command);
    let contained = Background::start(&mut command, &cluster.root().join("contained.log"));
    until("a ready node", READY_MAX, async || match node.client.page("/readyz").await {
        Ok(response) if response.status == 200 => Ok(()),
        _ => Err(contained.output()),
    })
    .await;
    let sidecar = format!("unshare {} rdb", CONTAINER.join(" "));
    assert!(cluster.shell(&format!("{sidecar} inspect {DATA} verify")).ok().contains("verified"));
    cluster.shell(&format!("{sidecar} recover {DATA} --dry-run")).fails(22, "is in use");
    fs::write(node.state(1).join("marker"), "garbage").unwrap();
    cluster.shell(&format!("{sidecar} inspect {DATA} verify")).fails(20, "damaged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_mount_can_be_inspected_once_the_node_has_stopped() {
    let cluster = one_node().await;
    let mount = format!("mount --bind -o ro {DATA} {DATA}");
    let inspect = format!("unshare -rm sh -c '{mount} && rdb inspect {DATA} verify'");
    cluster.shell(&inspect).fails(1, "read-only mount");
    cluster.node(0).terminate();
    cluster.shell(&inspect).ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_permissions_and_process_limits_are_not_reported_as_damage() {
    let cluster = one_node().await;
    let node = cluster.node(0);
    node.terminate();
    // Without a mapping in its user namespace, not even root overrides permissions.
    let inspect = format!("unshare -U rdb inspect {DATA} 1>&2");
    let log = ["replication", "replication/data.mdb", "replication/lock.mdb"];
    let state = ["state", "state/1", "state/1/marker", "state/1/data.mdb", "state/1/lock.mdb"];
    for name in ["", "identity"].into_iter().chain(log).chain(state) {
        let path = node.data.join(name);
        let permissions = path.metadata().unwrap().permissions();
        fs::set_permissions(&path, Permissions::from_mode(0o000)).unwrap();
        let output = cluster.shell(&inspect);
        fs::set_permissions(&path, permissions).unwrap();
        output.fails(1, "as the user that runs the node");
    }
    cluster.shell(&format!("ulimit -v 4000000; {inspect}")).fails(1, "address space");
    cluster.shell(&inspect).ok();
}
