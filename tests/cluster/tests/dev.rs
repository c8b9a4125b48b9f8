//! Tests how `rdb dev` starts a local cluster, adds nodes, supervises them and stops them.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use api::cluster::AdminOp;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests::deadline::until;
use tests::process::{all_of, signal};
use tests::shell::{self, ShellOutput};
use tests::{Cluster, Command, Node, Options, binary};

const NOTICE_MAX: Duration = Duration::from_secs(60);
const READY_MAX: Duration = Duration::from_secs(60);

async fn wait_for_output(cluster: &Cluster, words: &[&str]) {
    until(&format!("{words:?} in the output of rdb dev"), NOTICE_MAX, async || {
        let output = cluster.dev_output();
        let found = output.lines().any(|line| words.iter().all(|word| line.contains(word)));
        if found { Ok(()) } else { Err(output) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_reports_its_cluster_and_its_commands_work_as_pasted() {
    let cluster = Cluster::start().await;
    for path in [&cluster.ca, &cluster.client_cert, &cluster.client_key] {
        assert!(path.is_absolute(), "{}", path.display());
        assert!(path.is_file(), "{}", path.display());
    }
    assert!(!cluster.cluster_id.is_empty());
    for (index, node) in cluster.nodes.iter().enumerate() {
        assert_eq!(node.name, format!("rdb_replica_{index}"));
        assert!(node.data.is_absolute());
        assert!(Path::new(&node.command[0]).is_absolute(), "{:?}", node.command);
        assert!(cluster.directory().join(format!("node-{index}.toml")).is_file());
        let status = node.client.status().await.unwrap();
        assert_eq!((&*status.node, status.node_id), (&*node.name, node.node_id));
        assert_eq!(status.cluster_id, cluster.cluster_id);
        wait_for_output(&cluster, &[&node.name, node.client.base()]).await;
    }
    wait_for_output(&cluster, &["Press Ctrl-C"]).await;
    let output = cluster.dev_output();
    let paste = |words: &str| {
        let line = output.lines().find(|line| line.contains(words));
        let line = line.unwrap_or_else(|| panic!("no `{words}` in {output}"));
        ShellOutput::of(&mut shell::command(cluster.root(), line)).ok()
    };
    paste(" put greetings ");
    assert_eq!(paste(" get greetings ").trim_end(), "hello");
    assert_eq!(paste(" curl "), "hello");
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_reports_a_death_restarts_nothing_and_stops_restarted_nodes() {
    let mut cluster = Cluster::start().await;
    cluster.node(0).client.ok(&Command::put("dev", "kept")).await;
    let node = cluster.node(2);
    node.kill();
    wait_for_output(&cluster, &[&node.name, "died"]).await;
    cluster.node(0).client.ok(&Command::put("dev", "without it")).await;
    assert!(!node.is_running(), "rdb dev restarted it");
    node.start_ready(READY_MAX).await;
    wait_for_output(&cluster, &[&node.name, "back"]).await;
    node.client.ok(&Command::get("dev", "without it")).await;

    let directory = cluster.directory();
    assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0), "{}", cluster.dev_output());
    assert_eq!(all_of(&directory), [0; 0], "processes are still running");
    for node in &cluster.nodes {
        assert!(!node.log().contains("panicked"), "{}", node.log());
    }

    let mistyped =
        format!("rdb dev --fresh --data-dir {} --set backup.to=/no", directory.display());
    cluster.shell(&mistyped).fails(2, "/no is not a directory");

    let id = cluster.cluster_id.clone();
    cluster.resume(&[]).await;
    assert_eq!(cluster.cluster_id, id);
    for node in &cluster.nodes {
        assert_eq!(node.client.ok(&Command::get("dev", "kept")).await.triple().value, "kept");
    }
    assert_eq!(cluster.end_dev(Signal::SIGINT), Some(0), "{}", cluster.dev_output());
    assert_eq!(all_of(&directory), [0; 0], "processes are still running");

    cluster.resume(&["--fresh"]).await;
    assert_ne!(cluster.cluster_id, id);
    assert_eq!(cluster.node(0).client.ok(&Command::get("dev", "kept")).await.triple().value, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_adopts_running_nodes_after_it_was_killed() {
    let mut cluster = Cluster::start().await;
    cluster.node(0).client.ok(&Command::put("dev", "kept")).await;
    let pids: Vec<_> = cluster.nodes.iter().map(tests::Node::pid).collect();
    assert_eq!(cluster.end_dev(Signal::SIGKILL), None);
    cluster.node(1).client.ok(&Command::put("dev", "without dev")).await;
    cluster.resume(&[]).await;
    assert_eq!(cluster.nodes.iter().map(tests::Node::pid).collect::<Vec<_>>(), pids);
    let directory = cluster.directory();
    assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0), "{}", cluster.dev_output());
    assert_eq!(all_of(&directory), [0; 0], "processes are still running");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_during_the_start_leaves_nothing() {
    let mut cluster = Cluster::start().await;
    assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0));
    let directory = cluster.directory();
    let before = cluster.dev_output().len();
    cluster.spawn_dev(&[]);
    until("the first node's start", NOTICE_MAX, async || {
        let output = cluster.dev_output();
        let new = output.get(before..).unwrap_or_default();
        if new.contains("started") { Ok(()) } else { Err(new.to_owned()) }
    })
    .await;
    assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0), "{}", cluster.dev_output());
    assert_eq!(all_of(&directory), [0; 0], "processes are still running");
    cluster.resume(&[]).await;
}

pub(crate) fn add_node(cluster: &Cluster, args: &[&str]) -> Child {
    let mut command = binary::command();
    command.args(["dev", "add-node", "-o", "json", "--timeout", "2m", "--data-dir"]);
    command.arg(cluster.directory()).args(args);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

pub(crate) fn added(child: Child) -> Value {
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

pub(crate) fn failed(child: Child, code: i32, words: &str) {
    let output = child.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && stderr.contains(words), "{output:?}");
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

/// Waits until dev.json lists nodes with these ids.
async fn lists(cluster: &Cluster, ids: &[u64]) {
    until(&format!("the ids {ids:?} in dev.json"), READY_MAX, async || {
        let text = fs::read_to_string(cluster.directory().join("dev.json")).unwrap();
        let file: Value = serde_json::from_str(&text).unwrap();
        if column(&file["nodes"], "node_id") == json!(ids) { Ok(()) } else { Err(text) }
    })
    .await;
}

fn bootstraps_at_once(node: &Node) -> bool {
    let environment = fs::read(format!("/proc/{}/environ", node.pid().unwrap())).unwrap();
    String::from_utf8_lossy(&environment).contains("RDB_CLUSTER_FOUNDING_DELAY=0s")
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_grows_by_add_node_and_its_wiped_initial_member_heals() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1).replicas(3)).await;
    let (id, directory) = (cluster.cluster_id.clone(), cluster.directory());
    assert!(bootstraps_at_once(cluster.node(0)));
    cluster.node(0).client.ok(&Command::put("dev", "kept")).await;

    let planned = added(add_node(&cluster, &["--dry-run"]));
    assert_eq!(planned["name"], "rdb_replica_1");
    assert!(!directory.join("certs/rdb_replica_1.crt").exists());
    let wanted = planned["peer"].as_str().unwrap().replace("localhost", "127.0.0.1");
    let _taken = TcpListener::bind(wanted).unwrap();

    // No node can join while the only member is paused, so `add-node` keeps waiting.
    cluster.node(0).pause();
    let child = add_node(&cluster, &[]);
    lists(&cluster, &[1, 0]).await;
    signal(child.id(), Signal::SIGINT);
    failed(child, 130, "rerun this command to wait");
    cluster.node(0).resume();
    lists(&cluster, &[1, 2]).await;
    let second = added(add_node(&cluster, &[]));
    assert_eq!((&second["name"], &second["resumed"]), (&planned["name"], &json!(true)));
    assert_ne!(second["peer"], planned["peer"]);
    assert_eq!(column(&second["replicas"], "role"), json!(["learner", "learner"]));

    let [waited, started] =
        [add_node(&cluster, &[]), add_node(&cluster, &["--no-wait"])].map(added);
    assert_ne!(waited["name"], started["name"]);
    assert_eq!((&waited["done"], &started["done"]), (&json!(true), &json!(false)));
    let what = "four settled nodes, and no warning about the initial member's seeds";
    cluster
        .wait_overview(what, |it| it.nodes.len() == 4 && it.steps.len() + it.warnings.len() == 0)
        .await;
    assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0), "{}", cluster.dev_output());
    assert_eq!(all_of(&directory), [0; 0], "processes are still running");
    failed(add_node(&cluster, &[]), 5, "no `rdb dev` is running");

    fs::remove_dir_all(&cluster.node(0).data).unwrap();
    cluster.resume(&[]).await;
    assert!(!bootstraps_at_once(cluster.node(0)));
    lists(&cluster, &[5, 2, cluster.node(2).node_id, cluster.node(3).node_id]).await;
    assert_eq!(cluster.cluster_id, id);
    for node in &cluster.nodes {
        assert_eq!(node.client.ok(&Command::get("dev", "kept")).await.triple().value, "kept");
    }

    cluster.end_dev(Signal::SIGTERM);
    cluster.resume(&["--fresh"]).await;
    assert_eq!(cluster.nodes.len(), 1);
    assert!(!directory.join("rdb_replica_3").exists());
}

fn inspected(node: &Node, what: &str) -> Value {
    binary::inspect_json(&node.data, what).unwrap()
}

fn holds_only_the_meta_group(node: &Node) {
    let summary = inspected(node, "summary");
    assert_eq!(column(&summary["log"], "group"), json!([0]));
    assert_eq!(column(&summary["state"], "group"), json!([0]));
    assert_eq!(summary["nodes"][node.index]["state"], "removed");
    assert_eq!(column(&inspected(node, "votes")["votes"], "group"), json!([0, 1]));
    let drain = format!("mark node {} as draining", node.node_id);
    assert!(inspected(node, "log").to_string().contains(&drain));
    assert_eq!(inspected(node, "state")["topology"][0]["level"], api::version::latest());
    assert_eq!(inspected(node, "verify")["problems"], json!([]));
    let rebuilt = node.rebuild_state(1);
    assert_eq!(rebuilt.status.code(), Some(3), "{rebuilt:?}");
}

async fn stays_down_and_touches_nothing(node: &Node) {
    let files = [node.replication(), node.state(0)].map(|folder| folder.join("data.mdb"));
    let read = || files.each_ref().map(|file| fs::read(file).unwrap());
    let before = read();
    node.start_through(&["env", "RDB_NODE_STAY_DOWN=true"].map(str::to_owned));
    until("the log line that it stays up", READY_MAX, async || {
        node.log().contains("stays up, not ready").then_some(()).ok_or_else(|| node.log())
    })
    .await;
    let status = node.client.status().await.unwrap();
    assert!(!status.ready && status.reason.unwrap().contains("was removed"));
    let rejected = node.send(&Command::put("dev", "late")).await.unwrap();
    assert!(rejected.status == 503 && rejected.text().contains("was removed"), "{rejected:?}");
    node.terminate();
    assert_eq!(node.run_to_end(&[], READY_MAX).await.code, Some(23));
    assert!(read() == before, "the removed node changed its data");
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_nodes_leave_dev_json_and_are_not_started_again() {
    let mut cluster = Cluster::start_with(Options::default().groups(1).replicas(5)).await;
    let drained = cluster.node(1);
    cluster.run_admin_op(AdminOp::Drain(drained.name.clone())).await;
    cluster.run_admin_op(AdminOp::Remove(drained.name.clone())).await;
    lists(&cluster, &[1, 3, 4, 5]).await;
    wait_for_output(&cluster, &[&drained.name, "exited: exit status: 23"]).await;
    assert!(!cluster.dev_output().contains("died"), "{}", cluster.dev_output());
    holds_only_the_meta_group(drained);
    stays_down_and_touches_nothing(drained).await;

    // The node is removed while it and `rdb dev` are down, so neither sees the removal.
    cluster.end_dev(Signal::SIGKILL);
    cluster.node(3).kill();
    cluster.run_admin_op(AdminOp::Remove(cluster.node(3).name.clone())).await;
    cluster.kill_all();
    cluster.resume(&[]).await;
    lists(&cluster, &[1, 3, 5]).await;
    assert_eq!(cluster.dev_output().matches(": started, pid").count(), 5 + 3);
    let config = fs::read_to_string(cluster.directory().join("node-0.toml")).unwrap();
    let seeds = config.lines().find(|line| line.starts_with("seeds = ")).unwrap();
    assert!(!seeds.contains("rdb_replica_1") && !seeds.contains("rdb_replica_3"), "{config}");
    assert_eq!(added(add_node(&cluster, &["--dry-run"]))["name"], "rdb_replica_5");
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_starts_again_with_the_groups_that_are_left_and_inspect_shows_their_past() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    cluster.node(0).client.ok(&Command::put("dev", "moved")).await;
    cluster.run_admin_op(AdminOp::AddGroup { replicas: None }).await;
    let log = inspected(cluster.node(0), "log").to_string();
    for entry in ["add a group", "from group 1 to 2", "\"freeze\"", "(the last)", "commit move"] {
        assert!(log.contains(entry), "{entry} in {log}");
    }
    let last = Some(cluster.cluster_id.clone());
    for (gid, last, owned) in [(1, None, json!(["0-1023"])), (2, last, json!([]))] {
        cluster.run_admin_op(AdminOp::RemoveGroup { gid, last }).await;
        assert_eq!(cluster.end_dev(Signal::SIGTERM), Some(0), "{}", cluster.dev_output());
        assert_eq!(column(&inspected(cluster.node(0), "state")["shards"], "owned"), owned);
        assert_eq!(inspected(cluster.node(0), "verify")["problems"], json!([]));
        cluster.spawn_dev(&[]);
        let file = cluster.directory().join("dev.json");
        until("dev.json", READY_MAX, async || {
            fs::metadata(&file).map_err(|_absent| cluster.dev_output())
        })
        .await;
    }
}
