//! Tests dedicated groups, the spreading of ordered collections, and when groups are added.

use std::time::Duration;

use api::topology::{Phase, State};
use tokio::time::Instant;

use super::*;
use crate::sharding::growth::{self, GrowthTimer};

impl Model {
    /// A cluster of the latest version, with `collections` ordered collections.
    fn with_collections(groups: u32, collections: usize, seed: u64) -> Self {
        let mut model = Self::new(groups, seed);
        model.topology().cluster_version = version::latest();
        for _ in 0..collections {
            model.create();
        }
        model
    }

    /// A cluster with `auto_groups` and three replicas.
    fn growing(nodes: u64, groups: u32) -> Self {
        let mut model = Self::with_collections(groups, 1, 0);
        let topology = model.topology();
        topology.auto_groups = true;
        topology.settings.replicas = Some(3);
        let record = topology.nodes[&NodeId(1)].clone();
        topology.nodes.extend((2..=nodes).map(|id| (NodeId(id), record.clone())));
        model
    }

    fn topology(&mut self) -> &mut Topology {
        Arc::make_mut(&mut self.meta.topology)
    }

    /// Creates the ordered collection `c<id>`.
    fn create(&mut self) {
        let id = self.meta.next_collection;
        self.meta.next_collection.0 += 1;
        let settings = Settings::ORDERED;
        let collection =
            Collection { id, dropping: false, indexed: false, settings, quota_bytes: None };
        Arc::make_mut(&mut self.meta.collections).insert(format!("c{id}").into(), collection);
    }

    fn ordered(&self) -> ShardSet {
        self.meta.collections.keys().map(|name| Layout::Ordered.shard(name, b"")).collect()
    }

    fn names_in(&self, gid: u32) -> Vec<&str> {
        self.meta.ordered_in(self.meta.owned_by(GroupId(gid))).collect()
    }

    /// Pins all shards in place, except for the ordered ones and the first `others`.
    fn pin_all_but(&mut self, others: usize) {
        let free = self.ordered() | ShardSet::from_iter(ShardSet::ALL.iter().take(others));
        for (gid, owned) in self.meta.owners() {
            self.make(&Reshard::Pin { shards: owned - free, to: Some(gid) });
        }
    }

    /// Attempts a random operation that release 0.3.0 has.
    fn disturb(&mut self) {
        let (group, _) = self.meta.topology.data_groups().choose(&mut self.rng).unwrap();
        let shards = ShardSet::from_iter(self.ordered().iter().choose(&mut self.rng));
        let change = match self.rng.random_range(0..7) {
            0 => Reshard::RemoveGroup { group, last: false },
            1 => Reshard::KeepGroup(group),
            2 => Reshard::Pin { shards, to: Some(group) },
            3 => Reshard::Pin { shards, to: None },
            4 => Reshard::AddGroup(new_group()),
            5 => return self.create(),
            _ => return drop(Arc::make_mut(&mut self.meta.collections).pop_first()),
        };
        self.meta.reshard(&change, 0);
    }

    fn assert_ordered_are_even(&self, seed: u64) {
        let free = self.ordered() - self.meta.sharding.pinned();
        let groups = self.meta.groups.iter().filter(|gid| !self.is_reserved(**gid));
        let counts = BTreeSet::from_iter(groups.map(|gid| (self.meta.owned_by(*gid) & free).len()));
        assert!(counts.last().unwrap() - counts.first().unwrap() <= 1, "seed {seed}: {counts:?}");
    }
}

fn dedicate(name: &str) -> Reshard {
    Reshard::AddGroup(NewGroup { collection: Some(name.to_owned()), ..new_group() })
}

#[test]
fn without_the_new_settings_shards_move_as_in_release_0_3() {
    for seed in 0..8 {
        let mut model = Model::with_collections(1 + seed, 20 * seed as usize, seed.into());
        model.aborts = 0.2;
        for _ in 0..30 {
            model.disturb();
            model.run(3);
            let dead = GroupId(model.rng.random_range(1..8));
            let can = |from, to| from != dead && to != dead;
            let Model { meta, bytes, .. } = &model;
            assert_eq!(policy::wanted(meta), release_0_3::wanted(meta), "seed {seed}");
            assert_eq!(
                policy::next(meta, bytes, can),
                release_0_3::next(meta, bytes, can),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn random_operations_converge_with_dedicated_groups_and_spread_collections() {
    for seed in 0..8 {
        let mut model = Model { aborts: 0.1, ..Model::with_collections(3, 14, seed) };
        for _ in 0..20 {
            model.disturb();
            model.topology().auto_groups = model.rng.random_bool(0.8);
            // Most of these names do not exist.
            let name = format!("c{}", model.rng.random_range(1..100));
            model.meta.reshard(&dedicate(&name), 0);
            model.run(4);
        }
        model.topology().auto_groups = true;
        model.converge();
        model.assert_ordered_are_even(seed);
    }
}

/// With so few other shards, even totals and even collections compete for the same shards.
#[test]
fn spreading_converges_when_nearly_all_unpinned_shards_are_ordered() {
    for seed in 0..60 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut model =
            Model::with_collections(rng.random_range(2..6), rng.random_range(1..12), seed);
        model.pin_all_but(rng.random_range(0..5));
        model.topology().auto_groups = true;
        model.resize(rng.random_range(0..3), &[]);
        let announced: usize = policy::wanted(&model.meta).values().map(ShardSet::len).sum();
        assert_eq!(model.converge(), announced, "seed {seed}");
        model.assert_ordered_are_even(seed);
    }
}

#[test]
fn an_added_group_takes_the_newest_collections() {
    let mut model = Model::with_collections(1, 5, 0);
    model.topology().auto_groups = true;
    model.resize(1, &[]);
    model.converge_minimally();
    assert_eq!(model.names_in(2), ["c4", "c5"]);
    model.topology().auto_groups = false;
    assert_eq!(model.converge(), 0);
}

#[test]
fn a_dedicated_group_has_other_shards_only_while_no_shared_group_stays() {
    let mut model = Model::with_collections(1, 2, 0);
    model.make(&dedicate("c1"));
    assert_eq!(model.converge(), 1);
    model.resize(0, &[1]);
    assert_eq!(model.converge(), 1023);
    model.resize(1, &[]);
    assert_eq!(model.converge(), 1023);
    assert_eq!(model.names_in(2), ["c1"]);
}

#[test]
fn a_leaving_group_waits_for_a_dead_shared_group_and_spares_a_dedicated_one() {
    let mut model = Model::with_collections(2, 1, 0);
    model.make(&dedicate("c1"));
    model.converge();
    model.dead = Some(GroupId(2));
    model.resize(0, &[1]);
    assert_eq!(model.next(), None);
    model.dead = None;
    model.converge();
    assert_eq!(model.groups(), [2, 3]);
}

#[test]
fn each_data_node_gets_a_shared_group_once_nodes_exceed_replicas() {
    for (nodes, groups, missing) in
        [(3, 1, 0), (4, 1, 3), (4, 4, 0), (4, 6, 0), (32, 2, 30), (4, 0, 0)]
    {
        let topology = Model::growing(nodes, groups).meta.topology;
        assert_eq!(growth::missing(&topology), missing, "{nodes} nodes, {groups} groups");
    }
    let mut model = Model::growing(7, 1);
    model.make(&dedicate("c1"));
    let topology = model.topology();
    topology.nodes.get_mut(&NodeId(6)).unwrap().controller = true;
    topology.nodes.get_mut(&NodeId(7)).unwrap().state = State::Draining;
    assert_eq!(growth::missing(topology), 4);
    let dedicated = topology.groups[&GroupId(2)].clone();
    topology
        .groups
        .extend((3..api::limits::GROUPS_MAX).map(|gid| (GroupId(gid), dedicated.clone())));
    assert_eq!(growth::missing(topology), 1);
    topology.settings.replicas = None;
    assert_eq!(growth::missing(topology), 0);
}

#[test]
fn a_group_is_due_only_while_no_group_replica_or_shard_changes() {
    let mut model = Model::growing(4, 1);
    model.pin_all_but(8);
    let obstacles: [fn(&mut Topology); 3] = [
        |topology| topology.auto_groups = false,
        |topology| topology.groups.get_mut(&GroupId::META).unwrap().settled = false,
        |topology| {
            let group = topology.groups.get_mut(&GroupId(1)).unwrap();
            group.replicas.get_mut(&NodeId(1)).unwrap().phase = Phase::Copying;
        },
    ];
    for obstruct in obstacles {
        let mut meta = model.meta.clone();
        obstruct(Arc::make_mut(&mut meta.topology));
        assert!(!growth::is_due(&meta));
    }
    while growth::is_due(&model.meta) {
        assert!(!model.step(), "a group is due while work is left");
        model.resize(1, &[]);
        while !growth::is_due(&model.meta) && model.step() {}
    }
    assert_eq!(model.groups(), [1, 2, 3, 4]);
}

#[test]
fn each_change_of_the_data_nodes_restarts_the_wait() {
    let mut model = Model::growing(5, 1);
    let topology = model.topology();
    let timer = GrowthTimer::default();
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    topology.settings.replace_after_ms = Some(60_000);
    assert_eq!([0, 59, 60].map(|time| timer.observe(topology, at(time))), [false, false, true]);
    let replaced = topology.nodes.remove(&NodeId(5)).unwrap();
    topology.nodes.insert(NodeId(6), replaced);
    assert_eq!([100, 160].map(|time| timer.observe(topology, at(time))), [false, true]);
    topology.settings.replace_after_ms = None;
    assert_eq!([699, 700].map(|time| timer.observe(topology, at(time))), [false, true]);
}

#[test]
fn only_a_shared_group_that_the_nodes_need_would_be_replaced() {
    for (shared, gid, is_replaced) in [(4, 1, true), (5, 1, false), (1, 1, true), (1, 2, false)] {
        let mut model = Model::growing(4, shared);
        model.make(&dedicate("c1"));
        let before = Arc::clone(&model.meta.topology);
        model.resize(0, &[gid]);
        assert_eq!(growth::would_replace(GroupId(gid), &before, model.topology()), is_replaced);
        model.topology().auto_groups = false;
        assert!(!growth::would_replace(GroupId(gid), &before, model.topology()));
    }
}
