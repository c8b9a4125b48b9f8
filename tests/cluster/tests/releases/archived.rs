//! Opens the data that was archived with each release, and reads every row back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use tests::released::{self, V0_1, V0_2};
use tests::replicas::compare;
use tests::{Cluster, Options, binary};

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
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_1_opens_whole() {
    opens_whole(V0_1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archived_data_of_0_2_opens_whole() {
    opens_whole(V0_2).await;
}

async fn opens_whole(release: &'static str) {
    let archived = |name| released::archived(release, name);
    let (cluster, expected) = match archived("data.tar.xz").zip(archived("expected.json")) {
        Some((data, expected)) => (
            Cluster::start_with(Options::default().unpacked(&data)).await,
            serde_json::from_slice(&fs::read(expected).unwrap()).unwrap(),
        ),
        None => written_now_by(release).await,
    };
    let client = cluster.operator();
    let collections = BTreeSet::from_iter(client.list_collections().await.unwrap());
    assert_eq!(collections, expected.collections);

    let mut found = BTreeMap::new();
    for collection in &collections {
        let mut cursor = None;
        loop {
            let page = client.pairs(collection, "", cursor.as_deref()).await.unwrap();
            let rows = page.rows.iter();
            found.extend(rows.map(|(key, value)| ((collection, key.to_vec()), value.to_vec())));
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

    for token in expected.tokens.values() {
        cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl collections list")).ok();
    }
    compare(&cluster).await;
}

/// Without an archive, the release writes the data now. Then this build takes over.
async fn written_now_by(release: &'static str) -> (Cluster, Expected) {
    let old = released::binary(release).await;
    let mut cluster = Cluster::start_with(Options::default().small_snapshots().binary(&old)).await;
    let mut expected = Expected { collections: ["rows".to_owned()].into(), ..Expected::default() };
    let client = cluster.library();
    for n in 0..500 {
        let (key, value) = (format!("k{n}"), "v".repeat(3 * n + 1));
        client.put("rows", &key, &value).await.unwrap();
        if n % 10 == 0 {
            client.delete("rows", &key).await.unwrap();
        } else {
            expected.rows.push(("rows".to_owned(), key, value));
        }
    }
    cluster.kill_all();
    cluster.use_binary(&binary::path());
    cluster.resume(&[]).await;
    (cluster, expected)
}
