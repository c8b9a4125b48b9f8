//! Tests the sharding policy in a model that applies its moves with the meta group's real rules.

mod placement;
mod release_0_3;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use api::collection::{Layout, Settings};
use api::limits::SHARDS;
use api::reshard::{NewGroup, Reshard, Size};
use api::topology::{GroupState, Topology};
use api::version;
use api::{ClusterId, Epoch, GroupId, Member, NodeId, ShardId, ShardSet, Verdict};
use state::MetaState;
use state::meta::{Bootstrap, Collection, ShardOwner};

use super::policy::{self, MOVES_MAX, SHARDS_MAX};

fn shards(text: &str) -> ShardSet {
    text.parse().unwrap()
}

fn new_group() -> NewGroup {
    NewGroup { voters: [NodeId(1)].into(), ..NewGroup::default() }
}

struct Model {
    meta: MetaState,
    rng: SmallRng,
    bytes: BTreeMap<GroupId, u64>,
    dead: Option<GroupId>,
    /// The probability that a move is aborted.
    aborts: f64,
    /// The number of shards in committed moves.
    moved: usize,
}

impl Model {
    fn new(groups: u32, seed: u64) -> Self {
        let topology =
            Topology::default().bootstrapped([(NodeId(1), Member::default())].into(), groups);
        let gids = (1..=groups).map(GroupId);
        let owners =
            gids.clone().cycle().map(|gid| ShardOwner { group: Some(gid), epoch: Epoch(0) });
        let meta = MetaState {
            bootstrap: Some(Bootstrap { cluster: ClusterId([1; 16]), shards: SHARDS, groups }),
            topology: Arc::new(Topology { cluster_version: version::MINIMUM, ..topology }),
            groups: Arc::new(gids.collect()),
            shards: Arc::new(owners.take(SHARDS.into()).collect()),
            ..MetaState::default()
        };
        let rng = SmallRng::seed_from_u64(seed);
        Self { meta, rng, bytes: BTreeMap::new(), dead: None, aborts: 0.0, moved: 0 }
    }

    fn make(&mut self, change: &Reshard) {
        assert_eq!(self.meta.reshard(change, 0).verdict, Verdict::Done, "{change:?}");
    }

    /// Adds `joins` groups, and starts removing the groups in `leaves`.
    fn resize(&mut self, joins: usize, leaves: &[u32]) {
        for _ in 0..joins {
            self.make(&Reshard::AddGroup(new_group()));
        }
        for &gid in leaves {
            self.make(&Reshard::RemoveGroup { group: GroupId(gid), last: false });
        }
    }

    fn next(&self) -> Option<Reshard> {
        policy::next(&self.meta, &self.bytes, |from, to| {
            ![Some(from), Some(to)].contains(&self.dead)
        })
    }

    /// Takes a random pending step of the planner or a group. Returns whether there was one.
    fn step(&mut self) -> bool {
        let (mut steps, owners) = (Vec::from_iter(self.next()), self.meta.owners());
        for (group, it) in self.meta.topology.data_groups() {
            steps.extend((it.state == GroupState::Forming).then_some(Reshard::OpenGroup(group)));
            let ends = it.state == GroupState::Leaving && !owners.contains_key(&group);
            steps.extend(ends.then_some(Reshard::EndGroup { group, watermark: None }));
        }
        for (&id, it) in &self.meta.sharding.moves {
            let acts = |gid: &GroupId| it.occupies(*gid) && Some(*gid) != self.dead;
            let acting = [it.from, it.to].into_iter().filter(acts);
            if it.committed.is_some() {
                steps.extend(acting.map(|group| Reshard::Finish { id, group }));
            } else if acting.count() < 2 || self.rng.random_bool(self.aborts) {
                steps.push(Reshard::Abort { id, why: String::new() });
            } else {
                steps.push(Reshard::Commit { id, size: Size::default() });
            }
        }
        let Some(step) = steps.into_iter().choose(&mut self.rng) else { return false };
        if let Reshard::Begin { to, shards, .. } = step
            && self.is_reserved(to)
        {
            assert_eq!(shards & self.meta.sharding.pinned_to(to), shards, "O7");
        }
        self.make(&step);
        if let Reshard::Commit { id, .. } = step {
            self.moved += self.meta.sharding.moves[&id].shards.len();
        }
        self.check();
        true
    }

    /// Whether the group may take only the shards that are pinned to it.
    fn is_reserved(&self, gid: GroupId) -> bool {
        let topology = &self.meta.topology;
        topology.groups[&gid].dedicated
            && topology
                .data_groups()
                .any(|(_, other)| !other.dedicated && other.state <= GroupState::Active)
    }

    fn check(&self) {
        let (mut sources, mut targets) = (BTreeSet::new(), BTreeSet::new());
        for (_, it) in self.meta.sharding.undecided() {
            assert!(
                sources.insert(it.from) && targets.insert(it.to) && it.shards.len() <= SHARDS_MAX
            );
        }
        assert!(sources.len() <= MOVES_MAX + 2 * usize::from(self.dead.is_some()));
        for &gid in self.meta.groups.iter() {
            let mut busy = ShardSet::default();
            for it in self.meta.sharding.moves.values().filter(|it| it.occupies(gid)) {
                assert!(!busy.overlaps(it.shards), "a shard is in two moves of group {gid}");
                busy = busy | it.shards;
            }
        }
    }

    fn run(&mut self, steps: usize) -> bool {
        (0..steps).all(|_| self.step())
    }

    /// Runs until no step is left, and checks the balance and the pins. Returns how many shards
    /// have moved.
    fn converge(&mut self) -> usize {
        assert!(!self.run(10_000), "the model does not converge");
        let meta = &self.meta;
        assert!(policy::wanted(meta).is_empty() && meta.sharding.moves.is_empty());
        assert!(meta.shards.iter().all(|it| meta.groups.contains(&it.group.unwrap())));
        let counts = BTreeSet::from_iter(meta.topology.data_groups().filter_map(|(gid, it)| {
            let (owned, pinned) = (meta.owned_by(gid), meta.sharding.pinned_to(gid));
            assert_eq!((it.state, owned & pinned), (GroupState::Active, pinned));
            assert!(!self.is_reserved(gid) || owned == pinned);
            (!self.is_reserved(gid)).then(|| (owned - pinned).len())
        }));
        assert!(counts.last().unwrap() - counts.first().unwrap() <= 1, "{counts:?}");
        std::mem::take(&mut self.moved)
    }

    /// Converges, and checks that the number of moved shards is minimal and as announced.
    fn converge_minimally(&mut self) {
        let staying =
            self.meta.topology.data_groups().filter(|(_, it)| it.state <= GroupState::Active);
        let counts = Vec::from_iter(staying.map(|(gid, _)| self.meta.owned_by(gid).len()));
        let all = usize::from(SHARDS);
        let (share, remainder) = (all / counts.len(), all % counts.len());
        let kept = counts.iter().map(|count| share.min(*count)).sum::<usize>()
            + counts.iter().filter(|count| **count > share).count().min(remainder);
        let announced: usize = policy::wanted(&self.meta).values().map(ShardSet::len).sum();
        assert_eq!([announced, self.converge()], [all - kept; 2], "from {counts:?}");
    }

    fn groups(&self) -> Vec<u32> {
        self.meta.groups.iter().map(|gid| gid.0).collect()
    }
}

#[test]
fn basic_joins_and_leaves_stay_balanced_with_the_fewest_moves() {
    let mut model = Model::new(1, 0);
    for (joins, leaves, groups, moved) in [
        (1, &[][..], &[1, 2][..], 512),
        (1, &[], &[1, 2, 3], 341),
        (0, &[3], &[1, 2], 341),
        (0, &[1], &[2], 512),
    ] {
        model.resize(joins, leaves);
        assert_eq!((model.converge(), &*model.groups()), (moved, groups));
    }
}

#[test]
fn a_move_puts_shards_exactly_there_until_they_are_unpinned() {
    let mut model = Model::new(2, 0);
    let halves = [(GroupId(1), shards("0-511")), (GroupId(2), shards("512-1023"))];
    for (to, shards) in halves {
        model.make(&Reshard::Pin { shards, to: Some(to) });
    }
    model.resize(1, &[]);
    assert_eq!((model.converge(), model.meta.owners()), (512, halves.into()));
    model.make(&Reshard::Pin { shards: ShardSet::ALL, to: None });
    model.converge_minimally();
}

#[test]
fn minimal_transfers_after_joins_and_after_leaves() {
    for groups in [5, 59] {
        let mut model = Model::new(groups, 0);
        for _ in 0..5 {
            model.resize(1, &[]);
            model.converge_minimally();
        }
        for gid in [2, 7, 1, 10] {
            model.resize(0, &[gid]);
            model.converge_minimally();
        }
    }
}

#[test]
fn minimal_transfers_after_multi_joins_and_multi_leaves_though_moves_abort() {
    let mut model = Model { aborts: 0.2, ..Model::new(1, 0) };
    for (joins, leaves) in [(2, &[][..]), (7, &[]), (0, &[1, 5, 9]), (3, &[2, 3, 10, 12])] {
        model.resize(joins, leaves);
        model.converge_minimally();
    }
    assert_eq!(model.groups(), [4, 6, 7, 8, 11, 13]);
}

#[test]
fn concurrent_joins_and_leaves_single_and_multi_end_with_exactly_those_that_stay() {
    for width in [1, 2] {
        let (mut model, mut staying) = (Model::new(1, 0), vec![1]);
        for _ in 0..10 {
            let first = model.meta.topology.last_group().0 + 1;
            staying.push(first);
            model.resize(1 + width, &[]);
            model.run(10);
            model.resize(0, &Vec::from_iter((first + 1..).take(width)));
        }
        model.converge();
        assert_eq!(model.groups(), staying);
    }
}

#[test]
fn a_storm_of_admin_operations_and_aborts_ends_balanced_with_its_pins_honoured() {
    for seed in 0..12 {
        let mut rng = SmallRng::seed_from_u64(!seed);
        let mut model = Model { aborts: 0.2, ..Model::new(rng.random_range(1..6), seed) };
        for _ in 0..40 {
            let (group, _) = model.meta.topology.data_groups().choose(&mut rng).unwrap();
            let numbers = (rng.random_range(0..SHARDS)..).take(rng.random_range(1..200));
            let shards = numbers.map(ShardId).collect();
            let changes = [
                Reshard::RemoveGroup { group, last: false },
                Reshard::KeepGroup(group),
                Reshard::Pin { shards, to: Some(group) },
                Reshard::Pin { shards, to: None },
            ];
            match changes.get(rng.random_range(0..5)) {
                Some(change) => drop(model.meta.reshard(change, 0)),
                None => model.resize(1, &[]),
            }
            model.run(rng.random_range(0..12));
        }
        model.converge();
    }
}

#[test]
fn several_moves_run_at_once_within_their_bound_and_pinned_shards_go_first() {
    let mut model = Model::new(12, 0);
    model.resize(0, &[1, 2, 3, 4, 5, 6]);
    model.make(&Reshard::Pin { shards: shards("11"), to: Some(GroupId(7)) });
    while let Some(begin) = model.next() {
        model.make(&begin);
    }
    let moves = Vec::from_iter(model.meta.sharding.undecided().map(|(_, it)| it.shards));
    assert_eq!((moves.len(), moves[0]), (MOVES_MAX, shards("11")));
}

#[test]
fn a_pinned_shard_goes_before_others_on_the_same_way() {
    let mut model = Model::new(2, 0);
    model.resize(0, &[1]);
    model.make(&Reshard::Pin { shards: shards("0"), to: Some(GroupId(2)) });
    let (from, to) = (GroupId(1), GroupId(2));
    assert_eq!(model.next(), Some(Reshard::Begin { from, to, shards: shards("0") }));
}

#[test]
fn moves_are_smaller_for_large_shards_and_after_each_abort() {
    for (bytes, sizes) in [(0, [32, 16, 8, 4]), (8 << 30, [4, 2, 1, 1]), (u64::MAX, [1; 4])] {
        let mut model =
            Model { aborts: 1.0, bytes: [(GroupId(1), bytes)].into(), ..Model::new(2, 0) };
        model.resize(0, &[1]);
        for size in sizes {
            assert!(
                matches!(model.next(), Some(Reshard::Begin { shards, .. }) if shards.len() == size)
            );
            model.run(2);
        }
    }
}

#[test]
fn a_dead_group_holds_up_only_what_it_gives_or_takes() {
    for dead in 1..=6 {
        let mut model = Model::new(4, dead.into());
        model.resize(2, &[1]);
        model.run(15);
        model.dead = Some(GroupId(dead));
        assert!(!model.run(10_000));
        let left = policy::wanted(&model.meta);
        assert!(left.keys().all(|(from, to)| [from.0, to.0].contains(&dead)), "{dead}: {left:?}");
        let sends_to_dead = model.meta.sharding.undecided().any(|(_, it)| it.to.0 == dead);
        assert!(dead == 1 || sends_to_dead || model.meta.owned_by(GroupId(1)).is_empty());
        model.dead = None;
        model.converge();
    }
}

#[test]
fn the_shards_of_ordered_collections_move_last_and_alone() {
    let mut model = Model::new(1, 0);
    let names = ["a", "b", "c"];
    for (id, name) in (1..).zip(names) {
        let (id, settings) = (api::CollectionId(id), Settings::ORDERED);
        let collection =
            Collection { id, dropping: false, indexed: false, settings, quota_bytes: None };
        Arc::make_mut(&mut model.meta.collections).insert(name.into(), collection);
    }
    let ordered = ShardSet::from_iter(names.map(|name| Layout::Ordered.shard(name, b"")));
    model.resize(1, &[]);
    model.converge_minimally();
    assert_eq!(model.meta.owned_by(GroupId(1)) & ordered, ordered, "others moved instead");

    model.resize(0, &[1]);
    let mut alone = ShardSet::default();
    while model.step() {
        for (_, it) in model.meta.sharding.undecided().filter(|(_, it)| it.shards.overlaps(ordered))
        {
            assert_eq!(it.shards.len(), 1);
            alone = alone | it.shards;
        }
    }
    assert_eq!(alone, ordered);
}
