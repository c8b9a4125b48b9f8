//! Options and resource limits for the logs of a node.

/// Options for opening a [`Wal`](crate::Wal). Start from the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether to treat missing logs as lost instead of creating them. Set this once Raft has run
    /// in the data directory. Default false.
    pub must_exist: bool,
    /// The maximum size of all logs together. This reserves address space only: the file is sparse
    /// and grows as it fills. Default 64 GiB.
    pub map_bytes: usize,
    /// The encoded size of the recent entries that each group keeps in memory, so that replication
    /// and apply rarely read the disk. Entries that are not durable yet stay in memory even beyond
    /// this limit. At most 512 durable entries are kept. Default 32 MiB.
    pub tail_bytes: usize,
    /// The maximum encoded size of the queued operations of all groups. An append waits while the
    /// queue is full. Default 64 MiB.
    pub queue_bytes: usize,
    /// The maximum number of queued operations of all groups. Default 16,384.
    pub queue_ops: usize,
    /// The maximum size of one commit, unless a single operation is larger. This bounds how long
    /// one group waits for the others. Default 8 MiB.
    pub batch_bytes: usize,
    /// The maximum number of operations in one commit. Default 4,096.
    pub batch_ops: usize,
    /// The maximum number of purged entries that one commit deletes, so that one group's purge does
    /// not stall the others. Default 2,048.
    pub purge_slice: u64,
    /// The maximum number of concurrent disk reads of all groups. Each occupies a thread of tokio's
    /// blocking pool. Default 8.
    pub disk_reads: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            must_exist: false,
            map_bytes: 64 << 30,
            tail_bytes: 32 << 20,
            queue_bytes: 64 << 20,
            queue_ops: 16_384,
            batch_bytes: 8 << 20,
            batch_ops: 4_096,
            purge_slice: 2_048,
            disk_reads: 8,
        }
    }
}
