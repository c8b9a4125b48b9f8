//! Decides whether a node and its replicas are fit, and what to do if they are not.
//!
//! [`Fitness::step`] takes one [`Input`] for each [`TICK`], and returns the node's [`Standing`],
//! its report for the other nodes, and the [`Action`]s to start. It has no clock and does no I/O.
//! Elections, routing, readiness and placement only read its verdicts. The scripts in
//! `fitness/scripts` show how the rules meet.
//!
//! A *wait* is the age of the oldest pending work at one of the `stages` of one group. A node is
//! *stalled* once a wait reaches [`Limits::stall`]. A *remedy* is any automatic action against a
//! node or a replica. A step goes from narrow to wide:
//!
//! 1. For each group, `tracker` measures the waits, and `blame` compares them with those of the
//!    other voters. A leader may end its `tenure`. The result is the replica's [`Life`].
//! 2. `readiness` decides what the faults of the replicas say about the node.
//! 3. `yielding` transfers leaderships to [`successors`].
//! 4. These rules only propose. `permit` has the last word.
//!
//! # Invariants
//!
//! * HEAL-1: no remedy takes a working majority from a group, unless only that brings back a group
//!   that is down. Damage restarts a node at once, without this crate.
//! * HEAL-2: one costly remedy runs at a time.
//! * HEAL-3: when most nodes look unfit, none is.
//! * HEAL-4: a remedy is no wider than its evidence.
//! * HEAL-5: one party that may itself be slow is no proof.
//! * HEAL-6: remedies help, and settle.

mod blame;
mod horizon;
mod input;
mod life;
mod limits;
mod links;
mod permit;
mod readiness;
mod report;
mod slowness;
mod stages;
mod standing;
mod step;
mod stopwatch;
mod successors;
mod tenure;
mod tracker;
mod yielding;

pub use input::{DiskSample, GroupSample, Input, PeerSample, Presence, ReplicaSample};
pub use life::{Cause, Life};
pub use limits::{Limits, TICK, Timing};
pub use report::{ProgressReport, Wait};
pub use standing::Standing;
pub use step::{Action, Fitness, Output};
pub use successors::{Candidate, Room, successors};
