//! Keeps commands out of a replica's log while its disk lacks the space for them.
//!
//! The length of a command says little about a delete, an append, or the pages that a transaction
//! copies. So once space is low, leader and followers [estimate](state::cost) those from their
//! state.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use api::{ApplyError, Command, Content, GroupId, Unavailable};
use space::{DELETE_BYTES_MAX, DeleteCost, Work, WriteCost};
use state::cost::{self, UnappliedValues};

use super::rejected::Rejected;
use super::{Group, Shared};
use crate::consensus::{Entry, EntryContent};

/// The estimate for one command of a batch.
struct Estimate {
    place: usize,
    delete: Option<DeleteCost>,
    write: WriteCost,
}

/// The estimate for the entries of one request to a follower.
#[derive(Default)]
struct EntriesCost {
    cost: WriteCost,
    /// As on the leader, these only hold back what follows.
    key_bytes: u64,
}

impl Shared {
    /// On the leader: rejects writes of `bytes` unless a majority has the space for them.
    pub(crate) fn admit_bytes(&self, bytes: u64) -> Result<(), Unavailable> {
        self.space.count_system_rows(self.gid, self.store.take_history_bytes());
        self.space.admit(self.gid, bytes, self.cluster.me, self.cluster.view().voters(self.gid))
    }

    /// On the leader: removes the commands whose costs do not fit the disks of a majority, and
    /// counts the keys that the others add.
    pub(crate) async fn admit_costs(&self, commands: &mut Vec<Bytes>) -> Rejected {
        let view = self.cluster.view();
        let budget = self.space.budget(self.gid, self.cluster.me, view.voters(self.gid));
        drop(view);

        let mut places = Vec::new();
        if self.gid != GroupId::META && !budget.is_ample() {
            let decoded = decode(commands.iter().cloned());
            let key_costs =
                decoded.iter().map(|(place, command)| (*place, cost::keys_cost(&command.action)));
            let mut key_bytes: BTreeMap<_, _> = key_costs.collect();

            let estimates = self.estimate(decoded, budget.left_bytes()).await;
            for Estimate { place, delete, write } in estimates {
                if !self.space.admit_cost(self.gid, budget, write, delete) {
                    key_bytes.remove(&place);
                    places.push(place);
                }
            }
            self.space.count_system_rows(self.gid, key_bytes.values().sum());
        }
        Rejected::remove(commands, places, ApplyError::NoSpace)
    }

    /// Estimates each command that needs it. A fault is left for applying to find.
    async fn estimate(&self, mut commands: Vec<(usize, Command)>, bytes_max: u64) -> Vec<Estimate> {
        commands.retain(|(_, command)| cost::needs_estimate(&command.action));
        if commands.is_empty() {
            return Vec::new();
        }

        let store = self.store.clone();
        let estimate = move || {
            let state = store.view().ok()?;
            let costs = commands.iter().filter_map(|(place, command)| {
                let delete = state.delete_cost(command, bytes_max).ok()?;
                Some(Estimate { place: *place, delete, write: state.write_cost(command).ok()? })
            });
            Some(costs.collect())
        };
        disk::blocking::run(estimate).await.ok().flatten().unwrap_or_default()
    }
}

impl Group {
    /// On a follower: whether this node can store and apply the entries without crossing its floor.
    /// If so, they count against its disk at once.
    pub(crate) async fn admit_entries(&self, entries: &[Entry]) -> bool {
        let fits = self.reserve_space_for(entries).await;
        self.record_space(fits);
        fits
    }

    /// Admits the first of the entries that were rejected together, and returns their number.
    pub(crate) async fn admit_first_entries(&self, entries: &[Entry]) -> usize {
        let mut first = entries;
        loop {
            (first, _) = first.split_at(first.len() / 2);
            if first.is_empty() || self.reserve_space_for(first).await {
                return first.len();
            }
        }
    }

    /// On a follower: whether this node has the space to receive a state of `bytes`.
    pub(crate) fn admit_snapshot(&self, bytes: u64) -> bool {
        let fits = self.shared.space.allows(Work::Delete) && self.store.has_space_for(bytes);
        self.record_space(fits);
        fits
    }

    fn record_space(&self, fits: bool) {
        let lacked_space = self.lacks_space.swap(!fits, Ordering::Relaxed);
        if !fits && !lacked_space {
            tracing::warn!(group = %self.gid, "the disk lacks the space for what the leader sends");
        }
    }

    /// Whether this replica has rejected what its leader sent last, for lack of space.
    pub fn lacks_space(&self) -> bool {
        self.lacks_space.load(Ordering::Relaxed)
    }

    async fn reserve_space_for(&self, entries: &[Entry]) -> bool {
        let Shared { space, cluster, .. } = &*self.shared;
        let spare_bytes =
            space.bytes_for_entries(self.gid, cluster.me, cluster.view().voters(self.gid));
        let Some(spare_bytes) = spare_bytes else { return false };

        let mut key_bytes = 0;
        if self.gid != GroupId::META && spare_bytes < DELETE_BYTES_MAX {
            let mut unapplied = self.unapplied.lock().clone();
            let estimate = self.estimate_entries(entries, &mut unapplied, spare_bytes).await;
            if !space.admit_entries(self.gid, spare_bytes, estimate.cost) {
                return false;
            }
            *self.unapplied.lock() = unapplied;
            key_bytes = estimate.key_bytes;
        }

        let bytes: usize = entries.iter().map(state::payload_bytes).sum();
        space.count_received(bytes as u64, key_bytes);
        true
    }

    /// Estimates what the entries take besides their length, and adds their values to `unapplied`.
    async fn estimate_entries(
        &self,
        entries: &[Entry],
        unapplied: &mut UnappliedValues,
        bytes_max: u64,
    ) -> EntriesCost {
        let mut total = EntriesCost::default();
        let mut writes_by_entry: BTreeMap<usize, Vec<u64>> = BTreeMap::new();
        let mut commands = Vec::new();

        unapplied.forget_up_to(self.applied.borrow().index().unwrap_or(0));
        let Ok(state) = self.store.view() else { return total };
        for (place, entry) in entries.iter().enumerate() {
            for (_, command) in decode(commands_of(entry).into_iter()) {
                let history_bytes = unapplied.record(&state, entry.log_id.index, &command);
                writes_by_entry.entry(place).or_default().push(history_bytes);
                total.key_bytes += cost::keys_cost(&command.action);
                commands.push((place, command));
            }
        }
        drop(state);

        for Estimate { place, delete, write } in self.shared.estimate(commands, bytes_max).await {
            writes_by_entry.entry(place).or_default().push(write.added_bytes);
            total.cost.added_bytes += delete.map_or(0, |cost| cost.bytes);
            total.cost.copied_bytes = write.copied_bytes.max(total.cost.copied_bytes);
        }

        // The leader does not add up an entry's writes. They must fit into a part of the reserve
        // all the same, or the entry would block the group.
        let rest_max = self.shared.space.thresholds.step_bytes();
        for costs in writes_by_entry.values() {
            total.cost.added_bytes += cost::entry_cost(costs, rest_max);
        }
        total
    }
}

/// Decodes the commands of a data group, and returns each with its place.
fn decode(commands: impl Iterator<Item = Bytes>) -> Vec<(usize, Command)> {
    let decode = |(place, encoded)| Some((place, Command::decode(encoded).ok()?));
    commands.enumerate().filter_map(decode).collect()
}

fn commands_of(entry: &Entry) -> Vec<Bytes> {
    let EntryContent::Normal(payload) = &entry.payload else { return Vec::new() };
    match payload.decode() {
        Ok((_, Content::Commands(commands))) => commands,
        _ => Vec::new(),
    }
}
