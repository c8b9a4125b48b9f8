//! Heal: how soon is a wiped node a voter again, and what do clients get meanwhile?
//!
//! Clients ask the other nodes over gRPC, puts and gets in equal parts. The wiped node first
//! waits for its name to be given again, and then copies. The two phases are counted apart:
//! the first has one node less at work, and would flatter the second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::cluster::Role;
use clap::Args;
use load::{Action, Mix, Pace, Plan, Ran, Spread, Watch, Workload};
use tests::{Cluster, NODES, Node, Options};
use tokio::time::{sleep, timeout};

use crate::doors::FILLERS;
use crate::fill::fill;
use crate::grpc::{Nodes, Streams};
use crate::row::share;

/// After so long a phase counts as stuck.
const PHASE_MAX: Duration = Duration::from_secs(1800);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How much is copied, under what load.
#[derive(Debug, Args)]
pub(crate) struct Heal {
    /// Rows that are there before the node is wiped.
    #[arg(long, visible_alias = "rows", default_value_t = 1_000_000)]
    keys: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Data groups.
    #[arg(long, default_value_t = 2)]
    groups: u32,
    /// Clients, each with one call at a time.
    #[arg(long, default_value_t = 64)]
    clients: u32,
    /// Seconds that are measured before the wipe, after as many to warm up.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

impl Heal {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let Self { keys, value_bytes, groups, clients, seconds } = *self;
        let options = Options::default().groups(groups).replicas(NODES).alone();
        let cluster = Cluster::start_with(options).await;
        let bases: Vec<_> = cluster.clients().iter().map(|it| it.base().to_owned()).collect();
        fill(&Streams::at(&bases, &cluster.ca)?, 0..keys, value_bytes, FILLERS).await?;
        let wiped = cluster.holder(&cluster.groups()).await;
        let others: Vec<_> = bases.into_iter().filter(|it| it != wiped.client.base()).collect();
        let others = Nodes::at(&others, &cluster.ca)?;
        eprintln!("bench: {keys} rows of {value_bytes} bytes; {} will be wiped", wiped.name);

        let mix = Mix { main: Action::Put, other: Action::Get, other_percent: 50 };
        let workload = Workload { mix, keys, spread: Spread::Uniform, collections: 1, value_bytes };
        let time = Duration::from_secs(seconds);
        let plan = Plan { workload, clients, pace: Pace::at_once(), warmup: time, time };
        let before = load::run(&others, &plan, &Arc::default()).await?;

        let plan = Plan { warmup: Duration::ZERO, time: PHASE_MAX, ..plan };
        wiped.kill();
        wiped.wipe();
        wiped.start();
        let start = Instant::now();
        let has_id = async || wiped.status().await.is_ok_and(|status| status.node_id != 0);
        let waiting = ask_until(&others, &plan, has_id).await?;
        println!("it has its id after {:.1?}", start.elapsed());
        let copying = ask_until(&others, &plan, async || votes_everywhere(wiped).await).await?;
        println!("it is a voter of every group after {:.1?}", start.elapsed());
        report(&before, &waiting, &copying)
    }
}

async fn votes_everywhere(node: &Node) -> bool {
    let Ok(overview) = node.client.overview().await else { return false };
    overview.node(&node.name).is_some_and(|new| {
        let votes = new.replicas.iter().filter(|replica| replica.role == Role::Voter);
        new.node_id != node.node_id && votes.count() == overview.groups.len()
    })
}

/// Keeps the load up until the phase `is_over`.
async fn ask_until(
    nodes: &Nodes,
    plan: &Plan,
    is_over: impl AsyncFn() -> bool,
) -> Result<Ran<String>, String> {
    let watch = Arc::new(Watch::default());
    let over = timeout(PHASE_MAX, async {
        while !is_over().await {
            sleep(LOOK_EVERY).await;
        }
        watch.stop();
    });
    let (ran, over) = tokio::join!(load::run(nodes, plan, &watch), over);
    over.map_err(|_late| format!("the wiped node has not healed within {PHASE_MAX:?}"))?;
    ran
}

/// Prints the phases, with their ratios to the first. A run in which calls failed has failed.
fn report(
    before: &Ran<String>,
    waiting: &Ran<String>,
    copying: &Ran<String>,
) -> Result<(), String> {
    let phases = [("before", before), ("waiting", waiting), ("copying", copying)];
    println!("PHASE    OP     PER S  RATIO  P99 MS  P99 R");
    for (phase, ran) in phases {
        for action in [Action::Put, Action::Get] {
            let [(rate, p99), first] = [ran, before].map(|ran| figures(ran, action));
            let (op, ratio, p99_ratio) = (action.name(), share(rate, first.0), share(p99, first.1));
            println!("{phase:<8} {op:<4} {rate:>7.0} {ratio:>6.2} {p99:>7.1} {p99_ratio:>6.2}");
        }
    }
    match phases.iter().find(|(_, ran)| ran.tally.failed() > 0) {
        Some((phase, ran)) => Err(format!("calls failed ({phase}): {:?}", ran.tally.failures)),
        None => Ok(()),
    }
}

/// Calls per second, and their 99th percentile in milliseconds.
#[expect(clippy::cast_precision_loss, reason = "calls of minutes are far from 2^52")]
fn figures(ran: &Ran<String>, action: Action) -> (f64, f64) {
    let Some(calls) = ran.tally.calls.get(&action) else { return (0.0, 0.0) };
    let p99 = calls.ok.percentile(99.0).unwrap_or_default();
    (share(calls.ok.count() as f64, ran.elapsed.as_secs_f64()), p99.as_secs_f64() * 1e3)
}
