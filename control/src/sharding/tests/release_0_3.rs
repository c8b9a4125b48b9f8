//! A frozen copy of the sharding policy of release 0.3.0. An upgrade must move no data, so the
//! current policy is tested against it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::collection::Layout;
use api::reshard::Reshard;
use api::topology::GroupState;
use api::{GroupId, ShardSet};
use state::MetaState;

use crate::sharding::policy::{MOVES_MAX, SHARDS_MAX, Wanted};

const MOVE_BYTES: u64 = 64 << 20;

/// Computes the shards that are left to move, assuming that the undecided moves are committed.
pub(super) fn wanted(meta: &MetaState) -> Wanted {
    let mut held = meta.owners();
    held.retain(|gid, _| meta.topology.group_state(*gid) != Some(GroupState::Closing));
    for (_, it) in meta.sharding.undecided() {
        held.entry(it.from).and_modify(|shards| *shards = *shards - it.shards);
        let shards = held.entry(it.to).or_default();
        *shards = *shards | it.shards;
    }
    let mut wanted = Wanted::new();
    for (&from, shards) in &mut held {
        for (&to, &pinned) in &meta.sharding.pins {
            wanted.extend(
                (from != to && shards.overlaps(pinned)).then(|| ((from, to), *shards & pinned)),
            );
            *shards = *shards - pinned;
        }
    }
    let count = |gid: &GroupId| held.get(gid).map_or(0, ShardSet::len);
    let staying = meta.topology.data_groups().filter(|(_, it)| it.state <= GroupState::Active);
    let mut staying = Vec::from_iter(staying.map(|(gid, _)| gid));
    // The groups with the most shards keep the remainder of the division.
    staying.sort_by_key(|gid| Reverse(count(gid)));
    let (free, groups) = (held.keys().map(count).sum::<usize>(), staying.len());
    let share = |(rank, gid)| (gid, free / groups + usize::from(rank < free % groups));
    let shares = BTreeMap::from_iter(staying.into_iter().enumerate().map(share));
    let ordered = ordered_shards(meta);
    let surplus = held.iter().flat_map(|(&from, &shards)| {
        let kept_first = Vec::from_iter((shards & ordered).iter().chain((shards - ordered).iter()));
        kept_first
            .into_iter()
            .skip(shares.get(&from).copied().unwrap_or(0))
            .map(move |shard| (from, shard))
    });
    let vacant = shares.iter().flat_map(|(to, share)| (count(to)..*share).map(|_| *to));
    for ((from, shard), to) in surplus.zip(vacant) {
        wanted.entry((from, to)).or_default().insert(shard);
    }
    wanted
}

/// Chooses the next move between two groups that `can` accepts as source and target. `bytes` holds
/// the size of each group's state.
pub(super) fn next(
    meta: &MetaState,
    bytes: &BTreeMap<GroupId, u64>,
    can: impl Fn(GroupId, GroupId) -> bool,
) -> Option<Reshard> {
    let sharding = &meta.sharding;
    if sharding.undecided().filter(|(_, it)| can(it.from, it.to)).count() >= MOVES_MAX {
        return None;
    }
    let sends = |gid| sharding.moves.values().any(|it| it.from == gid && it.occupies(gid));
    let receives = |gid| sharding.moves.values().any(|it| it.to == gid && it.occupies(gid));
    let (mut wanted, pinned) = (Vec::from_iter(wanted(meta)), sharding.pinned());
    // Pinned shards go first. After them the largest backlog goes, so that sources take turns.
    wanted.sort_by_key(|(_, shards)| (!shards.overlaps(pinned), Reverse(shards.len())));
    // If a leaving group's target is unavailable, its unpinned shards go to another group.
    let is = |gid, state| meta.topology.group_state(gid) == Some(state);
    let held_up =
        wanted.iter().filter(|((from, to), _)| is(*from, GroupState::Leaving) && !can(*from, *to));
    let detours = Vec::from_iter(held_up.filter_map(|&((from, _), shards)| {
        let others =
            meta.groups.iter().filter(|to| is(**to, GroupState::Active) && can(from, **to));
        Some(((from, *others.min_by_key(|to| meta.owned_by(**to).len())?), shards - pinned))
    }));
    let ordered = ordered_shards(meta);
    wanted.into_iter().chain(detours).find_map(|((from, to), shards)| {
        let is_free = !sends(from) && !receives(to) && meta.groups.contains(&to) && can(from, to);
        let owned = is_free.then(|| meta.owned_by(from))?;
        // Shards that are still being activated in the source, or deleted in the target, wait.
        let busy = sharding.moves.values().filter(|it| it.occupies(from) || it.occupies(to));
        let shards = busy.fold(shards & owned, |shards, it| shards - it.shards);
        let shards = if shards.overlaps(pinned) { shards & pinned } else { shards };
        let (shards, shards_max) = match shards - ordered {
            small if small.is_empty() => (shards, 1),
            small => (small, SHARDS_MAX),
        };
        let each = bytes.get(&from).copied().unwrap_or(0) / owned.len().max(1) as u64;
        let fit = usize::try_from(MOVE_BYTES / each.max(1)).unwrap_or(usize::MAX).min(shards_max);
        // Halve the move after each abort. A smaller one may fit the target, or catch up with the
        // writers.
        let most = fit.unbounded_shr(sharding.abort(from, to).map_or(0, |it| it.times)).max(1);
        let shards = ShardSet::from_iter(shards.iter().take(most));
        (!shards.is_empty()).then_some(Reshard::Begin { from, to, shards })
    })
}

/// The shards that hold an ordered collection.
fn ordered_shards(meta: &MetaState) -> ShardSet {
    let ordered = meta.collections.iter().filter(|(_, it)| it.settings.layout == Layout::Ordered);
    ordered.map(|(name, _)| Layout::Ordered.shard(name, b"")).collect()
}
