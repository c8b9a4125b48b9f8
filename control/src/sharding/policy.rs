//! Pure functions that decide which shards should move, and which move begins next.
//!
//! A pinned shard goes to its group. The other shards are spread over the shared groups that are
//! not leaving, with as few moves as possible, until the groups' shard counts differ by at most
//! one. The shard of an ordered collection may be far larger than the others, so it moves last and
//! alone. With `auto_groups`, the numbers of these shards are evened out too.
//!
//! # Invariants
//!
//! * O7: no move of unpinned shards to a dedicated group is planned while a shared group stays.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api::collection::Layout;
use api::reshard::Reshard;
use api::topology::{GroupState, Topology};
use api::{CollectionId, GroupId, ShardId, ShardSet};
use state::MetaState;

/// The maximum number of moves that copy concurrently in a cluster. Each group sends at most one,
/// and receives at most one.
pub(super) const MOVES_MAX: usize = 4;

/// The maximum number of shards in one move. They share its entries, and one pass over the source's
/// dedup items.
pub(super) const SHARDS_MAX: usize = 32;

/// The approximate size limit of a move. Large shards move in smaller batches, so that an abort
/// wastes little work.
const MOVE_BYTES: u64 = 64 << 20;

/// The shards that should move, by source and target.
pub(super) type Wanted = BTreeMap<(GroupId, GroupId), ShardSet>;

/// The unpinned shards of each group.
type Held = BTreeMap<GroupId, ShardSet>;

/// One shard that should move.
struct Reassignment {
    shard: ShardId,
    from: GroupId,
    to: GroupId,
}

/// Computes the shards that are left to move, assuming that the undecided moves are committed.
pub(super) fn wanted(meta: &MetaState) -> Wanted {
    let mut held = meta.owners();
    held.retain(|gid, _| meta.topology.group_state(*gid) != Some(GroupState::Closing));
    for (_, transfer) in meta.sharding.undecided() {
        held.entry(transfer.from).and_modify(|shards| *shards = *shards - transfer.shards);
        let shards = held.entry(transfer.to).or_default();
        *shards = *shards | transfer.shards;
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

    let receivers = receivers(&meta.topology);
    let ordered = ordered_shards(meta);
    let spread = if meta.topology.auto_groups { ordered } else { ShardSet::default() };
    let mut moves = even_out_ordered(meta, &held, &receivers, spread);
    for &Reassignment { shard, from, to } in &moves {
        let moved: ShardSet = [shard].into_iter().collect();
        held.entry(from).and_modify(|shards| *shards = *shards - moved);
        held.entry(to).or_default().insert(shard);
    }

    // The groups with the most shards keep the remainder of the division. Before them come those
    // that would otherwise lose an ordered shard, which the step above would move back forever.
    let claim = |shards: ShardSet, share| ((shards & spread).len() > share, shards.len());
    moves.extend(even_out(&held, &receivers, claim, |shard| !ordered.contains(shard)));
    for Reassignment { shard, from, to } in moves {
        wanted.entry((from, to)).or_default().insert(shard);
    }
    wanted
}

/// Returns the groups that take unpinned shards: the shared groups that are not leaving or, if
/// there are none, the dedicated ones.
fn receivers(topology: &Topology) -> Vec<GroupId> {
    let staying = || topology.data_groups().filter(|(_, group)| group.state <= GroupState::Active);
    let has_shared = staying().any(|(_, group)| !group.dedicated);
    staying().filter(|(_, group)| !has_shared || !group.dedicated).map(|(gid, _)| gid).collect()
}

/// Evens out the `ordered` shards alone. The newest collections move, because they tend to be the
/// smallest. A shard is as old as its oldest collection.
fn even_out_ordered(
    meta: &MetaState,
    held: &Held,
    receivers: &[GroupId],
    ordered: ShardSet,
) -> Vec<Reassignment> {
    if ordered.is_empty() {
        return Vec::new();
    }

    let mut oldest = BTreeMap::new();
    for (shard, id) in ordered_collections(meta) {
        let known = oldest.entry(shard).or_insert(id);
        *known = id.min(*known);
    }

    let held: Held = held.iter().map(|(gid, shards)| (*gid, *shards & ordered)).collect();
    // This claim does not change the ranking as shards move, so neither does the rest of the plan.
    let claim = |shards: ShardSet, share| shards.len() > share;
    even_out(&held, receivers, claim, |shard| oldest.get(&shard).copied())
}

/// Returns the moves that divide the `held` shards equally among the `receivers`.
///
/// `claim` receives a group's shards and the share, rounded down. The groups with the highest claim
/// get one shard more. A group keeps the shards that come first in `keep_order`.
fn even_out<C: Ord, K: Ord>(
    held: &Held,
    receivers: &[GroupId],
    claim: impl Fn(ShardSet, usize) -> C,
    keep_order: impl Fn(ShardId) -> K,
) -> Vec<Reassignment> {
    let total: usize = held.values().map(ShardSet::len).sum();
    let Some(share) = total.checked_div(receivers.len()) else { return Vec::new() };
    let remainder = total % receivers.len();
    let shards_of = |gid: &GroupId| held.get(gid).copied().unwrap_or_default();

    let mut ranked = receivers.to_vec();
    ranked.sort_by_cached_key(|gid| Reverse(claim(shards_of(gid), share)));
    let ranked = ranked.into_iter().enumerate();
    let shares: BTreeMap<_, _> =
        ranked.map(|(rank, gid)| (gid, share + usize::from(rank < remainder))).collect();

    let surplus = held.iter().flat_map(|(&from, shards)| {
        let mut shards: Vec<_> = shards.iter().collect();
        shards.sort_by_key(|shard| keep_order(*shard));
        let kept = shares.get(&from).copied().unwrap_or(0);
        shards.into_iter().skip(kept).map(move |shard| (from, shard))
    });
    let vacant = shares.iter().flat_map(|(to, share)| (shards_of(to).len()..*share).map(|_| *to));
    surplus.zip(vacant).map(|((from, shard), to)| Reassignment { shard, from, to }).collect()
}

/// Chooses the next move between two groups that `can` accepts as source and target. `bytes` holds
/// the size of each group's state.
pub(super) fn next(
    meta: &MetaState,
    bytes: &BTreeMap<GroupId, u64>,
    can: impl Fn(GroupId, GroupId) -> bool,
) -> Option<Reshard> {
    let sharding = &meta.sharding;
    if sharding.undecided().filter(|(_, transfer)| can(transfer.from, transfer.to)).count()
        >= MOVES_MAX
    {
        return None;
    }

    let sends = |gid| {
        sharding.moves.values().any(|transfer| transfer.from == gid && transfer.occupies(gid))
    };
    let receives =
        |gid| sharding.moves.values().any(|transfer| transfer.to == gid && transfer.occupies(gid));

    let mut wanted: Vec<_> = wanted(meta).into_iter().collect();
    let pinned = sharding.pinned();
    // Pinned shards go first. After them the largest backlog goes, so that sources take turns.
    wanted.sort_by_key(|(_, shards)| (!shards.overlaps(pinned), Reverse(shards.len())));

    // If a leaving group's target is unavailable, its unpinned shards go to another group.
    let is = |gid, state| meta.topology.group_state(gid) == Some(state);
    let held_up =
        wanted.iter().filter(|((from, to), _)| is(*from, GroupState::Leaving) && !can(*from, *to));
    let receivers = receivers(&meta.topology);
    let detours: Vec<_> = held_up
        .filter_map(|&((from, _), shards)| {
            let others =
                receivers.iter().filter(|to| is(**to, GroupState::Active) && can(from, **to));
            Some(((from, *others.min_by_key(|to| meta.owned_by(**to).len())?), shards - pinned))
        })
        .collect();

    let ordered = ordered_shards(meta);
    wanted.into_iter().chain(detours).find_map(|((from, to), shards)| {
        let is_free = !sends(from) && !receives(to) && meta.groups.contains(&to) && can(from, to);
        let owned = is_free.then(|| meta.owned_by(from))?;

        // Shards that are still being activated in the source, or deleted in the target, wait.
        let busy = sharding
            .moves
            .values()
            .filter(|transfer| transfer.occupies(from) || transfer.occupies(to));
        let shards = busy.fold(shards & owned, |shards, transfer| shards - transfer.shards);
        let shards = if shards.overlaps(pinned) { shards & pinned } else { shards };
        let (shards, shards_max) = match shards - ordered {
            small if small.is_empty() => (shards, 1),
            small => (small, SHARDS_MAX),
        };

        let each = bytes.get(&from).copied().unwrap_or(0) / owned.len().max(1) as u64;
        let fit = usize::try_from(MOVE_BYTES / each.max(1)).unwrap_or(usize::MAX).min(shards_max);
        // Halve the move after each abort. A smaller one may fit the target, or catch up with the
        // writers.
        let most =
            fit.unbounded_shr(sharding.abort(from, to).map_or(0, |abort| abort.times)).max(1);
        let shards: ShardSet = shards.iter().take(most).collect();
        (!shards.is_empty()).then_some(Reshard::Begin { from, to, shards })
    })
}

/// The shards that hold an ordered collection.
fn ordered_shards(meta: &MetaState) -> ShardSet {
    ordered_collections(meta).map(|(shard, _)| shard).collect()
}

/// The shard and the id of each ordered collection.
fn ordered_collections(meta: &MetaState) -> impl Iterator<Item = (ShardId, CollectionId)> {
    let ordered = meta
        .collections
        .iter()
        .filter(|(_, collection)| collection.settings.layout == Layout::Ordered);
    ordered.map(|(name, collection)| (Layout::Ordered.shard(name, b""), collection.id))
}
