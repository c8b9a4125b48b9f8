//! Renews leases three times per TTL, and checks that none expires.

use std::time::Duration;

use api::wire::kv;
use clap::{Args, value_parser};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::{COLLECTION, Report};
use crate::pool::{Pool, join};
use crate::three_nodes::{NODES, ThreeNodes, verify};

const TTL_MS: u64 = 10_000;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(TTL_MS / 3);

/// The arguments of `bench scale leases`.
#[derive(Debug, Args)]
pub(crate) struct Leases {
    /// Leases at the full size. Each has a TTL of 10 s.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(10..))]
    leases: u32,
    /// Seconds of renewals, after all leases are granted.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

impl Leases {
    pub(super) async fn run(&self, rdb: &ThreeNodes, divisor: u32) -> Result<Report, String> {
        let (leases, start, mut tasks) = (self.leases / divisor, Instant::now(), JoinSet::new());
        let end = start + RENEWAL_INTERVAL + Duration::from_secs(self.seconds);
        for turn in 0..leases {
            let grant_at = start + RENEWAL_INTERVAL * turn / leases;
            tasks.spawn(hold(rdb.pool.clone(), turn, grant_at, end));
        }
        let granting = async {
            sleep_until(start + RENEWAL_INTERVAL).await;
            Ok(())
        };
        let ((), granting) = rdb.measure(granting).await?;
        eprintln!("bench: renewing {leases} leases for {} s", self.seconds);
        let (renewals, cost) = rdb.measure(join(tasks)).await?;
        let alive = rdb.describe(COLLECTION).await?.leases;
        verify("leases at the end", alive, Some(leases.into()))?;
        let renewals = f64::from(renewals.iter().sum::<u32>());
        let mut report = Report::default();
        report.add("leases, all alive at the end", leases);
        report.add("renewals per second", renewals / cost.wall.as_secs_f64());
        report.add("cores per node", cost.cpu.div_duration_f64(cost.wall) / f64::from(NODES));
        report.add_cost("granting", &granting);
        report.add_cost("renewing", &cost);
        Ok(report)
    }
}

/// Grants a lease, and renews it until `end`. Returns the number of renewals. The renewal of an
/// expired lease fails.
async fn hold(pool: Pool, turn: u32, grant_at: Instant, end: Instant) -> Result<u32, String> {
    sleep_until(grant_at).await;
    let grant = kv::GrantLeaseRequest { collection: COLLECTION.to_owned(), ttl_ms: TTL_MS };
    let granted: kv::LeaseResponse = pool.call(turn, "/rdb.v1.Lease/Grant", &grant).await?;
    let renew = kv::LeaseRequest { collection: grant.collection, lease: granted.lease };
    let (mut due, mut renewals) = (grant_at + RENEWAL_INTERVAL, 0);
    while due < end {
        sleep_until(due).await;
        pool.call::<kv::LeaseResponse>(turn, "/rdb.v1.Lease/Renew", &renew).await?;
        (due, renewals) = (due + RENEWAL_INTERVAL, renewals + 1);
    }
    Ok(renewals)
}
