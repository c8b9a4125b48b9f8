//! Opens the data and the backup that were archived with each release, and reads every row back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine};
use client::auth::Password;
use serde::Deserialize;
use serde_json::{Value, json};
use tests::released::{self, V0_1, V0_2, V0_3, V0_4, V0_5, V0_6};
use tests::replicas::compare;
use tests::{Cluster, Command, Options, binary};

use super::{AS_OPERATOR, READY_MAX, start_with};

/// The zone of each node, in the data of 0.4.0 and later.
const ZONES: [&str; 5] = ["a", "b", "c", "a", "b"];

/// Collection, key and value.
type Row = (String, String, String);

/// The content of a cluster, as `expected.json` describes it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Expected {
    collections: BTreeSet<String>,
    rows: Vec<Row>,
    /// Rows that were stored by value, under its hash.
    values: Vec<Row>,
    /// Rows whose key and value are in base64.
    bytes: Vec<Row>,
    /// Valid tokens, by description.
    tokens: BTreeMap<String, String>,
    /// Quotas in bytes, by collection.
    quotas: BTreeMap<String, u64>,
    /// Passwords, by user.
    users: BTreeMap<String, String>,
    etcd: Option<EtcdStore>,
}

/// The collection `etcd`, as etcd's JSON gateway returns it.
#[derive(Deserialize)]
struct EtcdStore {
    kvs: Vec<Value>,
    /// A revision in the store's history, and its keys.
    past_revision: String,
    past_kvs: Vec<Value>,
    /// A lease that outlasts the test.
    lease: u64,
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_1_opens_whole() {
    opens_whole(V0_1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_2_opens_whole() {
    opens_whole(V0_2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_3_opens_whole() {
    opens_whole(V0_3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_4_opens_whole() {
    assert_zones(&opens_whole(V0_4).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_5_opens_whole() {
    assert_zones(&opens_whole(V0_5).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_6_opens_whole() {
    assert_zones(&opens_whole(V0_6).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_1_opens_whole_with_one_node_dead() {
    // `rdb dev` would start all five nodes, so the release runs first and reports their commands.
    let (mut cluster, expected) = if let Some((data, expected)) = archived(V0_1, "data.tar.xz") {
        let options = Options::default().binary(&released::binary(V0_1).await);
        (Cluster::start_with(options.unpacked(&data)).await, expected)
    } else {
        written_now_by(V0_1).await
    };
    cluster.kill_all();

    start_with(&mut cluster.nodes[1..], &binary::path());
    for node in &cluster.nodes[1..] {
        node.wait_ready(READY_MAX).await;
    }
    assert_content(&cluster, &expected).await;

    start_with(&mut cluster.nodes[..1], &binary::path());
    cluster.node(0).wait_ready(READY_MAX).await;
    compare(&cluster).await;
}

async fn assert_zones(cluster: &Cluster) {
    let placement = cluster.operator().full_overview().await.unwrap().placement;
    let zones: Vec<_> = placement.node_zones.into_values().collect();
    assert_eq!(zones, ZONES);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_backup_of_0_2_restores_whole() {
    restores_whole(V0_2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_backup_of_0_3_restores_whole() {
    restores_whole(V0_3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_backup_of_0_4_restores_whole() {
    restores_whole(V0_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_backup_of_0_5_restores_whole() {
    restores_whole(V0_5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_backup_of_0_6_restores_whole() {
    restores_whole(V0_6).await;
}

async fn restores_whole(release: &'static str) {
    let folder = tempfile::tempdir().unwrap();
    let (file, expected) = if let Some(found) = archived(release, "cluster.backup") {
        found
    } else {
        let (old, expected) = written_now_by(release).await;
        let file = folder.path().join("backup");
        let rdbctl = released::rdbctl(release).await;
        old.shell(&format!("{} {AS_OPERATOR} backup {}", rdbctl.display(), file.display())).ok();
        (file, expected)
    };

    let options = Options::default().nodes(1).restored(&file, &[]);
    assert_content(&Cluster::start_with(options).await, &expected).await;
}

/// Returns an archived file of the release, and the content that it must have.
fn archived(release: &str, name: &str) -> Option<(PathBuf, Expected)> {
    let expected = fs::read(released::archived(release, "expected.json")?).unwrap();
    Some((released::archived(release, name)?, serde_json::from_slice(&expected).unwrap()))
}

async fn opens_whole(release: &'static str) -> Cluster {
    let (cluster, expected) = if let Some((data, expected)) = archived(release, "data.tar.xz") {
        (Cluster::start_with(Options::default().unpacked(&data)).await, expected)
    } else {
        let (mut cluster, expected) = written_now_by(release).await;
        cluster.kill_all();
        cluster.use_binary(&binary::path());
        cluster.resume(&[]).await;
        (cluster, expected)
    };
    assert_content(&cluster, &expected).await;
    if let Some(store) = &expected.etcd {
        assert!(etcd_keys(&cluster, &store.past_revision) == store.past_kvs, "history has changed");
    }
    compare(&cluster).await;
    cluster
}

async fn assert_content(cluster: &Cluster, expected: &Expected) {
    let client = cluster.operator();
    let collections = BTreeSet::from_iter(client.list_collections().await.unwrap());
    assert_eq!(collections, expected.collections);

    let mut found = BTreeMap::new();
    for collection in collections.iter().filter(|name| *name != "etcd") {
        let mut cursor = None;
        loop {
            let scan = client.kv(collection).scan(client::Keys::all());
            let page = scan.cursor(cursor.as_deref()).page().await.unwrap();
            let rows = page.rows.iter();
            found.extend(rows.map(|row| ((collection, row.key.to_vec()), row.value.to_vec())));
            cursor = page.cursor;
            if cursor.is_none() {
                break;
            }
        }
    }
    let text = expected.rows.iter().chain(&expected.values);
    let text =
        text.map(|(collection, key, value)| (collection, key.clone().into(), value.clone().into()));
    let decode = |text| BASE64_STANDARD.decode(text).unwrap();
    let bytes = expected.bytes.iter();
    let bytes = bytes.map(|(collection, key, value)| (collection, decode(key), decode(value)));
    for (collection, key, value) in text.chain(bytes) {
        let place = (collection, key);
        assert!(found.remove(&place) == Some(value), "{place:?} is missing or has changed");
    }
    assert_eq!(found.keys().next(), None, "a deleted row is back");

    assert_quotas(cluster, expected).await;
    assert_users(cluster, expected).await;
    for token in expected.tokens.values() {
        cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl collections list")).ok();
    }
    if let Some(store) = &expected.etcd {
        assert!(etcd_keys(cluster, "0") == store.kvs, "the keys of the etcd store have changed");
        let lease =
            etcd_call(cluster, "lease/timetolive", &json!({"ID": store.lease, "keys": true}));
        let bound = store.kvs.iter().filter(|kv| kv.get("lease").is_some());
        assert_eq!(lease["keys"], Value::from_iter(bound.map(|kv| kv["key"].clone())));
    }
}

async fn assert_quotas(cluster: &Cluster, expected: &Expected) {
    let client = cluster.operator();
    for name in &expected.collections {
        let quota = client.collection(name).await.unwrap().quota;
        let max_bytes = quota.map(|quota| quota.max_bytes);
        assert_eq!(max_bytes.as_ref(), expected.quotas.get(name), "the quota of {name}");
    }
}

/// Asserts that each user can log in, and only with the right password.
async fn assert_users(cluster: &Cluster, expected: &Expected) {
    let client = &cluster.node(0).client;
    for (name, password) in &expected.users {
        let log_in = async |password: &str| {
            let body = json!({"name": name, "password": password}).to_string();
            client.request("POST", "/v3/auth/authenticate", body).await.unwrap().json()
        };

        let response = log_in(password).await;
        let token = response["token"].as_str().unwrap_or_else(|| panic!("{response}"));
        cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl collections list")).ok();
        assert_eq!(log_in("wrong").await.get("token"), None);
    }
}

fn etcd_keys(cluster: &Cluster, revision: &str) -> Vec<Value> {
    let all = json!({"key": "AA==", "range_end": "AA==", "revision": revision});
    let response = etcd_call(cluster, "kv/range", &all);
    response["kvs"].as_array().unwrap_or_else(|| panic!("{response}")).clone()
}

/// Calls etcd's JSON gateway as the operator.
fn etcd_call(cluster: &Cluster, path: &str, body: &Value) -> Value {
    let curl = "cd cluster/certs && curl -sS --cacert ca.crt --cert admin.crt --key admin.key";
    cluster.shell(&format!("{curl} {}/v3/{path} -d '{body}'", cluster.node(0).client.base())).json()
}

/// Without an archive, the release writes the data now.
async fn written_now_by(release: &'static str) -> (Cluster, Expected) {
    let old = released::binary(release).await;
    let mut options = Options::default().small_snapshots().binary(&old);
    let has_features_of_0_4 = ![V0_1, V0_2, V0_3].contains(&release);
    if has_features_of_0_4 {
        options = options.zones("a,b,c");
    }
    let cluster = Cluster::start_with(options).await;

    let mut expected = Expected { collections: ["rows".to_owned()].into(), ..Expected::default() };
    // Every release has `/command`.
    let client = &cluster.node(0).client;
    for n in 0..500 {
        let (key, value) = (format!("k{n}"), "v".repeat(3 * n + 1));
        client.ok(&Command::put_key("rows", &key, &value)).await;
        if n % 10 == 0 {
            client.ok(&Command::delete_key("rows", &key)).await;
        } else {
            expected.rows.push(("rows".to_owned(), key, value));
        }
    }

    if has_features_of_0_4 {
        add_blob_quota_and_user(&cluster, &mut expected).await;
    }
    (cluster, expected)
}

async fn add_blob_quota_and_user(cluster: &Cluster, expected: &mut Expected) {
    let client = cluster.operator();
    let blob = "blob".repeat(2048);
    client.kv("rows").put("blob", &blob).await.unwrap();
    expected.rows.push(("rows".to_owned(), "blob".to_owned(), blob));

    let quota_bytes = 1 << 30;
    client.set_quota("rows", Some(quota_bytes)).await.unwrap();
    expected.quotas.insert("rows".to_owned(), quota_bytes);

    // A login needs auth. The harness sends no credentials, so anonymous clients keep their access.
    client.enable_auth(false, None).await.unwrap();
    client.put_user("app", Some("admin"), Password::hash("secret")).await.unwrap();
    expected.users.insert("app".to_owned(), "secret".to_owned());
}
