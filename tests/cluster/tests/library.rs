//! Tests the client library on a real node: its examples, and rows of arbitrary bytes.

#[expect(dead_code, reason = "the test connects instead of the example's `main`")]
#[path = "../../../client/examples/registry.rs"]
mod registry;
#[expect(dead_code, reason = "the test connects instead of the example's `main`")]
#[path = "../../../client/examples/rows.rs"]
mod rows;

use std::collections::BTreeMap;

use api::limits::KEY_BYTES_MAX;
use client::collections::Layout;
use client::{Bytes, Entry, Keys, Kv};
use futures::TryStreamExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tests::{Cluster, Options};

type Rows = BTreeMap<Bytes, Bytes>;

/// Text that URLs, JSON, escapes or terminals treat specially.
const SPECIAL: [&str; 14] = [
    "/", "/../", "%2F", "+", " ", "?a&b#", "\0", "\r\n", "\t", "\"", "\\", "\\xff", "é", "\u{202e}",
];

/// Copies each row with `get` and `put`, under its key as `scan` prints it.
const COPY: &str = r#"export LC_ALL=C
rdbctl scan source -o plain | cut -f1 | while IFS= read -r key; do
    rdbctl get --escaped -n -- source "$key" |
        rdbctl put --escaped --allow-empty -- copy "$key" - || exit
done"#;

fn arbitrary_bytes(random: &mut SmallRng) -> Bytes {
    let mut bytes: Vec<u8> = Vec::new();
    for _ in 0..random.random_range(1..10) {
        if random.random_bool(0.7) {
            bytes.extend(SPECIAL.choose(random).unwrap().bytes());
        } else {
            bytes.push(random.random());
        }
    }
    bytes.into()
}

fn arbitrary_rows(seed: u64) -> Rows {
    let mut random = SmallRng::seed_from_u64(seed);
    let longest: Bytes = (0..=u8::MAX).cycle().take(KEY_BYTES_MAX).collect();
    let mut rows = Rows::from([(longest.clone(), longest), ("..".into(), Bytes::new())]);
    for key in [&b"-"[..], b"k\xFE", b"k\xFF"] {
        rows.insert(key.into(), arbitrary_bytes(&mut random));
    }
    while rows.len() < 24 {
        rows.insert(arbitrary_bytes(&mut random), arbitrary_bytes(&mut random));
    }
    rows
}

async fn scan(kv: &Kv, keys: Keys) -> Rows {
    kv.scan(keys).page_size(5).map_ok(|row| (row.key, row.value)).try_collect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn arbitrary_bytes_survive_the_library_and_rdbctl() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = cluster.library();
    let source = client.kv("source");
    let expected = arbitrary_rows(1);
    for (key, value) in &expected {
        source.put(key, value).if_absent().await.unwrap();
        assert_eq!(source.get(key).await.unwrap().unwrap().value, value);
        assert_eq!(scan(&source, Keys::key(key)).await, Rows::from([(key.clone(), value.clone())]));
    }
    assert_eq!(scan(&source, Keys::all()).await, expected);

    let printed = cluster.shell("rdbctl scan source -o ndjson").ok();
    let parsed = printed.lines().map(|line| serde_json::from_str::<Entry>(line).unwrap());
    assert_eq!(Rows::from_iter(parsed.map(|row| (row.key, row.value))), expected);

    client.create_collection_with("copy", Layout::Ordered, None).await.unwrap();
    cluster.shell(COPY).ok();
    assert_eq!(scan(&client.kv("copy"), Keys::all()).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_examples_run_repeatedly() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let client = cluster.library();
    for _ in 0..2 {
        rows::run(&client).await.unwrap();
        registry::run(&client).await.unwrap();
    }
    assert_eq!(client.kv("users").get("alice/logins").await.unwrap().unwrap().value, "2");
}
