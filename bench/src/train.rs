//! Exercises an instrumented build, for `cargo xtask package --pgo`. It measures nothing.
//!
//! The compiler optimizes code that does not run here for size. So this covers every protocol, and
//! also the bulk work of recovery.

use std::time::Duration;

use clap::Args;
use nix::sys::signal::Signal;
use tests::{Cluster, process};

use crate::cell::{Cell, Scope};
use crate::etcd_api::workloads::{Values, WORKLOADS, Workloads};
use crate::phases::until;
use crate::rdb::Rdb;
use crate::settings;

const OBJECTS: u32 = 20_000;
const START_MAX: Duration = Duration::from_secs(300);

/// The arguments of `bench train`.
#[derive(Debug, Args)]
pub(crate) struct Train {
    #[command(flatten)]
    scope: Scope,
}

impl Train {
    pub(crate) async fn run(&self) -> Result<(), String> {
        Box::pin(self.train_native_api()).await?;

        let options = settings::defaults().nodes(3).set("storage.always_verify", "true");
        let mut cluster = Box::pin(Cluster::start_with(options)).await;
        Box::pin(train_etcd_api(&mut cluster)).await?;
        train_recovery(&cluster).await;
        stop_cleanly(&cluster).await
    }

    async fn train_native_api(&self) -> Result<(), String> {
        eprintln!("bench: training rdb's own API");
        let Scope { groups, keys, value_bytes, .. } = self.scope;
        let rdb = Rdb::start(settings::defaults().groups(groups)).await?;
        rdb.fill(0..keys, value_bytes).await?;

        for cell in Cell::chosen(&self.scope, false)? {
            rdb.run_load(cell.way, &cell.plan(keys, value_bytes, Duration::from_secs(1))).await?;
        }
        rdb.cluster().shell("rdbctl export >rows && rdbctl import rows").ok();
        stop_cleanly(rdb.cluster()).await
    }
}

async fn train_etcd_api(cluster: &mut Cluster) -> Result<(), String> {
    let workloads = Workloads::build(OBJECTS, &Values::default()).await?;
    let mut urls = Vec::new();
    for index in 0..cluster.nodes.len() {
        urls.extend(cluster.listen_etcd(index, ["http://"]).await);
    }

    for name in WORKLOADS {
        eprintln!("bench: training etcd's API: {name}");
        workloads.start(name, &urls.join(","), &["-duration=2s".to_owned()])?.finish().await?;
    }
    Ok(())
}

async fn train_recovery(cluster: &Cluster) {
    eprintln!("bench: training a backup, a verifying start and a new disk");
    cluster.shell("rdbctl backup file && rdbctl backup verify file").ok();

    let node = cluster.node(2);
    node.terminate();
    node.start_ready(START_MAX).await;

    node.terminate();
    node.wipe();
    node.start_ready(START_MAX).await;
}

/// Stops the nodes and the gateway with SIGTERM, because a killed process writes no profile.
async fn stop_cleanly(cluster: &Cluster) -> Result<(), String> {
    for node in &cluster.nodes {
        node.terminate();
    }
    for pid in process::all_of(cluster.root()) {
        process::signal(pid, Signal::SIGTERM);
    }
    until(async || process::all_of(cluster.root()).is_empty()).await
}
