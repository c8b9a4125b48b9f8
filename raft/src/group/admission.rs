//! Keeps commands out of a replica's log while its disk lacks the space for them.
//!
//! The length of a command says little about a delete, or about the copies of a long key. So once
//! space is low, leader and followers [estimate](state::cost) those from their state.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use api::version::DELETE_ADMISSION;
use api::{ApplyError, Command, Content, GroupId, Unavailable};
use state::cost::{self, DeleteCost};

use super::rejected::Rejected;
use super::{Group, Shared};
use crate::consensus::{Entry, EntryContent};

impl Shared {
    /// On the leader: rejects writes of `bytes` unless a majority has the space for them.
    pub(crate) fn admit_bytes(&self, bytes: u64) -> Result<(), Unavailable> {
        self.space.count_system_rows(self.gid, self.store.take_history_bytes());
        self.space.admit(self.gid, bytes, self.cluster.me, self.cluster.view().voters(self.gid))
    }

    /// On the leader: removes the commands whose deletes do not fit the disks of a majority, and
    /// counts the keys that the others add.
    pub(crate) async fn admit_deletes(&self, commands: &mut Vec<Bytes>) -> Rejected {
        let view = self.cluster.view();
        let budget = self.space.delete_budget(self.gid, self.cluster.me, view.voters(self.gid));
        // Older releases can read only this result, which they retry too.
        let is_upgraded = view.topology.cluster_version >= DELETE_ADMISSION;
        let error = if is_upgraded { ApplyError::NoSpace } else { ApplyError::Overloaded };
        drop(view);

        let mut places = Vec::new();
        if self.gid != GroupId::META && !budget.is_ample() {
            let decoded = decode(commands.iter().cloned());
            let key_bytes = decoded.iter().map(|(_, command)| cost::of_keys(&command.action)).sum();
            self.space.count_system_rows(self.gid, key_bytes);

            for (place, cost) in self.delete_costs(decoded, budget.left_bytes()).await {
                if !self.space.admit_delete(self.gid, budget, cost) {
                    places.push(place);
                }
            }
        }
        Rejected::remove(commands, places, error)
    }

    /// Returns the cost of each command that deletes. A fault is left for applying to find.
    async fn delete_costs(
        &self,
        mut commands: Vec<(usize, Command)>,
        bytes_max: u64,
    ) -> Vec<(usize, DeleteCost)> {
        commands.retain(|(_, command)| cost::may_delete(&command.action));
        if commands.is_empty() {
            return Vec::new();
        }

        let store = self.store.clone();
        let estimate = move || {
            let state = store.view().ok()?;
            let costs = commands.iter().filter_map(|(place, command)| {
                Some((*place, state.delete_cost(command, bytes_max).ok()??))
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
        let fits = self.has_space_for(entries).await;
        if fits {
            let bytes: usize = entries.iter().map(state::payload_bytes).sum();
            self.shared.space.count_received(bytes as u64);
        }
        self.record_space(fits);
        fits
    }

    /// Records whether this replica had the space for what its leader has just sent or offered.
    pub(crate) fn record_space(&self, fits: bool) {
        let mut since = self.lacks_space_since.lock();
        *since = if fits { None } else { since.or_else(|| Some(Instant::now())) };
    }

    /// For how long this replica has rejected everything from its leader for lack of space.
    pub(crate) fn lacks_space_for(&self) -> Option<Duration> {
        self.lacks_space_since.lock().map(|since| since.elapsed())
    }

    async fn has_space_for(&self, entries: &[Entry]) -> bool {
        let Shared { space, cluster, .. } = &*self.shared;
        let spare_bytes =
            space.bytes_for_entries(self.gid, cluster.me, cluster.view().voters(self.gid));
        let Some(spare_bytes) = spare_bytes else { return false };

        if self.gid == GroupId::META || spare_bytes >= cost::DELETE_BYTES_MAX {
            return true;
        }

        let commands = decode(entries.iter().flat_map(commands_of));
        let costs = self.shared.delete_costs(commands, spare_bytes).await;
        costs.iter().all(|(_, cost)| cost.bytes <= spare_bytes)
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
