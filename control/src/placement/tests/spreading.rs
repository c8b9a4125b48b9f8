//! Tests how the replicas and leaders of many groups are spread over nodes and machines.

use api::topology::{GroupState, Placement};

use super::*;
use crate::placement::layout::Layout;

fn rng(seed: u64) -> SmallRng {
    SmallRng::seed_from_u64(seed)
}

fn differ_by(counts: impl IntoIterator<Item = usize>) -> usize {
    let counts = BTreeSet::from_iter(counts);
    counts.last().unwrap() - counts.first().unwrap()
}

impl Model {
    fn load(&self, node: NodeId) -> usize {
        self.topology.data_groups().filter(|(_, it)| it.phase(node) == Some(Phase::Ready)).count()
    }

    pub(super) fn loads(&self) -> Vec<usize> {
        self.topology.active().map(|id| self.load(id)).collect()
    }

    fn add_group(&mut self, size: Option<usize>, state: GroupState) -> GroupId {
        let voters = policy::initial_voters(&self.topology, &self.health, size).unwrap();
        let gid = GroupId(self.topology.last_group().0 + 1);
        self.topology
            .groups
            .insert(gid, Placement { size, state, ..Placement::bootstrapped(voters, 0) });
        gid
    }

    /// Converges by single steps and reports in random order. Returns the number of copies made.
    pub(super) fn walk(&mut self, rng: &mut SmallRng) -> usize {
        self.walk_checking(rng, |_, _| {})
    }

    /// Like `walk`, but shows each step to `check_step` before it is applied.
    pub(super) fn walk_checking(
        &mut self,
        rng: &mut SmallRng,
        check_step: impl Fn(&Topology, &Move),
    ) -> usize {
        let Self { topology, health } = self;
        let mut copies = 0;
        for _ in 0..10_000 {
            let mut reports = policy::reports(topology, health);
            let plans = reports.is_empty() || rng.random_bool(0.5);
            if let Some(step) = plans.then(|| policy::next(topology, health)).flatten() {
                let it = &topology.groups[&step.group];
                let size = it.size.or(topology.settings.replicas).unwrap();
                let wanted = (size.min(topology.active().count()) - 1) | 1;
                assert!(step.voters.len() >= it.voters.len().min(wanted), "{step:?} of {it:?}");
                check_step(topology, &step);
                copies += step.add.len();
                assert_eq!(topology.apply(&TopologyChange::Place(step)), Verdict::Done);
            } else if reports.is_empty() {
                assert_eq!(steps(topology, &policy::forecast(topology, health)), []);
                return copies;
            } else {
                topology.apply(&reports.swap_remove(rng.random_range(..reports.len())));
            }
            check(topology);
        }
        panic!("the model does not converge: {topology:?}");
    }

    /// Returns whether no group could be on more machines, and the loads of each machine's nodes
    /// differ by at most one.
    fn is_spread(&self) -> bool {
        let Self { topology, health } = self;
        let layout = Layout::new(topology, health);
        let is_apart = |it: &Placement| {
            let colocated = |id| layout.colocated(id, it.nodes(Phase::is_member));
            let most = it.nodes(Phase::is_member).map(colocated).max().unwrap();
            topology.active().all(|id| it.phase(id).is_some() || colocated(id) + 1 >= most)
        };
        let is_even = |node| {
            let neighbours = topology.active().filter(|id| layout.colocated(node, [*id]) > 0);
            differ_by(neighbours.map(|id| self.load(id))) <= 1
        };
        topology.data_groups().all(|(_, it)| is_apart(it)) && topology.active().all(is_even)
    }

    /// Returns the leadership transfers that follow if node 1 leads every data group.
    fn handovers(&self) -> BTreeMap<GroupId, NodeId> {
        let mut now = self.topology.data_groups().map(|(gid, _)| (gid, NodeId(1))).collect();
        let changes = leaders::spread(&self.topology, &self.health, &now);
        now.extend(changes.clone());
        assert_eq!(leaders::spread(&self.topology, &self.health, &now), [].into(), "not stable");
        changes
    }
}

#[test]
fn a_new_cluster_spreads_its_replicas_without_a_copy() {
    for (nodes, replicas) in (1..=9).flat_map(|nodes| (1..=nodes).map(move |size| (nodes, size))) {
        for groups in [2, 7] {
            let mut model = Model::old(nodes, groups);
            model
                .topology
                .apply(&TopologyChange::Set(vec![Setting::Replicas(replicas.try_into().unwrap())]));
            assert_eq!(model.walk(&mut rng(nodes)), 0, "{groups} x {replicas} on {nodes}");
            assert!(differ_by(model.loads()) <= 1, "{:?}", model.loads());
        }
    }
}

#[test]
fn a_node_that_joins_takes_its_share_as_forecast_and_nothing_else_is_copied() {
    for (groups, replicas) in [(2, 5), (3, 1), (5, 4), (7, 2), (16, 3)] {
        let mut model = Model::with_groups(1, replicas, groups);
        for name in 2..=9 {
            model.start(name);
            let before = model.topology.clone();
            let planned = steps(&before, &policy::forecast(&before, &model.health));
            let (copies, loads) = (model.walk(&mut rng(name)), model.loads());
            assert_eq!(copies, loads.iter().sum::<usize>() / loads.len(), "{loads:?}");
            assert!(differ_by(loads) <= 1);
            assert_eq!(steps(&before, &model.topology), planned);
        }
    }
}

#[test]
fn groups_of_any_size_end_up_spread_over_machines_and_then_over_nodes() {
    for seed in 0..60 {
        let rng = &mut rng(seed);
        let mut model = Model::new(rng.random_range(1..=9), rng.random_range(1..=6));
        let machines = [1, 2, 3, 4, 32].into_iter().choose(rng).unwrap();
        model.put_on_machines(machines);
        for _ in 1..if seed == 0 { 64 } else { rng.random_range(1..12) } {
            model.add_group(
                rng.random_bool(0.5).then(|| rng.random_range(1..=9)),
                GroupState::Active,
            );
        }
        for _ in 0..4 {
            model.walk(rng);
            assert!(model.is_spread(), "seed {seed}: {:?}", model.topology);
            assert!(machines < 32 || differ_by(model.loads()) <= 1, "seed {seed}");
            match rng.random_range(0..3) {
                0 => drop(
                    model.mark(model.topology.active().choose(rng).unwrap().0, State::Draining),
                ),
                _ => drop(model.start(rng.random_range(1..=9))),
            }
        }
    }
}

#[test]
fn a_wiped_node_among_many_groups_gets_back_what_it_had() {
    for node in 1..=7 {
        let mut model = Model::with_groups(7, 3, 5);
        let had = model.load(NodeId(node));
        model.start(node);
        assert_eq!((model.walk(&mut rng(node)), model.load(NodeId(8))), (0, had));
    }
}

#[test]
fn nothing_is_spread_to_a_full_node_or_while_a_holder_is_silent_or_the_group_leaves() {
    let obstacles: [fn(&mut Model); 3] = [
        |model| model.health.usable_bytes.extend([(NodeId(4), 0)]),
        |model| model.health.usable_bytes.retain(|id, _| id.0 != 2),
        |model| {
            model.topology.groups.values_mut().skip(1).for_each(|it| it.state = GroupState::Leaving)
        },
    ];
    for obstacle in obstacles {
        let mut model = Model::with_groups(3, 3, 4);
        model.start(4);
        obstacle(&mut model);
        assert_eq!(model.walk(&mut rng(0)), 0);
    }
}

#[test]
fn initial_voters_are_apart_and_least_loaded_and_most_are_reachable_with_free_space() {
    let mut model = Model::new(6, 3);
    let initial_voters =
        |model: &Model, size| policy::initial_voters(&model.topology, &model.health, size);
    assert_eq!(initial_voters(&model, None), Some(ids([4, 5, 6])));
    assert_eq!(initial_voters(&model, Some(2)), Some(ids([4])));
    assert_eq!(initial_voters(&model, Some(9)), Some(ids([1, 2, 4, 5, 6])));
    model.health.machines = [4, 5].map(|id| (NodeId(id), "one".to_owned())).into();
    assert_eq!(initial_voters(&model, None), Some(ids([1, 4, 6])));
    [1, 2, 4].into_iter().for_each(|id| model.kill(id));
    model.health.usable_bytes.insert(NodeId(6), 0);
    assert_eq!(initial_voters(&model, None), Some(ids([3, 5, 6])));
    assert_eq!(initial_voters(&model, Some(5)), None);
}

#[test]
fn a_forming_group_keeps_its_initial_voters_and_a_drain_waits_for_it() {
    let mut model = Model::new(6, 3);
    let gid = model.add_group(None, GroupState::Forming);
    model.mark(4, State::Draining).unwrap();
    assert_eq!(policy::next(&model.topology, &model.health), None);
    model.topology.groups.get_mut(&gid).unwrap().state = GroupState::Active;
    assert_eq!(model.walk(&mut rng(0)), 1);
    assert!(!policy::is_needed(&model.topology, NodeId(4)));
}

/// The number of topology changes measures the cost of a forecast.
#[test]
fn a_forecast_for_64_groups_makes_one_change_for_a_replica_that_is_spread() {
    let mut model = Model::with_groups(5, 5, 64);
    assert_eq!([6, 7, 8, 9].map(|name| model.start(name)), [Verdict::Done; 4]);
    let before = model.topology.version;
    model.converge();
    assert_eq!(model.loads(), [36, 36, 36, 36, 36, 35, 35, 35, 35]);
    assert!(model.topology.version - before < 4 * 35 + 10);
}

#[test]
fn a_slow_node_gets_its_share_only_once_it_has_recovered() {
    let mut model = Model::with_groups(3, 3, 4);
    model.start(4);
    model.health.slow = ids([4]);
    model.converge();
    assert_eq!(model.loads(), [4, 4, 4, 0]);

    model.health.slow.clear();
    model.converge();
    assert_eq!(model.loads(), [3, 3, 3, 3]);
}

#[test]
fn a_slow_node_still_takes_the_replicas_of_a_dead_one() {
    let mut model = Model::with_groups(3, 3, 4);
    model.start(4);
    model.health.slow = ids([4]);
    model.kill(1);
    assert_eq!(model.converge(), "2 3 4");
}

#[test]
fn leaders_are_spread_over_machines_by_the_fewest_transfers_and_stay_on_one_machine() {
    for groups in [1, 2, 7, 64] {
        let mut model = Model::with_groups(5, 5, groups);
        model.health.fit_to_lead = model.topology.active().collect();
        for machines in 1..=5 {
            model.put_on_machines(machines.into());
            let (changes, kept) = (model.handovers(), groups.div_ceil(machines) as usize);
            assert_eq!(changes.len(), groups as usize - kept);
            // One node of each machine leads for it.
            let led = |id: u32| changes.values().filter(|to| to.0 == u64::from(id)).count();
            assert!(differ_by((2..=machines).map(led).chain([kept])) <= 1, "{changes:?}");
        }
    }
}

#[test]
fn a_busy_node_that_shares_no_group_with_an_idle_one_is_relieved_through_a_third() {
    let mut model = Model::with_groups(4, 4, 4);
    model.health.fit_to_lead = model.topology.active().collect();
    for (gid, placement) in &mut model.topology.groups {
        placement.voters = ids(if gid.0 <= 2 { [1, 2, 3] } else { [2, 3, 4] });
    }
    let led = |(gid, node)| (GroupId(gid), NodeId(node));
    let now = [(1, 1), (2, 1), (3, 2), (4, 3)].map(led).into();
    let changes = leaders::spread(&model.topology, &model.health, &now);
    assert_eq!(changes, [(2, 2), (3, 4)].map(led).into());
}

#[test]
fn random_leaders_end_up_even_in_a_cluster_that_has_grown() {
    for seed in 0..20 {
        let rng = &mut rng(seed);
        let (nodes, groups) = (rng.random_range(4..=9), rng.random_range(4..=18));
        let mut model = Model::with_groups(3, 3, groups);
        (4..=nodes).for_each(|name| assert_eq!(model.start(name), Verdict::Done));
        model.converge();
        model.health.fit_to_lead = model.topology.active().collect();
        let Model { topology, health } = &model;
        let any = |(gid, it): (_, &Placement)| (gid, *it.voters.iter().choose(rng).unwrap());
        let mut now = BTreeMap::from_iter(topology.data_groups().map(any));
        now.extend(leaders::spread(topology, health, &now));
        assert!(now.iter().all(|(gid, leader)| topology.groups[gid].voters.contains(leader)));
        let led = topology.active().map(|id| now.values().filter(|it| **it == id).count());
        assert!(differ_by(led) <= 1, "seed {seed}: {now:?}");
        assert_eq!(leaders::spread(topology, health, &now), [].into(), "seed {seed}");
    }
}

#[test]
fn only_a_fit_voter_that_stays_is_given_a_group_to_lead_and_only_a_settled_one() {
    let mut model = Model::with_groups(6, 6, 4);
    model.topology.groups.values_mut().for_each(|it| it.voters = ids([1, 2, 3, 4, 5]));
    model.health.fit_to_lead = ids([1, 3, 5, 6]);
    model.mark(3, State::Draining).unwrap();
    assert_eq!(Vec::from_iter(model.handovers().into_values()), [NodeId(5); 2]);
    model.topology.groups.values_mut().for_each(|it| it.settled = false);
    assert_eq!(model.handovers(), [].into());
}
