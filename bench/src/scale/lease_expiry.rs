//! Gives many leases the same deadline, as when their holders are cut off, and times their removal.

use std::time::Duration;

use api::limits::LEASE_TTL_MS;
use api::wire::kv;
use clap::{Args, value_parser};
use tokio::time::{Instant, sleep_until};

use super::expiry::wait_until_empty;
use super::{COLLECTION, Report};
use crate::pool::Pool;
use crate::three_nodes::{ThreeNodes, verify};

const CLIENTS: u32 = 256;

/// The arguments of `bench scale lease-expiry`.
#[derive(Debug, Args)]
pub(crate) struct LeaseExpiry {
    /// Leases at the full size.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(10..))]
    leases: u32,
    /// Seconds until the deadline. All leases must be granted in that time.
    #[arg(long, default_value_t = 15)]
    seconds: u64,
}

impl LeaseExpiry {
    pub(super) async fn run(&self, rdb: &ThreeNodes, divisor: u32) -> Result<Report, String> {
        let leases = self.leases / divisor;
        let deadline = Instant::now() + Duration::from_secs(self.seconds);
        let grant = move |pool: Pool, turn| async move {
            let left = deadline.saturating_duration_since(Instant::now());
            let ttl_ms = left.as_millis().try_into().ok().filter(|it| LEASE_TTL_MS.contains(it));
            let ttl_ms = ttl_ms.ok_or("granting took too long; raise --seconds")?;
            let request = kv::GrantLeaseRequest { collection: COLLECTION.to_owned(), ttl_ms };
            pool.call::<kv::LeaseResponse>(turn, "/rdb.v1.Lease/Grant", &request).await.map(drop)
        };
        let ((), granting) = rdb.measure(rdb.pool.for_each(leases, CLIENTS, grant)).await?;
        verify("granted leases", rdb.describe(COLLECTION).await?.leases, Some(leases.into()))?;
        sleep_until(deadline).await;
        let ((), expiring) = rdb.measure(wait_until_empty(rdb)).await?;
        let mut report = Report::default();
        report.add("leases", leases);
        report.add_cost("granting", &granting);
        report.add_cost("expiry", &expiring);
        Ok(report)
    }
}
