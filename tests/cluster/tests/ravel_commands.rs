//! Tests that Ravel's commands work as Ravel's manual describes them, and lose no data.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;

use api::cluster::{NodeState, Overview, Role};
use futures::{StreamExt, stream};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::legacy::{Machine, WAIT_MAX};
use tests::{Protocol, process};

const ADMIN: &str = r#"ravel_cluster_admin --http="localhost:5000" --grpc="localhost:42000" \
    --backupPath="<dir>/ravel_admin""#;
const ROWS: usize = 50;

struct Ravel {
    machine: Machine,
    admin: u32,
}

fn node(n: u16, is_leader: bool) -> String {
    let (raft, grpc, leader) = (60_000 + n, 50_000 + n, if is_leader { "-l=true" } else { "" });
    format!(
        r#"ravel_node start -s="<dir>/ravel_{n}" {leader} -r="localhost:{raft}" \
            -g="localhost:{grpc}" -a="localhost:42000""#
    )
}

fn row(n: usize) -> Value {
    json!({"key": format!("key-{n}"), "val": [n, n.to_string()]})
}

impl Ravel {
    async fn controller() -> Self {
        let machine = Machine::new().await;
        let admin = machine.start(ADMIN);
        machine.wait_page(5000, "/v1/cluster", 200).await;
        Self { machine, admin }
    }

    /// Starts `nodes` nodes, of which `leaders` each create a group. Returns the nodes' pids.
    async fn with(leaders: u16, nodes: u16) -> (Self, Vec<u32>) {
        let ravel = Self::controller().await;
        let pids = Vec::from_iter((0..nodes).map(|n| ravel.machine.start(&node(n, n < leaders))));
        ravel.wait_idle(leaders.into(), nodes.into()).await;
        (ravel, pids)
    }

    /// Waits until the cluster is idle with this many groups and nodes, not counting controllers.
    async fn wait_idle(&self, groups: usize, nodes: usize) -> Overview {
        let client = self.machine.at(5000, Protocol::Http1);
        until("an idle cluster", WAIT_MAX, async || {
            let all = client.overview().await?;
            let holders = all.nodes.iter().filter(|it| it.name.starts_with("node-"));
            let serves =
                all.groups.iter().all(|it| it.leader.is_some() && (it.gid == 0 || it.shards > 0));
            let is_whole = (all.groups.len(), holders.count()) == (groups + 1, nodes);
            // A new node has no steps until it has responded to a hello.
            let has_joiner = all.nodes.iter().any(|node| node.state == NodeState::Joining);
            let is_done = !has_joiner && all.steps.is_empty() && all.transfers.is_empty();
            if is_whole && serves && is_done { Ok(all) } else { Err(format!("{all:?}")) }
        })
        .await
    }

    /// Sends each row to a path of the controller.
    async fn each(&self, rows: usize, path: &str, expected: impl Fn(usize) -> Value) {
        let client = self.machine.at(5000, Protocol::Http2);
        let send = async |n| {
            let response = client.request("POST", path, row(n).to_string()).await.unwrap();
            assert_eq!((response.status, response.json()), (200, expected(n)));
        };
        stream::iter(0..rows).for_each_concurrent(64, send).await;
    }

    async fn load(&self, rows: usize) {
        self.each(rows, "/put", |_| json!({"msg": "ok"})).await;
    }

    async fn has(&self, rows: usize) {
        self.each(rows, "/get", row).await;
    }

    #[track_caller]
    fn kill(&self, n: u16, flags: &str) {
        self.machine.run(&format!(r#"ravel_node kill -s="<dir>/ravel_{n}" {flags}"#)).ok();
        assert!(!self.machine.root().join(format!("ravel_{n}")).exists());
    }
}

/// Returns the number of data groups in which each node votes, ordered by node name.
fn votes(overview: &Overview) -> Vec<usize> {
    let mut nodes = overview.nodes.clone();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let votes = |node: &api::cluster::Node| {
        node.replicas.iter().filter(|it| it.gid > 0 && it.role == Role::Voter).count()
    };
    nodes.iter().map(votes).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_controller_or_three_start_without_groups() {
    let ravel = Ravel::controller().await;
    let machine = &ravel.machine;
    assert_eq!(machine.curl(r#"curl localhost:5000/get -d '{"key":"k"}'"#).0, 503);
    for n in 1..=2 {
        let own =
            ADMIN.replace("000", &format!("00{n}")).replace("/ravel_admin", &format!("/admin{n}"));
        machine.start(&format!("{own} --join=localhost:42000"));
        machine.wait_page(5000 + n, "/v1/cluster", 200).await;
    }
    machine.start(&node(0, true));
    assert_eq!(votes(&ravel.wait_idle(1, 1).await), [0, 0, 0, 1]);
    ravel.load(ROWS).await;
    machine.end(ravel.admin, Signal::SIGKILL);
    machine.wait_page(5001, "/get?key=key-1", 200).await;
    machine.run("rdbctl -e http://localhost:5002 group add").ok();
    machine.run(&ADMIN.replace("localhost:5000", "0.0.0.0:5000")).fails(2, "is not on loopback");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_leaders_make_two_groups() {
    let (ravel, _) = Ravel::with(2, 2).await;
    let shards = Vec::from_iter(ravel.wait_idle(2, 2).await.groups.iter().map(|it| it.shards));
    assert_eq!(shards, [0, 512, 512]);
}

#[tokio::test(flavor = "multi_thread")]
async fn four_replicas_make_two_groups_of_three() {
    let (ravel, _) = Ravel::with(2, 2).await;
    (2..6).for_each(|n| _ = ravel.machine.start(&node(n, false)));
    assert_eq!(votes(&ravel.wait_idle(2, 6).await), [0, 1, 1, 1, 1, 1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_leader_takes_its_share_while_every_key_is_read() {
    const ROWS: usize = 10_000;
    let (ravel, _) = Ravel::with(2, 6).await;
    ravel.load(ROWS).await;
    let has_grown = Cell::new(false);
    let grow = async {
        (6..9).for_each(|n| _ = ravel.machine.start(&node(n, n == 6)));
        let overview = ravel.wait_idle(3, 9).await;
        has_grown.set(true);
        overview
    };
    let read = async {
        while !has_grown.get() {
            ravel.has(ROWS).await;
        }
    };
    let (overview, ()) = tokio::join!(grow, read);
    assert_eq!(votes(&overview), [0, 1, 1, 1, 1, 1, 1, 1, 1, 1]);
    assert!(overview.groups[1..].iter().all(|it| matches!(it.shards, 341 | 342)), "{overview:?}");
    ravel.has(ROWS).await;
    let listed = ravel.machine.run("rdbctl -e http://localhost:5000 export ravel").ok();
    assert_eq!((listed.lines().count(), BTreeSet::from_iter(listed.lines()).len()), (ROWS, ROWS));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_stopped_keeps_its_data_and_catches_up() {
    let (ravel, pids) = Ravel::with(1, 3).await;
    for (n, signal) in (0..).zip([Signal::SIGINT, Signal::SIGTERM, Signal::SIGKILL]) {
        let code = ravel.machine.end(pids[usize::from(n)], signal);
        assert_eq!(code, (signal != Signal::SIGKILL).then_some(0));
        let rows = ROWS * usize::from(n + 1);
        ravel.load(rows).await;
        // The last node reads its other flags from its directory.
        let bare = format!(r#"ravel_node start -s="<dir>/ravel_{n}""#);
        ravel.machine.start(&if n == 2 { bare } else { node(n, n == 0) });
        let own = format!("/v1/kv/ravel/key-{}?consistency=stale", rows - 1);
        ravel.machine.wait_page(50_000 + n, &own, 200).await;
    }
    assert_eq!(votes(&ravel.wait_idle(1, 3).await), [0, 1, 1, 1]);
    ravel.has(3 * ROWS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_removes_a_node_whether_it_runs_or_not() {
    let (ravel, pids) = Ravel::with(1, 3).await;
    ravel.load(ROWS).await;
    ravel.kill(2, "");
    assert_eq!(ravel.machine.ended(pids[2]), Some(23));
    ravel.machine.end(pids[0], Signal::SIGTERM);
    ravel.kill(0, "");
    ravel.wait_idle(1, 1).await;
    ravel.has(ROWS).await;
    ravel.machine.run(r#"ravel_node kill -s="<dir>/ravel_0""#).fails(3, "has no node");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_kill_stops_the_node_that_it_started_and_deletes_nothing() {
    let (ravel, pids) = Ravel::with(1, 1).await;
    let (machine, storage) = (&ravel.machine, ravel.machine.root().join("ravel_0"));
    machine.end(pids[0], Signal::SIGTERM);
    // With the controller down, `kill` keeps waiting for the node to serve.
    machine.end(ravel.admin, Signal::SIGKILL);
    let kill = machine.start(r#"ravel_node kill -s="<dir>/ravel_0""#);
    machine.wait_page(50_000, "/livez", 200).await;
    assert_eq!(machine.end(kill, Signal::SIGTERM), Some(130));
    assert_eq!(process::all_of(machine.root()), [0; 0]);
    assert!(storage.join("data/identity").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_keeps_its_rows_when_each_of_its_nodes_is_removed_in_turn() {
    let (ravel, _) = Ravel::with(2, 6).await;
    ravel.load(ROWS).await;
    let overview = ravel.wait_idle(2, 6).await;
    let holds = |n: &u16| {
        let name = ravel.machine.localize(&format!("node-{}-", 50_000 + n));
        let node = overview.nodes.iter().find(|it| it.name.starts_with(&name)).unwrap();
        node.replicas.iter().any(|it| it.gid == 1)
    };
    for n in (0..6).filter(holds) {
        ravel.kill(n, "");
        ravel.has(ROWS).await;
    }
    assert_eq!(votes(&ravel.wait_idle(2, 3).await), [0, 2, 2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_the_last_node_requires_force() {
    let (ravel, _) = Ravel::with(2, 2).await;
    ravel.load(ROWS).await;
    ravel.kill(1, "");
    ravel.machine.run(r#"ravel_node kill -s="<dir>/ravel_0""#).fails(6, "--force");
    ravel.has(ROWS).await;
    ravel.kill(0, "--force");
    ravel.machine.wait_page(5000, "/get?key=key-1", 503).await;
    ravel.machine.start(&node(0, true));
    ravel.wait_idle(1, 1).await;
    assert_eq!(ravel.machine.curl("curl localhost:5000/get?key=key-1").0, 404);
    ravel.load(ROWS).await;
    ravel.has(ROWS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controller_comes_back_after_kill_9() {
    let (ravel, pids) = Ravel::with(1, 2).await;
    ravel.load(ROWS).await;
    ravel.machine.end(ravel.admin, Signal::SIGKILL);
    ravel.machine.start(ADMIN);
    ravel.machine.wait_page(5000, "/get?key=key-1", 200).await;
    ravel.has(ROWS).await;
    assert!(pids.into_iter().all(process::is_running));
}

#[tokio::test(flavor = "multi_thread")]
async fn all_five_keys_of_the_yaml_file_take_effect() {
    let machine = Machine::new().await;
    let admin = machine.start(&ADMIN.replace("42000", "42001"));
    let yaml = "storagedir: <dir>/from_yaml\ngrpcaddr: localhost:50007\n\
                raftaddr: \"localhost:60007\"\n\
                adminrpcaddr: localhost:42001 # not the default\nleader: true\n";
    fs::write(machine.root().join("node.yaml"), machine.localize(yaml)).unwrap();
    machine.start("ravel_node start -y node.yaml");
    machine.wait_page(50_007, "/get?key=k", 404).await;
    let ravel = Ravel { machine, admin };
    let (overview, machine) = (ravel.wait_idle(1, 1).await, &ravel.machine);
    assert!(overview.nodes.iter().any(|it| it.address == machine.localize("127.0.0.1:60007")));
    assert!(machine.root().join("from_yaml/data/identity").exists());
    machine.run("echo 'storage: x' >bad.yaml; ravel_node start -y bad.yaml").fails(2, "`storage`");
}
