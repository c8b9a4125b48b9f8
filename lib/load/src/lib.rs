//! The load generator of `rdbctl bench` and of the benchmarks.
//!
//! * [`workload`] chooses the calls: actions, rows and sizes.
//! * [`pace`] starts each call after the previous response (closed loop), or at a fixed rate
//!   (open loop).
//! * [`target`] is the interface of the system under test.
//! * [`run`](mod@run) drives the clients, [`tally`] counts results, [`latency`] records latencies.
//!
//! # Invariants
//!
//! * A failed call is counted by its kind of error, and never contributes a latency.
//! * At a fixed rate, latency is measured from when a call was due, not from when a client became
//!   free. A stall therefore counts against every call that was due during it, which avoids Gil
//!   Tene's "coordinated omission". Calls that were due but never started are counted too.
//!
//! # Limits
//!
//! Memory does not grow with the number of calls. Latencies are recorded with a precision of 1%,
//! up to [`latency::TIME_MAX`].

pub mod latency;
pub mod pace;
pub mod run;
pub mod tally;
pub mod target;
pub mod workload;

pub use latency::Latencies;
pub use pace::Pace;
pub use run::{Plan, RunResult, Watch, run};
pub use tally::Tally;
pub use target::{Connection, Failure, Target};
pub use workload::{Action, Mix, Operation, Spread, Workload};
