//! Tests the topology's rules, the placement policy and the driver together, without a network.

mod joining;
mod leader_zone;
mod release_0_3;
mod spreading;
mod zones;

use std::collections::{BTreeMap, BTreeSet};

use api::cluster::Setting;
use api::topology::{self, Move, Phase, State, Topology, TopologyChange};
use api::{GroupId, Incarnation, Member, NodeId, Verdict, majority};
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::admin::simulate;
use super::driver::{self, Next};
use super::health::Health;
use super::overview::steps;
use super::{leaders, policy};

const GROUP: GroupId = GroupId(1);

fn member(name: u64, incarnation: u64) -> Member {
    let incarnation = Incarnation(u128::from(incarnation).to_be_bytes());
    Member { name: format!("n{name}"), peer: format!("n{name}:1"), incarnation }
}

fn ids<const N: usize>(ids: [u64; N]) -> BTreeSet<NodeId> {
    ids.map(NodeId).into()
}

struct Model {
    topology: Topology,
    health: Health,
}

impl Model {
    /// Creates a cluster as release 0.1.0 bootstraps it.
    fn old(nodes: u64, groups: u32) -> Self {
        let members: BTreeMap<_, _> = (1..=nodes).map(|id| (NodeId(id), member(id, id))).collect();
        let usable_bytes = members.keys().map(|id| (*id, 1000)).collect();
        let health = Health { usable_bytes, ..Health::default() };
        Self { topology: Topology::default().bootstrapped(members, groups), health }
    }

    /// Creates a cluster with one data group, so that there is nothing to balance.
    fn new(nodes: u64, replicas: usize) -> Self {
        Self::with_groups(nodes, replicas, 1)
    }

    fn with_groups(nodes: u64, replicas: usize, groups: u32) -> Self {
        let mut model = Self::old(nodes, groups);
        model.topology.apply(&TopologyChange::Set(vec![Setting::Replicas(replicas)]));
        model.converge();
        model
    }

    /// Starts an empty node of this name.
    fn start(&mut self, name: u64) -> Verdict {
        let id = self.topology.nodes.len() as u64 + 1;
        let replaces = self.topology.named(&format!("n{name}")).map(|(id, _)| id);
        self.health.usable_bytes.retain(|id, _| Some(*id) != replaces);
        self.health.usable_bytes.insert(NodeId(id), 1000);
        self.topology.apply(&TopologyChange::Register { member: member(name, id), replaces })
    }

    /// Assigns all nodes, including future ones, round-robin to `count` machines.
    fn put_on_machines(&mut self, count: u64) {
        self.health.machines = (1..32).map(|id| (NodeId(id), format!("m{}", id % count))).collect();
    }

    fn kill(&mut self, id: u64) {
        self.health.usable_bytes.remove(&NodeId(id));
        self.health.dead.insert(NodeId(id));
    }

    fn revive(&mut self, id: u64) {
        self.health.usable_bytes.insert(NodeId(id), 1000);
        self.health.dead.remove(&NodeId(id));
    }

    fn mark(&mut self, id: u64, state: State) -> Result<(), String> {
        let (mut next, change) =
            (self.topology.clone(), TopologyChange::Mark { node: NodeId(id), state });
        simulate(&mut next, &self.health, &change, "it").map_err(|why| why.to_string())?;
        self.topology = next;
        Ok(())
    }

    /// Converges, and returns the voters and, in parentheses, the learners of one data group.
    fn converge(&mut self) -> String {
        self.topology = policy::forecast(&self.topology, &self.health);
        assert_eq!(policy::next(&self.topology, &self.health), None, "{:?}", self.topology);
        let placement = &self.topology.groups[&GROUP];
        let show =
            |id| if placement.voters.contains(&id) { format!("{id}") } else { format!("({id})") };
        placement.nodes(Phase::is_member).map(show).collect::<Vec<_>>().join(" ")
    }

    fn advance(&mut self, group: GroupId, node: u64, id: u64, to: Option<Phase>) -> Verdict {
        self.topology.apply(&TopologyChange::Advance { group, node: NodeId(node), id, to })
    }
}

#[test]
fn one_node_grows_by_odd_numbers_of_voters_and_then_has_spares() {
    let mut model = Model::new(1, 5);
    for (name, expected) in (2..).zip(["1 (2)", "1 2 3", "1 2 3 (4)", "1 2 3 4 5", "1 2 3 4 5"]) {
        assert_eq!(model.start(name), Verdict::Done);
        assert_eq!(model.converge(), expected);
    }
    assert!(!policy::is_needed(&model.topology, NodeId(6)));
    assert_eq!([7, 8, 9].map(|name| model.start(name)), [Verdict::Done; 3]);
    assert_eq!(model.start(10), Verdict::TooLarge);
    assert_eq!(model.start(9), Verdict::Done, "a wiped node is not one more");
}

#[test]
fn a_wiped_node_gets_a_new_id_and_its_old_replicas_despite_a_spare() {
    let mut model = Model::new(5, 5);
    model.start(6);
    model.converge();
    model.start(2);
    assert_eq!(model.topology.state(NodeId(2)), Some(State::Leaving));
    assert_eq!(model.converge(), "1 3 4 5 7");
    assert!(model.topology.groups.values().all(|it| it.voters == ids([1, 3, 4, 5, 7])));
    for incarnation in [2, 7] {
        let again =
            TopologyChange::Register { member: member(2, incarnation), replaces: Some(NodeId(7)) };
        assert_eq!(model.topology.apply(&again), Verdict::Already);
    }
    assert!(model.mark(2, State::Active).unwrap_err().contains("was removed"));
    assert_eq!(model.topology.state(NodeId(2)), Some(State::Removed));
}

#[test]
fn a_dead_node_is_replaced_only_by_one_with_space_and_counts_until_it_is_removed() {
    let mut model = Model::new(5, 5);
    model.kill(3);
    assert_eq!(model.converge(), "1 2 3 4 5");
    model.health.bytes.insert(GROUP, 600);
    model.start(6);
    assert_eq!(model.converge(), "1 2 3 4 5");
    model.health.bytes.clear();
    assert_eq!(model.converge(), "1 2 4 5 6");
    assert!(model.mark(1, State::Draining).unwrap_err().contains("remove dead nodes"));
    model.mark(3, State::Leaving).unwrap();
    model.mark(1, State::Draining).unwrap();
    assert_eq!(model.converge(), "2 4 5 (6)");
    model.kill(4);
    assert_eq!(model.converge(), "2 (4) 5 6");
}

#[test]
fn a_dead_voter_is_removed_though_the_only_spare_is_dead_too() {
    let mut model = Model::new(5, 5);
    model.start(6);
    model.kill(1);
    model.converge();
    model.kill(2);
    model.mark(2, State::Leaving).unwrap();
    assert_eq!(model.converge(), "3 4 5 (6)");
    assert_eq!(model.topology.state(NodeId(2)), Some(State::Removed));
    model.revive(1);
    assert_eq!(model.converge(), "1 3 4 5 6");
}

#[test]
fn a_copy_to_a_node_that_stays_away_goes_to_another_spare() {
    let mut model = Model::new(3, 3);
    model.start(4);
    model.start(5);
    model.converge();
    model.mark(1, State::Draining).unwrap();
    let step = policy::next(&model.topology, &model.health).unwrap();
    assert_eq!((step.group, &step.add), (GROUP, &ids([4])));
    model.topology.apply(&TopologyChange::Place(step));
    model.health.usable_bytes.remove(&NodeId(4));
    assert_eq!(model.converge(), "1 2 3");
    assert_ne!(steps(&model.topology, &model.topology), [], "the drain is not done");
    model.health.away.insert(NodeId(4));
    assert_eq!(model.converge(), "2 3 5");
}

#[test]
fn a_failing_node_takes_no_replica_and_its_drain_does_not_wait_for_it() {
    let mut model = Model::new(3, 3);
    model.start(4);
    model.start(5);
    model.converge();
    model.health.failing.insert(NodeId(4));
    model.kill(1);
    assert_eq!(model.converge(), "2 3 5");

    model.health.failing = ids([2]);
    model.mark(2, State::Draining).unwrap();
    assert_eq!(model.converge(), "3 4 5");
    assert_eq!(model.topology.groups[&GROUP].phase(NodeId(2)), Some(Phase::Left));
    assert_eq!(steps(&model.topology, &model.topology), [], "the drain is done");
}

#[test]
fn three_voters_stay_three_and_a_living_node_is_drained_before_it_is_removed() {
    let mut model = Model::new(5, 5);
    assert!(model.mark(1, State::Leaving).unwrap_err().contains("not drained"));
    model.mark(1, State::Draining).unwrap();
    model.mark(2, State::Draining).unwrap();
    assert!(model.mark(3, State::Draining).unwrap_err().contains("too few"));
    assert_eq!(model.converge(), "3 4 5");
    model.kill(3);
    assert!(model.mark(3, State::Leaving).unwrap_err().contains("too few"));
    model.mark(1, State::Active).unwrap();
    model.mark(3, State::Leaving).unwrap();
    assert_eq!(model.converge(), "1 4 5");
    assert!(Model::new(1, 5).mark(1, State::Draining).is_err());
}

#[test]
fn a_cluster_of_the_first_release_keeps_its_voters_until_its_nodes_change() {
    let mut model = Model::old(6, 1);
    assert_eq!(model.topology.apply(&TopologyChange::RaiseTo(1)), Verdict::Done);
    assert_eq!(model.converge(), "1 2 3 4 5 6");
    model.start(7);
    assert_eq!(model.converge(), "1 2 3 4 5");
}

#[test]
fn a_node_rejoins_a_group_only_after_its_previous_replica_is_deleted() {
    let mut model = Model::new(3, 3);
    model.start(4);
    model.kill(1);
    assert_eq!(model.converge(), "2 3 4");
    let add = |model: &mut Model, voters| {
        let version = model.topology.groups[&GROUP].version;
        let step = Move { group: GROUP, version, voters, add: ids([1]), drop: ids([]) };
        model.topology.apply(&TopologyChange::Place(step))
    };
    assert_eq!(add(&mut model, ids([2, 3, 4])), Verdict::Mismatch);
    assert_eq!(model.advance(GROUP, 1, 9, None), Verdict::NotFound);
    assert_eq!(model.advance(GROUP, 1, 0, None), Verdict::Done);
    assert_eq!(add(&mut model, ids([1, 3, 4])), Verdict::Mismatch, "M6");
    assert_eq!(add(&mut model, ids([2, 3, 4])), Verdict::Done);
    assert_eq!(model.advance(GROUP, 1, 0, None), Verdict::NotFound, "a report that comes twice");
}

#[test]
fn in_any_order_of_events_voters_have_the_data_and_the_cluster_converges() {
    for seed in 0..200 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let (nodes, replicas) = (rng.random_range(1..=7), rng.random_range(1..=6));
        let mut model = Model::with_groups(nodes, replicas, rng.random_range(1..=4));
        model.put_on_machines(rng.random_range(1..=9));
        let mut proposed = Vec::new();
        for _ in 0..200 {
            let id = rng.random_range(1..=model.topology.nodes.len() as u64);
            match rng.random_range(0..40) {
                0 => drop(model.start(rng.random_range(1..=9))),
                1 => model.kill(id),
                2 => drop(model.health.usable_bytes.remove(&NodeId(id))),
                3..=5 => model.revive(id),
                6 => drop(model.mark(id, State::Draining)),
                7 => drop(model.mark(id, State::Active)),
                8 => drop(model.mark(id, State::Leaving)),
                9 => proposed
                    .push(TopologyChange::Set(vec![Setting::Replicas(rng.random_range(1..=7))])),
                10..20 => proposed.extend(
                    policy::next(&model.topology, &model.health).map(TopologyChange::Place),
                ),
                _ => proposed.extend(
                    policy::reports(&model.topology, &model.health).into_iter().choose(&mut rng),
                ),
            }
            // A proposal may be applied late, twice, or never.
            if let Some(change) = proposed.iter().rev().take(3).choose(&mut rng) {
                model.topology.apply(change);
            }
            check(&model.topology);
        }
        model.converge();
        (1..=model.topology.nodes.len() as u64).for_each(|id| model.revive(id));
        model.converge();
        let Model { topology, health } = model;
        let size = topology.settings.replicas.unwrap().min(topology.active().count());
        assert_eq!(topology.groups[&GROUP].replicas.len(), size, "seed {seed}");
        assert!(
            topology.groups.values().all(|it| it.voters.len() == (size - 1) | 1),
            "seed {seed}"
        );
        for (id, node) in topology.nodes.iter().filter(|(_, node)| node.state != State::Active) {
            assert!(
                node.state != State::Leaving && !policy::is_needed(&topology, *id),
                "seed {seed}"
            );
        }
        assert_eq!(steps(&topology, &policy::forecast(&topology, &health)), []);
    }
}

fn check(topology: &Topology) {
    for placement in topology.groups.values() {
        let mut voters = placement.voters.union(&placement.settled_voters);
        assert!(voters.all(|id| placement.phase(*id) == Some(Phase::Ready)), "M6: {topology:?}");
    }
    for (id, node) in &topology.nodes {
        let copying = topology.replicas_of(*id).filter(|(_, it)| it.phase == Phase::Copying);
        assert!(copying.count() <= 1, "M7: {topology:?}");
        assert_eq!(node.state == State::Removed, topology.replicas_of(*id).count() == 0, "M5");
    }
}

#[test]
fn from_any_voters_to_any_others_a_voter_leads_and_memberships_share_a_set() {
    let sets =
        || (1..16).map(|bits| (1..=4).filter(|id| bits >> (id - 1) & 1 == 1).map(NodeId).collect());
    let mut placement = Model::old(4, 1).topology.groups[&GROUP].clone();
    let pairs = sets().flat_map(|old: BTreeSet<_>| sets().map(move |new| vec![old.clone(), new]));
    for (mut voters, wanted) in
        pairs.flat_map(|now| sets().map(move |wanted| (now.clone(), wanted)))
    {
        voters.dedup();
        placement.voters = wanted;
        let mut members = majority::ids(&voters);
        let mut leader = *members.first().unwrap();
        for step in 0.. {
            assert!(step < 8 && majority::ids(&voters).contains(&leader));
            let near = &members - &[leader].into();
            match driver::next(leader, (&voters, &members), &placement, &near) {
                Next::Append(next, all, _) => {
                    assert!(next.iter().any(|set| voters.contains(set)));
                    (voters, members) = (next, all);
                }
                Next::TransferLeadership(candidates) => leader = *candidates.first().unwrap(),
                Next::Wait => panic!("{voters:?} wait for {placement:?}"),
                Next::Report => break,
            }
        }
        assert_eq!(voters, [placement.voters.clone()]);
    }
    placement.voters = ids([1, 2, 3]);
    let next = driver::next(NodeId(1), (&[ids([1])], &ids([1, 2, 3, 4])), &placement, &ids([4]));
    assert_eq!(next, Next::Wait, "two of the three do not keep up");
}

#[test]
fn a_leader_that_was_elected_while_it_was_demoted_transfers_leadership() {
    let placement = Model::new(4, 5).topology.groups[&GROUP].clone();
    let (voters, members) = ([ids([1, 2, 3])], ids([1, 2, 3, 4]));
    let next = driver::next(NodeId(4), (&voters, &members), &placement, &ids([2, 3]));
    assert_eq!(next, Next::TransferLeadership(ids([2, 3])));
}

#[test]
fn the_stored_format_of_a_topology_is_pinned() {
    let topology = Topology::default().bootstrapped([(NodeId(1), member(1, 1))].into(), 0);
    let encoded = concat!(
        r#"{"version":0,"level":0,"settings":{"replicas":null,"replace_after_ms":600000},"#,
        r#""nodes":{"1":{"member":{"name":"n1","peer":"n1:1","#,
        r#""incarnation":"00000000000000000000000000000001"},"state":"active"}},"#,
        r#""groups":{"0":{"version":0,"settled":true,"voters":[1],"settled_voters":[1],"#,
        r#""replicas":{"1":{"stay":0,"phase":"ready"}}}}}"#,
    );
    assert_eq!(topology::decode(encoded.as_bytes()), Ok(topology));
    let later = encoded.replace("600000", r#"600000,"zones":2"#);
    assert!(topology::decode::<Topology>(later.as_bytes()).is_err());
}

#[test]
fn a_voter_of_a_group_without_a_majority_is_neither_removed_nor_drained() {
    let mut model = Model::new(5, 3);
    model.converge();
    let voters = Vec::from_iter(model.topology.groups[&GROUP].settled_voters.clone());
    model.health.usable_bytes.retain(|id, _| !voters[..2].contains(id));
    for (node, state) in [(voters[0], State::Leaving), (voters[2], State::Draining)] {
        let error = model.mark(node.0, state).unwrap_err();
        assert!(error.contains("no majority") && error.contains("Keep its disk"), "{error}");
    }
    model.health.usable_bytes.insert(voters[1], 1000);
    assert_eq!(model.mark(voters[0].0, State::Leaving), Ok(()));
}

#[test]
fn of_two_failing_nodes_the_second_is_replaced_only_after_the_first() {
    let mut model = Model::new(7, 5);
    model.topology.settings.replace_after_ms = Some(60_000);
    let voters = Vec::from_iter(model.topology.groups[&GROUP].voters.iter().copied());
    let failing = [(voters[0], 100), (voters[1], 200)];
    let failing = failing.map(|(id, seconds)| (id, std::time::Duration::from_secs(seconds)));

    model.health.record_failing(&model.topology, failing.into());
    assert_eq!(model.health.dead, [voters[1]].into());

    model.converge();
    model.health.record_failing(&model.topology, failing.into());
    assert_eq!(model.health.dead, [voters[0], voters[1]].into());
}

#[test]
fn a_failing_node_that_is_not_replaced_holds_up_the_next_for_only_ten_minutes() {
    let mut model = Model::new(5, 5);
    model.topology.settings.replace_after_ms = Some(60_000);
    let failing = [(NodeId(1), 100), (NodeId(2), 660)];
    let failing = failing.map(|(id, seconds)| (id, std::time::Duration::from_secs(seconds)));

    model.health.record_failing(&model.topology, failing.into());
    assert_eq!(model.health.dead, ids([1, 2]));
}

#[test]
fn a_failing_node_whose_groups_cannot_replace_it_holds_up_no_other() {
    let mut model = Model::new(5, 3);
    model.topology.settings.replace_after_ms = Some(60_000);
    for (gid, group) in &mut model.topology.groups {
        let voters = if *gid == GroupId::META { ids([1, 2, 3]) } else { ids([1, 4, 5]) };
        (group.settled_voters, group.voters) = (voters.clone(), voters);
    }
    let failing = [(NodeId(1), 100), (NodeId(4), 200)];
    let failing = failing.map(|(id, seconds)| (id, std::time::Duration::from_secs(seconds)));

    model.health.record_failing(&model.topology, failing.into());
    assert_eq!(model.health.dead, ids([1, 4]));
}
