//! Moves the shard of the scenario's row, and stops at a chosen step of the move.

use std::sync::Arc;

use api::cluster::AdminOp;
use api::shard::for_key;
use api::{GroupId, ShardId, ShardSet};
use state::MetaState;
use state::data::moves::Stage;

use crate::frontend::COLLECTION;
use crate::scene::members::{CHANGE_MAX, load_rows, one_of};
use crate::scene::writing::{COMMIT_MAX, ROW};
use crate::scene::{Checked, Scene};

/// The entry of a move that a first replica has just applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`api::moves` explains them")]
pub enum At {
    Begin,
    Receive,
    Send,
    Import,
    Freeze,
    LastImport,
    Commit,
    Activate,
    Release,
    Clear,
}

impl At {
    /// All steps, in order.
    pub const ALL: [Self; 10] = {
        use At::*;
        [Begin, Receive, Send, Import, Freeze, LastImport, Commit, Activate, Release, Clear]
    };
}

/// A move of [`shard`].
#[derive(Clone, Copy, Debug)]
pub struct Trip {
    /// The source.
    pub from: GroupId,
    /// The target.
    pub to: GroupId,
    /// The number of a map from before it.
    since: u64,
}

/// The shard of the scenario's row.
pub fn shard() -> ShardId {
    for_key(COLLECTION, ROW.as_bytes())
}

/// Returns `count` keys of a collection that are in [`shard`].
pub fn moving_rows(collection: &str, prefix: &str, count: usize) -> Vec<String> {
    let (rows, shard) = ((0_u64..).map(|n| format!("{prefix}-{n}")), shard());
    rows.filter(|row| for_key(collection, row.as_bytes()) == shard).take(count).collect()
}

/// Returns a key in [`shard`] for a probe.
pub fn moving_row() -> String {
    moving_rows(COLLECTION, "probe", 1).concat()
}

impl Scene<'_, '_> {
    /// The newest view of the meta group that any node has.
    pub fn meta(&self) -> Arc<MetaState> {
        self.testbed.meta()
    }

    /// A row of the group that is not in [`shard`].
    pub fn staying_row(&self, gid: GroupId) -> Checked<String> {
        let shards = self.meta().owned_by(gid) - ShardSet::from_iter([shard()]);
        let mut rows = (0..u16::MAX).map(|n| format!("probe-{n}"));
        let found = rows.find(|row| shards.contains(for_key(COLLECTION, row.as_bytes())));
        Ok(found.ok_or("a group has no shards")?)
    }

    /// Runs `play` while a client reads and writes rows of [`shard`].
    pub fn under_moving_load(&mut self, play: fn(&mut Self) -> Checked) -> Checked {
        let rows = ["list", "row"].map(|kind| moving_rows(COLLECTION, kind, 2));
        self.under_load_of(1, &rows.concat(), play)
    }

    /// Pins all shards in place except those that the load uses, so that rebalancing is fast.
    pub fn pin_unused(&mut self) -> Checked<ShardSet> {
        let used = load_rows().iter().map(|row| for_key(COLLECTION, row.as_bytes())).collect();
        for (gid, owned) in self.meta().owners() {
            self.administer(AdminOp::Pin { shards: owned - used, to: gid.0 })?;
        }
        Ok(used)
    }

    /// Transfers the leadership of each group to the given node.
    pub fn seat(&mut self, seats: &[(GroupId, usize)]) -> Checked {
        for &(gid, n) in seats {
            let (old, id) = (self.leader_of(gid)?, self.id(n).ok_or("a dead node is to lead")?);
            if let Some(group) = self.testbed.node(old).replica(gid).filter(|_| old != n) {
                self.testbed.node(old).call(async move |_| group.handle.transfer_to(id).await);
            }
        }
        let leads = |scene: &Self| seats.iter().all(|it| scene.newest_leader(it.0) == Some(it.1));
        self.until(COMMIT_MAX, "the chosen nodes lead", leads).map(drop)
    }

    /// The next trip between two groups, with nodes 0, 1 and 2 as the leaders of the meta group,
    /// the source and the target.
    pub fn next_trip(&mut self) -> Checked<Trip> {
        let from = self.meta().owner(shard()).ok_or("the shard has no group")?;
        let to = GroupId(3 - from.0);
        self.seat(&[(GroupId::META, 0), (from, 1), (to, 2)])?;
        self.commit(1)?;
        Ok(Trip { from, to, since: self.meta().config.0 })
    }

    /// For groups with one replica: prepares a move between two groups that are not on the meta
    /// group's node. Also returns the nodes of the meta group, the source and the target.
    pub fn lone_trip(&mut self) -> Checked<(Trip, [usize; 3])> {
        let meta = self.leader_of(GroupId::META)?;
        let groups = Arc::clone(&self.meta().groups);
        let mut led = groups.iter().filter_map(|gid| Some((*gid, self.newest_leader(*gid)?)));
        let (from, source) = led.find(|it| it.1 != meta).ok_or("no source")?;
        let (to, target) = led.find(|it| ![meta, source].contains(&it.1)).ok_or("no target")?;
        self.move_to(from)?;
        Ok((Trip { from, to, since: self.meta().config.0 }, [meta, source, target]))
    }

    /// Moves the shard, and waits until the cluster is quiescent.
    pub fn move_to(&mut self, to: GroupId) -> Checked {
        self.administer(pin(to))?;
        self.quiesce()
    }

    /// Starts a move, and returns in the tick in which it reaches step `at`.
    pub fn travel(&mut self, trip: Trip, at: At) -> Checked {
        // Do not wait for the response: the first steps may happen before it arrives.
        self.testbed.node(one_of(&self.connected(), &[])?).administer(pin(trip.to));
        self.reach(trip, at)
    }

    /// Waits until a move that was already started reaches step `at`.
    pub fn reach(&mut self, trip: Trip, at: At) -> Checked {
        let is_there = |scene: &Self| (0..scene.size()).any(|n| scene.is_at(n, trip, at));
        self.until(CHANGE_MAX, &format!("{trip:?} is at {at:?}"), is_there).map(drop)
    }

    /// Whether node `n` shows the trip at that step.
    pub fn is_at(&self, n: usize, trip: Trip, at: At) -> bool {
        let node = self.testbed.node(n);
        let (gid, stage) = match at {
            At::Begin => return node.meta().is_some_and(|it| it.sharding.is_undecided(shard())),
            At::Commit => return node.meta().is_some_and(|it| it.owner(shard()) == Some(trip.to)),
            At::Receive | At::Import => (trip.to, Some(Stage::Receiving)),
            At::Send => (trip.from, Some(Stage::Sending)),
            At::Freeze => (trip.from, Some(Stage::Frozen)),
            At::LastImport => (trip.to, Some(Stage::Complete)),
            At::Activate => (trip.to, None),
            At::Release => (trip.from, Some(Stage::Clearing)),
            At::Clear => (trip.from, None),
        };
        // Nothing waits to read the last import, so it may be published only with the activation.
        if let Some(group) = node.replica(gid).filter(|_| at == At::LastImport) {
            node.call(async move |_| group.store.settle().await.is_ok());
        }
        let Some(Ok(state)) = node.replica(gid).map(|it| it.store.view()) else { return false };
        match state.sides().into_iter().flatten().find(|(_, it)| it.shards.contains(shard())) {
            Some((_, it)) => Some(it.stage) == stage && (at != At::Import || it.cursor.parts > 0),
            None => stage.is_none() && state.epoch(shard()).is_ok_and(|it| it.0 > trip.since),
        }
    }

    /// Has every connected replica of these groups take a snapshot and purge its log.
    pub fn trim_groups(&mut self, groups: &[GroupId]) -> Checked {
        let nodes = self.connected().into_iter().map(|n| self.testbed.node(n));
        let replicas = nodes.flat_map(|node| groups.iter().filter_map(|gid| node.replica(*gid)));
        let goals = Vec::from_iter(replicas.map(|it| (Some(it.applied_index()), it)));
        self.request_snapshots();
        self.until(COMMIT_MAX, "logs are trimmed", |_| {
            goals.iter().all(|(goal, it)| it.handle.metrics().purged.map(|at| at.index) >= *goal)
        })?;
        Ok(())
    }
}

fn pin(to: GroupId) -> AdminOp {
    AdminOp::Pin { shards: ShardSet::from_iter([shard()]), to: to.0 }
}
