//! Writes at a fixed rate, and checks that every watcher receives each write to its key once.

use std::sync::Arc;
use std::time::Duration;

use api::wire::kv;
use bytes::Buf;
use clap::{Args, value_parser};
use load::Latencies;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::{COLLECTION, Report, key, value};
use crate::call::Responses;
use crate::pool::{Pool, join};
use crate::three_nodes::{NODES, ThreeNodes, verify};

/// A node allows 256 streams on a connection.
const WATCHERS_PER_CONNECTION: u32 = 200;

/// The number of watches that are opened concurrently.
const OPENERS: u32 = 256;

/// An event counts as lost if it has not arrived this long after the last write was due.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The arguments of `bench scale watchers`.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Watchers {
    /// Watchers at the full size. Each watches one key.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(10..))]
    watchers: u32,
    /// Keys that the watchers are spread over.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Writes per second to each key, and so events per second for each watcher.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// Seconds of writes.
    #[arg(long, default_value_t = 15, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// Watch a short range that starts at the key, and is not a prefix.
    #[arg(long)]
    ranges: bool,
}

impl Watchers {
    pub(super) async fn run(self, rdb: &ThreeNodes, divisor: u32) -> Result<Report, String> {
        let watchers = self.watchers / divisor;
        let each = watchers.div_ceil(WATCHERS_PER_CONNECTION * u32::from(NODES));
        let pool = Pool::to(&rdb.servers, each);
        let (watches, opening) = rdb.measure(self.open(&pool, watchers)).await?;
        eprintln!("bench: {watchers} watches are open; writing for {} s", self.seconds);
        let (latencies, cost) = rdb.measure(self.deliver(&rdb.pool, watches)).await?;
        verify("events", latencies.count(), u64::from(watchers) * u64::from(self.writes()))?;
        let millis =
            |percent| latencies.percentile(percent).unwrap_or_default().as_secs_f64() * 1e3;
        let mut report = Report::default();
        report.add("watchers", watchers);
        report.add("events delivered", latencies.count() as f64);
        report.add("events per second", latencies.count() as f64 / cost.wall.as_secs_f64());
        report.add("p50 from write to delivery, ms", millis(50.0));
        report.add("p99 from write to delivery, ms", millis(99.0));
        report.add_cost("opening", &opening);
        report.add_cost("delivery", &cost);
        Ok(report)
    }

    /// The number of writes to each key.
    fn writes(self) -> u32 {
        self.rate.saturating_mul(self.seconds)
    }

    fn watched(self, row: u32) -> kv::keys::Kind {
        let end = [&key(row)[..], b"~"].concat().into();
        match self.ranges {
            true => kv::keys::Kind::Span(kv::keys::Span { start: key(row), end }),
            false => kv::keys::Kind::Key(key(row)),
        }
    }

    /// Opens the watches, and waits for the first message of each.
    async fn open(self, pool: &Pool, watchers: u32) -> Result<Vec<Responses>, String> {
        let mut watches = Vec::new();
        for first in (0..watchers).step_by(OPENERS as usize) {
            let mut tasks = JoinSet::new();
            for watcher in first..watchers.min(first + OPENERS) {
                let pool = pool.clone();
                let kind = Some(self.watched(watcher % self.keys));
                let (collection, keys) = (COLLECTION.to_owned(), Some(kv::Keys { kind }));
                let request = kv::WatchRequest { collection, keys, ..Default::default() };
                tasks.spawn(async move {
                    let connection = pool.get(watcher);
                    let mut watch = connection.open("/rdb.v1.Watch/Watch", &request, true).await?;
                    watch.next::<kv::WatchResponse>().await.map(|_| watch)
                });
            }
            watches.extend(join(tasks).await?);
        }
        Ok(watches)
    }

    /// Makes the writes, and returns the latency of every event.
    async fn deliver(self, pool: &Pool, watches: Vec<Responses>) -> Result<Latencies, String> {
        // All watchers share one histogram, because thousands would not fit into the CPU cache.
        let latencies = Arc::new(Mutex::new(Latencies::default()));
        let (start, mut tasks) = (Instant::now(), JoinSet::new());
        for watch in watches {
            tasks.spawn(self.receive(watch, start, Arc::clone(&latencies)));
        }
        for row in 0..self.keys {
            tasks.spawn(self.write(pool.clone(), row, start));
        }
        let ended =
            timeout(Duration::from_secs(self.seconds.into()) + DELAY_MAX, join(tasks)).await;
        let latencies = latencies.lock().clone();
        ended.map_err(|_| format!("only {} events arrived in time", latencies.count()))??;
        Ok(latencies)
    }

    /// Writes one key. Each value holds its sequence number and the time at which it was sent.
    async fn write(self, pool: Pool, row: u32, start: Instant) -> Result<(), String> {
        let interval = Duration::from_secs(1) / self.rate;
        for number in 0..self.writes() {
            sleep_until(start + interval * number + interval * (row + 1) / self.keys).await;
            let sent = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
            let (collection, value) = (COLLECTION.to_owned(), value(&[number.into(), sent]));
            let put = kv::PutRequest { collection, key: key(row), value, ..Default::default() };
            pool.call::<kv::WriteResponse>(row, "/rdb.v1.Kv/Put", &put).await?;
        }
        Ok(())
    }

    async fn receive(
        self,
        mut watch: Responses,
        start: Instant,
        latencies: Arc<Mutex<Latencies>>,
    ) -> Result<(), String> {
        let mut received = 0;
        while received < u64::from(self.writes()) {
            for event in watch.next::<kv::WatchResponse>().await?.events {
                let mut value = event.row.unwrap_or_default().value;
                verify("the number of an event", value.try_get_u64().ok(), Some(received))?;
                let sent = value.try_get_u64().map_err(|error| error.to_string())?;
                latencies.lock().record((start + Duration::from_micros(sent)).elapsed());
                received += 1;
            }
        }
        Ok(())
    }
}
