//! State: applies a Raft group's log to an LMDB environment, and serves reads from it.
//!
//! Each group on a node has one [`Store`]. A data group's store holds the rows of its shards. The
//! meta group's holds the nodes, the shard map and the catalogue of collections.
//!
//! # Layers
//!
//! Each module imports only those before it:
//!
//! 1. `overlay` keeps the changes of tables in memory, and writes them to LMDB in few pages.
//! 2. [`mod@format`] defines the tables, and the encodings of their keys and values.
//! 3. `rows` stores rows, with their counts and value index.
//! 4. [`read`] has the [`View`], point reads and scans.
//! 5. `dedup` remembers executed requests, so that a retry never takes effect twice.
//! 6. [`data`] and [`meta`] are the state machines of the data groups and of the meta group.
//! 7. `machine` applies a log entry with one of the two, and [`digest`] hashes the result.
//! 8. `files` is a group's directory, and [`snapshot`] is its whole state in one file.
//! 9. [`store`] runs a group's state: it opens or recovers it, and owns the thread that changes it.
//! 10. [`inspect`] reads a group's directory without a store.
//!
//! # A write
//!
//! Say entry 7 holds `put books/dune`, and a majority has it in its log.
//!
//! 1. openraft hands the entry to [`store::raft_machine`]. The backlog passes it to the group's
//!    state thread, the only writer, which applies it to the overlay.
//! 2. `machine` decodes it. [`data`] checks that the group serves the shard, and `dedup` that the
//!    request has not run before. A retry gets the first outcome and changes nothing.
//! 3. `rows` gives the row the shard's next version, and updates the counts and the value
//!    index. The client gets its response now: the log already makes the write durable.
//! 4. When a reader needs index 7, or after a delay, the overlay is published together with the
//!    applied position, and [`Store::applied`] moves on.
//! 5. Within seconds, a checkpoint writes the overlay to LMDB, and syncs it.
//!
//! # A read
//!
//! The caller names the index that it needs with [`Store::want`], waits until that is applied,
//! and takes a [`View`]: one read transaction, in which rows, shard ownership and position belong
//! to the same instant. All reads work on views, and do not block applying.
//!
//! # A crash
//!
//! The environment has the last checkpoint, after any crash, and the log has the entries since. A
//! [`snapshot`] is a second copy, from which a lost environment is rebuilt.
//!
//! # What must hold
//!
//! * Replicas that apply the same entries have the same rows and give the same results, however
//!   they group entries into checkpoints. So applying reads no clock, randomness or setting.
//! * No entry is in a checkpoint before this node's log has flushed it.
//! * Stored values carry checksums, which are verified on every read, on opening, and by
//!   [`scrub`]. A failed check or write is a fault, and the store stops. A [`Repair`] can then
//!   replace its state.
//!
//! Each module states its numbered invariants. docs/internals/disk-format.md has the byte layouts.

pub mod data;
mod dedup;
pub mod digest;
mod files;
pub mod format;
pub mod inspect;
mod machine;
pub mod meta;
mod overlay;
pub mod read;
mod rows;
pub mod snapshot;
pub mod store;
#[cfg(test)]
mod tests;

pub use data::cost;
pub use files::flush::{self, Flush, LmdbFlush};
pub use files::folder::MARKER_FILE;
pub use files::source;
pub use format::key::Partition;
pub use format::membership;
pub use format::system_rows::Metadata;
pub use meta::{MetaState, MetaView};
pub use read::scan;
pub use read::view::{GroupClock, View};
pub use rows::interrupt::Interrupt;
pub use rows::summary;
pub use snapshot::{BadSnapshot, SnapshotFile};
pub use store::backlog::payload_bytes;
pub use store::raft_machine::SnapshotHandle;
pub use store::recovery::{self, OpenError};
pub use store::repair::Repair;
pub use store::{Applied, Driver, LogWatermark, OpenOptions, Store, scrub};
