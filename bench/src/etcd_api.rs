//! Benchmarks of the etcd API.
//!
//! * [`compare`] lets each [`contestant`] take its turns, and [`report`] prints the results.
//! * [`large`] operates a store that exceeds its node's memory.
//! * [`recovery`] compares how long rdb and etcd take to recover. Both simulate a [`reboot`].
//! * All run the [`workloads`] of etcd's Go client on servers that [`member`] starts.

mod compare;
mod contestant;
mod large;
mod member;
mod reboot;
mod recovery;
mod report;
pub(crate) mod workloads;

use clap::Subcommand;

use crate::folder;

/// The benchmarks of `bench etcd`.
#[derive(Debug, Subcommand)]
pub(crate) enum EtcdApi {
    /// Run the workloads of Kubernetes and of lock users on rdb and etcd, and print the ratios.
    Compare(compare::EtcdCompare),
    /// Fill one node beyond its memory limit; then read, restart, copy, back up and restore it.
    Large(large::Large),
    /// Compare how long rdb and etcd take to restart, replace a member, back up and restore.
    Recovery(recovery::Recovery),
}

impl EtcdApi {
    pub(crate) async fn run(&self) -> Result<(), String> {
        match self {
            Self::Compare(compare) => folder::with_logs(async |logs| compare.run(logs).await).await,
            Self::Large(large) => folder::with_logs(async |logs| large.run(logs).await).await,
            Self::Recovery(recovery) => {
                folder::with_logs(async |logs| recovery.run(logs).await).await
            }
        }
    }
}
