//! Checks that the container cluster grows and shrinks without failing a request.

use std::fs;
use std::process::Command;
use std::time::Duration;

use api::cluster::{Node, Overview, Role};
use tests::compose::Compose;
use tests::deadline::until;
use tests::workload::{Size, Workload};
use tests::{Client, NODES, Protocol, readme};

use crate::{Coverage, faults, proxy};

const CHANGE_MAX: Duration = Duration::from_secs(120);
/// A light load, which leaves CPU time for the start script.
const LOAD: Size = Size { writers: 1, put_writers: 2, readers: 1, keys: 8 };

/// Runs the manual's resizing block under load. With full coverage, one node is removed through
/// the API and created again between growing and shrinking.
pub async fn five_become_seven_and_five(compose: &Compose, coverage: Coverage) {
    let lines = readme::manual(proxy::RESIZING, &proxy::replacements());
    let (grow, shrink) = lines.split_at(2);
    let run = |lines| {
        let check = || readme::check(lines, &mut compose.shell(), compose.home(), &proxy::names());
        tokio::task::block_in_place(check);
    };
    let before = processes(compose);
    let client = compose.client(Protocol::Http1);
    let clients = [Protocol::Http1, Protocol::Http2].map(|protocol| compose.client(protocol));
    let load = Workload::start(clients.into(), "resizing", LOAD);

    run(grow);
    has_nodes(compose, &client, 7).await;
    let mut removed = 2;
    if coverage == Coverage::Full {
        let first = a_removed_node_stays_up(compose, &client).await;
        run(grow);
        let seven = has_nodes(compose, &client, 7).await;
        assert!(seven.node("rdb_replica_6").unwrap().node_id > first, "{seven:?}");
        removed += 1;
    }

    run(shrink);
    has_nodes(compose, &client, NODES).await;

    faults::verify_load(compose, load, 0).await;
    assert_eq!(processes(compose), before);
    let kept = fs::read_dir(compose.home().join("rdb/removed")).unwrap().flatten();
    assert_eq!(kept.filter(|kept| kept.path().join("identity").is_file()).count(), removed);
}

/// Returns the id and start time of each original container, and HAProxy's count of worker starts.
fn processes(compose: &Compose) -> (Vec<String>, usize) {
    let names = (0..NODES).map(|n| compose.node(n)).chain([compose.proxy()]);
    let show =
        |name: String| compose.docker(&["inspect", "-f", "{{.Id}} {{.State.StartedAt}}", &name]);
    (names.map(show).collect(), compose.docker_logs(&compose.proxy()).matches("New worker").count())
}

/// Checks that the cluster, the engine, HAProxy, the gateway and Prometheus's targets all have
/// `count` nodes, and that every node votes in some data group.
async fn has_nodes(compose: &Compose, client: &Client, count: usize) -> Overview {
    let works = |node: &Node| node.replicas.iter().any(|it| it.gid != 0 && it.role == Role::Voter);
    let overview = settled(client, |overview| overview.nodes.iter().all(works)).await;
    assert_eq!(overview.nodes.len(), count, "{overview:?}");
    assert_eq!(overview.warnings, []);
    let all = compose.docker(&["ps", "--all", "--quiet", "--filter", "name=rdbtest_rdb_replica_"]);
    assert_eq!(all.lines().count(), count);
    compose.wait_backends(count).await;
    let log = compose.docker_logs(&compose.proxy());
    let last = log.lines().rfind(|line| line.contains("a new list of nodes")).unwrap();
    assert!(last.ends_with(&format!("nodes={count}")), "{last}");
    let targets = fs::read_to_string(compose.home().join("rdb/nodes/targets.yml")).unwrap();
    assert_eq!(targets.lines().count(), count);
    overview
}

/// Removes node 6 through the proxy. Returns the id that it had.
async fn a_removed_node_stays_up(compose: &Compose, client: &Client) -> u64 {
    let drained = admin_op(client, "POST", "/v1/nodes/rdb_replica_6/drain").await;
    admin_op(client, "DELETE", "/v1/nodes/rdb_replica_6").await;
    let node = compose.node(6);
    until("the node to say that it is removed", CHANGE_MAX, async || {
        let output = Command::new("docker").args(["exec", &node, "rdbctl", "health"]).output();
        let output = output.unwrap();
        let says = String::from_utf8_lossy(&output.stdout).contains("removed");
        if says && !output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
    let state = compose.docker(&["inspect", "-f", "{{.State.Running}} {{.RestartCount}}", &node]);
    assert_eq!(state.trim(), "true 0");
    drained.node("rdb_replica_6").unwrap().node_id
}

/// Sends an admin operation through the proxy, and waits until it is complete.
async fn admin_op(client: &Client, method: &str, path: &str) -> Overview {
    let response = client.request(method, path, "").await.unwrap();
    assert!(matches!(response.status, 200 | 202), "{method} {path}: {}", response.text());
    let plan: api::cluster::Plan = serde_json::from_str(&response.text()).unwrap();
    settled(client, |overview| overview.knows(&plan)).await
}

async fn settled(client: &Client, is_wanted: impl Fn(&Overview) -> bool) -> Overview {
    until("all cluster changes to finish", CHANGE_MAX, async || {
        let text = client.page("/v1/cluster").await.unwrap().text();
        let overview: Overview = serde_json::from_str(&text).unwrap();
        let is_settled = is_wanted(&overview) && overview.steps.is_empty();
        if is_settled { Ok(overview) } else { Err(text) }
    })
    .await
}
