//! Tests upgrades: this build serves beside the previous release, and opens the data of all.
//!
//! These tests need the older binaries: `cargo xtask ci upgrade releases` runs them.

mod all_at_once;
mod archived;
mod finishing;
mod from_0_6;
mod old_backups;
mod placement;
mod too_old;

use std::path::Path;
use std::time::Duration;

use tests::deadline::until;
use tests::released;
use tests::workload::Size;
use tests::{Cluster, Command, Node, Options};

const READY_MAX: Duration = Duration::from_secs(30);
const PROGRESS_MAX: Duration = Duration::from_secs(30);
/// The flags with which `rdbctl` has all permissions.
const AS_OPERATOR: &str = "--cert cluster/certs/admin.crt --key cluster/certs/admin.key";
/// Light, because each upgrade waits for hundreds of requests that are sent one by one.
const SIZE: Size = Size { writers: 3, put_writers: 2, readers: 1, keys: 100 };

/// Writes every kind of log entry through `node`.
async fn several_of_everything(node: &Node, turn: usize) {
    let (client, kept, gone) = (&node.client, format!("kept-{turn}"), format!("gone-{turn}"));
    for collection in [&kept, &gone] {
        client.ok(&Command::create_collection(collection)).await;
        for n in 0..20 {
            let key = format!("k{n}");
            let put = Command::put_key(collection, &key, &format!("v{}", n % 7));
            client.ok(&put.id(format!("{collection}-{key}"))).await;
            client.ok(&Command::append(collection, &key, &"+".repeat(n * n + 1))).await;
        }
        client.ok(&Command::put(collection, &"long ".repeat(20_000))).await;
        client.ok(&Command::delete_key(collection, "k3")).await;
        let response = client.ok(&Command::put_key(collection, "k4", "one")).await;
        let version = response.version().expect("a write has a version");
        client.ok(&Command::cas(collection, "k4", "two", version)).await;
        // The first search has every group make an index.
        until("a search", READY_MAX, async || {
            let found = client.response_to(&Command::find(collection, "two")).await;
            if found.status == 200 { Ok(()) } else { Err(found.text()) }
        })
        .await;
    }
    client.ok(&Command::drop_collection(&gone)).await;
}

/// Starts a cluster of an earlier release, in which every node votes in every group.
async fn cluster_of(release: &'static str, nodes: usize) -> Cluster {
    let old = released::binary(release).await;
    let options = Options::default().nodes(nodes).replicas(nodes).small_snapshots();
    Cluster::start_with(options.binary(&old)).await
}

/// Starts these stopped nodes with `program`, and does not wait for them.
fn start_with(nodes: &mut [Node], program: &Path) {
    for node in nodes {
        node.command[0] = program.display().to_string();
        node.start();
    }
}

async fn has_voters(cluster: &Cluster, voters: usize) {
    cluster.wait_overview("the minimum version", |it| it.level >= api::version::MINIMUM).await;
    let overview = cluster.wait_idle().await;
    for gid in cluster.groups() {
        assert_eq!(cluster.voters(gid).await.len(), voters, "group {gid}: {overview:?}");
    }
}

/// Waits until `rdbctl status` has the cause and the remedy, even if it does not query that node.
async fn wait_until_status_names_as_too_old(cluster: &Cluster, node: &Node, upgrade_to: &str) {
    let problem = format!("{} is rejected, because its release is too old", node.name);
    let advice = format!("upgrade to {upgrade_to} or later");
    let only_another = format!("--endpoints {}", cluster.beside(node).client.base());
    for flags in ["", &only_another] {
        until("the cause in the status", 3 * READY_MAX, async || {
            let status = cluster.shell(&format!("rdbctl status {flags}"));
            let is_named = status.out.contains(&problem) && status.out.contains(&advice);
            let is_reported = is_named && !status.out.contains("healthy");
            if is_reported { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await;
    }

    let warning = format!("the release of {} is too old; {advice}", node.name);
    until("the cause in the log", READY_MAX, async || {
        let log = cluster.beside(node).log();
        if log.contains(&warning) { Ok(()) } else { Err(log) }
    })
    .await;
}
