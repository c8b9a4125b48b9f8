//! Load: the load generator of `rdbctl bench` and of the benchmarks.
//!
//! * [`workload`] chooses the calls: actions, rows, sizes.
//! * [`pace`] starts each after the previous answer (closed loop), or at a fixed rate (open loop).
//! * [`target`] is the interface of the system under test.
//! * [`run`](mod@run) drives the clients, [`tally`] counts results, [`latency`] records times.
//!
//! # Invariants
//!
//! * A call that fails is counted by its kind and never as a time.
//! * At a fixed rate a call's time begins when it was due, not when a client was free
//!   for it: a target that stands still is slow for every call that was due meanwhile
//!   (Gil Tene's "coordinated omission"). What was due and never begun is counted.
//!
//! # Limits
//!
//! Memory does not grow with the number of calls. Times are kept to one part in a
//! hundred, up to [`latency::TIME_MAX`].

pub mod latency;
pub mod pace;
pub mod run;
pub mod tally;
pub mod target;
pub mod workload;

pub use latency::Latencies;
pub use pace::Pace;
pub use run::{Plan, Ran, Watch, run};
pub use tally::Tally;
pub use target::{Connection, Failure, Target};
pub use workload::{Action, Mix, Operation, Spread, Workload};
