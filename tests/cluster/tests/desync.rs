//! Tests that the proxy and the nodes agree on where a request ends, to rule out smuggling.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream;
use tests::deadline::until;
use tests::desync::{Case, INNER, OUTER, Outcome, corpus};
use tests::proxy::Proxy;
use tests::scrape::scrape;
use tests::{Client, Cluster, Command, Protocol};
use tokio::task::JoinSet;

/// Cases that run concurrently. They share the proxy's connections to the nodes.
const AT_ONCE: usize = 8;
/// Clients that send ordinary requests, half over HTTP/1.1 and half over HTTP/2.
const CANARIES: usize = 8;
/// The canaries send at least this many requests, to reuse the connections of the corpus.
const CANARY_MIN: usize = 500;
const COUNTED_MAX: Duration = Duration::from_secs(60);

/// Ordinary clients that detect a response that was meant for another client.
struct Canaries {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<Result<usize, String>>,
}

impl Canaries {
    fn start(proxy: &Proxy) -> Self {
        let (stop, mut tasks) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
        for number in 0..CANARIES {
            let protocol = if number % 2 == 0 { Protocol::Http1 } else { Protocol::Http2 };
            let (client, stop) = (proxy.client(protocol), Arc::clone(&stop));
            tasks.spawn(async move {
                let mut turn = 0;
                while !stop.load(Ordering::Relaxed) || 2 * turn * CANARIES < CANARY_MIN {
                    sing(&client, number, turn).await?;
                    turn += 1;
                }
                Ok(2 * turn)
            });
        }
        Self { stop, tasks }
    }

    /// Stops the clients. Returns the number of requests, if each received its own response.
    async fn stop(mut self) -> Result<usize, String> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = 0;
        while let Some(ended) = self.tasks.join_next().await {
            all += ended.unwrap()?;
        }
        Ok(all)
    }
}

/// Writes a unique value and reads it back.
async fn sing(client: &Client, number: usize, turn: usize) -> Result<(), String> {
    let (key, value) = (format!("canary-{number}"), format!("{number} sings {turn}"));
    let put = Command::put_key("canaries", &key, &value);
    for command in [put, Command::get_key("canaries", &key)] {
        let response = client.send(&command).await.map_err(|none| none.why)?;
        if response.status != 200 {
            return Err(format!("{value}: {} {}", response.status, response.text()));
        }
        let row = response.triple();
        if (&row.key, &row.value) != (&key, &value) {
            return Err(format!("{value}: received another client's response: {row:?}"));
        }
    }
    Ok(())
}

async fn is_there(client: &Client, collection: &str, key: &str) -> bool {
    !client.ok(&Command::get_key(collection, key)).await.triple().value.is_empty()
}

/// Sends the corpus to one endpoint, and describes each case with an unexpected outcome.
async fn wrong(
    cluster: &Cluster,
    endpoint: &str,
    base: &str,
    ca: &Path,
    expected: impl Fn(&Case) -> Outcome,
) -> Vec<String> {
    let cases = corpus();
    let sent = stream::iter(&cases).map(|case| {
        let expected = expected(case);
        async move { (case, expected, case.send(endpoint, expected, base, ca).await) }
    });
    let received: Vec<_> = sent.buffered(AT_ONCE).collect().await;
    let reader = &cluster.node(1).client;
    let mut wrong = Vec::new();
    for (case, expected, received) in received {
        let row = case.row(endpoint);
        let outer = is_there(reader, OUTER, &row).await;
        let inner = is_there(reader, INNER, &row).await;
        wrong.extend(case.verify(expected, &received, outer, inner));
    }
    wrong
}

/// Returns the number of requests that the nodes have served, according to their metrics.
async fn served(cluster: &Cluster) -> f64 {
    let pages = futures::future::join_all(cluster.nodes.iter().map(scrape)).await;
    pages.iter().flat_map(|page| page.all("rdb_requests_total")).sum()
}

async fn with_collections() -> Cluster {
    let cluster = Cluster::start().await;
    for collection in [OUTER, INNER, "canaries"] {
        cluster.node(0).client.ok(&Command::create_collection(collection)).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn proxy_allows_no_request_smuggling_and_mixes_up_no_responses() {
    let cluster = with_collections().await;
    let proxy = Proxy::for_cluster(&cluster).await;
    let counted = async || (served(&cluster).await, proxy.responses_from_nodes().await);
    let before = counted().await;
    let canaries = Canaries::start(&proxy);
    let start = Instant::now();
    // The lookups that verify each case go straight to a node, bypassing the proxy.
    let wrong = wrong(&cluster, "proxy", &proxy.base, &proxy.ca, |case| case.proxy).await;
    let took = start.elapsed();
    let sung = canaries.stop().await.unwrap();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    eprintln!("{} cases beside {sung} requests in {took:?}", corpus().len());
    let looked_up = 2.0 * corpus().len() as f64;
    until("as many requests at the nodes as the proxy passed on", COUNTED_MAX, async || {
        let now = counted().await;
        let (nodes, proxy) = (now.0 - before.0 - looked_up, now.1 - before.1);
        if nodes == proxy { Ok(()) } else { Err(format!("{nodes} at nodes, {proxy} passed on")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_allows_no_request_smuggling() {
    let cluster = with_collections().await;
    let base = cluster.node(0).client.base();
    let wrong = wrong(&cluster, "node", base, &cluster.ca, |case| case.node).await;
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
