//! Tests what a new or wiped node waits for before it is ready.

use api::topology::{Phase, State, TopologyChange};
use api::{NodeId, Verdict};

use super::Model;
use crate::placement::{joining, policy};

impl Model {
    fn reason_to_wait(&self, id: u64) -> Option<String> {
        joining::reason_to_wait(&self.topology, &self.health, NodeId(id))
    }

    /// Applies one change at a time, and stops as soon as the node would be ready.
    fn run_until_ready(&mut self, id: u64) {
        while let Some(reason) = self.reason_to_wait(id) {
            let planned = policy::next(&self.topology, &self.health).map(TopologyChange::Place);
            let reports = policy::reports(&self.topology, &self.health);
            let mut changes = planned.into_iter().chain(reports);
            assert!(
                changes.any(|change| self.topology.apply(&change) == Verdict::Done),
                "{reason}"
            );
        }
    }

    /// Counts the reachable voters of each group.
    fn live_voters(&self) -> Vec<usize> {
        let is_live = |id: &&NodeId| self.health.is_reachable(**id);
        let groups = self.topology.groups.values();
        groups.map(|group| group.settled_voters.iter().filter(is_live).count()).collect()
    }
}

#[test]
fn nodes_wiped_in_turn_are_ready_only_when_every_group_has_its_voters_back() {
    for (nodes, replicas) in [(3, 3), (3, 5), (4, 3), (4, 5), (5, 3), (5, 5), (7, 3), (9, 5)] {
        let mut model = Model::with_groups(nodes, replicas, 3);
        let before = model.live_voters();
        for name in 1..=nodes {
            model.start(name);
            model.run_until_ready(nodes + name);
            assert_eq!(model.live_voters(), before, "n{name} of {nodes}, {replicas} replicas");
        }
    }
}

#[test]
fn added_voters_learners_and_spares_are_ready_once_they_have_their_share() {
    let mut model = Model::new(1, 5);
    for (id, voters, replicas) in [(2, 1, 2), (3, 3, 2), (4, 3, 2), (5, 5, 2), (6, 5, 1)] {
        model.start(id);
        model.run_until_ready(id);
        assert_eq!(model.live_voters(), [voters; 2], "n{id}");
        let phases = model.topology.replicas_of(NodeId(id)).map(|(_, replica)| replica.phase);
        assert_eq!(Vec::from_iter(phases), vec![Phase::Ready; replicas], "n{id}");
    }
}

#[test]
fn wiped_controller_or_drained_node_waits_only_for_the_meta_group() {
    let node = NodeId(1);
    let controller = TopologyChange::Control { node, controller: true };
    for change in [controller, TopologyChange::Mark { node, state: State::Draining }] {
        let mut model = Model::new(4, 3);
        assert_eq!(model.topology.apply(&change), Verdict::Done);
        model.converge();
        model.start(1);
        assert_eq!(model.reason_to_wait(5).unwrap(), "waiting for a copy of group 0");
        model.run_until_ready(5);
        assert_eq!(model.live_voters(), [3, 3]);
    }
}

#[test]
fn node_wiped_twice_becomes_ready_although_another_node_is_dead() {
    let mut model = Model::new(5, 5);
    model.kill(2);
    model.start(1);
    model.start(1);
    model.run_until_ready(7);
    assert_eq!(model.live_voters(), [4, 4]);
}

#[test]
fn wiped_node_names_a_lost_majority_and_becomes_ready_when_it_returns() {
    let mut model = Model::new(3, 3);
    model.start(1);
    model.kill(2);
    assert!(model.reason_to_wait(4).unwrap().ends_with("group 1 (which has no majority)"));
    model.revive(2);
    model.run_until_ready(4);
    assert_eq!(model.live_voters(), [3, 3]);
}
