//! Checks what clients of the proxy see when containers stop, die, freeze or lose the network.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, process};

use tests::compose::{Compose, printed};
use tests::deadline::until;
use tests::halt::HaltWatch;
use tests::workload::{Size, Workload};
use tests::{Client, Command, NODES, Protocol, binary};

use crate::Coverage;

const PROGRESS_MAX: Duration = Duration::from_secs(30);
/// A request with a value of this size is too large for the gateway to buffer for a retry.
const LONG_BYTES: usize = 1 << 20;

/// 32 clients that send each request once, and a few that retry with an idempotency key.
const LOAD: Size = Size { writers: 6, put_writers: 32, readers: 4, keys: 24 };

/// The sets of nodes to kill, as indexes into [`leaders_first`]. Nodes differ only in what they
/// lead, so this covers a single leader, a single follower, and each kind of pair.
const KILLED: [&[usize]; 6] = [&[0, 1], &[2], &[0], &[4], &[0, 4], &[3, 4]];

/// Returns all nodes: the data groups' leaders, the meta group's leader, then the others.
async fn leaders_first(compose: &Compose) -> Vec<usize> {
    let leaders = [compose.leader(1).await, compose.leader(2).await, compose.leader(0).await];
    let mut nodes: Vec<_> = (0..NODES).collect();
    nodes.sort_by_key(|n| leaders.iter().position(|leader| leader == n).unwrap_or(NODES));
    nodes
}

fn load(compose: &Compose, collection: &str) -> Workload {
    // Each client has connections of its own, as 42 programs would.
    let clients = (0..LOAD.put_writers)
        .map(|n| compose.client(if n % 2 == 0 { Protocol::Http1 } else { Protocol::Http2 }));
    Workload::start(clients.collect(), collection, LOAD)
}

/// Stops `load` and verifies its results. At most `failures_max` of the requests that are not
/// retried may have failed, whether or not their outcome is known.
pub async fn verify_load(compose: &Compose, load: Workload, failures_max: usize) {
    let write_log = load.finish().await;
    let (sent, failed) = write_log.single_puts();
    let share = format!("{} of {sent} requests failed: {:?}", failed.len(), failed.first());
    eprintln!("       {share}, last {}", write_log.last_failure());
    assert!(failed.len() <= failures_max, "{share}, last {}", write_log.last_failure());
    assert!(sent > 500, "too little happened: {sent} requests");
    compose.wait_healthy().await;
    write_log.verify(&[compose.client(Protocol::Http2)]).await;
}

/// Checks that no request fails when nodes, including leaders, are killed or stopped.
pub async fn stops_and_kills_fail_no_request(compose: &Compose, coverage: Coverage, round: u32) {
    let is_full = coverage == Coverage::Full;
    let kills = if is_full { &KILLED[..] } else { &KILLED[..2] };
    let watch = Arc::new(HaltWatch::start());
    let load = load(compose, &format!("kills-{round}"));
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    for places in kills {
        let nodes = leaders_first(compose).await;
        let killed: Vec<_> = places.iter().map(|place| compose.node(nodes[*place])).collect();
        printed(process::Command::new("docker").arg("kill").args(&killed));
        load.wait_acknowledged(200, PROGRESS_MAX).await;
        printed(process::Command::new("docker").arg("start").args(&killed));
        compose.wait_healthy().await;
    }
    eprintln!("       one or two killed: {:?}", load.write_log().single_puts().1.len());
    let restarted = Arc::new(AtomicBool::new(false));
    let client = compose.client(Protocol::Http1);
    let long = tokio::spawn(put_long_values(client, Arc::clone(&restarted), Arc::clone(&watch)));
    let stopped = if is_full { (0..NODES).collect() } else { vec![compose.leader(1).await] };
    for n in stopped {
        let timeouts =
            || compose.docker_logs(&compose.node(n)).matches("draining timed out").count();
        let timeouts_before = timeouts();
        compose.docker(&["stop", &compose.node(n)]);
        assert_eq!(timeouts(), timeouts_before, "a graceful stop must finish its requests");
        let exit = ["inspect", "--format", "{{.State.ExitCode}}", &compose.node(n)];
        assert_eq!(compose.docker(&exit).trim(), "0", "a graceful stop must exit with 0");
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        compose.docker(&["start", &compose.node(n)]);
        compose.wait_healthy().await;
    }
    eprintln!("       rolling restart: {:?}", load.write_log().single_puts().1.len());
    restarted.store(true, Ordering::Relaxed);
    let long = long.await.expect("a graceful stop must not fail requests that cannot be retried");
    let too_few = if is_full { 20 } else { 1 };
    assert!(long > too_few, "too little happened: {long} long values");
    verify_load(compose, load, (watch.halts() * LOAD.put_writers) as usize).await;
}

/// Repeatedly puts values that are too large for the gateway to retry, and returns their number.
/// Each put must succeed, unless the test machine itself stalled.
async fn put_long_values(client: Client, enough: Arc<AtomicBool>, watch: Arc<HaltWatch>) -> usize {
    let value = "x".repeat(LONG_BYTES);
    let mut done = 0;
    while !enough.load(Ordering::Relaxed) {
        let halts = watch.halts();
        let response = client.response_to(&Command::put_key("long", "k", &value)).await;
        if response.status != 200 {
            // Give the halt watch time to record a stall that ended just now.
            tokio::time::sleep(Duration::from_secs(1)).await;
            let excused = watch.halts() > halts && response.status == 504;
            assert!(excused, "{}: {}", response.status, response.text());
        }
        done += 1;
    }
    done
}

/// Checks that requests held by a frozen or disconnected node are retried on another node. That
/// takes seconds, so those requests may time out, but later ones must not. Two nodes that are
/// disconnected together come back with their addresses swapped.
pub async fn frozen_and_cut_off_nodes_are_left_behind(compose: &Compose) {
    let load = load(compose, "freezes");
    let network = "rdbtest_cluster";
    let frozen = [vec![compose.leader(1).await], vec![0, 3]];
    for nodes in &frozen {
        for n in nodes {
            compose.pause(*n).await;
        }
        load.wait_acknowledged(200, PROGRESS_MAX).await;
        for n in nodes {
            compose.docker(&["unpause", &compose.node(*n)]);
        }
        compose.wait_healthy().await;
        let addresses = || nodes.iter().map(|n| compose.address(*n)).collect::<Vec<_>>();
        let before = addresses();
        let mut highest_first = nodes.clone();
        highest_first.sort_by_cached_key(|n| Reverse(compose.address(*n)));
        for n in nodes {
            compose.docker(&["network", "disconnect", network, &compose.node(*n)]);
        }
        load.wait_acknowledged(200, PROGRESS_MAX).await;
        // The engine gives the lowest free address.
        for n in &highest_first {
            let alias = format!("rdb_replica_{n}");
            let name = compose.node(*n);
            compose.docker(&["network", "connect", "--alias", &alias, network, &name]);
        }
        let moved = before.iter().rev().eq(&addresses());
        assert!(moved, "{before:?} became {:?}", addresses());
        compose.wait_healthy().await;
    }
    let frozen_and_cut_off = 2 * frozen.len();
    verify_load(compose, load, frozen_and_cut_off * LOAD.put_writers as usize).await;
}

/// Checks that the proxy serves while the leader reaches it, but none of the other nodes.
pub async fn a_leader_without_peers_is_left_behind(compose: &Compose) {
    let leader = compose.leader(1).await;
    let pid = compose.docker(&["inspect", "--format", "{{.State.Pid}}", &compose.node(leader)]);
    let change_routes = |verb: &str| {
        for peer in (0..NODES).filter(|n| *n != leader) {
            let mut command = process::Command::new("nsenter");
            command.args(["--net", "--target", pid.trim(), "ip", "route", verb, "blackhole"]);
            printed(command.arg(compose.address(peer).to_string()));
        }
    };
    let load = load(compose, "cut-off");
    load.wait_acknowledged(200, PROGRESS_MAX).await;

    change_routes("add");
    until("HAProxy to drop the leader", PROGRESS_MAX, async || {
        let servers = compose.docker(&["exec", &compose.proxy(), "rdb-haproxy", "servers"]);
        if servers.contains(&format!("rdb_replica_{leader} DOWN")) { Ok(()) } else { Err(servers) }
    })
    .await;
    load.wait_acknowledged(500, PROGRESS_MAX).await;
    change_routes("delete");

    // Only the requests in flight at the cut may have timed out.
    verify_load(compose, load, LOAD.put_writers as usize).await;
}

/// Checks that no acknowledged write is lost when all nodes are killed and the proxy restarts.
pub async fn all_die_and_come_back(compose: &Compose) {
    let load = load(compose, "all");
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    let all: Vec<_> = (0..NODES).map(|n| compose.node(n)).collect();
    let words = |verb: &'static str| [verb].into_iter().chain(all.iter().map(String::as_str));
    compose.docker(&words("kill").collect::<Vec<_>>());
    compose.docker(&words("start").collect::<Vec<_>>());
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    compose.docker(&["restart", &compose.proxy()]);
    let log = compose.docker_logs(&compose.proxy());
    let ended = |line: &&str| line.contains("Current worker") && line.contains("exited with code");
    let ends: Vec<_> = log.lines().filter(ended).collect();
    // The restart ends exactly one worker; a second exit would be a crash while serving. HAProxy
    // 2.6 may crash during cleanup (docs/operations/proxy.md), and gets SIGTERM if only idle
    // clients are left.
    let known = |end: &str| ["code 0", "code 139", "code 143"].iter().any(|c| end.contains(c));
    assert!(matches!(ends[..], [end] if known(end)), "{ends:?}");
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    verify_load(compose, load, usize::MAX).await;
}

/// Checks that a node which needs an operator stays down instead of restarting in a loop.
/// Meanwhile the other nodes get a new image, and no request fails.
pub async fn nodes_change_one_by_one_beside_one_that_stays_down(compose: &Compose) {
    let node = compose.node(4);
    let log = compose.home().join("rdb_replica_4/replication/data.mdb");
    let kept = log.with_extension("kept");
    compose.docker(&["stop", &node]);
    fs::rename(&log, &kept).expect("the volume is ours");
    compose.docker(&["start", &node]);
    let load = load(compose, "changes");
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    let started =
        |n| compose.docker(&["inspect", "--format", "{{.State.StartedAt}}", &compose.node(n)]);
    let before: Vec<_> = (0..NODES).map(started).collect();
    let start = "objcopy --add-section .other=LICENSE \"$0\" ~/other/rdb && \
                 cp \"$0\"ctl ~/other && ./startupDev.sh --binaries ~/other 2>&1";
    fs::create_dir_all(compose.home().join("other")).expect("the home is ours");
    let start = || printed(compose.shell().args(["-c", start]).arg(binary::path()));
    let output = tokio::task::block_in_place(start);
    assert!(output.contains("warning: rdb_replica_4 does not serve"), "{output}");
    assert!(output.contains("the proxy still runs the rdb that it started with"), "{output}");
    assert!((0..NODES).map(started).zip(&before).all(|(now, before)| now != *before));
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    until("a node that is down, and says so", PROGRESS_MAX, async || {
        let state = compose.docker(&["inspect", "--format", "{{.State.Health.Status}}", &node]);
        let log = compose.docker_logs(&node);
        let is_down = state.trim() == "unhealthy" && log.contains("this node stays down");
        if is_down { Ok(()) } else { Err(format!("{state}{log}")) }
    })
    .await;
    compose.docker(&["stop", &node]);
    let exit = compose.docker(&["inspect", "--format", "{{.State.ExitCode}}", &node]);
    assert_eq!(exit.trim(), "22", "the node must report the exit code of its failure");
    fs::rename(&kept, &log).expect("the volume is ours");
    compose.docker(&["start", &node]);
    verify_load(compose, load, 0).await;
}

/// Checks that reads and deletes work through the proxy when full disks leave no node ready.
pub async fn full_disks_leave_reads_and_deletes(compose: &Compose) {
    let client = compose.client(Protocol::Http2);
    client.ok(&Command::put_key("full", "k", "v")).await;
    let up = ["up", "--detach", "--no-build"];
    compose.compose_with("RDB_DISK_RESERVE", "1000000GiB", &up);
    let wait_for = async |what: &str, command: Command, status: u16, applied: &str| {
        until(what, PROGRESS_MAX, async || match client.send(&command).await {
            Ok(response)
                if response.status == status && response.header("rdb-applied") == applied =>
            {
                Ok(response)
            }
            other => Err(format!("{other:?}")),
        })
        .await
    };
    wait_for("a rejected write", Command::put_key("full", "other", "v"), 507, "no").await;
    let row = wait_for("a read", Command::get_key("full", "k"), 200, "").await.triple();
    assert_eq!(row.value, "v");
    wait_for("a delete", Command::delete_key("full", "k"), 200, "").await;
    compose.compose_with("RDB_DISK_RESERVE", "512MiB", &up);
    compose.wait_healthy().await;
    client.ok(&Command::put_key("full", "k", "again")).await;
}
