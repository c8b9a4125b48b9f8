//! Faults: what do clients of the proxy see when containers fail?

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, process};

use tests::compose::{Compose, printed};
use tests::deadline::until;
use tests::halt::HaltWatch;
use tests::workload::{Size, Workload};
use tests::{Client, Command, NODES, Protocol, binary};

const PROGRESS_MAX: Duration = Duration::from_secs(30);
/// With what is around it, a value of so many bytes is longer than what the gateway keeps.
const LONG_BYTES: usize = 1 << 20;

/// 32 clients that send each request once, and a few that retry under a key.
const LOAD: Size = Size { writers: 6, soloists: 32, readers: 4, keys: 24 };

/// Who is killed together, by place in [`leaders_first`]. Nodes differ only in what they lead:
/// a leader or a follower alone, then each kind of pair.
const KILLED: [&[usize]; 6] = [&[0], &[2], &[4], &[0, 1], &[0, 4], &[3, 4]];

/// All nodes: the leaders of the data groups, that of the meta group, then the others.
async fn leaders_first(compose: &Compose) -> Vec<usize> {
    let leaders = [compose.leader(1).await, compose.leader(2).await, compose.leader(0).await];
    let mut nodes: Vec<_> = (0..NODES).collect();
    nodes.sort_by_key(|n| leaders.iter().position(|leader| leader == n).unwrap_or(NODES));
    nodes
}

fn load(compose: &Compose, collection: &str) -> Workload {
    // Each client has connections of its own, as 42 programs would.
    let clients = (0..LOAD.soloists)
        .map(|n| compose.client(if n % 2 == 0 { Protocol::Http1 } else { Protocol::Http2 }));
    Workload::start(clients.collect(), collection, LOAD)
}

/// Waits for the end of `load` and judges it. At most `failures_max` requests that were
/// sent once may have failed, whatever was known of their outcome.
pub async fn judged(compose: &Compose, load: Workload, failures_max: usize) {
    let ledger = load.finish().await;
    let (sent, failed) = ledger.solos();
    let share = format!("{} of {sent} requests failed: {:?}", failed.len(), failed.first());
    eprintln!("       {share}, last {}", ledger.last_failure());
    assert!(failed.len() <= failures_max, "{share}, last {}", ledger.last_failure());
    assert!(sent > 500, "too little happened: {sent} requests");
    compose.wait_whole().await;
    ledger.judge(&[compose.client(Protocol::Http2)]).await;
}

/// Zero failed requests, whoever dies or is stopped, leaders included.
pub async fn stops_and_kills_fail_no_request(compose: &Compose, round: u32) {
    let watch = Arc::new(HaltWatch::start());
    let load = load(compose, &format!("kills-{round}"));
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    for places in KILLED {
        let nodes = leaders_first(compose).await;
        let killed: Vec<_> = places.iter().map(|place| compose.node(nodes[*place])).collect();
        printed(process::Command::new("docker").arg("kill").args(&killed));
        load.wait_acknowledged(200, PROGRESS_MAX).await;
        printed(process::Command::new("docker").arg("start").args(&killed));
        compose.wait_whole().await;
    }
    eprintln!("       one or two killed: {:?}", load.ledger().solos().1.len());
    let restarted = Arc::new(AtomicBool::new(false));
    let client = compose.client(Protocol::Http1);
    let long = tokio::spawn(put_long_values(client, Arc::clone(&restarted), Arc::clone(&watch)));
    for n in 0..NODES {
        let start = Instant::now();
        compose.docker(&["stop", &compose.node(n)]);
        assert!(start.elapsed() < Duration::from_secs(10), "stopped in {:?}", start.elapsed());
        let exit = ["inspect", "--format", "{{.State.ExitCode}}", &compose.node(n)];
        assert_eq!(compose.docker(&exit).trim(), "0", "a told stop is a clean one");
        load.wait_acknowledged(100, PROGRESS_MAX).await;
        compose.docker(&["start", &compose.node(n)]);
        compose.wait_whole().await;
    }
    eprintln!("       rolling restart: {:?}", load.ledger().solos().1.len());
    restarted.store(true, Ordering::Relaxed);
    let long = long.await.expect("a told stop fails no request that cannot be repeated");
    assert!(long > 20, "too little happened: {long} long values");
    judged(compose, load, (watch.halts() * LOAD.soloists) as usize).await;
}

/// Puts values that are too long for the gateway to repeat, one after the other.
/// Returns how many; each must be acknowledged, unless the machine stood still.
async fn put_long_values(client: Client, enough: Arc<AtomicBool>, watch: Arc<HaltWatch>) -> usize {
    let value = "x".repeat(LONG_BYTES);
    let mut done = 0;
    while !enough.load(Ordering::Relaxed) {
        let halts = watch.halts();
        let answer = client.ask(&Command::put_key("long", "k", &value)).await;
        if answer.status != 200 {
            // The watch wakes up together with this request.
            tokio::time::sleep(Duration::from_secs(1)).await;
            let excused = watch.halts() > halts && answer.status == 504;
            assert!(excused, "{}: {}", answer.status, answer.text());
        }
        done += 1;
    }
    done
}

/// What a frozen node had is asked of another one. That takes seconds, and a request
/// may run out of time; but none that came later does. A node that was cut off comes back
/// under the address of another one, if another was cut off with it.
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
        compose.wait_whole().await;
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
        compose.wait_whole().await;
    }
    let frozen_and_cut_off = 2 * frozen.len();
    judged(compose, load, frozen_and_cut_off * LOAD.soloists as usize).await;
}

/// Nothing acknowledged is lost, and the proxy may go as well.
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
    // One restart, one end: another would be a crash while it served. HAProxy 2.6 may crash
    // when all is done (docs/operations.md), and gets SIGTERM if only idle clients are left.
    let known = |end: &str| ["code 0", "code 139", "code 143"].iter().any(|c| end.contains(c));
    assert!(matches!(ends[..], [end] if known(end)), "{ends:?}");
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    judged(compose, load, usize::MAX).await;
}

/// A node that a person has to look at stays down, where the engine would start it again for
/// ever. Meanwhile the others get a new image, and no client notices.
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
    let said = tokio::task::block_in_place(start);
    assert!(said.contains("warning: rdb_replica_4 does not serve"), "{said}");
    assert!(said.contains("the proxy still runs the rdb that it started with"), "{said}");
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
    assert_eq!(exit.trim(), "22", "as if it had ended by itself");
    fs::rename(&kept, &log).expect("the volume is ours");
    compose.docker(&["start", &node]);
    judged(compose, load, 0).await;
}

/// No node is ready then, and the proxy finds one all the same.
pub async fn full_disks_leave_reads_and_deletes(compose: &Compose) {
    let client = compose.client(Protocol::Http2);
    client.ok(&Command::put_key("full", "k", "v")).await;
    let up = ["up", "--detach", "--no-build"];
    compose.compose_with("RDB_DISK_RESERVE", "1000000GiB", &up);
    let asked = async |what: &str, command: Command, status: u16, applied: &str| {
        until(what, PROGRESS_MAX, async || match client.send(&command).await {
            Ok(answer) if answer.status == status && answer.header("rdb-applied") == applied => {
                Ok(answer)
            }
            other => Err(format!("{other:?}")),
        })
        .await
    };
    asked("a refused write", Command::put_key("full", "other", "v"), 507, "no").await;
    let row = asked("a read", Command::get_key("full", "k"), 200, "").await.triple();
    assert_eq!(row.value, "v");
    asked("a delete", Command::delete_key("full", "k"), 200, "").await;
    compose.compose_with("RDB_DISK_RESERVE", "512MiB", &up);
    compose.wait_whole().await;
    client.ok(&Command::put_key("full", "k", "again")).await;
}
