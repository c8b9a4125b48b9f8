//! Takes and releases a few locks over and over, and then holds many locks and lists them.
//!
//! Each contender has a key of its own, so every release leaves a deleted key in the history.

use api::wire::kv;
use clap::{Args, value_parser};
use serde_json::Value;

use super::phase;
use super::{COLLECTION, Report, key};
use crate::pool::Pool;
use crate::three_nodes::{ThreeNodes, verify};

/// Each client reuses one lock. It calls the nodes in turn, so that all clients finish together.
const CLIENTS: u32 = 16;

/// No lease ends during a run.
const TTL_MS: u64 = 3_600_000;

/// The arguments of `bench scale locks`.
#[derive(Debug, Args)]
pub(crate) struct Locks {
    /// Releases at the full size, and also the locks that are listed.
    #[arg(long, default_value_t = 30_000, value_parser = value_parser!(u32).range(100..))]
    locks: u32,
}

impl Locks {
    pub(super) async fn run(&self, rdb: &ThreeNodes, divisor: u32) -> Result<Report, String> {
        let (locks, pool) = (self.locks / divisor, &rdb.pool);
        let reuse = pool.for_each(locks, CLIENTS, lock_and_release);
        let reusing = phase::measure(rdb, reuse).await?;
        eprintln!("bench: taking {locks} locks");
        let hold = |pool, turn| async move { lock(&pool, turn, turn).await.map(drop) };
        pool.for_each(locks, 256, hold).await?;
        let listed = async { verify("locks", list(rdb).await?, locks as usize) };
        let listing = phase::measure(rdb, listed).await?;
        let mut report = Report::default();
        report.add("locks", locks);
        report.add_cost("lock and release", &reusing);
        report.add_cost("listing", &listing);
        Ok(report)
    }
}

/// Takes a free lock with a new lease, and returns that lease.
async fn lock(pool: &Pool, turn: u32, number: u32) -> Result<u64, String> {
    let (collection, name, ttl_ms) = (COLLECTION.to_owned(), key(number), Some(TTL_MS));
    let request = kv::LockRequest { collection, name, ttl_ms, ..Default::default() };
    let taken: kv::LockResponse = pool.call(turn, "/rdb.v1.Lock/Lock", &request).await?;
    verify("a free lock is granted", taken.token.is_some(), true).map(|()| taken.lease)
}

async fn lock_and_release(pool: Pool, turn: u32) -> Result<(), String> {
    let lease = lock(&pool, turn, turn % CLIENTS).await?;
    let request = kv::LeaseRequest { collection: COLLECTION.to_owned(), lease };
    pool.call::<kv::Ack>(turn, "/rdb.v1.Lease/Revoke", &request).await?;
    Ok(())
}

/// Lists all locks in pages of the default size, and returns their number.
async fn list(rdb: &ThreeNodes) -> Result<usize, String> {
    let client = &rdb.cluster.nodes.first().ok_or("there is no node")?.client;
    let (mut path, mut listed) = (format!("/v1/locks/{COLLECTION}"), 0);
    loop {
        let page = client.page(&path).await.map_err(|why| format!("{path}: {why:?}"))?.json();
        let locks = page.get("locks").and_then(Value::as_array).ok_or_else(|| page.to_string())?;
        listed += locks.len();
        let Some(cursor) = page.get("cursor").and_then(Value::as_str) else { return Ok(listed) };
        path = format!("/v1/locks/{COLLECTION}?cursor={cursor}");
    }
}
