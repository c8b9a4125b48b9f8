//! Durable storage for the Raft logs and votes of all groups of a node.
//!
//! A node's groups share one LMDB environment and one writer, which does group commit. If group
//! 1 appends entries while group 2 saves a vote, both changes take effect in memory at once and
//! are queued. The writer makes them durable with one sync, raises each group's watermark (its
//! last durable index), and then runs both callbacks.
//!
//! ```text
//! Log (one per group) --- changes ---> queue (one) ---> writer (one) ---> Store
//!   |  memory first                    FIFO, bounded     one synced batch    |
//!   v                                                        |               |
//! Span + Tail <--- LogReader --- older entries from disk ----+---------------+
//!                                                            v
//!                              Flushed (one per group), then callbacks in order
//! ```
//!
//! * [`Wal`] opens and closes the environment, runs the writer, and opens each group's log.
//! * [`Log`] implements openraft's log storage for one group, and [`LogReader`] reads it.
//! * [`Flushed`] lets other threads read or wait for a group's watermark.
//! * [`Codec`] is implemented by the crate that defines the entry type.
//! * A simulation replaces the [`Store`], and runs the writer itself with [`Driver::Inline`].
//! * [`inspect`] reads an environment, whether or not its node is running.
//! * [`scrub`] incrementally verifies the log of a running node.
//!
//! This crate reads nothing from an entry but its log id. `raft` decides when to purge, and checks
//! that a snapshot covers the purged entries. A failed sync is never retried.
//!
//! # Invariants
//!
//! * W1: nothing is reported as durable before its batch is synced. Only then does a callback get
//!   `Ok`, a vote or truncation return, or a watermark rise.
//! * W2: the operations of all groups become durable and are reported in the order in which they
//!   were accepted. Watermarks are raised before callbacks run.
//! * W3: a group's watermark never covers an entry that is not durable, not even between a
//!   truncation and the entries that replace the truncated ones.
//! * W4: a log has no gaps from the entry after the last purged one to its end, and its log ids
//!   increase. This holds in memory and on disk, and is checked when the log is opened.
//! * W5: an entry is readable from when `append` returns until it is truncated or purged. It
//!   stays in memory until it is durable.
//! * W6: nothing is written after a failed batch. The failed batch and all later operations get
//!   errors, and the fault is reported once.
//! * W7: a vote never decreases.
//! * W8: every record is verified before it is used. A corrupt record is a fault, and is never
//!   skipped.
//! * W9: a committed log id on disk refers to an entry that is on disk or purged.
//!
//! # Disk format
//!
//! Batches go to a journal first and are checkpointed into LMDB later: see `store/lmdb`. All
//! numbers are big-endian. The environment has three tables:
//!
//! | table | key | value |
//! |---|---|---|
//! | `system` | `"format"` | `format:4`, without a record header; currently 2 |
//! | `system` | `"identity"` | record, body `cluster:16 \| incarnation:16` |
//! | `system` | `"clean"` | record, empty body; written by a clean close, removed on open |
//! | `system` | `"journal"` | record, body `salt:8 \| last:8 \| state:1`, of the journal |
//! | `groups` | `gid:4 \| kind:1` = 1, vote | record, body: the codec's vote |
//! | `groups` | `gid:4 \| kind:1` = 2, purged | record, body `index:8 \| the codec's log id` |
//! | `groups` | `gid:4 \| kind:1` = 3, committed | record, body `index:8 \| the codec's log id` |
//! | `log` | `gid:4 \| index:8` | record, body: the codec's entry |
//!
//! A record is `version:1 | checksum:8 | body`. The version is 1; the checksum
//! is the XXH3-64 (seed 0) of `key | version | body`.
//!
//! # Limits
//!
//! [`Options`] bounds the queue and each batch in operations and bytes. It also bounds the memory
//! of each group's tail, the number of concurrent disk reads, and the purged entries that one
//! commit deletes.

mod checked;
pub mod codec;
mod fact;
pub mod flushed;
mod group;
pub mod identity;
pub mod inspect;
pub mod key;
pub mod log;
pub mod options;
mod queue;
pub mod reader;
pub mod record;
mod recovery;
pub mod scrub;
mod sizes;
mod slow_syncs;
mod span;
pub mod stop;
pub mod store;
mod tail;
pub mod wal;
mod writer;

#[cfg(test)]
mod fuzz;

pub use codec::Codec;
pub use flushed::{Flushed, WaitResult};
pub use identity::{Identity, OpenError};
pub use log::Log;
pub use options::Options;
pub use reader::LogReader;
pub use stop::Stop;
pub use store::{JOURNAL_FILE, LmdbStore, Store};
pub use wal::{Driver, Wal};
