//! The routes for operators: cluster changes, backups, snapshots, status and health.

pub(crate) mod backups;
pub(crate) mod cluster;
pub(crate) mod health;
pub(crate) mod reports;
pub(crate) mod snapshots;
pub(crate) mod stats;
pub(crate) mod status;
