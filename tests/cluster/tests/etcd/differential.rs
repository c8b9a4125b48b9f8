//! Tests that rdb responds like a real etcd, field by field.

use tests::etcd::Etcd;
use tests::{Cluster, Options};

use super::edges;
use super::link::Protocol;
use super::pair::Pair;
use super::random::Generator;

fn setting(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect(variable))
}

async fn compare(protocol: Protocol) {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let etcd = Etcd::start();
    let pair = &mut Pair::connect(protocol, &etcd, &cluster).await;
    edges::empty_store(pair).await;

    let seed = setting("RDB_TEST_ETCD_SEED", 1);
    println!("RDB_TEST_ETCD_SEED={seed}");
    let mut generator = Generator::new(pair, seed);
    for _ in 0..setting("RDB_TEST_ETCD_REQUESTS", 400) {
        generator.step().await;
    }

    edges::negative_numbers(pair).await;
    edges::invalid_requests(pair).await;
    edges::long_keys(pair).await;
    match protocol {
        Protocol::Grpc => edges::watch_ids(pair).await,
        Protocol::Json => edges::json_spellings(pair).await,
    }
    edges::large_values(pair).await;
    edges::many_keys(pair).await;
    pair.assert_same();
}

#[tokio::test(flavor = "multi_thread")]
async fn rdb_responds_like_etcd_over_grpc() {
    compare(Protocol::Grpc).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rdb_responds_like_etcd_over_json() {
    compare(Protocol::Json).await;
}
