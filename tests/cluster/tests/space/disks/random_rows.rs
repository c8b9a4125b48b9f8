//! Fills disks with rows of random keys, whose changes copy the most pages.

use futures::future::join_all;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tests::deadline::until;
use tests::{Client, Cluster, Command};

use super::{on_small_disks, write_rows};
use crate::space::{WAIT_MAX, write_eventually};

/// `cargo xtask soak` runs this with other seeds.
#[tokio::test(flavor = "multi_thread")]
async fn random_rows_fill_the_disks_and_deleting_half_of_them_lets_writes_resume() {
    let seed = std::env::var("RDB_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let rng = &mut SmallRng::seed_from_u64(seed);
    let (cluster, _disks) = on_small_disks(if rng.random_ratio(1, 3) { 3 } else { 1 }).await;
    let client = &cluster.node(0).client;

    for has_lease in [false, true] {
        cluster.shell("rdbctl collections create rows --ordered").ok();
        let key_bytes = *[20, 200, 1_500].choose(rng).unwrap();
        let value_bytes =
            *[1_000, 3_000, 40_000].choose(rng).unwrap() * usize::from(key_bytes < 1_500);
        println!("seed {seed}: keys of {key_bytes}, values of {value_bytes}, lease: {has_lease}");
        let lease = grant(client, "rows").await;

        let rows = RandomRows { key_bytes, value_bytes, lease: has_lease.then_some(&lease) };
        fill(client, rng, &[("rows", rows)]).await;
        if has_lease {
            revoke(client, "rows", &lease).await;
        } else {
            cluster.shell("rdbctl del --prefix rows a/").ok();
        }

        write_rows(client, 8).await;
        assert_eq!(cluster.shell("rdbctl count rows a/").ok().trim(), "0");
        client.ok(&Command::drop_collection("rows")).await;
        write_eventually(client, &Command::put_key("other", "k", "v")).await;
        cluster.wait_settled().await;
    }
    assert_no_restart(&cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_groups_end_their_largest_leases_on_one_full_disk() {
    let (cluster, _disks) = on_small_disks(1).await;
    let client = &cluster.node(0).client;
    let mut leases = Vec::new();
    for (name, gid) in [("first", 1), ("second", 2)] {
        let shard = api::shard::for_key(name, b"").0;
        cluster.shell(&format!("rdbctl shard move {shard} --to {gid}")).ok();
        leases.push((name, grant(client, name).await));
    }
    let rows = |lease| RandomRows { key_bytes: 200, value_bytes: 3_000, lease: Some(lease) };
    let collections = Vec::from_iter(leases.iter().map(|(name, lease)| (*name, rows(lease))));
    fill(client, &mut SmallRng::seed_from_u64(1), &collections).await;

    join_all(leases.iter().map(|(name, lease)| revoke(client, name, lease))).await;
    for (name, _) in leases {
        assert_eq!(cluster.shell(&format!("rdbctl count {name} a/")).ok().trim(), "0");
        write_eventually(client, &Command::put_key(name, "k", "v")).await;
    }
    assert_no_restart(&cluster);
}

pub(super) fn assert_no_restart(cluster: &Cluster) {
    for node in &cluster.nodes {
        assert!(node.is_running() && !node.log().contains("restarting"), "{}", node.log());
    }
}

pub(super) async fn grant(client: &Client, collection: &str) -> String {
    let path = format!("/v1/leases/{collection}?ttl_ms=3600000");
    let granted: Value = client.request("POST", &path, "").await.unwrap().json();
    granted["lease"].as_str().unwrap().to_owned()
}

pub(super) async fn revoke(client: &Client, collection: &str, lease: &str) {
    let path = format!("/v1/leases/{collection}/{lease}");
    until("the end of the lease", WAIT_MAX, async || {
        let response = client.request("DELETE", &path, "").await.map_err(|none| none.why)?;
        [200, 204, 404].contains(&response.status).then_some(()).ok_or(response.text())
    })
    .await;
}

/// Writes to the collections in turn, until neither large nor small transactions find space.
async fn fill(client: &Client, rng: &mut SmallRng, collections: &[(&str, RandomRows<'_>)]) {
    let mut turns = collections.iter().cycle().take(4_000);
    for txn_bytes in [1_000_000, 100_000] {
        loop {
            let (name, rows) = turns.next().expect("the cluster never runs out of space");
            let body = rows.transaction(rng, txn_bytes).to_string();
            let response = client.request("POST", &format!("/v1/txn/{name}"), body).await.unwrap();
            match response.status {
                507 => break,
                status => assert!([200, 503, 504].contains(&status), "{}", response.text()),
            }
        }
    }
}

/// Rows with random keys, half of them under `a/`.
struct RandomRows<'a> {
    key_bytes: usize,
    value_bytes: usize,
    /// The lease of the rows under `a/`.
    lease: Option<&'a str>,
}

impl RandomRows<'_> {
    /// Returns a transaction that puts about `bytes` of rows.
    fn transaction(&self, rng: &mut SmallRng, bytes: usize) -> Value {
        let rows = (bytes / (self.key_bytes + self.value_bytes)).next_multiple_of(2);
        let puts = Vec::from_iter((0..rows).map(|row| {
            let (prefix, lease) = if row % 2 == 0 { ("a", self.lease) } else { ("b", None) };
            let key = format!("{prefix}/{}", Alphanumeric.sample_string(rng, self.key_bytes));
            let value = Alphanumeric.sample_string(rng, self.value_bytes);
            let mut put = json!({"key": key, "value": value});
            lease.inspect(|lease| put["lease"] = json!(lease));
            json!({"put": put})
        }));
        json!({"then": puts})
    }
}
