//! Checks recorded histories against the guarantees of rdb.
//!
//! A driver (the simulator, or a chaos run on real processes) records client requests, responses
//! and injected faults. This crate reads that [`history`] and runs these checkers:
//!
//! * [`version_order`] and [`wgl`] check that each row is linearizable. The first is fast and uses
//!   the versions in the responses. The second searches, and ignores versions.
//! * [`durability`], [`exactly_once`] and [`honesty`] check that acknowledged writes persist, that
//!   writes apply only once, and that failed writes never apply.
//! * [`convergence`] checks that replicas are equal, and [`coverage`] that the run did enough to be
//!   meaningful.
//! * [`coordination`] checks TTLs, transactions, watches, leases and locks, on collections of their
//!   own.
//!
//! [`check_history`] runs all of them and returns a [`Verdict`].
//!
//! For drivers, [`workload`] defines requests and responses, a [`recorder`] collects events during
//! a run, and a [`tally`] adds up counts across runs.
//!
//! # Limits
//!
//! Rows are checked one by one, because linearizability is a local property. Reads of many rows are
//! covered only in ordered collections. The whole history is held in memory.
//!
//! # Not here
//!
//! The crate uses no network and no randomness, and reads the clock only to time out a search. It
//! depends on no rdb code: the guarantees come from `docs/reference/api.md`, not from the
//! implementation under test.

pub mod convergence;
pub mod coordination;
pub mod coverage;
pub mod durability;
pub mod exactly_once;
pub mod finding;
pub mod history;
pub mod honesty;
pub mod recorder;
pub mod row;
pub mod tally;
pub mod verdict;
pub mod version_order;
pub mod wgl;
pub mod workload;

pub use finding::{Finding, Kind};
pub use history::{
    Digest, Exit, Fault, Header, History, Line, Op, Operation, Outcome, Phase, Plan,
};
pub use recorder::Recorder;
pub use tally::Tally;
pub use verdict::{Limits, Verdict, check_history};
