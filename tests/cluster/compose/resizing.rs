//! Resizing: does the cluster grow and shrink without its clients noticing?

use std::fs;
use std::process::Command;
use std::time::Duration;

use api::cluster::{Node, Overview, Role};
use tests::compose::Compose;
use tests::deadline::until;
use tests::workload::{Size, Workload};
use tests::{Client, NODES, Protocol, readme};

use crate::{faults, proxy};

const CHANGE_MAX: Duration = Duration::from_secs(120);
/// Light, so that the script has a processor too.
const LOAD: Size = Size { writers: 1, soloists: 2, readers: 1, keys: 8 };

/// The manual's block, under load. The new nodes take replicas by themselves. In between, one is
/// removed by hand and made anew.
pub async fn five_become_seven_and_five(compose: &Compose) {
    let lines = readme::manual(proxy::RESIZING, &proxy::places());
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
    let first = a_removed_node_stays_up(compose, &client).await;
    run(grow);
    let seven = has_nodes(compose, &client, 7).await;
    assert!(seven.node("rdb_replica_6").unwrap().node_id > first, "{seven:?}");

    run(shrink);
    has_nodes(compose, &client, NODES).await;

    faults::judged(compose, load, 0).await;
    assert_eq!(processes(compose), before);
    let kept = fs::read_dir(compose.home().join("rdb/removed")).unwrap().flatten();
    assert_eq!(kept.filter(|kept| kept.path().join("identity").is_file()).count(), 3);
}

/// The id and the start of each container that stays, and how many workers HAProxy has started.
fn processes(compose: &Compose) -> (Vec<String>, usize) {
    let names = (0..NODES).map(|n| compose.node(n)).chain([compose.proxy()]);
    let show =
        |name: String| compose.docker(&["inspect", "-f", "{{.Id}} {{.State.StartedAt}}", &name]);
    (names.map(show).collect(), compose.docker_logs(&compose.proxy()).matches("New worker").count())
}

/// The cluster, the engine, HAProxy, the gateway and Prometheus's list agree on the number,
/// and every node votes in some data group.
async fn has_nodes(compose: &Compose, client: &Client, count: usize) -> Overview {
    let works = |node: &Node| node.replicas.iter().any(|it| it.gid != 0 && it.role == Role::Voter);
    let overview = at_rest(client, |overview| overview.nodes.iter().all(works)).await;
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
    let drained = order(client, "POST", "/v1/nodes/rdb_replica_6/drain").await;
    order(client, "DELETE", "/v1/nodes/rdb_replica_6").await;
    let node = compose.node(6);
    until("the node to say that it is removed", CHANGE_MAX, async || {
        let asked = Command::new("docker").args(["exec", &node, "rdbctl", "health"]).output();
        let asked = asked.unwrap();
        let says = String::from_utf8_lossy(&asked.stdout).contains("removed");
        if says && !asked.status.success() { Ok(()) } else { Err(format!("{asked:?}")) }
    })
    .await;
    let state = compose.docker(&["inspect", "-f", "{{.State.Running}} {{.RestartCount}}", &node]);
    assert_eq!(state.trim(), "true 0");
    drained.node("rdb_replica_6").unwrap().node_id
}

/// Gives an order through the proxy, and waits until no step is left.
async fn order(client: &Client, method: &str, path: &str) -> Overview {
    let answer = client.request(method, path, "").await.unwrap();
    assert!(matches!(answer.status, 200 | 202), "{method} {path}: {}", answer.text());
    let plan: api::cluster::Plan = serde_json::from_str(&answer.text()).unwrap();
    at_rest(client, |overview| overview.knows(&plan)).await
}

async fn at_rest(client: &Client, is_wanted: impl Fn(&Overview) -> bool) -> Overview {
    until("the cluster to be at rest", CHANGE_MAX, async || {
        let text = client.page("/v1/cluster").await.unwrap().text();
        let overview: Overview = serde_json::from_str(&text).unwrap();
        let rests = is_wanted(&overview) && overview.steps.is_empty();
        if rests { Ok(overview) } else { Err(text) }
    })
    .await
}
