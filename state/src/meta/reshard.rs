//! The state transitions of groups, pins and moves, as pure functions.
//!
//! These rules are part of the log format. The proposer decides which moves are worth making.
//!
//! # Invariants
//!
//! * O4: a move is committed or aborted, never both, and a shard is in at most one undecided move.

use std::sync::Arc;

use api::collection::Layout;
use api::limits::GROUPS_MAX;
use api::meta::ReshardResult;
use api::replay::Feature;
use api::reshard::{NewGroup, Reshard, Size, Watermark};
use api::topology::{GroupState, Placement, State};
use api::{Epoch, GroupId, MoveId, ShardSet, Verdict};

use super::sharding::{Abort, Move, Sharding};
use super::state::{MetaState, ShardOwner};

type Checked = Result<(), Verdict>;

fn require(holds: bool) -> Checked {
    holds.then_some(()).ok_or(Verdict::Mismatch)
}

impl MetaState {
    /// Applies `change` and returns `Done`, or leaves the state unchanged and returns:
    ///
    /// * `Already` if the change is already in effect.
    /// * `NotFound` if its group, move or collection is unknown.
    /// * `Mismatch` if its group or move is in the wrong state.
    /// * `Conflict` if it would remove the last group, or dedicate one to a hashed collection.
    /// * `TooLarge` if it would create too many groups.
    pub fn reshard(&mut self, change: &Reshard, now_ms: u64) -> ReshardResult {
        let mut next = self.clone();
        let is_open = self.topology.has(Feature::Resharding) && self.bootstrap.is_some();
        let checked = require(is_open).and_then(|()| next.take(change, now_ms));
        if let Some(verdict) = checked.err().or((next == *self).then_some(Verdict::Already)) {
            let added = match (change, verdict) {
                (Reshard::AddGroup(NewGroup { collection: Some(name), .. }), Verdict::Already) => {
                    self.dedicated_group(name)
                }
                _ => None,
            };
            return ReshardResult { verdict, config: self.config, added };
        }

        next.assign_unowned();
        next.config.0 += 1;
        if next.topology != self.topology {
            Arc::make_mut(&mut next.topology).version += 1;
        }
        *self = next;
        let added = matches!(change, Reshard::AddGroup(_)).then(|| self.topology.last_group());
        ReshardResult { verdict: Verdict::Done, config: self.config, added }
    }

    fn take(&mut self, change: &Reshard, now_ms: u64) -> Checked {
        match change {
            Reshard::AddGroup(group) => self.add_group(group),
            Reshard::OpenGroup(group) => self.open_group(*group),
            Reshard::RemoveGroup { group, last } => self.remove_group(*group, *last),
            Reshard::KeepGroup(group) => self.keep_group(*group),
            Reshard::EndGroup { group, watermark } => self.end_group(*group, *watermark),
            Reshard::Pin { shards, to } => self.pin(*shards, *to),
            Reshard::Begin { from, to, shards } => self.begin(*from, *to, *shards, now_ms),
            Reshard::Commit { id, size } => self.commit(*id, *size),
            Reshard::Abort { id, why } => self.abort(*id, why),
            Reshard::Finish { id, group } => self.finish(*id, *group, now_ms),
        }
    }

    fn add_group(&mut self, group: &NewGroup) -> Checked {
        let NewGroup { ref voters, size, replaces, after, ref collection } = *group;
        if let Some(last) = after {
            require(self.topology.auto_groups && last == self.topology.last_group())?;
        }

        let mut dedicated = collection.is_some();
        let mut pinned = ShardSet::default();
        if let Some(name) = collection {
            self.check_dedication(name)?;
            pinned = Layout::Ordered.shards(name);
        }
        if let Some(old) = replaces {
            require(self.group_state(old)? == GroupState::Forming)?;
            dedicated |= self.is_dedicated(old);
            pinned = pinned | self.sharding.pinned_to(old);
            self.forget_group(old);
        }

        let topology = Arc::make_mut(&mut self.topology);
        let fits = topology.data_groups().count() < GROUPS_MAX as usize;
        let gid = topology.last_group().0.checked_add(1).filter(|_| fits);
        let gid = GroupId(gid.ok_or(Verdict::TooLarge)?);
        require(voters.iter().all(|id| topology.state(*id) == Some(State::Active)))?;
        require(!voters.is_empty() && size != Some(0))?;

        let placement = Placement::bootstrapped(voters.clone(), topology.version + 1);
        let state = GroupState::Forming;
        topology.groups.insert(gid, Placement { size, state, dedicated, ..placement });
        self.pin(pinned, Some(gid))
    }

    /// Fails unless this is a live ordered collection that has no dedicated group yet.
    fn check_dedication(&self, name: &str) -> Checked {
        require(self.topology.has(Feature::DedicatedGroups))?;
        let live = self.collection(name).filter(|collection| !collection.dropping);
        match live.ok_or(Verdict::NotFound)?.settings.layout {
            Layout::Hashed => Err(Verdict::Conflict),
            Layout::Ordered if self.dedicated_group(name).is_some() => Err(Verdict::Already),
            Layout::Ordered => Ok(()),
        }
    }

    /// Returns the dedicated group to which the shard of this ordered collection is pinned.
    fn dedicated_group(&self, name: &str) -> Option<GroupId> {
        let shards = Layout::Ordered.shards(name);
        let (&group, _) = self.sharding.pins.iter().find(|(_, pinned)| pinned.overlaps(shards))?;
        self.is_dedicated(group).then_some(group)
    }

    fn is_dedicated(&self, group: GroupId) -> bool {
        self.topology.groups.get(&group).is_some_and(|placement| placement.dedicated)
    }

    fn open_group(&mut self, group: GroupId) -> Checked {
        if self.group_state(group)? == GroupState::Forming {
            self.set_group_state(group, GroupState::Active);
            // Earlier drops need not wait for the new group, because it fences them before it gets
            // a shard (O6). But it may get a shard that is still below their version floor (M10).
            let others = Arc::clone(&self.groups);
            let has_floor = self.has_version_floor();
            Arc::make_mut(&mut self.groups).insert(group);

            let drops = Arc::make_mut(&mut self.drops).values_mut();
            for drop in drops.filter(|drop| !has_floor || drop.fenced == *others) {
                drop.fenced.insert(group);
                drop.swept.insert(group);
            }
        }
        Ok(())
    }

    fn remove_group(&mut self, group: GroupId, last: bool) -> Checked {
        if self.topology.has_ended(group) {
            return Ok(());
        }
        match self.group_state(group)? {
            GroupState::Forming => self.forget_group(group),
            GroupState::Active => self.set_group_state(group, GroupState::Leaving),
            GroupState::Leaving | GroupState::Closing => return Ok(()),
        }

        let sharding = self.sharding_mut();
        sharding.pins.remove(&group);
        sharding
            .moves
            .retain(|_, shard_move| shard_move.to != group || shard_move.committed.is_some());

        if self.topology.data_groups().all(|(_, placement)| placement.state >= GroupState::Leaving)
        {
            last.then_some(()).ok_or(Verdict::Conflict)?;
            Arc::clone(&self.groups)
                .iter()
                .for_each(|gid| self.set_group_state(*gid, GroupState::Closing));
        }
        Ok(())
    }

    fn keep_group(&mut self, group: GroupId) -> Checked {
        if self.group_state(group)? == GroupState::Leaving {
            self.set_group_state(group, GroupState::Active);
        }
        require(self.group_state(group)? != GroupState::Closing)
    }

    fn end_group(&mut self, group: GroupId, watermark: Option<Watermark>) -> Checked {
        let owned = self.owned_by(group);
        match (self.group_state(group)?, watermark) {
            (GroupState::Leaving, None) => require(owned.is_empty())?,
            (GroupState::Closing, Some(Watermark { sequence, time_ms })) => {
                let known = &mut self.sharding_mut().watermark;
                known.sequence = known.sequence.max(sequence);
                known.time_ms = known.time_ms.max(time_ms);
                self.give(owned, None);
            }
            _ => return Err(Verdict::Mismatch),
        }
        self.forget_group(group);
        Ok(())
    }

    /// Removes a group, so that no move or drop waits for it any longer. The group must have no
    /// shards and no undecided moves.
    fn forget_group(&mut self, group: GroupId) {
        Arc::make_mut(&mut self.topology).end_group(group);
        Arc::make_mut(&mut self.groups).remove(&group);
        let sharding = self.sharding_mut();
        sharding.pins.remove(&group);
        // Its shards may have taken their versions to a group that had reported already (M10).
        sharding.dropped_versions.reported.clear();
        sharding.aborts.retain(|abort| abort.from != group && abort.to != group);
        sharding.moves.retain(|_, shard_move| {
            !shard_move.occupies(group) || shard_move.finished.replace(group).is_none()
        });
        for drop in Arc::make_mut(&mut self.drops).values_mut() {
            drop.fenced.remove(&group);
            drop.swept.remove(&group);
        }
        self.conclude_drops();
    }

    fn pin(&mut self, shards: ShardSet, to: Option<GroupId>) -> Checked {
        require(to.map(|to| self.group_state(to)).transpose()? < Some(GroupState::Leaving))?;
        let sharding = self.sharding_mut();
        sharding.pins.values_mut().for_each(|pinned| *pinned = *pinned - shards);
        if let Some(to) = to {
            sharding.pins.insert(to, sharding.pinned_to(to) | shards);
            let strays =
                |shard_move: &Move| shard_move.to != to && shard_move.shards.overlaps(shards);
            sharding
                .moves
                .retain(|_, shard_move| shard_move.committed.is_some() || !strays(shard_move));
        }
        sharding.pins.retain(|_, pinned| !pinned.is_empty());
        Ok(())
    }

    fn begin(&mut self, from: GroupId, to: GroupId, shards: ShardSet, now_ms: u64) -> Checked {
        require(
            self.group_state(from)? != GroupState::Closing
                && self.group_state(to)? == GroupState::Active,
        )?;
        require(from != to && !shards.is_empty() && (shards - self.owned_by(from)).is_empty())?;
        let id = MoveId(self.config.0 + 1);
        let sharding = self.sharding_mut();
        require(!shards.overlaps(sharding.pinned() - sharding.pinned_to(to)))?;
        require(!sharding.undecided().any(|(_, other)| other.shards.overlaps(shards)))?;
        sharding.tally = sharding.tally_at(now_ms);
        sharding.moves.insert(id, Move { from, to, shards, committed: None, finished: None });
        Ok(())
    }

    fn commit(&mut self, id: MoveId, size: Size) -> Checked {
        let epoch = Epoch(self.config.0 + 1);
        let sharding = self.sharding_mut();
        let shard_move = sharding.moves.get_mut(&id).ok_or(Verdict::NotFound)?;
        if shard_move.committed.is_none() {
            shard_move.committed = Some(epoch);
            let Move { from, to, shards, .. } = *shard_move;
            sharding.aborts.retain(|abort| (abort.from, abort.to) != (from, to));
            sharding.tally.size = [sharding.tally.size, size].into_iter().sum();
            self.give(shards, Some(to));
        }
        Ok(())
    }

    fn abort(&mut self, id: MoveId, why: &str) -> Checked {
        let sharding = self.sharding_mut();
        let Move { from, to, committed, .. } =
            sharding.moves.remove(&id).ok_or(Verdict::NotFound)?;
        let times = sharding.abort(from, to).map_or(1, |abort| abort.times.saturating_add(1));
        sharding.aborts.retain(|abort| (abort.from, abort.to) != (from, to));
        sharding.aborts.push(Abort { from, to, id, why: why.to_owned(), times });
        require(committed.is_none())
    }

    fn finish(&mut self, id: MoveId, group: GroupId, now_ms: u64) -> Checked {
        let sharding = self.sharding_mut();
        let shard_move = sharding.moves.get_mut(&id).ok_or(Verdict::NotFound)?;
        require(shard_move.committed.is_some())?;
        if shard_move.occupies(group) && shard_move.finished.replace(group).is_some() {
            sharding.moves.remove(&id);
            sharding.tally.until_ms = now_ms;
        }
        Ok(())
    }

    /// Assigns the shards of the closed groups to the first new group, once every closing group has
    /// reported its watermark.
    fn assign_unowned(&mut self) {
        let first = |state| {
            let mut groups = self.topology.data_groups();
            groups.find(|(_, placement)| placement.state == state).map(|(group, _)| group)
        };
        if let (None, Some(group)) = (first(GroupState::Closing), first(GroupState::Active)) {
            let unowned = ShardSet::ALL.iter().filter(|shard| self.owner(*shard).is_none());
            self.give(unowned.collect(), Some(group));
        }
    }

    fn give(&mut self, shards: ShardSet, group: Option<GroupId>) {
        for shard in shards.iter() {
            if let Some(owner) = Arc::make_mut(&mut self.shards).get_mut(usize::from(shard.0)) {
                *owner = ShardOwner { group, epoch: Epoch(self.config.0 + 1) };
            }
        }
    }

    fn group_state(&self, group: GroupId) -> Result<GroupState, Verdict> {
        self.topology.group_state(group).ok_or(Verdict::NotFound)
    }

    fn set_group_state(&mut self, group: GroupId, state: GroupState) {
        Arc::make_mut(&mut self.topology)
            .groups
            .entry(group)
            .and_modify(|placement| placement.state = state);
    }

    fn sharding_mut(&mut self) -> &mut Sharding {
        Arc::make_mut(&mut self.sharding)
    }
}
