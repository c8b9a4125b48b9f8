//! Stores rows, and keeps their counts, index entries and summary consistent with them.
//!
//! * `table` is the only interface for reading or changing rows.
//! * `scan` iterates over a range of rows.
//! * `partition` reads one collection's rows in one shard.
//! * `summary` keeps the state of histories, expiries and leases in memory, and `occupancy` the
//!   shards that have rows.
//! * `count` counts the keys of a range, with the cache in `key_index`.

mod count;
pub(crate) mod interrupt;
pub(crate) mod key_index;
pub(crate) mod occupancy;
pub(crate) mod partition;
pub(crate) mod scan;
pub mod summary;
pub(crate) mod table;
