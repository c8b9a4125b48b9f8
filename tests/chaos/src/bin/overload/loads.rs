//! The loads of the overloading role. Each request is within the documented limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::wire::etcd::request_op::Request;
use api::wire::etcd::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{join_all, try_join_all};
use hyper::Method;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;

use crate::connection::{Access, BACKOFF, Connection, Outcome, discard, read, unfinished};
use crate::deployment::Deployment;

/// After this long, work that has not completed counts as stuck.
const STUCK_AFTER: Duration = Duration::from_secs(600);

/// The pause between the rounds of one client.
const PAUSE: Duration = Duration::from_secs(1);

/// The first deletes wait until the other loads have built up.
const DELETES_DELAY: Duration = Duration::from_secs(20);

/// etcd's default limit on the operations of a transaction.
const TXN_OPS: usize = 128;

const LISTED: Rows = Rows { prefix: b'l', count: 1_000, key_bytes: 8, value_bytes: 5_000 };
const WATCHED: Rows = Rows { prefix: b'w', count: 5_000, key_bytes: 8, value_bytes: 10_000 };
const COUNTED: Rows = Rows { prefix: b'c', count: 300_000, key_bytes: 8, value_bytes: 100 };
const LONG_KEYS: Rows = Rows { prefix: b'k', count: 43_000, key_bytes: 1_536, value_bytes: 1 };

/// The rows of one load, whose keys start with one letter.
#[derive(Clone, Copy)]
struct Rows {
    prefix: u8,
    count: usize,
    key_bytes: usize,
    value_bytes: usize,
}

/// What one client does in each round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Load {
    /// A read-only transaction with more counts than fit into its timeout.
    Counts,
    /// A list of 5 MB.
    Lists,
    /// A delete of 50 MB that returns the values to the client and to 30 watchers.
    WatchedDeletes,
    /// A delete of 63 MiB of the longest keys.
    LongKeyDeletes,
    /// A watch stream without events.
    IdleWatches,
    /// A watch of the large deletes that is never read.
    UnreadWatches,
    /// A read that the client cancels.
    CancelledReads,
    /// A large upload without credentials, which never ends.
    AnonymousUploads,
}

/// These loads outlast the others until each has completed a round.
const DELETES: [Load; 2] = [Load::WatchedDeletes, Load::LongKeyDeletes];

/// The filled stores, and how the rounds on them ended.
pub(crate) struct Loads {
    same_group: Access,
    other_group: Access,
    long_keys: Rows,
    /// Held for one update only.
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    completed: BTreeSet<Load>,
    /// The number of rounds, by load and outcome.
    outcomes: BTreeMap<String, u64>,
}

impl Loads {
    pub(crate) async fn prepare(deployment: &Deployment, is_short: bool) -> Arc<Self> {
        let divisor = if is_short { 10 } else { 1 };
        let counted = Rows { count: COUNTED.count / divisor, ..COUNTED };
        let long_keys = Rows { count: LONG_KEYS.count / divisor, ..LONG_KEYS };
        let same = deployment.same_group.connect(1);
        let other = deployment.other_group.connect(2);
        let fills = [counted, LISTED, WATCHED, long_keys].map(|rows| rows.fill(&same));
        let fills = try_join_all(fills.into_iter().chain([long_keys.fill(&other)]));
        fills.await.expect("fill the stores");
        Arc::new(Self {
            same_group: deployment.same_group.clone(),
            other_group: deployment.other_group.clone(),
            long_keys,
            progress: Mutex::default(),
        })
    }

    /// Runs all loads, checks that their role is served again afterwards, and returns violations.
    pub(crate) async fn run(self: &Arc<Self>, duration: Duration) -> Vec<String> {
        let mut clients = self.start_clients(duration);
        sleep(duration).await;
        eprintln!("stopping the loads");
        let deadline = Instant::now() + STUCK_AFTER;
        while !self.incomplete().is_empty() && Instant::now() < deadline {
            sleep(PAUSE).await;
        }
        clients.shutdown().await;
        for (outcome, rounds) in &self.progress.lock().outcomes {
            println!("{rounds:8} {outcome}");
        }
        let mut violations = self.incomplete();
        for (n, url) in self.same_group.urls.iter().enumerate() {
            let connection = self.same_group.connect(n);
            let list = LISTED.range();
            let written = Rows { count: 1, ..LISTED }.fill(&connection).await;
            let listed = retry(|| connection.call("KV/Range", &list)).await;
            if let Err(error) = written.and(listed) {
                violations.push(format!("{url} did not recover: {error}"));
            }
        }
        violations
    }

    fn incomplete(&self) -> Vec<String> {
        let completed = &self.progress.lock().completed;
        let incomplete = DELETES.iter().filter(|load| !completed.contains(load));
        incomplete.map(|load| format!("{load:?} completed no round")).collect()
    }

    fn start_clients(self: &Arc<Self>, duration: Duration) -> JoinSet<()> {
        let end = Instant::now() + duration;
        let mut clients = JoinSet::new();
        let mut start = |load, access: &Access, connections, streams| {
            let lifetime = if DELETES.contains(&load) { Duration::MAX } else { duration };
            for n in 0..connections {
                let connection = access.connect(n);
                for _ in 0..streams {
                    let client = Arc::clone(self).repeat(load, connection.clone(), end);
                    clients.spawn(timeout(lifetime, client).map(drop));
                }
            }
        };
        let anonymous = Access { token: None, ..self.same_group.clone() };
        start(Load::Counts, &self.same_group, 16, 1);
        start(Load::Lists, &self.same_group, 4, 125);
        start(Load::WatchedDeletes, &self.same_group, 1, 1);
        start(Load::LongKeyDeletes, &self.same_group, 1, 1);
        start(Load::LongKeyDeletes, &self.other_group, 1, 1);
        start(Load::IdleWatches, &self.same_group, 16, 300);
        start(Load::UnreadWatches, &self.same_group, 4, 1);
        start(Load::CancelledReads, &self.same_group, 4, 30);
        start(Load::AnonymousUploads, &anonymous, 128, 1);
        clients
    }

    async fn repeat(self: Arc<Self>, load: Load, connection: Connection, end: Instant) {
        if DELETES.contains(&load) {
            sleep(DELETES_DELAY).await;
        }
        loop {
            let outcome = self.round(load, &connection).await;
            self.record(load, outcome);
            if Instant::now() >= end && self.progress.lock().completed.contains(&load) {
                return;
            }
            let refilled = match load {
                Load::WatchedDeletes => WATCHED.fill(&connection).await,
                Load::LongKeyDeletes => self.long_keys.fill(&connection).await,
                _ => Ok(()),
            };
            if refilled.is_err() {
                self.record(load, refilled);
            }
            sleep(PAUSE).await;
        }
    }

    fn record(&self, load: Load, outcome: Outcome<()>) {
        let mut progress = self.progress.lock();
        if outcome.is_ok() && progress.completed.insert(load) {
            eprintln!("{load:?} completed a round");
        }
        let text = outcome.map_or_else(|error| error.to_string(), |()| "completed".to_owned());
        *progress.outcomes.entry(format!("{load:?}: {text:.100}")).or_default() += 1;
    }

    async fn round(&self, load: Load, connection: &Connection) -> Outcome<()> {
        match load {
            Load::Counts => {
                let count = RangeRequest { count_only: true, ..COUNTED.range() };
                connection.call("KV/Txn", &txn(vec![Request::RequestRange(count); TXN_OPS])).await
            }
            Load::Lists => connection.call("KV/Range", &LISTED.range()).await,
            Load::WatchedDeletes => self.watched_delete(connection).await,
            Load::LongKeyDeletes => self.long_keys.delete(connection, false).await,
            Load::IdleWatches => discard(connection.watch(LISTED.watch()).await?).await,
            Load::UnreadWatches => {
                let _unread = connection.watch(WATCHED.watch()).await?;
                // Longer than a node waits for a client to read.
                sleep(Duration::from_secs(45)).await;
                Ok(())
            }
            Load::CancelledReads => {
                let path = format!("/v1/kv/{}?prefix=l&limit=1000", connection.store);
                let list = connection.send(Method::GET, &path, Body::empty());
                timeout(Duration::from_millis(20), list).await?.map(drop)
            }
            Load::AnonymousUploads => {
                let start = [br#"{"name":""#.to_vec(), vec![b'a'; 2 << 20]].concat();
                let (body, _open) = unfinished(start.into());
                let sent = connection.send(Method::POST, "/v3/auth/authenticate", body).await;
                // An upload that a node accepted would have lasted as long.
                sleep(Duration::from_secs(30)).await;
                sent.map(drop)
            }
        }
    }

    /// Deletes the rows, and waits until every watcher has received that event.
    async fn watched_delete(&self, connection: &Connection) -> Outcome<()> {
        let start_revision = retry(|| connection.put("revision")).await? + 1;
        let create = &WatchCreateRequest { start_revision, ..WATCHED.watch() };
        let watchers = Vec::from_iter((0..30).map(|n| self.same_group.connect(n)));
        let watches = watchers.iter().map(|watcher| retry(|| watcher.watch(create.clone())));
        let streams = watchers.iter().zip(try_join_all(watches).await?);
        let readers = streams.map(|(watcher, events)| async move {
            let Err(error) = receive_delete(events).await else { return Ok(()) };
            self.record(Load::WatchedDeletes, Err(format!("a watch resumed: {error}").into()));
            retry(|| async { receive_delete(watcher.watch(create.clone()).await?).await }).await
        });
        let (deleted, received) = tokio::join!(WATCHED.delete(connection, true), join_all(readers));
        deleted.and(received.into_iter().collect())
    }
}

impl Rows {
    fn range(self) -> RangeRequest {
        let key = vec![self.prefix].into();
        let range_end = vec![self.prefix + 1].into();
        RangeRequest { key, range_end, ..RangeRequest::default() }
    }

    fn watch(self) -> WatchCreateRequest {
        let RangeRequest { key, range_end, .. } = self.range();
        WatchCreateRequest { key, range_end, prev_kv: true, ..WatchCreateRequest::default() }
    }

    async fn delete(self, connection: &Connection, prev_kv: bool) -> Outcome<()> {
        let RangeRequest { key, range_end, .. } = self.range();
        let delete = DeleteRangeRequest { key, range_end, prev_kv };
        retry(|| connection.call("KV/DeleteRange", &delete)).await
    }

    async fn fill(self, connection: &Connection) -> Outcome<()> {
        let value = Bytes::from(vec![b'v'; self.value_bytes]);
        let put = |n: usize| {
            let mut key = format!("{}{n:07}", char::from(self.prefix)).into_bytes();
            key.resize(self.key_bytes, b'k');
            let value = value.clone();
            Request::RequestPut(PutRequest { key: key.into(), value, ..PutRequest::default() })
        };
        for first in (0..self.count).step_by(TXN_OPS) {
            let puts = txn((first..self.count).take(TXN_OPS).map(put).collect());
            retry(|| connection.call("KV/Txn", &puts)).await?;
        }
        Ok(())
    }
}

/// Reads a watch until it has sent as many bytes as the deleted values had.
async fn receive_delete(mut events: Body) -> Outcome<()> {
    let mut received = 0;
    while received < WATCHED.count * WATCHED.value_bytes {
        received += read(&mut events).await?.ok_or("the watch ended")?;
    }
    Ok(())
}

fn txn(requests: Vec<Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) });
    TxnRequest { success: success.collect(), ..TxnRequest::default() }
}

/// Repeats a request until it succeeds, or counts as stuck.
async fn retry<T, F: Future<Output = Outcome<T>>>(request: impl Fn() -> F) -> Outcome<T> {
    let deadline = Instant::now() + STUCK_AFTER;
    loop {
        match request().await {
            Err(_) if Instant::now() < deadline => sleep(BACKOFF).await,
            outcome => return outcome,
        }
    }
}
