//! Compares three rdb nodes with three etcd members, with the same client and TLS for both.

use std::sync::Arc;
use std::time::Duration;

use clap::{Args, value_parser};
use load::Action;

use super::client::{Clients, Kind, fill};
use crate::cell::{Cell, Way};
use crate::etcd::{self, SecureEtcd};
use crate::pool::Pool;
use crate::row::{Stats, share};
use crate::table;
use crate::three_nodes::{NODES, ThreeNodes};

const WORKLOADS: [(Kind, &str); 4] = [
    (Kind::Put, "put"),
    (Kind::Range, "linearizable range"),
    (Kind::Update, "update transaction"),
    (Kind::Watch, "put until its watch event"),
];

const COLUMNS: [&str; 9] = [
    "workload",
    "clients",
    "rdb, requests/s",
    "etcd, requests/s",
    "rdb / etcd",
    "rdb p50, ms",
    "etcd p50, ms",
    "rdb p99, ms",
    "etcd p99, ms",
];

/// The arguments of `bench etcd compare`.
#[derive(Debug, Args)]
pub(crate) struct EtcdCompare {
    /// The numbers of clients.
    #[arg(long, value_delimiter = ',', default_value = "1,64,256")]
    clients: Vec<u32>,
    /// Number of rounds. The report shows their medians.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds for each cell, system and round.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Keys to write before measuring.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    value_bytes: u32,
}

impl EtcdCompare {
    pub(super) async fn run(&self) -> Result<(), String> {
        let version = etcd::version()?;
        let (rdb, etcd) = (ThreeNodes::start().await?, SecureEtcd::start(NODES).await?);
        eprintln!("bench: three nodes each of rdb and etcd {version} are up; {} keys", self.keys);
        let pools = [&rdb.pool, &etcd.pool];
        for pool in pools {
            fill(pool, self.keys, self.value_bytes).await?;
        }
        table::print_head(&COLUMNS);
        let mut errors = 0;
        for (kind, name) in WORKLOADS {
            for &clients in &self.clients {
                let [ours, etcd] = self.measure(pools, kind, clients).await?;
                let ratio = share(ours.per_second, etcd.per_second);
                let mut row = vec![clients.into(), ours.per_second, etcd.per_second, ratio];
                row.extend([ours.p50_us, etcd.p50_us, ours.p99_us, etcd.p99_us].map(|us| us / 1e3));
                table::print_row(name, &row);
                errors += ours.errors + etcd.errors;
            }
        }
        if errors == 0 { Ok(()) } else { Err(format!("{errors} calls failed")) }
    }

    /// Measures the systems in turn. Each round moves a client's watch to the next server.
    async fn measure(
        &self,
        pools: [&Pool; 2],
        kind: Kind,
        clients: u32,
    ) -> Result<[Stats; 2], String> {
        let cell = Cell { way: Way::Grpc, action: Action::Put, clients };
        let plan =
            cell.plan(self.keys, self.value_bytes as usize, Duration::from_secs(self.seconds));
        let mut rounds = <[Vec<Stats>; 2]>::default();
        for round in 0..self.rounds {
            for ((name, pool), stats) in ["rdb", "etcd"].into_iter().zip(pools).zip(&mut rounds) {
                let ran =
                    load::run(&Clients::new(pool, kind, round), &plan, &Arc::default()).await?;
                if let Some(why) = &ran.tally.example {
                    eprintln!("bench: a call to {name} failed: {why}");
                }
                stats.push(Stats::of(&ran));
            }
        }
        Ok(rounds.map(|stats| Stats::median(&stats)))
    }
}
