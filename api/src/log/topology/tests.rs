//! Tests the changes and limits that depend on cluster version 5.

use super::{Topology, TopologyChange, Zone, decode, encode};
use crate::{Incarnation, Member, NodeId, Verdict};

const ZONE: &str = r#"{"zone":{"node":1,"zone":"eu-1a"}}"#;
const CONFIGURE: &str = concat!(
    r#"{"configure":{"settings":[{"replicas":3}],"#,
    r#""placement":[{"leader_zone":"eu-1a"},{"auto_groups":true}]}}"#,
);

fn one_node(cluster_version: u32) -> Topology {
    let incarnation = Incarnation([1; 16]);
    let member = Member { name: "n1".to_owned(), peer: "n1:1".to_owned(), incarnation };
    let topology = Topology { cluster_version, ..Topology::default() };
    topology.bootstrapped([(NodeId(1), member)].into(), 1)
}

fn apply(topology: &mut Topology, entry: &str) -> Verdict {
    topology.apply(&decode(entry.as_bytes()).expect(entry))
}

fn register(topology: &mut Topology, n: u32) -> Verdict {
    let member = format!(r#"{{"name":"n{n}","peer":"n{n}:1","incarnation":"{n:032x}"}}"#);
    apply(topology, &format!(r#"{{"register":{{"member":{member},"replaces":null}}}}"#))
}

#[test]
fn tenth_node_stays_rejected_on_replay_and_version_5_allows_32() {
    let topology = &mut one_node(4);
    (2..=9).for_each(|n| assert_eq!(register(topology, n), Verdict::Done));
    let before = encode(topology);
    assert_eq!(register(topology, 10), Verdict::TooLarge);
    assert_eq!(encode(topology), before);

    assert_eq!(apply(topology, r#"{"raise_to":5}"#), Verdict::Done);
    (11..=33).for_each(|n| assert_eq!(register(topology, n), Verdict::Done));
    assert_eq!(topology.named("n11").unwrap().0, NodeId(10));
    assert_eq!(register(topology, 34), Verdict::TooLarge);
}

#[test]
fn zones_and_their_settings_are_rejected_below_version_5() {
    let mut topology = one_node(4);
    for entry in [ZONE, CONFIGURE] {
        assert_eq!(apply(&mut topology, entry), Verdict::Mismatch);
    }
    assert_eq!(topology, one_node(4));
}

#[test]
fn settings_of_both_kinds_apply_together_or_not_at_all() {
    let mut topology = one_node(5);
    assert_eq!(apply(&mut topology, &CONFIGURE.replace('3', "0")), Verdict::Mismatch);
    assert_eq!(topology, one_node(5));
    assert_eq!(apply(&mut topology, CONFIGURE), Verdict::Done);
    assert_eq!(topology.settings.replicas, Some(3));
    assert!(encode(&topology).ends_with(br#","leader_zone":"eu-1a","auto_groups":true}"#));
    assert_eq!(apply(&mut topology, CONFIGURE), Verdict::Already);
}

#[test]
fn zone_is_stored_and_removed_without_any_other_effect() {
    let mut topology = one_node(5);
    assert_eq!(apply(&mut topology, ZONE), Verdict::Done);
    let encoded = encode(&topology);
    assert!(String::from_utf8_lossy(&encoded).contains(r#""state":"active","zone":"eu-1a"}"#));
    assert_eq!(decode(&encoded), Ok(topology.clone()));
    assert_eq!(apply(&mut topology, r#"{"zone":{"node":1,"zone":null}}"#), Verdict::Done);
    assert_eq!(topology, Topology { version: 2, ..one_node(5) });
}

#[test]
fn invalid_zone_names_are_neither_parsed_nor_decoded() {
    for name in ["a", "EU_1.rack-2", &"z".repeat(63)] {
        assert_eq!(name.parse::<Zone>().unwrap().as_str(), name);
    }
    for name in ["", "eu 1", "eu/1", "zürich", &"z".repeat(64)] {
        assert!(name.parse::<Zone>().is_err(), "{name}");
        assert!(decode::<TopologyChange>(ZONE.replace("eu-1a", name).as_bytes()).is_err());
    }
}
