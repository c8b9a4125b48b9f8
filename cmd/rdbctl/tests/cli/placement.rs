//! Tests the commands for placement settings and dedicated groups.

use api::cluster::{
    AdminOp, AdminRequest, AdminResponse, NodeState, PlacementChange, Plan, Setting,
};
use serde_json::json;

use crate::process::{node, ran};
use crate::servers::Servers;

fn run(endpoints: &str, line: &str) -> (i32, String, String) {
    ran(&Vec::from_iter(line.split_whitespace().chain(["-e", endpoints])), b"")
}

#[test]
fn each_command_reaches_the_node_as_one_request() {
    let servers = Servers::open(1);
    let zone = |name| PlacementChange::default().with_leader_zone(name);
    let all = AdminRequest::set(vec![Setting::Replicas(3)], zone(Some("a")).with_auto_groups(true));
    for (line, request) in [
        ("cluster set replicas=3 leader_zone=a auto_groups=true", all),
        ("cluster set --leader-zone a", zone(Some("a")).into()),
        ("cluster set leader_zone=", zone(None).into()),
        ("group add --for events --replicas 3", AdminRequest::dedicate("events", Some(3))),
        ("group add --for 5m --for events", AdminRequest::dedicate("events", None)),
        ("group add --for-collection 5m", AdminRequest::dedicate("5m", None)),
        ("group add --for 5m", AdminOp::AddGroup { replicas: None }.into()),
    ] {
        assert_eq!(run(&servers.endpoints, &format!("{line} --dry-run")).0, 0, "{line}");
        assert_eq!(servers.fake.last_admin_request.lock().take(), Some(request), "{line}");
    }
    for line in [
        "cluster set leader_zone=a/b",
        "cluster set auto_groups=maybe",
        "group add --for a --for b",
        "group add --for 0s",
        "group add --for 5m --no-wait",
    ] {
        assert_eq!(run(&servers.endpoints, line).0, 2, "{line}");
    }
}

#[test]
fn a_setting_is_done_once_the_cluster_shows_it() {
    let servers = Servers::open(1);
    servers.fake.becomes(NodeState::Drained);
    servers.fake.diagnostics.lock().placement.settings.leader_zone = Some("a".to_owned());
    let run = |line| run(&servers.endpoints, line);
    assert_eq!(run("cluster set leader_zone=a").1, "set cluster.leader_zone=a\n");
    assert!(run("cluster set leader_zone=b").2.contains("reverted"));
    assert!(run("cluster show -o plain").1.contains("cluster.leader_zone\ta\n"));
}

#[test]
fn a_dry_run_shows_warnings_and_the_other_collections_of_the_shard() {
    let mut response =
        AdminResponse::from(Plan { dry_run: true, group: Some(3), ..Plan::default() });
    response.warnings = vec!["a risk".to_owned()];
    response.shared_with = vec!["jobs".to_owned()];
    let endpoint = node("200 OK", "", &json!(response).to_string());
    let (_, out, err) = run(&endpoint, "group add --for events --dry-run");
    assert!(out.starts_with("dry run: would dedicate group 3 to \"events\""), "{out}");
    assert_eq!(
        err,
        "warning: a risk\nnote: ordered collections in the same shard move along: jobs\n"
    );
}
