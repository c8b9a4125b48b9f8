//! The scripted scenarios, grouped by topic.
//!
//! Most adapt tests of the course MIT 6.5840 to this cluster, under the same names. `cargo xtask
//! sim --list-scenarios` describes each one.

pub mod agreement;
pub mod archives;
pub mod backlog;
pub mod bounds;
pub mod checkpoints;
pub mod churn;
pub mod clocks;
pub mod collections;
pub mod coordination;
pub mod corrected_clocks;
pub mod crashes;
pub mod cursors;
pub mod disks;
pub mod distances;
pub mod elections;
pub mod false_alarms;
pub mod groups;
pub mod growth;
pub mod joins;
pub mod leader_zone;
pub mod leaders;
pub mod lease_outages;
pub mod loads;
pub mod locks;
pub mod losses;
pub mod lost_writes;
pub mod machine;
pub mod members;
pub mod move_failures;
pub mod moves;
pub mod repairs;
pub mod reshuffles;
pub mod schedules;
pub mod slowness;
pub mod snapshots;
pub mod stalls;
pub mod store;
pub mod stress;
pub mod swaps;
pub mod zones;

use crate::scenario::Scenario;

/// All scenarios, by topic.
pub static ALL: [&[Scenario]; 40] = [
    &elections::ALL,
    &agreement::ALL,
    &backlog::ALL,
    &crashes::ALL,
    &lost_writes::ALL,
    &disks::ALL,
    &churn::ALL,
    &clocks::ALL,
    &corrected_clocks::ALL,
    &members::ALL,
    &joins::ALL,
    &swaps::ALL,
    &losses::ALL,
    &snapshots::ALL,
    &checkpoints::ALL,
    &repairs::ALL,
    &machine::ALL,
    &store::ALL,
    &stress::ALL,
    &collections::ALL,
    &groups::ALL,
    &growth::ALL,
    &leaders::ALL,
    &moves::ALL,
    &reshuffles::ALL,
    &move_failures::ALL,
    &distances::ALL,
    &coordination::ALL,
    &cursors::ALL,
    &locks::ALL,
    &bounds::ALL,
    &schedules::ALL,
    &archives::ALL,
    &loads::ALL,
    &zones::ALL,
    &leader_zone::ALL,
    &stalls::ALL,
    &slowness::ALL,
    &false_alarms::ALL,
    &lease_outages::ALL,
];
