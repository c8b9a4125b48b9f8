//! Lists a large store as Kubernetes does, and then reads much of it in one response.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::wire::etcd;
use bytes::Bytes;
use clap::{Args, value_parser};
use load::Watch;
use prost::Message;

use super::client::{Clients, Kind, RANGE, fill, first_put, paced};
use crate::pool::Pool;
use crate::table::{self, mib};
use crate::three_nodes::{ThreeNodes, verify, verify_calls};

/// The range of all keys that the load generator writes.
const PREFIX: (&str, &str) = ("key-", "key.");

/// The writers stop when the lists end, or after this long.
const WRITING_MAX: Duration = Duration::from_secs(3_600);

/// The arguments of `bench etcd lists`.
#[derive(Debug, Args)]
pub(crate) struct Lists {
    /// Objects in the store.
    #[arg(long, default_value_t = 150_000, value_parser = value_parser!(u32).range(1..))]
    objects: u32,
    /// Bytes of each object.
    #[arg(long, default_value_t = 2_048, value_parser = value_parser!(u32).range(8..))]
    value_bytes: u32,
    /// Objects in each page.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u32).range(1..))]
    page: u32,
    /// Number of lists. They go to the nodes in turn.
    #[arg(long, default_value_t = 3)]
    lists: u32,
    /// Overwrites per second during the lists.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// Bytes of values in the large response, if the store has that many.
    #[arg(long, default_value_t = 200_000_000)]
    response_bytes: u32,
}

impl Lists {
    pub(super) async fn run(&self) -> Result<(), String> {
        let (rdb, start) = (ThreeNodes::start().await?, Instant::now());
        eprintln!("bench: loading {} objects", self.objects);
        fill(&rdb.pool, self.objects, self.value_bytes).await?;
        eprintln!("bench: loaded in {:.1?}", start.elapsed());
        let (writers, watch) = (Clients::new(&rdb.pool, Kind::Put, 0), Arc::new(Watch::default()));
        let plan = paced(self.objects, self.value_bytes, self.rate, WRITING_MAX);
        let lists = async {
            let listed = self.time_lists(&rdb, &watch).await;
            watch.stop();
            listed
        };
        let (written, ()) = tokio::try_join!(load::run(&writers, &plan, &watch), lists)?;
        verify_calls(&written)?;
        self.time_large_response(&rdb).await
    }

    async fn time_lists(&self, rdb: &ThreeNodes, writes: &Watch) -> Result<(), String> {
        table::print_head(&["list", "objects", "seconds", "slowest page, ms", "writes meanwhile"]);
        // The lists have their own connections, so that the writes do not queue behind pages.
        let pool = Pool::to(&rdb.servers, 1);
        for turn in 0..self.lists {
            let (start, before) = (Instant::now(), writes.done());
            let slowest = self.list(&pool, turn).await?.as_secs_f64() * 1e3;
            let (seconds, written) = (start.elapsed().as_secs_f64(), writes.done() - before);
            let row = [self.objects.into(), seconds, slowest, written as f64];
            table::print_row(&(turn + 1).to_string(), &row);
        }
        Ok(())
    }

    /// Lists all objects at the revision of the first page. Returns the time of the slowest page.
    async fn list(&self, pool: &Pool, turn: u32) -> Result<Duration, String> {
        let (mut request, mut listed, mut slowest) = (first_page(self.page), 0, Duration::ZERO);
        while listed < self.objects {
            let start = Instant::now();
            let page: etcd::RangeResponse = pool.call(turn, RANGE, &request).await?;
            slowest = slowest.max(start.elapsed());
            if request.revision == 0 {
                request.revision = page.header.unwrap_or_default().revision;
            }
            listed += self.check(&page, listed, self.page, request.revision)?;
            let last = page.kvs.last().ok_or("a page is empty")?;
            request.key = [&last.key[..], b"\0"].concat().into();
        }
        Ok(slowest)
    }

    async fn time_large_response(&self, rdb: &ThreeNodes) -> Result<(), String> {
        let limit = self.response_bytes.div_ceil(self.value_bytes).max(1);
        let request = first_page(limit);
        let call = rdb.pool.call::<etcd::RangeResponse>(0, RANGE, &request);
        let (response, cost) = rdb.measure(call).await?;
        let objects = self.check(&response, 0, limit, i64::MAX)?;
        let memory = cost.memory.first().ok_or("there is no node")?;
        table::print_head(&["one response", "value"]);
        for (name, value) in [
            ("objects", objects.into()),
            ("size, MB", response.encoded_len() as f64 / 1e6),
            ("seconds", cost.wall.as_secs_f64()),
            ("memory of the serving node before, MiB", mib(memory.before)),
            ("its peak growth, MiB", mib(memory.peak - memory.before)),
        ] {
            table::print_row(name, &[value]);
        }
        Ok(())
    }

    /// Checks a page that starts at the object `first`, and returns its length.
    fn check(
        &self,
        page: &etcd::RangeResponse,
        first: u32,
        limit: u32,
        revision: i64,
    ) -> Result<u32, String> {
        let left = self.objects - first;
        verify("count and more", (page.count, page.more), (left.into(), left > limit))?;
        verify("objects in a page", page.kvs.len(), left.min(limit) as usize)?;
        for (row, object) in (first..).zip(&page.kvs) {
            // A value starts with the number of its row.
            let put = first_put(row, 8);
            verify("a key", &object.key, &Bytes::from(put.key()))?;
            verify("a value's start", object.value.get(..8), Some(put.value().as_bytes()))?;
            verify("a value's length", object.value.len(), self.value_bytes as usize)?;
            if object.mod_revision > revision {
                return Err(format!("{} is newer than the list's revision", put.key()));
            }
        }
        Ok(left.min(limit))
    }
}

fn first_page(limit: u32) -> etcd::RangeRequest {
    let (key, range_end) = (PREFIX.0.into(), PREFIX.1.into());
    etcd::RangeRequest { key, range_end, limit: limit.into(), ..Default::default() }
}
