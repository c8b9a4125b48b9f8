//! Describes what a salvaged state lacks, and decides which log entries may be applied to it.
//!
//! A command on a shard that lacks rows could have another effect than it had in the cluster. So
//! damaged shards are frozen, and reject their commands. The other shards go on until an entry
//! could depend on a rejected command.
//!
//! # Invariants
//!
//! * V5: an entry that is applied to a salvaged state has the same effect on its intact shards as
//!   it had in the cluster, and none on the rows of live collections in its damaged shards.

use std::collections::BTreeMap;

use api::action::{Action, Maintenance};
use api::moves::MoveOp;
use api::{Command, Content, ShardSet};
use bytes::Bytes;
use disk::Fault;
use openraft::EntryPayload;

use crate::format::key::Partition;
use crate::machine::Entry;
use crate::read::view::View;

/// What a salvaged state lacks. The default is no damage.
#[derive(Debug, Default)]
pub struct Damage {
    /// Whether the state may lack whole shards or records of the meta group, or has stale records.
    pub is_unreliable: bool,
    /// The partitions whose rows or leases do not match their digests.
    pub lost: BTreeMap<Partition, LostRows>,
    /// The frozen shards that have rejected commands, and so may lack later writes.
    pub outdated: ShardSet,
    pub(super) frozen: ShardSet,
    /// Whether records are lost that any entry may depend on, such as request ids.
    pub(super) prevents_replay: bool,
}

/// The user rows that one partition has lost.
#[derive(Debug, Default)]
pub struct LostRows {
    /// How many rows are known to be missing.
    pub count: u64,
    /// The keys of those that were found. The damage may be in the key.
    pub keys: Vec<Vec<u8>>,
}

impl Damage {
    /// Whether the state is as good as one that was never damaged.
    pub fn is_harmless(&self) -> bool {
        self.frozen.is_empty() && !self.prevents_replay
    }

    /// Whether `entry` may be applied next (V5). `view` must show all earlier entries.
    pub fn admit(&mut self, view: &View, entry: &Entry) -> Result<bool, Fault> {
        if self.prevents_replay {
            return Ok(false);
        }
        let EntryPayload::Normal(payload) = &entry.payload else { return Ok(true) };

        Ok(match payload.decode().map(|(_, content)| content) {
            Ok(Content::Commands(commands)) => self.admit_commands(view, commands),
            Ok(Content::Move(_, MoveOp::Send(shards) | MoveOp::Receive(shards))) => {
                !shards.overlaps(self.frozen)
            }
            // This step may use the highest sequence of the group.
            Ok(Content::Move(_, MoveOp::Freeze)) if !self.outdated.is_empty() => false,
            Ok(Content::Move(id, _)) => {
                view.side(id)?.is_none_or(|side| !side.shards.overlaps(self.frozen))
            }
            Ok(Content::Assign { .. }) | Err(_) => false,
            Ok(_) => true,
        })
    }

    /// Shards share the budgets of an entry, and the highest sequence of their group.
    fn admit_commands(&mut self, view: &View, commands: Vec<Bytes>) -> bool {
        let mut outdated = self.outdated;
        let mut is_budget_known = true;
        let mut uses_highest_sequence = false;
        for encoded in commands {
            let Ok(Command { header, action, .. }) = Command::decode(encoded) else { return false };
            let partition = Partition::from_header(&header);
            let history = view.summary().metadata(partition);

            if self.frozen.contains(header.shard) {
                outdated.insert(header.shard);
                let is_plain = matches!(action, Action::Write { ordered: false, .. });
                is_budget_known &=
                    is_plain && history.is_none() && !view.summary().may_have_expiries(partition);
                continue;
            }

            uses_highest_sequence |= history.is_some_and(|history| !history.ordered)
                || matches!(action, Action::Maintain(Maintenance::StartHistory { ordered: false }));
            if !is_budget_known || (uses_highest_sequence && !outdated.is_empty()) {
                return false;
            }
        }

        self.outdated = outdated;
        true
    }
}
