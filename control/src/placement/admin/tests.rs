//! Tests the checks and warnings of admin operations in a cluster with zones.

use api::Member;
use api::cluster::{PlacementChange, Setting};

use super::*;

/// A healthy, settled cluster with three replicas, and one node for each letter of `zones`.
fn cluster(zones: &str) -> (Topology, Health) {
    let nodes = || (1..).map(NodeId).zip(zones.chars());
    let member = |id| Member { name: format!("n{id}"), ..Member::default() };
    let members = nodes().map(|(id, _)| (id, member(id)));
    let mut topology = Topology::default().bootstrapped(members.collect(), 1);
    let mut health = Health::default();
    topology.apply(&TopologyChange::RaiseTo(api::version::MINIMUM));
    topology.apply(&TopologyChange::Set(vec![Setting::Replicas(3)]));
    for (node, zone) in nodes() {
        topology.apply(&TopologyChange::Zone { node, zone: zone.to_string().parse().ok() });
        health.usable_bytes.insert(node, 1 << 40);
    }
    (policy::forecast(&topology, &health), health)
}

fn warnings(zones: &str, change: &TopologyChange) -> Vec<String> {
    let (mut topology, health) = cluster(zones);
    let future = simulate(&mut topology, &health, change, "").unwrap();
    describe(&topology, &future, None, true).warnings
}

fn drain(node: u64) -> TopologyChange {
    TopologyChange::Mark { node: NodeId(node), state: State::Draining }
}

#[test]
fn a_change_warns_only_about_the_risk_that_it_adds() {
    let risk = ["after this change, losing zone a would leave groups 0, 1 without a majority"];
    assert_eq!(warnings("aabc", &drain(4)), risk);
    assert_eq!(warnings("aaaabc", &TopologyChange::Set(vec![Setting::Replicas(5)])), risk);
    for zones in ["aabc", "aaab", "    "] {
        assert_eq!(warnings(zones, &drain(1)), [""; 0], "{zones:?}");
    }
}

#[test]
fn a_new_group_warns_if_it_has_too_many_replicas_for_the_zones() {
    let (topology, health) = cluster("aaaabc");
    let add = |size| risk::for_new_group(&topology, &health, GroupId(2), size);
    assert_eq!(add(None), [""; 0]);
    assert_eq!(
        add(Some(5)),
        ["after this change, losing zone a would leave group 2 without a majority"]
    );
}

#[test]
fn the_leader_zone_must_have_an_active_node() {
    let (mut topology, health) = cluster("aabc");
    topology.apply(&drain(4));
    let mut set = |zone| {
        let change = settings::change(&[], &PlacementChange::default().with_leader_zone(zone))?;
        simulate(&mut topology, &health, &change, "").map(|future| future.leader_zone)
    };
    let message = "zone c has no active node; choose one of a, b";
    assert_eq!(set(Some("c")), Err(RequestError::ChangeRefused(message.to_owned())));
    assert!(matches!(set(Some("a b")), Err(RequestError::ChangeRefused(_))));
    assert_eq!(set(Some("b")), Ok("b".parse().ok()));
    assert_eq!(set(None), Ok(None));
}
