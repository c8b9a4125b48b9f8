//! The requests and responses of the administrative APIs.

pub mod activity;
pub mod advice;
pub mod backup;
pub mod cluster;
pub mod health;
pub mod metrics;
pub mod schedule;
pub mod snapshot;
pub mod stall;
pub mod status;
