//! Tests TTLs, transactions, revisions, watches, leases and locks on real clusters.

mod drops;
mod lists;
mod lock_command;
mod locks;
mod rows;
mod tenants;
mod watches;

use std::time::Duration;

use client::Client;
use tests::deadline::until;
use tests::{Cluster, Options};

/// The longest wait for something that must happen.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A TTL that outlasts any test.
const LONG: Duration = Duration::from_hours(1);

async fn one_node() -> (Cluster, Client) {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = cluster.library();
    (cluster, client)
}

async fn wait_gone(client: &Client, collection: &str, key: &str) {
    until("the row's deletion", WAIT_MAX, async || match client.kv(collection).get(key).await {
        Ok(None) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}
