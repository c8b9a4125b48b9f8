//! Tests how the cluster behaves when disks or LMDB maps are nearly full.

mod disks;
mod history;
mod locks;
mod shrink;

use std::time::Duration;

use nix::sys::signal::Signal;
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::SmallRng;

use api::cluster::AdminOp;
use tests::bulk::Bulk;
use tests::deadline::until;
use tests::{Client, Cluster, Command, Options};

const WAIT_MAX: Duration = Duration::from_secs(60);
const NO_SPACE: [&str; 2] = ["env", "RDB_STORAGE_DISK_RESERVE=1000000GiB"];
/// Election timeouts so long that the node never campaigns during a test.
const NEVER_LEADS: [&str; 3] = ["env", "RDB_RAFT_ELECTION_MIN=5m", "RDB_RAFT_ELECTION_MAX=10m"];

/// One group, the given snapshot threshold, and a timeout for long values on a busy machine.
fn long_values(snapshot_log_bytes: &str) -> Options {
    let options = Options::default().groups(1).set("limits.request_timeout", "10s");
    options.set("storage.snapshot_log_bytes", snapshot_log_bytes)
}

/// Writes a row, retrying across leader changes. Returns false if the cluster is out of space.
async fn written(client: &Client, put: &Command) -> bool {
    until("a written row or an out-of-space error", WAIT_MAX, async || {
        let response = client.send(put).await.map_err(|none| none.why)?;
        match (response.status, response.header("rdb-applied")) {
            (200, _) => Ok(true),
            (507, "no") => Ok(false),
            _ => Err(format!("{response:?}")),
        }
    })
    .await
}

/// Returns a value of 500 kB that hardly compresses.
fn random_value() -> String {
    Alphanumeric.sample_string(&mut SmallRng::seed_from_u64(1), 500_000)
}

/// Writes the rows `0`, `1` and so on until the cluster is out of space, and returns their number.
async fn fill(client: &Client, collection: &str) -> usize {
    let value = random_value();
    let mut rows = 0;
    while written(client, &Command::put_key(collection, &rows.to_string(), &value)).await {
        rows += 1;
        assert!(rows < 1_000, "the cluster never runs out of space");
    }
    rows
}

/// Writes a row, waiting for space if there is none.
async fn write_eventually(client: &Client, put: &Command) {
    let is_written = async || written(client, put).await.then_some(()).ok_or("full".into());
    until("space for a write", WAIT_MAX, is_written).await;
}

/// A minority of the nodes is out of space, and leads at first.
#[tokio::test(flavor = "multi_thread")]
async fn while_a_majority_has_space_every_node_takes_writes_and_others_lead() {
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    cluster.node(0).client.ok(&Command::put_key("rows", "k", "v")).await;
    cluster.nodes.iter().for_each(tests::Node::kill);
    let (full, with_space) = cluster.nodes.split_at(2);
    for node in full {
        node.start_through(&NO_SPACE.map(str::to_owned));
    }
    with_space[0].start();
    until("a rejected write without such a majority", WAIT_MAX, async || {
        match with_space[0].send(&Command::put_key("rows", "k", "w")).await {
            Ok(response) if response.status == 507 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;

    with_space[1..].iter().for_each(tests::Node::start);
    let is_full = |name: &str| full.iter().any(|node| node.name == name);
    until("writes through every node, and leaders with free space", WAIT_MAX, async || {
        for node in &cluster.nodes {
            let put = (0..20).map(|key| Command::put_key("rows", &format!("k{key}"), "v"));
            for write in put.chain([Command::create_collection(&format!("of-{}", node.name))]) {
                let response = node.send(&write).await.map_err(|none| none.why)?;
                if response.status != 200 {
                    return Err(format!("{}: {response:?}", node.name));
                }
            }
        }
        let status = with_space[0].status().await?;
        let leaders: Vec<_> = cluster.groups().iter().map(|gid| status.leader(*gid)).collect();
        let led = leaders.iter().all(|leader| leader.is_some_and(|name| !is_full(name)));
        if led { Ok(()) } else { Err(format!("{leaders:?}")) }
    })
    .await;
}

/// Otherwise each start would write to the full disk and fail again.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_exits_at_its_floor_does_so_before_it_opens_its_data() {
    let cluster =
        Cluster::start_with(Options::default().set("storage.on_disk_floor", "exit")).await;
    let node = cluster.node(1);
    node.terminate();
    let limits = ["--storage-disk-reserve", "1000001GiB", "--storage-disk-floor", "1000000GiB"];
    let ended = node.run_to_end(&limits, WAIT_MAX).await;
    assert_eq!(ended.code, Some(21), "{}", ended.output);
    assert!(!ended.output.contains("new leader"), "{}", ended.output);
}

/// Every possible leader is out of space, but the node that receives the request is not.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_out_of_space_rejects_forwarded_writes() {
    let cluster = Cluster::start().await;
    let with_space = &cluster.node(4).client;
    let keys: Vec<_> = (0..60).map(|n| format!("k{n}")).collect();
    for key in &keys {
        with_space.ok(&Command::put_key("rows", key, "v")).await;
    }
    for node in &cluster.nodes {
        node.kill();
    }
    for node in &cluster.nodes[..4] {
        node.start_through(&NO_SPACE.map(str::to_owned));
    }
    cluster.node(4).start_through(&NEVER_LEADS.map(str::to_owned));
    // A write that is forwarded to a former leader has an unknown outcome.
    cluster.wait_led().await;
    let rejected = until("a rejected write", WAIT_MAX, async || {
        match with_space.send(&Command::put_key("rows", "new", "v")).await {
            Ok(response) if response.status == 507 => Ok(response),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(rejected.header("rdb-applied"), "no");
    let created = with_space.response_to(&Command::create_collection("new")).await;
    assert_eq!((created.status, created.header("rdb-applied")), (507, "no"), "{created:?}");

    // Deletes share a batch with puts, and must not be rejected with them.
    let puts = keys.iter().map(|key| (Command::put_key("rows", key, "w"), 507));
    let deletes = keys.iter().map(|key| (Command::delete_key("rows", key), 200));
    let commands = puts.zip(deletes).flat_map(|(put, delete)| [put, delete]);
    let responses = commands.map(async |(command, status)| {
        let response = with_space.response_to(&command).await;
        assert_eq!(response.status, status, "{command:?}: {response:?}");
    });
    futures::future::join_all(responses).await;
    for key in &keys {
        let gone = with_space.ok(&Command::get_key("rows", key)).await;
        assert_eq!(gone.version(), Some(0), "{key}: {gone:?}");
    }
    assert_eq!(with_space.response_to(&Command::drop_collection("rows")).await.status, 200);
}

/// The map size bounds the log and the states, and is the same on every node.
#[tokio::test(flavor = "multi_thread")]
async fn a_nearly_full_map_accepts_only_deletes_until_space_is_freed_or_added() {
    let options = long_values("2MiB").set("storage.map_size", "24MiB");
    let mut cluster = Cluster::start_with(options.set("storage.log_keep_entries", "10")).await;
    let any = cluster.node(0).client.clone();
    let value = "v".repeat(500 << 10);
    let put = |n: u32| Command::put_key("rows", &format!("k{n}"), &value);
    let taken = async |what, n| {
        let is_taken = async || written(&any, &put(n)).await.then_some(()).ok_or("full".into());
        until(what, WAIT_MAX, is_taken).await;
    };
    // Writes of the last two seconds count up to three times, so a burst may have to wait.
    let mut rows = 20;
    for n in 0..rows {
        taken("a row that fits", n).await;
    }
    while written(&any, &put(rows)).await {
        rows += 1;
        assert!(rows < 200, "a map of 24 MiB took {rows} rows of 500 KiB");
    }
    for n in 0..rows {
        assert_eq!(any.ok(&Command::get_key("rows", &format!("k{n}"))).await.status, 200);
    }
    assert!(cluster.nodes.iter().all(tests::Node::is_running), "a node ended");

    for n in 0..rows / 2 {
        any.ok(&Command::delete_key("rows", &format!("k{n}"))).await;
    }
    taken("a write after deletes", 0).await;

    cluster.end_dev(Signal::SIGTERM);
    cluster.resume(&["--set", "storage.map_size=256MiB"]).await;
    for n in 0..2 * rows {
        assert!(written(&cluster.node(1).client, &put(n)).await, "{n} of {rows} rows");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_whose_state_fills_its_map_is_relieved_by_another_group() {
    const BULK: Bulk = Bulk { rows: 320, value_bytes: 50_000, writers: 4 };
    let options = long_values("2MiB").nodes(1).set("storage.log_keep_entries", "10");
    let cluster = Cluster::start_with(options).await;
    BULK.load(&cluster.clients()).await;
    let (node, put) = (cluster.node(0), Command::put_key("bulk", "one more", "v"));
    node.terminate();
    node.start_through(&["env", "RDB_STORAGE_MAP_SIZE=16MiB"].map(str::to_owned));
    let is_full = async || node.client.is_map_full().await.then_some(()).ok_or("not full".into());
    until("a full map", WAIT_MAX, is_full).await;
    assert!(!written(&node.client, &put).await);

    cluster.run_admin_op(AdminOp::AddGroup { replicas: None }).await;
    let is_taken = async || written(&node.client, &put).await.then_some(()).ok_or("full".into());
    until("a write after the moves", WAIT_MAX, is_taken).await;
    BULK.verify(&cluster.clients(), BULK.rows).await;
}

/// Every replica must apply what is committed, however small its configured map is.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_map_the_others_overfill_runs_on_and_recovers_after_deletes() {
    const SMALL: [&str; 4] = ["env", "RDB_STORAGE_MAP_SIZE=16MiB", NEVER_LEADS[1], NEVER_LEADS[2]];
    const ROWS: u32 = 24;
    let options = long_values("1MiB");
    let cluster = Cluster::start_with(options).await;
    let small = cluster.holder(&[1]).await;
    let with_space = &cluster.beside(small).client;
    small.kill();
    small.start_through(&SMALL.map(str::to_owned));
    cluster.wait_settled().await;
    let value = "v".repeat(1_000_000);
    let key = |n: u32| format!("k{n}");
    for n in 0..ROWS {
        assert!(written(with_space, &Command::put_key("rows", &key(n), &value)).await, "row {n}");
    }
    // Before and after it starts with a map that is full.
    for restart in [false, true] {
        if restart {
            small.kill();
            small.start_through(&SMALL.map(str::to_owned));
        }
        until("the last row on the small node, which is full", WAIT_MAX, async || {
            let read = small.client.send(&Command::get_key("rows", &key(ROWS - 1))).await;
            let has_row = read.is_ok_and(|read| read.version() > Some(0));
            let is_full = small.client.is_map_full().await;
            if has_row && is_full { Ok(()) } else { Err(format!("{has_row}, {is_full}")) }
        })
        .await;
    }
    for n in 0..ROWS {
        small.client.ok(&Command::delete_key("rows", &key(n))).await;
    }
    small.wait_ready(WAIT_MAX).await;
    assert!(cluster.nodes.iter().all(tests::Node::is_running), "a node ended");
}

/// Overwrites do not grow the state. Their log entries are purged once a snapshot covers them, even
/// if a lagging node still needs them.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_long_values_does_not_fill_its_map_for_good() {
    let options = long_values("2MiB").set("storage.map_size", "32MiB");
    let cluster = Cluster::start_with(options).await;
    let behind = cluster.holder(&[1]).await;
    let any = &cluster.beside(behind).client;
    behind.pause();
    let value = "v".repeat(500_000);
    for n in 0..100 {
        let put = Command::put_key("rows", &format!("k{}", n % 8), &value);
        until(&format!("space for put {n}"), WAIT_MAX, async || {
            written(any, &put).await.then_some(()).ok_or_else(|| "full".to_owned())
        })
        .await;
    }
    behind.resume();
    cluster.wait_caught_up(WAIT_MAX).await;
    assert!(cluster.nodes.iter().all(tests::Node::is_running), "a node ended");
}
