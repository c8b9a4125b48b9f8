//! Scenarios: the situations that a replicated store must master, one function each.
//!
//! Most are those of the tests of a well-known course on distributed systems (MIT 6.5840),
//! told on this cluster and by their names; `docs/testing.md` lists them.

pub mod agreement;
pub mod backlog;
pub mod churn;
pub mod clocks;
pub mod crashes;
pub mod disks;
pub mod elections;
pub mod joins;
pub mod losses;
pub mod machine;
pub mod members;
pub mod ordeals;
pub mod snapshots;
pub mod store;
pub mod swaps;

use crate::scenario::Scenario;

/// All of them, by what they are about.
pub static ALL: [&[Scenario]; 15] = [
    &elections::ALL,
    &agreement::ALL,
    &backlog::ALL,
    &crashes::ALL,
    &disks::ALL,
    &churn::ALL,
    &clocks::ALL,
    &members::ALL,
    &joins::ALL,
    &swaps::ALL,
    &losses::ALL,
    &snapshots::ALL,
    &machine::ALL,
    &store::ALL,
    &ordeals::ALL,
];
