//! Serves the REST API: rows, collections, transactions, watches, leases and locks.
//!
//! * [`kv`] serves single rows, with [`precondition`]s, and [`list`] pages and counts of rows.
//! * [`collections`], [`load`], [`txn`], [`batch`], [`watch`], [`leases`] and [`locks`] serve the
//!   routes of those names. Each handler parses its request, and runs one call.
//! * [`fields`] has the JSON that their bodies share, and [`stream`] sends endless responses.

pub(crate) mod batch;
pub(crate) mod collections;
mod fields;
pub(crate) mod kv;
pub(crate) mod leases;
pub(crate) mod list;
pub(crate) mod load;
pub(crate) mod locks;
mod precondition;
pub(crate) mod stream;
pub(crate) mod txn;
pub(crate) mod watch;
