//! Compares the latency of rdb and etcd when their members are a given round trip apart.
//!
//! Each round trip gets new clusters of five, with a delaying relay in front of every peer port.
//! Clients reach the members without delay. rdb has one data group, so that one node is the leader.

use std::time::Duration;

use clap::{Args, value_parser};
use load::{Action, Pace, Plan};
use tests::{Cluster, ports};

use crate::cell::{Cell, Way, once};
use crate::etcd::{self, PlainEtcd};
use crate::fill::fill;
use crate::grpc::{Members, Nodes};
use crate::launcher::Launcher;
use crate::relay::Relays;
use crate::row::{Stats, share};
use crate::{settings, table};

const NODES: u16 = 5;
const KEYS: u32 = 100;
const VALUE_BYTES: usize = 100;
const WARMUP: Duration = Duration::from_millis(200);

/// Enough clients for the calls of this long, so that a call does not wait for a free one.
const CLIENTS_FOR_SECONDS: u32 = 2;

const COLUMNS: [&str; 8] = [
    "request",
    "round trip, ms",
    "rdb p50, ms",
    "etcd p50, ms",
    "p50, rdb / etcd",
    "rdb p99, ms",
    "etcd p99, ms",
    "p99, rdb / etcd",
];

/// The arguments of `bench latency`.
#[derive(Debug, Args)]
pub(crate) struct Latency {
    /// Round trips between members, in milliseconds.
    #[arg(long, value_delimiter = ',', default_value = "2,10,30")]
    #[arg(value_parser = value_parser!(u32).range(..=150))]
    round_trips: Vec<u32>,
    /// Requests per second, sent at random times regardless of outstanding responses.
    #[arg(long, default_value_t = 400, value_parser = value_parser!(u32).range(1..=10_000))]
    rate: u32,
    /// Seconds for each cell and system.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

/// The member that receives the requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
}

impl Latency {
    pub(crate) async fn run(&self) -> Result<(), String> {
        eprintln!("bench: five nodes each of rdb and etcd {}", etcd::version()?);
        table::print_head(&COLUMNS);
        let mut errors = 0;
        for &round_trip_ms in &self.round_trips {
            errors += self.compare(round_trip_ms).await?;
        }
        if errors == 0 { Ok(()) } else { Err(format!("{errors} calls failed")) }
    }

    /// Measures both systems in turn, and prints the rows. Returns the number of failed calls.
    async fn compare(&self, round_trip_ms: u32) -> Result<u64, String> {
        let round_trip = Duration::from_millis(round_trip_ms.into());
        let listening = ports::free(2 * NODES)?;
        let _relays = Relays::start(listening + NODES, listening, NODES, round_trip)?;
        let launcher = Launcher::relayed(listening, listening + NODES, NODES)?;
        let options = settings::defaults().nodes(NODES.into()).groups(1);
        let rdb = Cluster::start_with(options.program(&launcher.path())).await;
        let etcd = PlainEtcd::start(Some(round_trip)).await?;
        fill(&Nodes::of(&rdb)?, 0..KEYS, VALUE_BYTES, KEYS).await?;
        fill(&Members::at(&etcd.ports()), 0..KEYS, VALUE_BYTES, KEYS).await?;
        let mut errors = 0;
        for action in [Action::Put, Action::Get] {
            for (role, name) in [(Role::Leader, "leader"), (Role::Follower, "follower")] {
                let plan = self.plan(action);
                let (ours, theirs) = (
                    measure_rdb(&rdb, role, &plan).await?,
                    measure_etcd(&etcd, role, &plan).await?,
                );
                let mut row = vec![round_trip_ms.into()];
                for (ours, theirs) in [(ours.p50_us, theirs.p50_us), (ours.p99_us, theirs.p99_us)] {
                    row.extend([ours / 1e3, theirs / 1e3, share(ours, theirs)]);
                }
                table::print_row(&format!("{} at {name}", action.name()), &row);
                errors += ours.errors + theirs.errors;
            }
        }
        Ok(errors)
    }

    fn plan(&self, action: Action) -> Plan {
        let cell = Cell { way: Way::Grpc, action, clients: self.rate * CLIENTS_FOR_SECONDS };
        let plan = cell.plan(KEYS, VALUE_BYTES, Duration::from_secs(self.seconds));
        Plan { pace: Pace::Poisson { rate: self.rate.into() }, warmup: WARMUP, ..plan }
    }
}

async fn measure_rdb(cluster: &Cluster, role: Role, plan: &Plan) -> Result<Stats, String> {
    let leader = cluster.leader(1).await;
    let node = if role == Role::Leader { leader } else { cluster.beside(leader) };
    let target = Nodes::at(&[node.client.base().to_owned()], &cluster.ca, None)?;
    let stats = once(&target, plan).await?;
    if cluster.leader(1).await.index != leader.index {
        eprintln!("bench: rdb's leader changed while the next row was measured");
    }
    Ok(stats)
}

async fn measure_etcd(etcd: &PlainEtcd, role: Role, plan: &Plan) -> Result<Stats, String> {
    let leader = etcd.leader().await?;
    let port = etcd.ports().into_iter().find(|port| (*port == leader) == (role == Role::Leader));
    let stats = once(&Members::at(&[port.ok_or("etcd has no follower")?]), plan).await?;
    if etcd.leader().await? != leader {
        eprintln!("bench: etcd's leader changed while the next row was measured");
    }
    Ok(stats)
}
