//! Tests calls from a stock gRPC client, which knows nothing about rdb, while nodes fail.

use std::time::Duration;

use tests::proxy::Proxy;
use tests::stock::Stock;
use tests::{Cluster, Command, NODES};

const CALLERS: usize = 24;
const COLLECTION: &str = "stock";
const START_MAX: Duration = Duration::from_secs(30);
/// Longer than the proxy waits for an unresponsive node.
const PAUSE: Duration = Duration::from_secs(5);

/// Compares the content of the rows with the outcomes that the callers received.
#[tokio::test(flavor = "multi_thread")]
async fn proxied_calls_apply_once_and_never_if_reported_as_not_applied() {
    let cluster = Cluster::start().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let mut callers = Stock::start(cluster.root(), &proxy.base, &proxy.ca, COLLECTION, CALLERS);
    callers.wait_done(10 * CALLERS).await;
    for n in 0..NODES {
        let (killed, paused) = (cluster.node(n), cluster.node((n + 2) % NODES));
        killed.kill();
        paused.pause();
        killed.start_ready(START_MAX).await;
        tokio::time::sleep(PAUSE).await;
        paused.resume();
        callers.wait_done(10 * CALLERS).await;
    }
    let mut wrong = Vec::new();
    for (row, reported) in callers.finish() {
        assert!(reported[0].words.starts_with("no INVALID_ARGUMENT no: "), "{:?}", reported[0]);
        let found = cluster.node(0).client.ok(&Command::get_key(COLLECTION, &row)).await.triple();
        for reported in reported {
            let tokens = found.value.split_inclusive(';');
            let times = tokens.filter(|token| *token == reported.token).count();
            if reported.applied.map_or(times > 1, |applied| times != usize::from(applied)) {
                wrong.push((row.clone(), times, reported));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}\n{}", proxy.log());
}
