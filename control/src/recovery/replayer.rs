//! Applies the archived entries of all groups, each up to its first that is later than an instant.
//!
//! # Invariants
//!
//! * LOG-2: a replay applies every index after its base once, or fails.
//! * LOG-3: a replay never gives up the last whole copy of a shard.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use api::moves::MoveOp;
use api::{ClusterId, Content, GroupId, Incarnation, MoveId};
use archive::log::Frame;
use disk::Fault;
use failpoints::InjectedBug;
use raft::consensus::codec::Codec;
use raft::consensus::{Entry, EntryContent};
use state::data::moves::Stage;
use state::inspect::Damage;
use state::{OpenError, OpenOptions, Store};
use wal::Codec as _;

use super::RecoveryError;
use super::replica::{self, Replica};

/// Entries are applied once this many bytes have been added.
const BATCH_BYTES: usize = 4 << 20;

/// Why a replay has stopped.
pub(super) enum ReplayError {
    /// The file that was being read cannot be used.
    Damaged(String),
    Failed(RecoveryError),
}

/// The states of all groups, in one folder.
pub(super) struct Replayer<'a> {
    cluster: ClusterId,
    folder: &'a Path,
    time_ms: u64,
    groups: BTreeMap<GroupId, Follower>,
    added_bytes: usize,
}

/// The state of one group, and the entries that it has yet to apply.
struct Follower {
    replica: Replica,
    /// The entries in order, each with the move whose shards it releases.
    waiting: VecDeque<(Entry, Option<MoveId>)>,
    /// The index after the last waiting entry, or `None` once the instant is reached.
    next: Option<u64>,
}

impl<'a> Replayer<'a> {
    pub(super) fn new(cluster: ClusterId, folder: &'a Path, time_ms: u64) -> Self {
        Self { cluster, folder, time_ms, groups: BTreeMap::new(), added_bytes: 0 }
    }

    /// Returns the folder of a group's state, and the options for opening it.
    pub(super) fn place(&self, gid: GroupId) -> Result<(PathBuf, OpenOptions), Fault> {
        let folder = self.folder.join(gid.to_string());
        let options = replica::options(self.cluster, gid, Incarnation::default(), &folder)?;
        Ok((folder, options))
    }

    /// Opens a group's state, which is empty unless a base has been installed in its place.
    pub(super) fn open(&mut self, gid: GroupId) -> Result<(), ReplayError> {
        let (folder, options) = self.place(gid)?;
        let store = Store::open(&folder, options).map_err(|error| match error {
            OpenError::Fault(fault) => fault.into(),
            error => ReplayError::Damaged(error.to_string()),
        })?;

        let replica = Replica { node: "log".to_owned(), store, damage: Damage::default() };
        let next = Some(replica.last().map_or(0, |last| last.index + 1));
        self.groups.insert(gid, Follower { replica, waiting: VecDeque::new(), next });
        Ok(())
    }

    /// Takes the next entry of a segment. Bases and overlapping segments may have had it already.
    pub(super) fn add(&mut self, frame: &Frame) -> Result<(), ReplayError> {
        let gid = frame.group;
        if !self.groups.contains_key(&gid) {
            self.open(gid)?;
        }
        let group = self.groups.get_mut(&gid).expect("the group is open");
        let entry = Codec.decode_entry(frame.data.clone());
        let entry = entry.map_err(|error| ReplayError::Damaged(error.to_string()))?;

        let index = entry.log_id.index;
        let Some(next) = group.next.filter(|next| *next <= index) else { return Ok(()) };
        if index > next {
            let why = format!("the entries {next} to {} of group {gid} are missing", index - 1);
            return Err(ReplayError::Damaged(why));
        }
        if frame.time_ms > self.time_ms {
            group.next = None;
            return Ok(());
        }

        let released = released_move(&entry);
        group.waiting.push_back((entry, released));
        group.next = Some(index + 1);
        self.added_bytes += frame.data.len();
        if self.added_bytes >= BATCH_BYTES {
            self.apply()?;
        }
        Ok(())
    }

    /// Applies the remaining entries, and returns the states in the order of their groups.
    pub(super) fn finish(mut self) -> Result<Vec<Replica>, Fault> {
        self.apply()?;
        Ok(self.groups.into_values().map(|group| group.replica).collect())
    }

    /// Applies the waiting entries, except from a release on whose shards no other group has yet.
    fn apply(&mut self) -> Result<(), Fault> {
        self.added_bytes = 0;
        loop {
            for Follower { replica, waiting, .. } in self.groups.values_mut() {
                let free = waiting.iter().take_while(|(_, released)| released.is_none()).count();
                if free > 0 {
                    replica.apply(waiting.drain(..free).map(|(entry, _)| entry).collect())?;
                }
            }

            let Some(gid) = self.next_release()? else { return Ok(()) };
            let waiting = self.groups.get_mut(&gid).and_then(|group| group.waiting.front_mut());
            waiting.expect("the group waits with a release").1 = None;
        }
    }

    /// Returns a group whose next entry releases shards that another group has whole (LOG-3).
    fn next_release(&self) -> Result<Option<GroupId>, Fault> {
        for (gid, group) in &self.groups {
            if let Some((_, Some(id))) = group.waiting.front()
                && (self.has_arrived(&group.replica, *id)?
                    || InjectedBug::ReplayReleasesEarly.is_active())
            {
                return Ok(Some(*gid));
            }
        }
        Ok(None)
    }

    /// Whether other groups have all that the `source` of a move has frozen.
    fn has_arrived(&self, source: &Replica, id: MoveId) -> Result<bool, Fault> {
        let view = source.store.view()?;
        let Some(side) = view.side(id)?.filter(|side| side.stage == Stage::Frozen) else {
            return Ok(true);
        };
        let mut missing = BTreeMap::from_iter(view.whole_shards()?);
        missing.retain(|shard, _| side.shards.contains(*shard));

        let others = self.groups.iter().filter(|(gid, _)| **gid != source.store.group());
        for (_, other) in others.filter(|(gid, _)| **gid != GroupId::META) {
            for (shard, sequence) in other.replica.store.view()?.whole_shards()? {
                if missing.get(&shard).is_some_and(|frozen| sequence >= *frozen) {
                    missing.remove(&shard);
                }
            }
        }
        Ok(missing.is_empty())
    }
}

fn released_move(entry: &Entry) -> Option<MoveId> {
    let EntryContent::Normal(payload) = &entry.payload else { return None };
    let (_, Content::Move(id, MoveOp::Release(_))) = payload.decode().ok()? else { return None };
    Some(id)
}
