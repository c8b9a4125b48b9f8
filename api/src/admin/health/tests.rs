//! Tests what a report says about zones, spare nodes, dedicated groups, stalls, upgrades and
//! replicas that differ.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::*;
use crate::cluster::{Group, Node, NodeState, OpenUpgrade, Overview, Replica, Role};
use crate::stall::{Stage, Stall};
use crate::status::{Comparison, Diagnostics, GroupStatus, NodeStatus, Status};
use crate::{GroupId, NodeId, version};

/// A cluster as node `n0` sees it, which leads the groups 0 and 1.
#[derive(Clone)]
struct Fixture {
    overview: Overview,
    diagnostics: Diagnostics,
}

impl Fixture {
    /// `zones` has a letter for each node, or `-` for no zone. Both groups have these `voters`.
    fn new(zones: &str, voters: &[u64]) -> Self {
        let mut overview = Overview { level: version::MINIMUM, ..Overview::default() };
        let mut diagnostics = Diagnostics::default();
        for (node_id, zone) in (0..).zip(zones.chars()) {
            let name = format!("n{node_id}");
            if zone != '-' {
                diagnostics.placement.node_zones.insert(name.clone(), zone.into());
            }
            let role = if voters.contains(&node_id) { Role::Voter } else { Role::Learner };
            let replicas = vec![Replica { gid: 0, role }, Replica { gid: 1, role }];
            let state = NodeState::Active;
            overview.nodes.push(Node {
                name,
                node_id,
                state,
                reachable: true,
                replicas,
                ..Node::default()
            });
        }
        overview.groups = [0, 1].map(|gid| Group { gid, ..Group::default() }).into();
        Self { overview, diagnostics }
    }

    fn response(&self, node_id: u64) -> EndpointResponse {
        let group = |gid| GroupStatus { gid, leader: Some("n0".into()), ..GroupStatus::default() };
        let nodes = self.overview.nodes.iter().map(|node| NodeStatus {
            name: node.name.clone(),
            node_id: node.node_id,
            reachable: node.reachable,
        });
        let status = Status {
            cluster_id: "c1".to_owned(),
            node: format!("n{node_id}"),
            node_id,
            ready: true,
            nodes: nodes.collect(),
            groups: vec![group(0), group(1)],
            cluster: Some(self.overview.clone()),
            ..Status::default()
        };
        // The diagnostics take the same way as those of a peer.
        let diagnostics = serde_json::from_value(json!(self.diagnostics)).unwrap();
        EndpointResponse { endpoint: status.node.clone(), status: Ok(status), diagnostics }
    }

    fn report(&self) -> Report {
        Report::from_responses(vec![self.response(0)])
    }

    /// The names of the zones that cannot be lost.
    fn at_risk(&self) -> String {
        let zones = self.report().zones.into_iter();
        zones.filter(|zone| !zone.survives_loss).map(|zone| zone.name).collect()
    }

    fn problems(&self) -> Vec<String> {
        problems(&self.report()).into_iter().map(|problem| problem.what).collect()
    }

    fn notices(&self) -> Vec<String> {
        notices(&self.report()).into_iter().map(|notice| notice.code).collect()
    }

    #[track_caller]
    fn assert_quiet(&self) {
        assert_eq!([self.problems(), self.notices()].concat(), [""; 0]);
    }
}

fn ids(ids: [u64; 3]) -> BTreeSet<NodeId> {
    ids.map(NodeId).into()
}

#[test]
fn a_cluster_without_zones_reports_none() {
    let cluster = Fixture::new("---", &[0, 1, 2]);
    cluster.assert_quiet();
    assert_eq!(json!(cluster.report()).get("zones"), None);
}

#[test]
fn zones_of_four_one_and_one_nodes_are_safe_with_three_voters_but_not_with_five() {
    let three = Fixture::new("aaaabc", &[0, 4, 5]);
    assert_eq!(three.at_risk(), "");
    three.assert_quiet();

    let five = Fixture::new("aaaabc", &[0, 1, 2, 4, 5]);
    let expected = json!({
        "name": "a", "nodes": 4, "leaders": 2, "survives_loss": false, "groups_at_risk": [0, 1],
    });
    assert_eq!(json!(five.report())["zones"][0], expected);
    assert_eq!(five.problems(), ["losing zone a would leave groups 0, 1 without a majority"]);
    assert!(problems(&five.report())[0].hint.contains("add nodes"));
}

#[test]
fn a_voter_that_is_down_puts_the_other_zones_at_risk() {
    let mut cluster = Fixture::new("aabbcc", &[0, 2, 4]);
    cluster.overview.nodes[5].reachable = false;
    assert_eq!(cluster.at_risk(), "");
    cluster.overview.nodes[4].reachable = false;
    assert_eq!(cluster.at_risk(), "ab");
    assert!(problems(&cluster.report()).last().unwrap().hint.starts_with("start or replace"));
}

#[test]
fn a_zone_is_at_risk_if_the_other_two_cannot_reach_each_other() {
    let cluster = Fixture::new("abc", &[0, 1, 2]);
    let cut_off = |from: u64, to: usize| {
        let mut view = cluster.clone();
        view.overview.nodes[to].reachable = false;
        view.response(from)
    };
    let report = Report::from_responses(vec![cut_off(1, 2), cut_off(2, 1), cluster.response(0)]);
    let survives = Vec::from_iter(report.zones.iter().map(|zone| zone.survives_loss));
    assert_eq!(survives, [false, true, true]);
}

#[test]
fn the_vote_of_a_wiped_node_counts_as_lost() {
    let mut cluster = Fixture::new("abcc", &[0, 1, 2]);
    cluster.overview.nodes[3].name = "n2".to_owned();
    assert_eq!(cluster.at_risk(), "ab");
}

#[test]
fn both_halves_of_a_joint_membership_need_a_majority() {
    let mut cluster = Fixture::new("aabbcc", &[0, 2, 4]);
    for (old, new, expected) in [
        ([0, 2, 4], [1, 2, 4], ""),
        ([0, 2, 4], [0, 1, 4], "a"),
        ([0, 2, 3], [0, 2, 4], "b"),
        ([0, 2, 3], [0, 4, 5], "bc"),
    ] {
        cluster.diagnostics.voters.insert(1, vec![ids(old), ids(new)]);
        assert_eq!(cluster.at_risk(), expected, "{old:?} to {new:?}");
    }
}

#[test]
fn the_leaders_membership_overrides_a_followers() {
    let mut leader = Fixture::new("aabbcc", &[0, 2, 4]);
    let mut follower = leader.clone();
    leader.diagnostics.voters.insert(1, vec![ids([0, 1, 4])]);
    follower.diagnostics.voters.insert(1, vec![ids([0, 2, 4])]);
    let report = Report::from_responses(vec![
        follower.response(2),
        leader.response(0),
        follower.response(4),
    ]);
    assert_eq!(report.zones[0].groups_at_risk, [1]);
}

#[test]
fn a_risk_is_only_a_notice_unless_three_zones_have_data_nodes() {
    let mut controller = Fixture::new("aabc", &[0, 1, 2]);
    assert_eq!(controller.problems().len(), 1);
    let mut drained = controller.clone();
    controller.diagnostics.controllers.insert("n3".to_owned());
    drained.overview.nodes[3].state = NodeState::Drained;
    for cluster in [Fixture::new("aab", &[0, 1, 2]), controller, drained] {
        assert_eq!(cluster.at_risk(), "a");
        assert_eq!(cluster.problems(), [""; 0]);
        assert_eq!(cluster.notices(), ["too_few_zones"]);
    }
}

#[test]
fn a_node_without_a_zone_is_a_problem_until_it_reports_one() {
    let mut cluster = Fixture::new("-bc", &[0, 1, 2]);
    assert!(cluster.problems()[0].ends_with("none is set on n0"));
    cluster.diagnostics.zone = Some("a".to_owned());
    cluster.assert_quiet();
}

#[test]
fn a_leader_zone_without_active_nodes_is_a_notice() {
    let mut cluster = Fixture::new("abcd", &[0, 1, 2]);
    cluster.diagnostics.placement.settings.leader_zone = Some("d".to_owned());
    cluster.assert_quiet();
    cluster.overview.nodes[3].state = NodeState::Drained;
    assert_eq!(cluster.notices(), ["leader_zone_empty"]);
}

#[test]
fn a_spare_suggests_auto_groups_only_if_that_would_add_a_group() {
    let mut cluster = Fixture::new("----", &[0, 1, 2]);
    cluster.overview.nodes[3].state = NodeState::Spare;
    cluster.assert_quiet();
    cluster.diagnostics.placement.missing_groups = 3;
    assert_eq!(cluster.notices(), ["spare_nodes"]);
    cluster.diagnostics.placement.settings.auto_groups = true;
    cluster.assert_quiet();
}

#[test]
fn a_dedicated_group_is_a_notice_once_it_is_unused() {
    let mut cluster = Fixture::new("---", &[0, 1, 2]);
    cluster.diagnostics.placement.dedicated_groups.insert(1);
    assert!(cluster.report().groups[1].dedicated);
    cluster.assert_quiet();
    cluster.diagnostics.placement.unused_groups.insert(1);
    assert_eq!(cluster.notices(), ["unused_group"]);
}

#[test]
fn a_stalled_voter_is_named_and_is_no_spare_if_it_is_at_fault_or_its_log_hangs() {
    let mut cluster = Fixture::new("---", &[0, 1, 2]);
    let stall = |node, stage| Stall::new(node, GroupId(1), stage, Duration::from_secs(7));
    cluster.diagnostics.stalls = vec![stall("n1", Stage::Contact)];
    cluster.assert_quiet();

    cluster.diagnostics.stalls.clear();
    for node in ["n2", "n1", "n0"] {
        cluster.diagnostics.stalls.push(stall(node, Stage::Apply));
        let named = format!("{node} is stalled in group 1: its state does not apply entries (7 s)");
        assert!(cluster.problems().contains(&named), "{:?}", cluster.problems());
        assert_eq!(cluster.report().spare(), Some(1));
    }

    cluster.diagnostics.stalls[0].at_fault = true;
    assert_eq!(cluster.report().spare(), Some(0));

    cluster.diagnostics.stalls = ["n0", "n1"].map(|node| stall(node, Stage::Sync)).into();
    assert_eq!(cluster.report().spare(), None);
}

#[test]
fn late_writes_are_a_problem_unless_another_stall_explains_them() {
    let mut cluster = Fixture::new("---", &[0, 1, 2]);
    let stall = |node, stage| Stall::new(node, GroupId(1), stage, Duration::from_secs(7));
    cluster.diagnostics.stalls = vec![stall("n1", Stage::Write)];
    assert_eq!(cluster.problems(), ["n1 is stalled in group 1: its writes wait too long (7 s)"]);

    cluster.diagnostics.stalls.push(stall("n0", Stage::Apply));
    let cause = "n0 is stalled in group 1: its state does not apply entries (7 s)";
    assert_eq!(cluster.problems(), [cause]);
}

#[test]
fn a_slow_disk_is_a_problem_without_any_stall() {
    let mut cluster = Fixture::new("---", &[0, 1, 2]);
    cluster.diagnostics.slow_sync_ms = Some(400);
    let named = "the disk of n0 is slow: a sync of its log takes 400 ms".to_owned();
    assert!(cluster.problems().contains(&named), "{:?}", cluster.problems());
}

#[test]
fn a_slow_link_is_named_with_both_ends() {
    let mut cluster = Fixture::new("---", &[0, 1, 2]);
    cluster.diagnostics.slow_links.insert("n1".to_owned(), 300 << 10);

    let notice = notices(&Report::from_responses(vec![cluster.response(0)])).remove(0);

    assert_eq!(notice.code, "slow_link");
    assert!(notice.message.starts_with("the link from n1 to n0 is slow"), "{notice:?}");
    assert!(notice.message.contains("300.0 KiB/s"), "{notice:?}");
}

#[test]
fn an_open_upgrade_is_a_notice_with_the_earliest_time_of_any_node() {
    let response = |node_id, finishes_ms| {
        let mut cluster = Fixture::new("---", &[0, 1, 2]);
        let previous_release = "0.6.0".to_owned();
        cluster.diagnostics.open_upgrade = Some(OpenUpgrade { previous_release, finishes_ms });
        cluster.response(node_id)
    };
    let message = |responses| {
        let report = Report::from_responses(responses);
        assert_eq!(problems(&report), []);
        notices(&report).remove(0).message
    };

    let all = vec![response(0, Some(120_000)), response(1, Some(60_500)), response(2, None)];
    assert!(message(all).contains("back to 0.6.0 until about 1970-01-01T00:01:00"));
    assert!(message(vec![response(1, None)]).contains("until you finish the upgrade"));
}

#[test]
fn a_difference_and_lost_writes_are_problems_but_equal_replicas_are_not() {
    let mut fixture = Fixture::new("---", &[0, 1, 2]);
    let equal = Comparison { equal_age_ms: Some(12_000), difference: None };
    fixture.diagnostics.comparisons.insert(1, equal.clone());
    fixture.assert_quiet();
    let ages = fixture.report().groups.into_iter().map(|group| group.equal_age_ms);
    assert_eq!(Vec::from_iter(ages), [None, Some(12_000)]);

    let difference = Some("n0 differs from n1".to_owned());
    fixture.diagnostics.comparisons.insert(1, Comparison { difference, ..equal });
    fixture.diagnostics.lost_writes.insert("/data/diverged/lost-writes-1-7".to_owned());
    let expected = [
        "acknowledged writes may be lost: a leader lacked entries that n0 had committed",
        "the replicas of group 1 differ: n0 differs from n1",
    ];
    assert_eq!(fixture.problems(), expected);
}
