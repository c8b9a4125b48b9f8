//! The routes for operators: cluster changes, auth, backups, snapshots, monitoring and diagnostics.

pub(crate) mod activity;
pub(crate) mod auth;
pub(crate) mod backups;
pub(crate) mod cluster;
pub(crate) mod health;
pub(crate) mod metrics;
pub(crate) mod reports;
pub(crate) mod snapshots;
pub(crate) mod stats;
pub(crate) mod status;
