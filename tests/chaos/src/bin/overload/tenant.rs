//! The second role, which must lose no lease, lock or event.
//!
//! At each endpoint, one client holds an etcd lease and a native lock, writes and reads a key, and
//! watches that key. It retries failed requests, and a lease is lost only if the cluster ends it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use api::wire::etcd::kv_client::KvClient;
use api::wire::etcd::lease_client::LeaseClient;
use api::wire::etcd::watch_client::WatchClient;
use api::wire::etcd::{LeaseGrantRequest, LeaseKeepAliveRequest, RangeRequest, WatchCreateRequest};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, stream};
use hyper::Method;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::connection::{Access, BACKOFF, Connection, Outcome, watch_request};

const TTL_SECONDS: i64 = 10;
/// Client libraries renew after a third of the TTL.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(3_333);
/// As in etcd's Go client, a renewal does not wait for the response to the previous one.
const RENEWALS_MAX: usize = 3;
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a request is retried, and how long the last event may take once the loads have ended.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// What the role's clients observed.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) violations: Vec<String>,
    /// The time of each request, including its retries.
    latencies: Vec<Duration>,
    /// The number of failed attempts, by their error.
    errors: BTreeMap<String, u64>,
}

struct Tenant<'a> {
    connection: Connection,
    /// The name of its key and of its lock.
    name: String,
    stop: &'a CancellationToken,
    /// Held for one update only.
    report: &'a Mutex<Report>,
}

/// Runs a client at each endpoint until `stop`.
pub(crate) async fn run(access: Access, stop: CancellationToken) -> Report {
    let report = Mutex::default();
    let client = |n| {
        let name = format!("client{n}");
        Tenant { connection: access.connect(n), name, stop: &stop, report: &report }.run()
    };
    join_all((0..access.urls.len()).map(client)).await;
    let mut report = report.into_inner();
    report.latencies.sort();
    for (error, count) in &report.errors {
        println!("{count:8} retried by the tenant: {error}");
    }
    report
}

impl Tenant<'_> {
    async fn run(self) {
        tokio::join!(
            self.check("lease", self.hold_lease()),
            self.check("lock", self.hold_lock()),
            self.check("events", self.check_events())
        );
    }

    async fn check(&self, what: &str, work: impl Future<Output = Outcome<()>>) {
        if let Err(error) = work.await {
            let violation = format!("{what} of {}: {error}", self.name);
            eprintln!("{violation}");
            self.report.lock().violations.push(violation);
        }
    }

    async fn hold_lease(&self) -> Outcome<()> {
        let client = || LeaseClient::new(self.connection.channel.clone());
        let grant = || async {
            let request = LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 };
            Ok(client().lease_grant(self.connection.request(request)).await?.into_inner().id)
        };
        let id = self.measure(grant).await?;
        let renew = || async {
            let requests = self.connection.request(stream::iter([LeaseKeepAliveRequest { id }]));
            let mut responses = client().lease_keep_alive(requests).await?.into_inner();
            Ok(responses.message().await?.ok_or("the keepalive stream ended")?.ttl > 0)
        };
        self.keep_alive(renew).await
    }

    /// Renews a lease until the end. `renew` returns whether the lease still exists.
    async fn keep_alive<F>(&self, renew: impl Fn() -> F) -> Outcome<()>
    where
        F: Future<Output = Outcome<bool>>,
    {
        let mut schedule = interval(RENEWAL_INTERVAL);
        schedule.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut renewals = FuturesUnordered::new();
        let mut renewed = Instant::now();
        loop {
            tokio::select! {
                _ = schedule.tick(), if renewals.len() < RENEWALS_MAX => {
                    renewals.push(self.measure(&renew));
                }
                Some(exists) = renewals.next() => {
                    if !exists? {
                        let since = renewed.elapsed();
                        return Err(format!("it was gone {since:.1?} after a renewal").into());
                    }
                    if self.stop.is_cancelled() {
                        return Ok(());
                    }
                    renewed = Instant::now();
                }
            }
        }
    }

    async fn hold_lock(&self) -> Outcome<()> {
        let store = &self.connection.store;
        let grant = format!("/v1/leases/{store}?ttl_ms={TTL_SECONDS}000");
        let granted = self.measure(|| self.connection.rest(Method::POST, &grant)).await?;
        let lease = granted.get("lease").and_then(Value::as_str).ok_or("no lease was granted")?;
        let lock = format!("/v1/locks/{store}/{}", self.name);
        let acquire = format!("{lock}?lease={lease}");
        let acquired = self.measure(|| self.connection.rest(Method::POST, &acquire)).await?;
        let token = acquired.get("token").ok_or("the lock has no fencing token")?;
        let path = format!("/v1/leases/{store}/{lease}/renew");
        let renew = || async {
            match self.connection.rest(Method::POST, &path).await {
                Err(error) if error.to_string().starts_with("404") => Ok(false),
                outcome => outcome.map(|_| true),
            }
        };
        self.keep_alive(renew).await?;
        let holder = self.measure(|| self.connection.rest(Method::GET, &lock)).await?;
        if holder.get("token") != Some(token) {
            return Err(format!("its holder changed to {holder}").into());
        }
        Ok(())
    }

    /// Checks that the watch delivers every version of the key, once and in order.
    async fn check_events(&self) -> Outcome<()> {
        let first = self.put().await?;
        let (delivered, mut progress) =
            watch::channel(Delivered { revision: first, version: None });
        let write = async {
            let last = self.write_until_stopped().await?;
            let arrival = progress.wait_for(|delivered| delivered.revision >= last);
            timeout(WAIT_MAX, arrival).await.map_err(|_| "the last event did not arrive")??;
            Ok(())
        };
        let follow = async {
            loop {
                match self.follow(&delivered).await {
                    Ok(violation) => return Err(violation.into()),
                    Err(error) => self.back_off(format!("watch: {error}")).await,
                }
            }
        };
        tokio::select! {
            outcome = write => outcome,
            outcome = follow => outcome,
        }
    }

    /// Writes the key and reads it back, and returns the last revision.
    async fn write_until_stopped(&self) -> Outcome<i64> {
        let get = || async {
            let range = RangeRequest { key: self.name.clone().into(), ..RangeRequest::default() };
            let mut client = KvClient::new(self.connection.channel.clone());
            Ok(client.range(self.connection.request(range)).await?.into_inner().kvs)
        };
        loop {
            let revision = self.put().await?;
            if self.measure(get).await?.first().is_none_or(|row| row.mod_revision < revision) {
                return Err(format!("a read missed the write at {revision}").into());
            }
            if self.stop.is_cancelled() {
                return Ok(revision);
            }
            sleep(WRITE_INTERVAL).await;
        }
    }

    async fn put(&self) -> Outcome<i64> {
        self.measure(|| self.connection.put(&self.name)).await
    }

    /// Resumes the watch. Returns a violation, or an error after which a client would resume it.
    async fn follow(&self, delivered: &watch::Sender<Delivered>) -> Outcome<String> {
        let key = self.name.clone().into();
        let start_revision = delivered.borrow().revision + 1;
        let create = WatchCreateRequest { key, start_revision, ..WatchCreateRequest::default() };
        let requests = stream::iter([watch_request(create)]).chain(stream::pending());
        let mut client = WatchClient::new(self.connection.channel.clone());
        let mut responses = client.watch(self.connection.request(requests)).await?.into_inner();
        loop {
            let response = responses.message().await?.ok_or("the stream ended")?;
            if response.canceled {
                return Ok(format!("the watch was canceled: {response:?}"));
            }
            for row in response.events.into_iter().filter_map(|event| event.kv) {
                let next = Delivered { revision: row.mod_revision, version: Some(row.version) };
                if let Some(previous) = delivered.send_replace(next).version
                    && row.version != previous + 1
                {
                    return Ok(format!("version {} followed version {previous}", row.version));
                }
            }
        }
    }

    /// Retries a request until it succeeds, and records how long that took.
    async fn measure<T, F>(&self, request: impl Fn() -> F) -> Outcome<T>
    where
        F: Future<Output = Outcome<T>>,
    {
        let start = Instant::now();
        loop {
            match timeout(WAIT_MAX, request()).await? {
                Err(error) if start.elapsed() < WAIT_MAX => self.back_off(error.to_string()).await,
                outcome => {
                    self.report.lock().latencies.push(start.elapsed());
                    return outcome;
                }
            }
        }
    }

    async fn back_off(&self, error: String) {
        *self.report.lock().errors.entry(format!("{error:.140}")).or_default() += 1;
        sleep(BACKOFF).await;
    }
}

/// The last event that a watch delivered.
struct Delivered {
    revision: i64,
    /// The key's version, which each write raises by one.
    version: Option<i64>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ops = self.latencies.len();
        write!(f, "ops={ops} retries={}", self.errors.values().sum::<u64>())?;
        for percent in [50, 99, 100] {
            let latency = self.latencies.get(ops.saturating_sub(1) * percent / 100);
            write!(f, " p{percent}_ms={}", latency.map_or(0, Duration::as_millis))?;
        }
        Ok(())
    }
}
