//! Overwrites a fixed set of rows, and then reads the resulting history in both ways.

use std::time::Duration;

use api::wire::kv;
use clap::{Args, value_parser};
use tokio::time::timeout;

use super::phase;
use super::{COLLECTION, Report, VALUE_BYTES, key, value_of};
use crate::pool::Pool;
use crate::three_nodes::{ThreeNodes, verify};

const WRITERS: u32 = 256;

/// An event counts as lost if the replay has not reached it after this long.
const REPLAY_MAX: Duration = Duration::from_secs(120);

/// The arguments of `bench scale history`.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Overwrites at the full size. Each is a revision.
    #[arg(long, default_value_t = 300_000, value_parser = value_parser!(u32).range(10..))]
    writes: u32,
    /// Rows, at both sizes.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// The length of a value.
    #[arg(long, default_value_t = VALUE_BYTES)]
    value_bytes: usize,
}

impl History {
    pub(super) async fn run(&self, rdb: &ThreeNodes, divisor: u32) -> Result<Report, String> {
        let (writes, pool) = (self.writes / divisor, &rdb.pool);
        self.write(pool, self.keys, 0).await?;
        let oldest = rdb.describe(COLLECTION).await?.revision.unwrap_or(0);
        let compact = kv::CompactRequest { collection: COLLECTION.to_owned(), revision: oldest };
        pool.call::<kv::Ack>(0, "/rdb.v1.Collections/Compact", &compact).await?;
        eprintln!("bench: making {writes} writes");
        let write = async {
            self.write(pool, writes, 1).await?;
            phase::catch_up(rdb).await
        };
        let writing = phase::measure(rdb, write).await?;
        let (found, newest) = (rdb.describe(COLLECTION).await?, oldest + u64::from(writes));
        verify("revisions", (found.oldest_revision, found.revision), (Some(oldest), Some(newest)))?;
        eprintln!("bench: replaying and listing");
        let replay = replay(pool, oldest, newest);
        let replay = timeout(REPLAY_MAX, phase::measure(rdb, replay)).await;
        let replaying = replay.map_err(|_| "the watch did not deliver all events")??;
        let ((), listing) = rdb.measure(self.list(pool, oldest)).await?;
        let mut report = Report::default();
        report.add("revisions", writes);
        report.add("history, MiB", crate::table::mib(found.history_bytes));
        report.add_cost("writes", &writing);
        report.add_cost("replay", &replaying);
        report.add_cost("oldest list", &listing);
        Ok(report)
    }

    /// Makes `writes` puts to the rows in turn.
    async fn write(&self, pool: &Pool, writes: u32, generation: u64) -> Result<(), String> {
        let (keys, value_bytes) = (self.keys, self.value_bytes);
        let put = move |pool: Pool, number: u32| async move {
            let key = key(number % keys);
            let value = value_of(value_bytes, &[generation, number.into()]);
            let collection = COLLECTION.to_owned();
            let put = kv::PutRequest { collection, key, value, ..Default::default() };
            pool.call::<kv::WriteResponse>(number % WRITERS, "/rdb.v1.Kv/Put", &put).await?;
            Ok(())
        };
        pool.for_each(writes, WRITERS, put).await
    }

    /// Lists all rows at `revision`, and checks that each has its first value.
    async fn list(&self, pool: &Pool, revision: u64) -> Result<(), String> {
        let (collection, revision) = (COLLECTION.to_owned(), Some(revision));
        let mut request = kv::RangeRequest { collection, revision, ..Default::default() };
        let mut listed = 0;
        loop {
            let page: kv::RangeResponse = pool.call(0, "/rdb.v1.Kv/Range", &request).await?;
            for row in page.rows {
                let first = value_of(self.value_bytes, &[0, listed.into()]);
                verify("a row", (row.key, row.value), (key(listed), first))?;
                listed += 1;
            }
            if page.cursor.is_empty() {
                return verify("listed rows", listed, self.keys);
            }
            request.cursor = page.cursor;
        }
    }
}

/// Watches from `revision` to `newest`, and checks that each revision arrives once, in order.
async fn replay(pool: &Pool, mut revision: u64, newest: u64) -> Result<(), String> {
    let (collection, cursor) = (COLLECTION.to_owned(), revision.to_string());
    let request = kv::WatchRequest { collection, cursor, ..Default::default() };
    let mut watch = pool.get(0).open("/rdb.v1.Watch/Watch", &request, true).await?;
    while revision < newest {
        let events = watch.next::<kv::WatchResponse>().await?.events;
        for event in events {
            revision += 1;
            verify("the revision of an event", event.row.map(|row| row.version), Some(revision))?;
        }
    }
    Ok(())
}
