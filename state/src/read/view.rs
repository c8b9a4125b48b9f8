//! A consistent, read-only view of a group's state.
//!
//! A view is one read transaction with its matching row table. Rows, shard ownership, fences and
//! the applied index all come from that transaction, so they describe the same instant. An open
//! view keeps its layers in memory and blocks the reuse of freed pages, so drop it soon.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use api::ShardId;
use disk::fault::OrFault;
use disk::{Environment, Fault};

use crate::format::key::{KeyBounds, Partition};
use crate::format::tables::Tables;
use crate::overlay::RoTxn;
use crate::rows::interrupt::Interrupt;
use crate::rows::partition::PartitionReader;
use crate::rows::summary::Summary;
use crate::rows::table::{RowTable, Rows};

/// One read transaction on one group's state.
pub struct View {
    pub(crate) txn: RoTxn<'static>,
    pub(crate) tables: Arc<Tables>,
    /// The row table as of `txn`.
    pub(crate) rows: Arc<RowTable>,
    pub(crate) interrupt: Option<Interrupt>,
    clock: Option<Arc<dyn GroupClock>>,
    /// A group time that had been reached before the view was opened.
    reached_ms: u64,
    now_ms: OnceLock<u64>,
}

/// The wall clock that a group follows, from which a reader computes the time that a row has left.
/// The stored group time would not do, because it stands still while the group is idle.
pub trait GroupClock: Send + Sync {
    /// The time, in milliseconds.
    fn now_ms(&self) -> u64;
}

impl View {
    pub(crate) fn new(txn: RoTxn<'static>, rows: Arc<RowTable>) -> Self {
        Self {
            txn,
            tables: rows.tables.clone(),
            rows,
            interrupt: None,
            clock: None,
            reached_ms: 0,
            now_ms: OnceLock::new(),
        }
    }

    /// Makes the view compute TTLs by `clock`, instead of by the time of the last entry.
    ///
    /// `reached_ms` is for a group that is ahead of that clock. It must be estimated before the
    /// view is opened, because it may otherwise include a skip of group time that the view lacks.
    #[must_use]
    pub fn with_clock(self, clock: Arc<dyn GroupClock>, reached_ms: u64) -> Self {
        Self { clock: Some(clock), reached_ms, ..self }
    }

    /// Makes reads of this view stop at `interrupt`. The caller must discard the result of a read
    /// if the interrupt [has fired](Interrupt::has_fired).
    #[must_use]
    pub fn with_interrupt(self, interrupt: Option<&Interrupt>) -> Self {
        Self { interrupt: interrupt.cloned(), ..self }
    }

    /// The summary of the system rows.
    pub fn summary(&self) -> &Summary {
        &self.rows.summary
    }

    /// The estimate of the current group time. It stays the same for the life of the view.
    pub(crate) fn now_ms(&self) -> u64 {
        *self.now_ms.get_or_init(|| {
            let estimate = self.clock.as_ref().map_or(0, |clock| clock.now_ms());
            estimate.max(self.reached_ms).max(self.group_time_ms().unwrap_or(0))
        })
    }

    /// The shard time at which this view reports TTLs.
    pub(crate) fn shard_now_ms(&self, shard: ShardId) -> u64 {
        self.summary().time_offset(shard).to_shard_time(self.now_ms())
    }

    pub(crate) fn reader(&self, partition: Partition) -> PartitionReader<'_> {
        PartitionReader {
            rows: &self.rows,
            txn: &self.txn,
            partition,
            interrupt: self.interrupt.as_ref(),
        }
    }

    /// Opens a view of an environment that no store has open. Returns `None` if it has no tables.
    pub(crate) fn load(environment: &Environment) -> Result<Option<Self>, Fault> {
        let Some(tables) = Tables::open(environment)? else { return Ok(None) };
        let rows = RowTable::new(&tables, Summary::default());
        Ok(Some(Self::new(tables.load(environment)?, Arc::new(rows))))
    }

    /// Iterates in order over the stored rows with keys in `bounds`.
    pub(crate) fn range(&self, bounds: &KeyBounds<'_>) -> Result<Rows<'_>, Fault> {
        self.rows.range(&self.txn, bounds).or_fault("read rows", self.path())
    }

    pub(crate) fn path(&self) -> &Path {
        self.tables.path()
    }
}
