//! Measures how long a group is unavailable when its leader dies.
//!
//! `cargo run --release -p tests --bin failover` starts a cluster and 64 writers, then repeatedly
//! kills a leader and waits for the cluster to recover. Each round's writes are read back and
//! checked. Build the nodes first, in the same profile: `cargo build --release --bin rdb`.

#![allow(clippy::print_stdout, reason = "the program prints its results")]

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Parser;
use tests::disk::DiskProbe;
use tests::workload::{Size, Workload};
use tests::{Cluster, Options};

const PROGRESS_MAX: Duration = Duration::from_secs(30);
const READY_MAX: Duration = Duration::from_secs(30);

/// Every writer has its own key, so that a stalled group does not block the writers of other
/// groups.
const SIZE: Size = Size { writers: 64, soloists: 0, readers: 0, keys: 64 };
/// The number of writes to wait for before a kill, and again after it.
const ACKNOWLEDGED: usize = 500;

/// Kills leaders and measures how long no write is acknowledged.
#[derive(Debug, Parser)]
struct Args {
    /// Leaders to kill, one after the other.
    #[arg(long, default_value_t = 100)]
    kills: u32,
    /// Data groups, whose leaders die in turn.
    #[arg(long, default_value_t = 4)]
    groups: u32,
    /// Stop the leaders with SIGTERM instead of killing them.
    #[arg(long)]
    graceful: bool,
}

#[tokio::main]
async fn main() {
    let args = Args::parse();
    let cluster = Cluster::start_with(Options::default().groups(args.groups).alone()).await;
    let disk = DiskProbe::start(cluster.root());
    let mut affected = Vec::new();
    let mut others = Vec::new();
    let mut stalled = Duration::ZERO;
    for round in 1..=args.kills {
        let load = Workload::start(cluster.clients(), &format!("failover-{round}"), SIZE);
        load.wait_acknowledged(ACKNOWLEDGED, PROGRESS_MAX).await;
        let leader = cluster.leader((round - 1) % args.groups + 1).await;
        let mut led = BTreeSet::new();
        for gid in 1..=args.groups {
            if cluster.leader(gid).await.name == leader.name {
                led.insert(gid);
            }
        }
        let start = Instant::now();
        if args.graceful {
            leader.terminate();
        } else {
            leader.kill();
        }
        load.wait_acknowledged(ACKNOWLEDGED, PROGRESS_MAX).await;
        cluster.wait_settled().await;
        load.wait_acknowledged(ACKNOWLEDGED, PROGRESS_MAX).await;
        let gaps = load.ledger().longest_gaps(start);
        stalled = stalled.max(disk.stalled_since(start));
        println!("[{round}/{}] {} led {led:?}: {gaps:.3?}", args.kills, leader.name);
        for (gid, gap) in gaps {
            if led.contains(&gid) { affected.push(gap) } else { others.push(gap) }
        }
        leader.start_ready(READY_MAX).await;
        cluster.wait_caught_up(READY_MAX).await;
        let ledger = load.finish().await;
        ledger.verify(&cluster.clients()).await;
    }
    println!("the disk itself stalled for {stalled:.3?} at most");
    print_gaps("groups that lost their leader", affected);
    print_gaps("other groups", others);
}

fn print_gaps(whose: &str, mut gaps: Vec<Duration>) {
    gaps.sort_unstable();
    let at = |part: usize| gaps.get((gaps.len() * part / 100).min(gaps.len().saturating_sub(1)));
    let [p50, p99, max] = [50, 99, 100].map(|part| at(part).copied().unwrap_or_default());
    println!("{whose}: {} gaps, p50 {p50:.3?}, p99 {p99:.3?}, max {max:.3?}", gaps.len());
}
