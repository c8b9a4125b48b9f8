//! Tests that clients that disconnect leave no partial writes, descriptors or threads behind.

use std::time::{Duration, Instant};

use tests::clock::ProbeClock;
use tests::deadline::until;
use tests::raw::{Raw, request};
use tests::workload::{Size, Workload};
use tests::write_log::Token;
use tests::{Cluster, Command, Node, WriteLog, process};

const CLEAN_MAX: Duration = Duration::from_secs(20);
const PROGRESS_MAX: Duration = Duration::from_secs(60);
const ABORTS: u32 = 1500;

struct Footprint {
    descriptors: usize,
    threads: usize,
}

fn footprint(node: &Node) -> Footprint {
    let pid = node.pid().unwrap();
    Footprint {
        descriptors: process::descriptors(pid).unwrap(),
        threads: process::threads(pid).unwrap(),
    }
}

/// Clients give up at any moment of their request, under load.
#[tokio::test(flavor = "multi_thread")]
async fn disconnected_clients_leave_no_stuck_request_or_partial_write() {
    let cluster = Cluster::start().await;
    let before: Vec<_> = cluster.nodes.iter().map(footprint).collect();
    let size = Size { writers: 8, put_writers: 0, readers: 2, keys: 50 };
    let load = Workload::start(cluster.clients(), "polite", size);
    let abandoned = WriteLog::new("abandoned");
    for number in 0..ABORTS {
        let node = &cluster.nodes[number as usize % cluster.nodes.len()];
        let client = if number % 3 == 0 { &node.client_http1 } else { &node.client };
        let (key, token) = (format!("k{}", number % 40), Token { writer: number, number });
        abandoned.attempt(&key, token);
        let append = Command::append("abandoned", &key, &token.text());
        let timeout = Duration::from_micros(u64::from(number) * 37 % 12_000);
        let _given_up = tokio::time::timeout(timeout, client.send(&append)).await;
    }
    for number in 0..200_u32 {
        let node = &cluster.nodes[number as usize % cluster.nodes.len()];
        let mut raw = Raw::connect(node.client.base(), &cluster.ca).await.unwrap();
        let (key, token) = (format!("k{}", number % 40), Token { writer: ABORTS + number, number });
        abandoned.attempt(&key, token);
        let append = Command::append("abandoned", &key, &token.text());
        raw.send(&request(append.body.to_string().as_bytes())).await.unwrap();
    }
    load.wait_acknowledged(200, PROGRESS_MAX).await;
    let write_log = load.finish().await;
    write_log.verify(&cluster.clients()).await;
    let checked = abandoned.verify(&cluster.clients()).await;
    assert_eq!(checked.acknowledged, 0);
    for (node, before) in cluster.nodes.iter().zip(before) {
        is_clean(node, &before).await;
    }

    let clock = ProbeClock::start(&cluster).await;
    until("a fast write", CLEAN_MAX, async || {
        let sent = Instant::now();
        cluster.node(0).client.ok(&Command::put("polite", "last")).await;
        let took = clock.since(sent);
        if took < Duration::from_secs(1) { Ok(()) } else { Err(format!("{took:?}")) }
    })
    .await;
}

async fn is_clean(node: &Node, before: &Footprint) {
    // The test's idle connections stay open, and a snapshot transfer may be in progress.
    const SPARE: usize = 24;
    until(&format!("{} letting go of everything", node.name), CLEAN_MAX, async || {
        let now = footprint(node);
        if now.descriptors > before.descriptors + SPARE {
            return Err(format!("{} descriptors, {} before", now.descriptors, before.descriptors));
        }
        if now.threads > before.threads + SPARE {
            return Err(format!("{} threads, {} before", now.threads, before.threads));
        }
        Ok(())
    })
    .await;
}
