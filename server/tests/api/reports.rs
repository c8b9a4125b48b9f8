//! Tests the routes that combine the reports of several nodes.

use std::sync::Arc;

use api::Unavailable;
use api::status::{GroupStatus, NodeStatus, ReplicaState, ReplicaStatus, Status, StorageStatus};
use fake::{Fake, Fault};
use serde_json::{Value, json};

use crate::harness::{Node, start, start_with};

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

/// The status of `me` in a group of three that `n1` leads, while it reaches the first `up` nodes.
fn status(me: &str, up: u64, committed: u64) -> Option<Status> {
    let nodes = NAMES.iter().zip(1..).map(|(name, node_id)| NodeStatus {
        name: (*name).to_owned(),
        node_id,
        reachable: node_id <= up,
    });
    let replicas = NAMES.map(|name| ReplicaStatus {
        node: name.to_owned(),
        applied: (name == me).then_some(committed),
        state: if name == "n1" { ReplicaState::Leader } else { ReplicaState::Follower },
    });
    let (leader, replicas, state_bytes) = (Some("n1".to_owned()), replicas.into(), Some(30));
    Some(Status {
        cluster_id: "c1".to_owned(),
        node: me.to_owned(),
        ready: true,
        storage: Some(StorageStatus { log_bytes: Some(5), free_bytes: 90, reserve_bytes: 10 }),
        nodes: nodes.collect(),
        groups: vec![GroupStatus { leader, committed, replicas, state_bytes, ..<_>::default() }],
        ..Status::default()
    })
}

/// Starts `n1` and `n2`. Their peer `n3` gives no reports.
async fn two_of_three() -> [Node; 2] {
    let (one, two) = (start().await, start_with(|options| options.node = "n2".to_owned()).await);
    let silent = Arc::new(Fake::default());
    *one.fake.known.lock() = status("n1", 3, 9);
    *two.fake.known.lock() = status("n2", 3, 7);
    *silent.known.lock() = status("n3", 3, 9);
    *one.fake.peers.lock() = vec![Arc::clone(&two.fake), silent];
    [one, two]
}

fn column(list: &Value, field: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn health_merges_the_peers_and_does_not_blame_one_that_gives_no_report() {
    let [one, two] = two_of_three().await;
    two.fake.diagnostics.lock().recent_elections.insert(0, 2);
    let health = one.get("/v1/health").await.json();
    assert_eq!(health["summary"], "healthy; tolerates the loss of 1 more node");
    assert_eq!(column(&health["nodes"], "ready"), json!([true, true, null]));
    assert_eq!(column(&health["groups"][0]["replicas"], "lag"), json!([0, 2, null]));
    assert_eq!(health["groups"][0]["recent_elections"], 2);
    assert_eq!((health.get("endpoints"), &health["bring_back"]), (None, &json!([])));
    assert_eq!(one.get("/v1/health?verbose").await.status, 400);
}

#[tokio::test]
async fn a_failing_backup_on_a_peer_is_a_problem_but_leaves_the_peer_ready() {
    let [one, two] = two_of_three().await;
    assert_eq!(one.get("/v1/backups").await.json(), json!({"overdue": false, "nodes": []}));
    let failing = json!({"name": "n2", "to": "/backups", "every_ms": 5000, "running": false,
        "overdue": true, "kept": 0, "failures": 2, "error": "the disk is full", "last": null});
    two.fake.diagnostics.lock().backups = serde_json::from_value(failing.clone()).unwrap();
    assert_eq!(one.get("/v1/backups").await.json(), json!({"overdue": true, "nodes": [failing]}));
    let expected = json!([
        "the backup to /backups is overdue: none is known",
        "scheduled backup on n2: the disk is full"
    ]);
    assert_eq!(column(&one.get("/v1/health").await.json()["problems"], "what"), expected);
    assert_eq!(two.get("/readyz").await.status, 200);
}

#[tokio::test]
async fn statuses_come_from_every_node_that_reports_and_name_its_release() {
    let [one, _two] = two_of_three().await;
    let release = env!("CARGO_PKG_VERSION");
    let all = one.get("/v1/statuses").await.json();
    assert_eq!(column(&all["statuses"], "node"), json!(["n1", "n2"]));
    assert_eq!(column(&all["statuses"], "release"), json!([release, release]));
    let health = one.get("/v1/health").await.json();
    assert_eq!(column(&health["nodes"], "release"), json!([release, release, null]));
}

#[tokio::test]
async fn without_a_majority_health_names_the_nodes_to_bring_back() {
    let node = start().await;
    *node.fake.known.lock() = status("n1", 1, 9);
    let health = node.get("/v1/health").await.json();
    assert_eq!(health["summary"], "unavailable: group 0 has no majority; start n2, n3");
    assert_eq!((&health["spare"], &health["bring_back"]), (&Value::Null, &json!(["n2", "n3"])));
    assert_eq!(health["problems"][0]["hint"], "start these nodes: n2, n3");
}

#[tokio::test]
async fn stats_count_requests_for_rows_and_only_the_servers_errors() {
    let [one, two] = two_of_three().await;
    two.send("PUT /v1/kv/c/k", &[], b"v").await;
    two.post(r#"{"action":"get","payload":{"collection":"c","key":"k"}}"#).await;
    assert_eq!(two.get("/v1/kv/c?limit=0").await.status, 400);
    two.fake.plan([Fault::Fail(Unavailable::Stopping.into())]);
    assert_eq!(two.get("/v1/kv/c/k").await.status, 503);
    for polled in ["/v1/health", "/v1/stats", "/v1/collections", "/v1/leases/c", "/v1/locks/c"] {
        assert_eq!(two.get(polled).await.status, 200, "{polled}");
    }
    let all = one.get("/v1/stats").await.json();
    assert_eq!(column(&all["nodes"], "name"), json!(NAMES));
    let stats = column(&all["nodes"], "stats");
    assert_eq!(column(&stats, "requests"), json!([0, 4, null]));
    assert_eq!(column(&stats, "errors"), json!([0, 1, null]));
    assert_eq!(column(&stats, "used_bytes"), json!([35, 35, null]));
    let (bounds, buckets) = (&all["latency_bounds_ms"], &stats[1]["latency_buckets"]);
    assert_eq!((&bounds[0], &bounds[15], bounds.get(16)), (&json!(0.1), &json!(10_000.0), None));
    assert_eq!((&buckets[15], buckets.get(16)), (&json!(4), None));
}
