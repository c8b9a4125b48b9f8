//! Tests that TTLs, layouts, history settings and leases survive a backup. The tests of recovery
//! and of upgrades use the same data.

use std::time::Instant;

use serde_json::{Value, json};
use tests::deadline::until;
use tests::response::Response;
use tests::{Cluster, Options};

use super::WAIT_MAX;

const HOUR_MS: u128 = 3_600_000;

/// How far the time left of a TTL may differ from what this test's clock predicts.
const SLACK_MS: u128 = 500;

/// Long enough to be saved, and short enough to wait for.
const SHORT_MS: u64 = 4_000;

/// Sends a request to the first node, and asserts that it succeeds.
pub(crate) async fn ok(cluster: &Cluster, method: &str, path: &str, body: &str) -> Response {
    let response = cluster.node(0).client.request(method, path, body.to_owned()).await.unwrap();
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

async fn get(cluster: &Cluster, path: &str) -> Response {
    cluster.node(0).client.page(path).await.unwrap()
}

async fn grant(cluster: &Cluster, ttl_ms: u128) -> String {
    let granted = ok(cluster, "POST", &format!("/v1/leases/jobs?ttl_ms={ttl_ms}"), "").await;
    granted.json()["lease"].as_str().unwrap().to_owned()
}

/// Takes a lock under a new lease, and returns its fencing token.
async fn lock(cluster: &Cluster, name: &str) -> u64 {
    let held = ok(cluster, "POST", &format!("/v1/locks/jobs/{name}?ttl_ms={HOUR_MS}"), "").await;
    held.json()["token"].as_u64().unwrap()
}

/// Returns the cursor of a watch's first message.
fn cursor(cluster: &Cluster, collection: &str) -> String {
    let (ca, base) = (cluster.ca.display(), cluster.node(0).client.base());
    let curl = format!("curl -sN -m 60 --cacert {ca} {base}/v1/watch/{collection}?format=ndjson");
    let first: Value = cluster.shell(&format!("bash -c 'head -1 <({curl} 2>&1)'")).json();
    first["cursor"].as_str().unwrap_or_else(|| panic!("{first}")).to_owned()
}

/// What [`Written::to`] stored in a cluster.
pub(crate) struct Written {
    /// When the put of the row with a TTL was sent, and when it was acknowledged.
    put: [Instant; 2],
    lease: String,
    /// The rows under `long/` in the ordered collection, with their versions and lineage.
    rows: Value,
    token: u64,
    cursors: [(&'static str, String); 2],
}

impl Written {
    /// Writes to an ordered collection, `jobs`, and to a hashed one with history, `cache`.
    pub(crate) async fn to(cluster: &Cluster) -> Self {
        ok(cluster, "PUT", "/v1/collections/jobs", r#"{"layout": "ordered"}"#).await;
        let history = r#"{"history": {"max_bytes": 7000000, "max_age_ms": 900000}}"#;
        ok(cluster, "PUT", "/v1/collections/cache", history).await;
        let cursors = ["jobs", "cache"].map(|name| (name, cursor(cluster, name)));
        let sent = Instant::now();
        ok(cluster, "PUT", &format!("/v1/kv/cache/long?ttl_ms={HOUR_MS}"), "v").await;
        let put = [sent, Instant::now()];
        let lease = grant(cluster, HOUR_MS).await;
        for key in ["a", "a", &"b".repeat(api::limits::KEY_BYTES_MAX - "long/".len())] {
            ok(cluster, "PUT", &format!("/v1/kv/jobs/long/{key}?lease={lease}"), "v").await;
        }
        let rows = get(cluster, "/v1/kv/jobs?prefix=long/").await.json()["rows"].clone();
        assert_eq!((&rows[0]["writes"], &rows[1]["lease"]), (&json!(2), &json!(lease)));
        let token = lock(cluster, "held").await;
        let short = grant(cluster, SHORT_MS.into()).await;
        // On a slow machine the lease may have ended already, which the checks allow.
        let bound = format!("/v1/kv/jobs/short?lease={short}");
        cluster.node(0).client.request("PUT", &bound, "v").await.unwrap();
        ok(cluster, "PUT", &format!("/v1/kv/cache/short?ttl_ms={SHORT_MS}"), "v").await;
        Self { put, lease, rows, token, cursors }
    }

    /// Asserts that a restored cluster has everything but the history, and that time passes in it.
    /// Returns the last fencing token that it has issued.
    pub(crate) async fn assert_kept(&self, new: &Cluster) -> u64 {
        let least_ms = self.put[1].elapsed().as_millis();
        let row = ok(new, "GET", "/v1/kv/cache/long", "").await;
        let passed_ms = HOUR_MS - row.header("rdb-ttl-ms").parse::<u128>().unwrap();
        let expected =
            least_ms.saturating_sub(SLACK_MS)..self.put[0].elapsed().as_millis() + SLACK_MS;
        assert!(expected.contains(&passed_ms), "{passed_ms} ms passed instead of {expected:?}");

        let cache = ok(new, "GET", "/v1/collections/cache", "").await.json();
        let history = json!({"max_bytes": 7_000_000, "max_age_ms": 900_000});
        assert_eq!((&cache["layout"], &cache["history"]), (&json!("hashed"), &history));
        assert_eq!(ok(new, "GET", "/v1/collections/jobs", "").await.json()["layout"], "ordered");
        assert_eq!(get(new, "/v1/kv/jobs?prefix=long/").await.json()["rows"], self.rows);
        for (name, old) in &self.cursors {
            let response = get(new, &format!("/v1/watch/{name}?cursor={old}")).await;
            assert_eq!((response.status, response.header("rdb-error")), (410, "compacted"));
            assert_ne!(&cursor(new, name), old);
        }
        let past = get(new, &format!("/v1/kv/jobs/long/a?revision={}", self.token)).await;
        assert_eq!(past.header("rdb-error"), "compacted", "{past:?}");
        assert_eq!(ok(new, "GET", "/v1/locks/jobs/held", "").await.json()["token"], self.token);

        for path in ["/v1/kv/cache/short", "/v1/kv/jobs/short"] {
            until("an expiry", WAIT_MAX, async || match get(new, path).await {
                gone if gone.status == 404 => Ok(()),
                other => Err(format!("{path}: {other:?}")),
            })
            .await;
        }
        let lease = format!("/v1/leases/jobs/{}", self.lease);
        ok(new, "POST", &format!("{lease}/renew"), "").await;
        assert_eq!(ok(new, "GET", &lease, "").await.json()["rows"], 2);
        ok(new, "DELETE", &lease, "").await;
        assert_eq!(get(new, "/v1/kv/jobs?prefix=long/").await.json()["rows"], json!([]));
        let token = lock(new, "next").await;
        assert!(token > self.token.max(1 << 40) && token < 10_u64.pow(14), "{token}");
        new.shell("rdb inspect cluster/rdb_replica_0 verify").ok();
        token
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ttls_settings_and_leases_are_restored_and_no_token_is_issued_twice() {
    let old = Cluster::start_with(Options::default().nodes(1)).await;
    let written = Written::to(&old).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let saved: Value = old.shell(&format!("rdbctl backup {} -o json", file.display())).json();
    assert_eq!(saved["backup"]["format"], 2);
    // Two of the six rows may have expired already.
    assert!((4..=6).contains(&saved["backup"]["rows"].as_u64().unwrap()), "{saved}");
    drop(old);

    let options = || Options::default().nodes(1).groups(3).restored(&file, &[]);
    let first = written.assert_kept(&Cluster::start_with(options()).await).await;
    let second = lock(&Cluster::start_with(options()).await, "next").await;
    assert!(second > first, "{second} follows {first}");
}
