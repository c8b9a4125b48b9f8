//! Divides a node's memory limit into its budgets.

use crate::budget::MemoryBudget;

/// The limit of a node that has no setting and no cgroup limit.
pub const LIMIT_BYTES_DEFAULT: usize = 1 << 30;

/// The budgets of one node. Clones share them.
///
/// They leave 7/32 of the limit for the program, its connections, and the entry that is being
/// applied.
#[derive(Clone, Debug)]
pub struct NodeMemory {
    /// The limit that the others derive from.
    pub limit_bytes: usize,
    /// For the caches and open transactions of all groups, and their newest log entries.
    pub storage_bytes: usize,
    /// For the entries that wait to be written to the log.
    pub log_queue_bytes: usize,
    /// For request bodies, their decoded forms, and their commands in the write queues.
    pub requests: MemoryBudget,
    /// For the results of reads, including a watch's own reads, until they are sent.
    pub responses: MemoryBudget,
    /// For the events that watches share.
    pub events: MemoryBudget,
}

impl NodeMemory {
    /// Divides `limit_bytes`.
    pub fn new(limit_bytes: usize) -> Self {
        let part = limit_bytes / 32;
        Self {
            limit_bytes,
            // Beyond these sizes, memory is of more use to the kernel's page cache.
            storage_bytes: (8 * part).min(1 << 30),
            log_queue_bytes: part.min(64 << 20),
            requests: MemoryBudget::new(6 * part),
            responses: MemoryBudget::new(8 * part),
            events: MemoryBudget::new(2 * part),
        }
    }
}

impl Default for NodeMemory {
    fn default() -> Self {
        Self::new(LIMIT_BYTES_DEFAULT)
    }
}
