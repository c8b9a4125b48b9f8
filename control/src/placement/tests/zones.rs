//! Tests how replicas and votes are spread over zones.

use api::topology::{Placement, PlacementSetting};
use api::version;

use super::*;
use crate::placement::joining;

impl Model {
    /// Creates a settled cluster with one node for each letter of `zones`.
    pub(super) fn in_zones(zones: &str, replicas: usize, groups: u32) -> Self {
        let mut model = Self::old(zones.len().min(9) as u64, groups);
        model.topology.apply(&TopologyChange::RaiseTo(version::latest()));
        model.topology.apply(&TopologyChange::Set(vec![Setting::Replicas(replicas)]));
        (10..=zones.len() as u64).for_each(|name| assert_eq!(model.start(name), Verdict::Done));
        (1..).zip(zones.chars()).for_each(|(id, zone)| model.report_zone(id, zone));
        model.converge();
        model
    }

    /// Lets a node report a zone, or none for `?`.
    fn report_zone(&mut self, id: u64, zone: char) {
        self.health.zones.insert(NodeId(id), zone.to_string().parse().ok());
    }

    fn start_in(&mut self, name: u64, zone: char) {
        assert_eq!(self.start(name), Verdict::Done);
        self.report_zone(self.topology.nodes.len() as u64, zone);
    }

    pub(super) fn set_leader_zone(&mut self, zone: char) {
        let placement = vec![PlacementSetting::LeaderZone(zone.to_string().parse().ok())];
        self.topology.apply(&TopologyChange::Configure { settings: Vec::new(), placement });
    }

    fn record_zones(&mut self) {
        for change in self.health.zone_changes(&self.topology) {
            assert_eq!(self.topology.apply(&change), Verdict::Done);
        }
    }

    /// Converges in single steps, and returns the number of copies made.
    fn settle(&mut self) -> usize {
        self.record_zones();
        self.walk(&mut SmallRng::seed_from_u64(0))
    }

    /// Applies the policy's steps, but lets no copy make progress.
    fn plan(&mut self) {
        while let Some(step) = policy::next(&self.topology, &self.health) {
            let group = step.group;
            assert_eq!(self.topology.apply(&TopologyChange::Place(step)), Verdict::Done);
            let version = self.topology.groups[&group].version;
            self.topology.apply(&TopologyChange::Settled { group, version });
        }
    }

    /// Returns the zones of each group's voters, from the meta group on.
    fn voter_zones(&self) -> Vec<String> {
        let groups = self.topology.groups.values();
        groups.map(|group| zones_of(&self.topology, group.voters.iter().copied())).collect()
    }
}

fn zones_of(topology: &Topology, nodes: impl Iterator<Item = NodeId>) -> String {
    let mut zones = Vec::from_iter(nodes.map(|id| topology.zone(id).map_or("?", |z| z.as_str())));
    zones.sort_unstable();
    zones.concat()
}

/// Counts how many of `nodes` fit under the zones' caps in a group with this many voters.
fn within_cap(topology: &Topology, nodes: impl Iterator<Item = NodeId>, voters: usize) -> usize {
    let cap = (voters / 2).max(1);
    let zones = zones_of(topology, nodes);
    zones.as_bytes().chunk_by(|a, b| a == b).map(|zone| zone.len().min(cap)).sum()
}

fn excess(topology: &Topology, voters: &BTreeSet<NodeId>) -> usize {
    voters.len() - within_cap(topology, voters.iter().copied(), voters.len())
}

/// Asserts ZONE-1, and that each group has a voter in the leader zone if it can.
fn assert_best_zones(topology: &Topology, health: &Health, seed: u64) {
    for (gid, group) in &topology.groups {
        let is_usable = |id: &NodeId| group.phase(*id).is_some() || health.usable_bytes[id] > 0;
        let usable = || topology.hosts(*gid).filter(is_usable);
        let voters = group.voters.len();
        let most = within_cap(topology, usable(), voters);
        let least = voters.saturating_sub(most);
        assert_eq!(excess(topology, &group.voters), least, "seed {seed}: {gid} of {topology:?}");
        if *gid != GroupId::META {
            let within = within_cap(topology, group.nodes(Phase::is_member), voters);
            assert_eq!(within, most.min(group.replicas.len()), "seed {seed}: group {gid}");
        }
        let is_preferred = |id| topology.zone(id) == topology.leader_zone.as_ref();
        let has_voter = group.voters.iter().copied().any(is_preferred);
        assert_eq!(has_voter, usable().any(is_preferred), "seed {seed}: group {gid}");
    }
}

#[test]
fn random_clusters_reach_the_least_excess_as_forecast_and_never_raise_it() {
    for seed in 0..120 {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let last_zone = rng.random_range('a'..='e');
        let any_zone = |rng: &mut SmallRng| rng.random_range('a'..=last_zone);
        let nodes: u64 = rng.random_range(if seed % 8 == 0 { 24..=31 } else { 1..=12 });
        let zones = String::from_iter((0..nodes).map(|_| any_zone(rng)));
        let replicas = rng.random_range(1..=9);
        let mut model = Model::in_zones(&zones, replicas, rng.random_range(1..=4));
        model.put_on_machines(rng.random_range(1..=12));
        model.converge();
        for event in 0..5 {
            let node = rng.random_range(1..=nodes);
            match event {
                0 => (1..=nodes).for_each(|id| model.report_zone(id, any_zone(rng))),
                1 => model.set_leader_zone(any_zone(rng)),
                2 => model.start_in(nodes + 1, any_zone(rng)),
                3 => {
                    model.health.usable_bytes.insert(NodeId(node), 0);
                    model.report_zone(node, 'z');
                }
                _ => model.set_leader_zone('z'),
            }
            let forecast = policy::forecast(&model.topology, &model.health);
            assert_best_zones(&forecast, &model.health, seed);
            model.record_zones();
            model.walk_checking(rng, |topology, step| {
                let before = &topology.groups[&step.group].voters;
                let is_worse = excess(topology, &step.voters) > excess(topology, before);
                let grows = step.voters.len() > before.len();
                assert!(grows || !is_worse, "ZONE-2, seed {seed}: {step:?} of {topology:?}");
            });
            assert_best_zones(&model.topology, &model.health, seed);
            // With a learner, the order of reports may decide between equally good nodes.
            for (gid, group) in model.topology.data_groups().filter(|_| replicas % 2 == 1) {
                assert_eq!(group.voters, forecast.groups[&gid].voters, "seed {seed}: group {gid}");
            }
        }
    }
}

#[test]
fn failures_and_zone_changes_in_mid_move_end_with_the_least_excess() {
    for seed in 0..30 {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let mut model = Model::in_zones("aaabbccd", rng.random_range(1..=7), 3);
        for _ in 0..150 {
            let id = model.topology.active().choose(rng).unwrap().0;
            let zone = "abcd?".chars().choose(rng).unwrap();
            match rng.random_range(0..40) {
                0 => model.start_in(rng.random_range(1..=10), zone),
                1 => model.kill(id),
                2 => drop(model.health.usable_bytes.remove(&NodeId(id))),
                3..=6 => model.revive(id),
                7 => drop(model.mark(id, State::Draining)),
                8 => model.report_zone(id, zone),
                9 => model.set_leader_zone(zone),
                _ => {
                    model.record_zones();
                    let step = policy::next(&model.topology, &model.health);
                    let report = policy::reports(&model.topology, &model.health).pop();
                    for change in step.map(TopologyChange::Place).into_iter().chain(report) {
                        model.topology.apply(&change);
                    }
                }
            }
            check(&model.topology);
        }
        model.converge();
        for id in 1..=model.topology.nodes.len() as u64 {
            model.revive(id);
            model.report_zone(id, rng.random_range('a'..='d'));
        }
        model.converge();
        assert_best_zones(&model.topology, &model.health, seed);
    }
}

#[test]
fn uneven_zones_keep_three_replicas_within_the_cap_but_not_five() {
    assert_eq!(Model::in_zones("aaaabc", 3, 4).voter_zones(), ["abc"; 5]);
    assert_eq!(Model::in_zones("aaaabc", 4, 4).voter_zones(), ["abc"; 5]);
    assert_eq!(Model::in_zones("aaaabc", 5, 4).voter_zones(), ["aaabc"; 5]);
}

#[test]
fn small_fourth_zone_gets_only_its_share_of_replicas() {
    assert_eq!(Model::in_zones("aabbccd", 5, 7).loads(), [5; 7]);
}

#[test]
fn controller_in_a_third_zone_votes_in_the_meta_group() {
    let mut model = Model::in_zones("aabbc", 3, 1);
    model.topology.apply(&TopologyChange::Control { node: NodeId(5), controller: true });
    model.settle();
    assert_eq!(model.voter_zones(), ["abc", "aab"]);
}

#[test]
fn dead_zone_is_repaired_above_the_cap_and_gets_its_replicas_back() {
    let mut model = Model::in_zones("aabbcc", 3, 4);
    model.set_leader_zone('c');
    model.kill(5);
    model.kill(6);
    // A new meta leader has never had a hello from the dead nodes.
    model.health.zones.retain(|id, _| id.0 < 5);
    model.settle();
    assert!(model.voter_zones().iter().all(|zones| zones == "aab" || zones == "abb"));
    assert_eq!(zones_of(&model.topology, model.topology.active()), "aabbcc");
    model.revive(5);
    model.revive(6);
    model.settle();
    assert_eq!(model.voter_zones(), ["abc"; 5]);
    assert_eq!(model.loads(), [2; 6]);
}

#[test]
fn only_replica_in_a_zone_survives_its_restart_during_a_move() {
    let mut model = Model::in_zones("abc", 3, 2);
    model.start_in(4, 'a');
    model.advance(GroupId::META, 4, model.topology.version, Some(Phase::Ready));
    let version = model.topology.groups[&GroupId::META].version;
    model.topology.apply(&TopologyChange::Settled { group: GroupId::META, version });
    model.record_zones();
    model.plan();
    assert_eq!(model.topology.groups[&GroupId(2)].phase(NodeId(4)), Some(Phase::Waiting));
    model.health.usable_bytes.remove(&NodeId(3));
    model.settle();
    assert_eq!(model.voter_zones(), ["abc"; 3]);
    assert_eq!(model.loads(), [1, 2, 2, 1]);
}

#[test]
fn learner_in_a_full_zone_takes_the_vote_of_a_moving_replica_only_if_that_fails() {
    let mut model = Model::in_zones("abcba", 4, 1);
    assert_eq!(model.converge(), "1 2 3 (4)");
    model.mark(1, State::Draining).unwrap();
    model.plan();
    assert_eq!(model.topology.groups[&GROUP].voters, ids([1, 2, 3]));
    model.health.usable_bytes.remove(&NodeId(1));
    model.plan();
    assert_eq!(model.topology.groups[&GROUP].voters, ids([2, 3, 4]));
    assert_eq!(model.converge(), "2 3 (4) 5");
}

#[test]
fn wiped_node_that_returns_in_another_zone_passes_its_replicas_on() {
    let mut model = Model::in_zones("aabbcc", 3, 6);
    model.start_in(6, 'a');
    model.settle();
    assert_eq!(model.voter_zones(), ["abc"; 7]);
    assert_eq!(model.loads(), [2, 2, 3, 3, 6, 2]);
}

#[test]
fn node_without_a_zone_gets_replicas_only_if_no_zone_has_space_under_its_cap() {
    let mut model = Model::in_zones("aabbcc", 3, 4);
    model.start_in(7, '?');
    assert_eq!(model.settle(), 0);
    model.kill(6);
    model.settle();
    assert_eq!(model.voter_zones(), ["abc"; 5]);
    model.kill(5);
    model.settle();
    assert_eq!(model.voter_zones(), ["?ab"; 5]);
    model.report_zone(7, 'c');
    assert_eq!(model.settle(), 0);
    assert_eq!(model.voter_zones(), ["abc"; 5]);
}

#[test]
fn rolling_restart_moves_data_only_after_the_last_zone_is_set() {
    let mut model = Model::in_zones("?????????", 3, 3);
    for (id, zone) in (1..).zip("aaabbbcc".chars()) {
        model.report_zone(id, zone);
        assert_eq!(model.settle(), 0);
        assert_ne!(model.voter_zones()[0], "aaa");
    }
    model.report_zone(9, 'c');
    assert!(model.settle() > 0);
    assert_eq!(model.voter_zones(), ["abc"; 4]);
    for id in 1..=9 {
        model.report_zone(id, '?');
        assert_eq!(model.settle(), 0);
    }
    assert_eq!(model.voter_zones(), ["???"; 4]);
}

#[test]
fn joining_node_and_new_group_use_a_zone_that_is_not_recorded_yet() {
    let mut model = Model::in_zones("aabbb", 3, 1);
    model.start_in(6, 'c');
    let reason = joining::reason_to_wait(&model.topology, &model.health, NodeId(6));
    assert_eq!(reason.unwrap(), "waiting for a copy of group 0, a copy of group 1");
    model.report_zone(5, 'c');
    model.report_zone(6, 'b');
    let voters = policy::initial_voters(&model.topology, &model.health, None).unwrap();
    model.record_zones();
    assert_eq!(zones_of(&model.topology, voters.into_iter()), "abc");
}

#[test]
fn forecast_converges_for_32_nodes_and_64_groups() {
    for replicas in [3, 9] {
        let mut model = Model::in_zones(&"a".repeat(replicas), replicas, 64);
        for (name, zone) in (replicas as u64 + 1..=32).zip("bcda".chars().cycle()) {
            model.start_in(name, zone);
        }
        model.set_leader_zone('b');
        model.converge();
        assert_best_zones(&model.topology, &model.health, 0);
        let is_done = |group: &Placement| group.settled && group.voters.len() == replicas;
        assert!(model.topology.groups.values().all(is_done));
        assert!(model.loads().iter().all(|load| *load > 0));
    }
}
