//! Tests the routes for nodes, groups, shards and settings.

use std::time::Duration;

use api::cluster::{AdminOp, Group, GroupState, NodeState, Setting, Transfer};
use api::service::{OutsideId, RequestError};
use api::{GroupId, RequestId, Unavailable};
use fake::Fault;
use serde_json::json;

use crate::harness::{Node, Response, start, start_with};

const DRAIN: &str = "POST /v1/nodes/n1/drain";
const MOVE: &str = "POST /v1/shards/move";
const SET: &str = "PATCH /v1/cluster/settings";

async fn send(node: &Node, line: &str, body: &str, headers: &[(&str, &str)]) -> Response {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = node.http.request(method.parse().unwrap(), node.url(path));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    Response::read(request.body(body.to_owned()).send().await.unwrap()).await
}

#[tokio::test]
async fn a_member_shows_nodes_and_settings() {
    let node = start().await;
    assert_eq!(node.get("/v1/cluster").await.header("rdb-error"), Some("not_ready"));
    node.fake.becomes(NodeState::Spare);
    let mut all = node.get("/v1/cluster").await.json();
    assert_eq!(all["nodes"][0]["state"], "spare");
    all["nodes"][0]["zone"] = json!(null);
    all["settings"]["leader_zone"] = json!(null);
    all["settings"]["auto_groups"] = json!(false);
    assert_eq!(node.get("/v1/nodes").await.json(), json!({"nodes": all["nodes"]}));
    assert_eq!(node.get("/v1/cluster/settings").await.json(), all["settings"]);
}

#[tokio::test]
async fn each_route_submits_its_admin_op() {
    let node = start().await;
    node.fake.becomes(NodeState::Draining);
    for (line, body, op) in [
        (DRAIN, "", AdminOp::Drain("n1".into())),
        ("POST /v1/nodes/n1/undrain", "{}", AdminOp::Undrain("n1".into())),
        ("DELETE /v1/nodes/n1", "", AdminOp::Remove("n1".into())),
        (SET, r#"{"replicas":3}"#, AdminOp::Set(vec![Setting::Replicas(3)])),
        (SET, r#"{"replace_after_ms":null}"#, AdminOp::Set(vec![Setting::ReplaceAfterMs(None)])),
    ] {
        for (query, dry_run, status) in [("", false, 202), ("?dry_run=true", true, 200)] {
            let response = send(&node, &format!("{line}{query}"), body, &[]).await;
            assert_eq!((response.status, &response.json()["dry_run"]), (status, &json!(dry_run)));
            assert_eq!(node.fake.admin_ops.lock().pop(), Some((op.clone(), dry_run)));
        }
    }
    send(&node, DRAIN, "", &[("idempotency-key", "k")]).await;
    let id = OutsideId::Client(RequestId::from_idempotency_key(b"k"));
    assert_eq!(node.fake.last_call.lock().clone().unwrap().request_id, Some(id));
}

#[tokio::test]
async fn a_mistyped_or_foreign_request_never_reaches_the_node() {
    let node = start().await;
    for query in ["dry-run=true", "dry_run=ture", "dry_run=", "dry_run&dry_run=false", "wait=5s"] {
        assert_eq!(send(&node, &format!("{DRAIN}?{query}"), "", &[]).await.status, 400, "{query}");
    }
    for (line, body, status) in [
        (DRAIN, r#"{"dry_run":true}"#, 400),
        (SET, r#"{"replicas":3,"dry_run":true}"#, 400),
        (SET, r#"{"replicas":3,"replicas":5}"#, 400),
        (SET, r#"{"replicas":null}"#, 400),
        (SET, r#"{"auto_groups":null}"#, 400),
        (SET, r#"{"leader_zone":1}"#, 400),
        (SET, "[3]", 400),
        (SET, "{}", 400),
        ("GET /v1/nodes/n1/drain", "", 405),
        ("DELETE /v1/nodes/n1/drain", "", 405),
        ("DELETE /v1/nodes", "", 405),
        ("POST /v1/groups", r#"{"replica":3}"#, 400),
        ("POST /v1/groups?last=true&confirm=c1", "", 400),
        ("DELETE /v1/groups/1?last=true", "", 400),
        ("DELETE /v1/groups/1?confirm=c1", "", 400),
        ("DELETE /v1/groups/1?last=false&confirm=c1", "", 400),
        ("DELETE /v1/groups/1?last=true&confirm=", "", 400),
        ("DELETE /v1/groups/one", "", 400),
        ("DELETE /v1/groups/4294967297", "", 400),
        ("DELETE /v1/groups/1/keep", "", 405),
        (MOVE, r#"{"shards":"1"}"#, 400),
        ("POST /v1/shards/unpin", r#"{"shards":"1","to":2}"#, 400),
        ("GET /v1/leaders/balance", "", 405),
        ("GET /v1/map?number=-2", "", 400),
        ("GET /v1/moves?number=1", "", 400),
    ] {
        let response = send(&node, line, body, &[]).await;
        let actual = (response.status, response.header("rdb-applied"));
        assert_eq!(actual, (status, Some("no")), "{line} {body}");
    }
    for shards in [r#""""#, r#"",""#, r#""9-3""#, "[]", "[65537]", "1024", "-1", "1.5", "null"] {
        let body = format!(r#"{{"shards":{shards},"to":1}}"#);
        assert_eq!(send(&node, MOVE, &body, &[]).await.status, 400, "{shards}");
    }
    assert_eq!(send(&node, DRAIN, "", &[("origin", "https://other.invalid")]).await.status, 403);
    assert_eq!(node.fake.calls(), 0);
}

#[tokio::test]
async fn an_error_has_its_status_and_code() {
    let node = start().await;
    for (failure, status) in [
        (RequestError::NoSuchNode { name: "x".into(), nodes: vec![] }, 404),
        (RequestError::NoSuchGroup { gid: 9, groups: vec![1] }, 404),
        (RequestError::ChangeRefused("add a node".into()), 409),
        (RequestError::UpgradePending { nodes: vec!["n2".into()] }, 409),
        (Unavailable::NoLeader { group: GroupId(0) }.into(), 503),
    ] {
        node.fake.plan([Fault::Fail(failure.clone())]);
        let response = send(&node, DRAIN, "", &[]).await;
        assert_eq!(
            (response.status, response.header("rdb-error")),
            (status, Some(failure.code().as_str()))
        );
    }
}

#[tokio::test]
async fn a_wait_holds_a_permit_until_the_work_is_done_or_its_time_is_over() {
    let node = start_with(|options| options.requests_max = 1).await;
    node.fake.becomes(NodeState::Draining);
    let line = format!("{DRAIN}?wait=true");
    let late = send(&node, &line, "", &[("rdb-timeout-ms", "50")]).await;
    assert_eq!((late.status, &late.json()["steps"][0]["action"]), (202, &json!("drop")));
    let (done, ()) = tokio::join!(send(&node, &line, "", &[]), async {
        while node.fake.calls() < 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(send(&node, DRAIN, "", &[]).await.status, 429);
        node.fake.becomes(NodeState::Drained);
    });
    assert_eq!((done.status, &done.json()["steps"]), (200, &json!([])));
}

#[tokio::test]
async fn shards_are_a_list_a_number_or_an_array() {
    let node = start().await;
    for (shards, list) in
        [(json!("17, 40-63"), "17,40-63"), (json!(0), "0"), (json!([3, 2]), "2-3")]
    {
        send(&node, MOVE, &json!({"shards": shards, "to": 3}).to_string(), &[]).await;
        let op = AdminOp::Pin { shards: list.parse().unwrap(), to: 3 };
        assert_eq!(node.fake.admin_ops.lock().pop(), Some((op, false)));
    }
}

#[tokio::test]
async fn a_group_is_added_once_it_has_formed_and_has_its_shards() {
    let node = start().await;
    node.fake.becomes(NodeState::Active);
    let transfer = Transfer { from: 1, to: 3, shards: "5-9".parse().unwrap(), ..<_>::default() };
    for (state, transfers, status) in [
        (GroupState::Forming, vec![], 202),
        (GroupState::Active, vec![transfer], 202),
        (GroupState::Active, vec![], 200),
    ] {
        let groups = vec![Group { gid: 3, state, ..Group::default() }];
        if let Some(overview) = &mut node.fake.known.lock().as_mut().unwrap().cluster {
            (overview.groups, overview.transfers) = (groups.clone(), transfers.clone());
        }
        let response = send(&node, "POST /v1/groups", "", &[]).await;
        assert_eq!((response.status, &response.json()["group"]), (status, &json!(3)));
        assert_eq!(response.json()["transfers"], json!(transfers));
        let mut expected = json!({"groups": groups});
        expected["groups"][0]["dedicated"] = json!(false);
        assert_eq!(node.get("/v1/groups").await.json(), expected);
    }
}

#[tokio::test]
async fn zones_and_dedicated_groups_appear_in_lists_health_and_metrics() {
    let node = start().await;
    node.fake.becomes(NodeState::Active);
    let group = Group { gid: 3, ..Group::default() };
    node.fake.known.lock().as_mut().unwrap().cluster.as_mut().unwrap().groups.push(group);
    node.fake.diagnostics.lock().placement.node_zones.insert("n1".into(), "a".into());
    node.fake.diagnostics.lock().placement.dedicated_groups.insert(3);
    for path in ["/v1/nodes", "/v1/health"] {
        assert_eq!(node.get(path).await.json()["nodes"][0]["zone"], "a", "{path}");
    }
    for path in ["/v1/groups", "/v1/health"] {
        assert_eq!(node.get(path).await.json()["groups"][0]["dedicated"], true, "{path}");
    }
    let metrics = node.get("/metrics").await.text;
    assert!(metrics.contains("rdb_zone_groups_at_risk{zone=\"a\"} 1\n"), "{metrics}");
    assert!(metrics.contains("rdb_cluster_data_zones 1\n"), "{metrics}");
}
