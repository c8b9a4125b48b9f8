//! Benchmarks of the etcd API, on three nodes.
//!
//! * [`client`] makes the calls, in the same way for rdb and etcd.
//! * [`compare`] measures both systems in turn.
//! * [`lists`] reads a large store, and [`churn`] overwrites a small one for a long time.

mod churn;
mod client;
mod compare;
mod lists;

use clap::Subcommand;

/// The benchmarks of `bench etcd`.
#[derive(Debug, Subcommand)]
pub(crate) enum EtcdApi {
    /// Measure rdb and etcd in turn with the same etcd client, and print the ratios.
    Compare(compare::EtcdCompare),
    /// List many objects in pages while they are overwritten, and then in one large response.
    Lists(lists::Lists),
    /// Overwrite a store under a small history limit, and check that disk usage stops growing.
    Churn(churn::Churn),
}

impl EtcdApi {
    pub(crate) async fn run(&self) -> Result<(), String> {
        match self {
            Self::Compare(it) => it.run().await,
            Self::Lists(it) => it.run().await,
            Self::Churn(it) => it.run().await,
        }
    }
}
