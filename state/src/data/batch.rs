//! Executes the commands of one log entry of a data group, in order.
//!
//! # Invariants
//!
//! * K7: every command sees the rows and counts as all earlier commands left them.

use api::action::{Action, Maintenance};
use api::limits::RESULT_VALUES_BYTES_MAX;
use api::{ApplyError, Command, CommandResult, Header, MoveId, Outcome, RowKind, Verdict};
use disk::Fault;
use failpoints::InjectedBug;
use failpoints::bounds::or_tiny;

use super::mutation::Mutation;
use super::work::WorkBudget;
use super::write::ValueBudget;
use crate::dedup::Dedup;
use crate::format::key::Partition;
use crate::format::move_changes::ChangeRecorder;
use crate::format::shards::Ownership;
use crate::format::time::TimeOffset;
use crate::overlay::RwTxn;
use crate::rows::partition::PartitionReader;
use crate::rows::table::RowTable;

/// The rows that all maintenance commands of one entry may delete together, and their size.
const STEP_ROWS_MAX: usize = 2_000;
const STEP_BYTES_MAX: u64 = 4 << 20;

/// Whether the action is for an ordered collection, and so starts its history if there is none.
pub(super) fn is_ordered(action: &Action) -> bool {
    action.needs_ordered() || matches!(action, Action::Write { ordered: true, .. })
}

/// What the maintenance commands of one entry may still delete.
pub(super) struct StepBudget {
    rows: usize,
    bytes: u64,
}

impl StepBudget {
    /// The number of rows left.
    pub(super) fn rows(&self) -> usize {
        if self.bytes == 0 { 0 } else { self.rows }
    }

    /// Counts one row of this size.
    pub(super) fn spend(&mut self, bytes: u64) {
        self.rows = self.rows.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

/// The state shared by the commands of one entry.
pub(crate) struct Batch {
    /// The entry's group time.
    now_ms: u64,
    values: ValueBudget,
    steps: StepBudget,
    work: WorkBudget,
    /// The index of the entry, and the number of the current command within it.
    place: (u64, u16),
}

impl Batch {
    pub(crate) fn new(rows: &RowTable, index: u64, now_ms: u64) -> Self {
        Self {
            now_ms,
            values: ValueBudget(RESULT_VALUES_BYTES_MAX),
            steps: StepBudget { rows: or_tiny(STEP_ROWS_MAX, 2), bytes: STEP_BYTES_MAX },
            work: WorkBudget::new(rows),
            place: (index, 0),
        }
    }

    /// Checks that a command may run, and executes it if so.
    pub(crate) fn run(
        &mut self,
        rows: &mut RowTable,
        txn: &mut RwTxn<'_>,
        dedup: &mut Dedup,
        Command { header, action, author }: &Command,
    ) -> Result<CommandResult, Fault> {
        self.place.1 += 1;
        let rejected = |error| Ok(CommandResult::Rejected(error));
        let shard = rows.shards.get(txn, header.shard)?.unwrap_or_default();
        if !shard.is_served() && !InjectedBug::OwnerUnchecked.is_active() {
            return rejected(ApplyError::NotOwner { epoch: shard.epoch });
        }

        // Deduplication precedes the remaining checks: a retry of a command that has run must get
        // its outcome, even if the collection was fenced since.
        let dropping = header.collection.kind() != Some(RowKind::User)
            || rows.fences.get(txn, header.collection)?.is_some();
        let is_lease = matches!(action, Action::Lease(_));
        if action.is_deduplicated() {
            if let Some(result) = dedup.check(&rows.tables, txn, header, dropping)? {
                return Ok(result);
            }
        } else if dropping {
            return rejected(ApplyError::Dropping);
        } else if is_lease && header.issued_at_ms == 0 {
            // The router counts on an attempt without an issue time having no effect.
            return rejected(ApplyError::Stale { group_time_ms: self.now_ms });
        }

        let partition = Partition { shard: header.shard, collection: header.collection };
        let reader = PartitionReader { rows, txn, partition, interrupt: None };
        if !self.work.admit(reader, action)? {
            return rejected(ApplyError::Overloaded);
        }

        rows.recorder = (shard.state == Ownership::Sending)
            .then(|| ChangeRecorder::new(MoveId(shard.last_migration), self.place));
        let now_ms = shard.time_offset.to_shard_time(self.now_ms);
        let mutation = &mut Mutation::begin(rows, txn, partition, now_ms, author.as_ref());
        let outcome = self.execute(mutation, header, action)?;
        Ok(if action.is_deduplicated() {
            dedup.record(header, outcome)
        } else {
            CommandResult::Executed { outcome, replay: false }
        })
    }

    fn execute(
        &mut self,
        mutation: &mut Mutation<'_, '_>,
        header: &Header,
        action: &Action,
    ) -> Result<Outcome, Fault> {
        if is_ordered(action) {
            mutation.start_history(true)?;
        }
        match action {
            Action::Load(step) => mutation.load(step),
            _ if mutation.metadata.is_some_and(|metadata| metadata.loading) => {
                Ok(Outcome::bare(Verdict::Loading, 0))
            }
            Action::Write { operation, lifetime, .. } => {
                mutation.write(operation, *lifetime, &mut self.values)
            }
            Action::Txn(txn) => mutation.transact(txn),
            Action::Lease(operation) => mutation.lease_op(operation, header.id),
            Action::Compact(revision) => mutation.compact(*revision),
            Action::Maintain(step) => {
                self.maintain(mutation, step).map(|()| Outcome::bare(Verdict::Done, 0))
            }
        }
    }

    fn maintain(
        &mut self,
        mutation: &mut Mutation<'_, '_>,
        step: &Maintenance,
    ) -> Result<(), Fault> {
        match *step {
            Maintenance::Expire => mutation.expire(&mut self.steps),
            Maintenance::ExpireKey(ref key) => mutation.expire_keys([&key[..]]).map(drop),
            Maintenance::Elapse { lease, renewal, ms } => mutation.elapse(lease, renewal, ms),
            Maintenance::StartHistory { ordered } => mutation.start_history(ordered),
            Maintenance::StopHistory => mutation.stop_history(),
            Maintenance::DiscardHistory(through) => mutation.discard_history(through),
            Maintenance::Trim { before_ms, through } => {
                let offset = TimeOffset::between(mutation.now_ms, self.now_ms);
                mutation.trim(offset.to_shard_time(before_ms), through, &mut self.steps)
            }
        }
    }
}
