//! Calls: every action as a method, and the loop that carries them out.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api::{Applied, ShardId};
use failpoints::InjectedBug;
use futures::future::join_all;
use parking_lot::Mutex;
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use tokio::time::{Instant, sleep};

use crate::answer::{Answer, Page, Row, Written, json};
use crate::attempt::{Attempt, Failed, Received, command, judge, refused, send};
use crate::builder::{Builder, Settings};
use crate::error::Error;
use crate::health::{Health, Probe, checkup};
use crate::leaders::Leaders;
use crate::locate::{Held, Located};
use crate::request::{Payload, Request};
use crate::retry::{Budget, Decision, Progress};
use crate::snapshots::Asked;
use crate::trace::Step;

/// The consistency of reads that take what the asked node has.
const STALE: &str = "stale";

/// The shortest and the longest wait of [`Client::wait_when_throttled`] between two attempts.
/// The upper bound lets it notice that the role's limit was raised.
const THROTTLE_WAIT_MIN: Duration = Duration::from_millis(250);
const THROTTLE_WAIT_MAX: Duration = Duration::from_secs(60);

/// A connection to a cluster. Cheap to clone; clones share connections and budget.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    stale: bool,
    waits_when_throttled: bool,
    key: Option<Arc<str>>,
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) http: reqwest::Client,
    pub(crate) urls: Vec<Url>,
    settings: Settings,
    /// The node that answered last: asked for what has no known leader.
    preferred: AtomicUsize,
    leaders: Leaders,
    /// Held for an addition only, never across an await.
    budget: Mutex<Budget>,
}

/// What a `cas` expects to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected<'e> {
    /// No row.
    Absent,
    /// A row with this value.
    Value(&'e str),
    /// A row with this version; 0 for no row.
    Version(u64),
}

/// Which rows a range reads. The default is all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Range<'r> {
    /// The first key or value that may be in it.
    pub start: &'r str,
    /// The first that is past it.
    pub end: Option<&'r str>,
    /// What all in it start with.
    pub prefix: Option<&'r str>,
    /// Rows at most. `None`: as many as the cluster gives unasked.
    pub limit: Option<usize>,
    /// Where the last page ended.
    pub cursor: Option<&'r str>,
}

impl Client {
    /// Starts to make a client.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn new(http: reqwest::Client, urls: Vec<Url>, settings: Settings) -> Self {
        // Clients that start together should not all ask the first node.
        let preferred = AtomicUsize::new(rand::random_range(0..urls.len()));
        let budget = Mutex::default();
        let leaders = Leaders::among(urls.len());
        let shared = Shared { http, urls, settings, preferred, leaders, budget };
        Self { shared: Arc::new(shared), stale: false, waits_when_throttled: false, key: None }
    }

    /// The same client, whose reads take what the asked node has, however old.
    #[must_use]
    pub fn stale(&self) -> Self {
        Self { stale: true, ..self.clone() }
    }

    /// Returns a client for bulk work, whose calls slow down at a limit of the caller's role
    /// instead of failing. They wait as `Retry-After` says, as often as needed, and that time
    /// does not count against the timeout. Drop a call to stop waiting.
    #[must_use]
    pub fn wait_when_throttled(&self) -> Self {
        Self { waits_when_throttled: true, ..self.clone() }
    }

    /// The same client for exactly one write, under the caller's own idempotency
    /// key: repeated later under the same key, even by another process, that
    /// write still takes effect at most once. 1 to 255 visible ASCII characters.
    #[must_use]
    pub fn with_idempotency_key(&self, key: &str) -> Self {
        Self { key: Some(key.into()), ..self.clone() }
    }

    /// Writes `value` under `key`.
    pub async fn put(&self, collection: &str, key: &str, value: &str) -> Result<Written, Error> {
        let payload = Payload { key: Some(key), value: Some(value), ..Payload::default() };
        self.write("put", collection, payload).await?.written()
    }

    /// Adds `value` to the collection's set of values. The row's key is its hash.
    pub async fn put_value(&self, collection: &str, value: &str) -> Result<Written, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        self.write("put", collection, payload).await?.written()
    }

    /// Writes `value` under `key` if what is there is what is expected.
    pub async fn cas(
        &self,
        collection: &str,
        key: &str,
        value: &str,
        expected: Expected<'_>,
    ) -> Result<Written, Error> {
        let mut payload = Payload { key: Some(key), value: Some(value), ..Payload::default() };
        match expected {
            Expected::Absent => payload.expected = Some(None),
            Expected::Value(value) => payload.expected = Some(Some(value)),
            Expected::Version(version) => payload.if_version = Some(version),
        }
        self.write("cas", collection, payload).await?.written()
    }

    /// Adds `value` to the end of the row's value; an absent row counts as empty.
    /// The answer has the whole new value.
    pub async fn append(&self, collection: &str, key: &str, value: &str) -> Result<Written, Error> {
        let payload = Payload { key: Some(key), value: Some(value), ..Payload::default() };
        self.write("append", collection, payload).await?.written()
    }

    /// Adds `by` to the whole number that the row holds as text; an absent row counts as 0.
    /// The answer has the sum.
    pub async fn increment(&self, collection: &str, key: &str, by: i64) -> Result<Written, Error> {
        let payload = Payload { key: Some(key), by: Some(by), ..Payload::default() };
        self.write("increment", collection, payload).await?.written()
    }

    /// Removes the row under `key` and gives it back.
    pub async fn delete(&self, collection: &str, key: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// Removes the row under `key` if it has this version.
    pub async fn delete_version(
        &self,
        collection: &str,
        key: &str,
        version: u64,
    ) -> Result<Option<Row>, Error> {
        let if_version = Some(version);
        let payload = Payload { key: Some(key), if_version, ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// Removes a value that was put without a key.
    pub async fn delete_value(&self, collection: &str, value: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        Ok(self.write("delete", collection, payload).await?.row())
    }

    /// The row under `key`.
    pub async fn get(&self, collection: &str, key: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(self.read("get", collection, payload).await?.row())
    }

    /// The row under `key`, and where it lives.
    pub async fn locate(&self, collection: &str, key: &str) -> Result<Located, Error> {
        let payload = Payload { key: Some(key), ..Payload::default() };
        Ok(Located::of(self.read("get", collection, payload).await?))
    }

    /// What each endpoint has of the row under `key`, in the order they were
    /// given, however old. All are asked at once and none twice.
    pub async fn locate_everywhere(&self, collection: &str, key: &str) -> Vec<Held> {
        let payload = Payload {
            collection: Some(collection),
            key: Some(key),
            consistency: Some(STALE),
            ..Payload::default()
        };
        let (shared, body) = (&*self.shared, Request { action: "get", payload }.json());
        let post = |url| command(shared.http.post(url), &body, &random_key(), shared.patience());
        let all = shared.ask_all("get", post, |it| match judge(it.status, &it.headers, &it.body) {
            Attempt::Answered(answer) => Ok(Ok(Located::of(answer))),
            Attempt::Mismatch(_) => Err(Failed::garbled("a conflict, though nothing was expected")),
            Attempt::Failed(failed) => Err(failed),
        });
        all.await.map(|(endpoint, located)| Held { endpoint, located }).collect()
    }

    /// The row of a value that was put without a key.
    pub async fn get_value(&self, collection: &str, value: &str) -> Result<Option<Row>, Error> {
        let payload = Payload { value: Some(value), ..Payload::default() };
        Ok(self.read("get", collection, payload).await?.row())
    }

    /// Rows in the order of their keys.
    pub async fn range_by_key(&self, collection: &str, range: Range<'_>) -> Result<Page, Error> {
        let payload = Payload { key: Some(range.start), ..range.payload() };
        Ok(self.read("range", collection, payload).await?.page())
    }

    /// Rows in the order of their values.
    pub async fn range(&self, collection: &str, range: Range<'_>) -> Result<Page, Error> {
        let payload = Payload { value: Some(range.start), ..range.payload() };
        Ok(self.read("range", collection, payload).await?.page())
    }

    /// The rows that hold exactly `value`, whatever their keys, from `cursor` on.
    pub async fn find(
        &self,
        collection: &str,
        value: &str,
        limit: Option<usize>,
        cursor: Option<&str>,
    ) -> Result<Page, Error> {
        let payload = Payload { value: Some(value), limit, cursor, ..Payload::default() };
        Ok(self.read("find", collection, payload).await?.page())
    }

    /// The names of all collections, in byte order.
    pub async fn list_collections(&self) -> Result<Vec<String>, Error> {
        let request = Request { action: "list collections", payload: Payload::default() };
        Ok(self.call(&request, true).await?.body.collections)
    }

    /// Makes sure the collection exists.
    pub async fn create_collection(&self, collection: &str) -> Result<(), Error> {
        self.write("create collection", collection, Payload::default()).await.map(drop)
    }

    /// Drops the collection with all its rows.
    pub async fn drop_collection(&self, collection: &str) -> Result<(), Error> {
        self.write("drop collection", collection, Payload::default()).await.map(drop)
    }

    /// Each endpoint's word on its health, in the order they were given. All are
    /// asked at once and none twice.
    pub async fn healths(&self, probe: Probe) -> Vec<Health> {
        let path = match probe {
            Probe::Live => "/livez",
            Probe::Ready => "/readyz?verbose",
        };
        let read = |it: Received| Ok(checkup(it.status, &String::from_utf8_lossy(&it.body)));
        let all = self.shared.ask_path(Method::GET, path, read);
        all.await.map(|(endpoint, checkup)| Health { endpoint, checkup }).collect()
    }

    /// Asks each endpoint's node to take snapshots, in the order they were given.
    /// All are asked at once and none twice.
    pub async fn ask_snapshots(&self) -> Vec<Asked> {
        let all = self.shared.ask_path(Method::POST, "/v1/snapshots", |it| match it.status {
            StatusCode::ACCEPTED => Ok(json(&it.body)),
            status => Err(refused(status, &it.headers, &it.body)),
        });
        all.await.map(|(endpoint, noted)| Asked { endpoint, noted }).collect()
    }

    async fn write<'r>(
        &self,
        action: &'static str,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Answer, Error> {
        let payload = Payload { collection: Some(collection), ..payload };
        self.call(&Request { action, payload }, false).await
    }

    async fn read<'r>(
        &self,
        action: &'static str,
        collection: &'r str,
        payload: Payload<'r>,
    ) -> Result<Answer, Error> {
        let consistency = self.stale.then_some(STALE);
        let payload = Payload { collection: Some(collection), consistency, ..payload };
        self.call(&Request { action, payload }, true).await
    }

    async fn call(&self, request: &Request<'_>, reads: bool) -> Result<Answer, Error> {
        let (shared, body) = (&*self.shared, request.json());
        let post = |url, key: &str, patience| command(shared.http.post(url), &body, key, patience);
        let read = |endpoint, it: Received| match judge(it.status, &it.headers, &it.body) {
            Attempt::Answered(answer) => {
                shared.answered(endpoint, &answer);
                Ok(Ok(answer))
            }
            Attempt::Mismatch(answer) => {
                shared.answered(endpoint, &answer);
                Ok(Err(Error::Conflict { present: answer.row() }))
            }
            Attempt::Failed(failed) => Err(failed),
        };
        self.retry(request.action, reads, shared.endpoint(&request.payload), post, read).await
    }

    /// Makes attempts, from `endpoint` on, until one is answered or none can help any more.
    pub(crate) async fn retry<T>(
        &self,
        what: &str,
        reads: bool,
        mut endpoint: usize,
        request: impl Fn(Url, &str, Duration) -> RequestBuilder,
        mut read: impl FnMut(usize, Received) -> Result<Result<T, Error>, Failed>,
    ) -> Result<T, Error> {
        let shared = &*self.shared;
        // Made once: every attempt is the same request to whoever gets it (E1).
        let mut key: Arc<str> = match &self.key {
            Some(key) if !reads => Arc::clone(key),
            _ => random_key().into(),
        };
        let mut deadline = Instant::now() + shared.settings.timeout;
        let mut attempts = 0;
        let mut unknown = false;
        shared.budget.lock().earn();
        loop {
            let patience = remaining(deadline).min(shared.settings.attempt_timeout);
            let url = shared.url(endpoint);
            let address = url.origin().ascii_serialization();
            shared.settings.trace.step(Step::Asked { endpoint: &address, what });
            let sent = send(request(url, &key, patience), patience).await;
            let failed = match sent.and_then(|received| read(endpoint, received)) {
                Ok(result) => return result,
                Err(failed) => failed,
            };
            // A write with an unknown outcome keeps its deadline: idempotency keys expire.
            if self.waits_when_throttled && failed.is_throttled() && !unknown {
                let wait = failed.retry_after.unwrap_or_default();
                let wait = wait.clamp(THROTTLE_WAIT_MIN, THROTTLE_WAIT_MAX);
                shared.settings.trace.step(failed.step(&address, Some(wait)));
                sleep(wait).await;
                deadline = Instant::now() + shared.settings.timeout;
                continue;
            }
            attempts += 1;
            shared.leaders.lost(endpoint);
            // Remembered for good: a later, certain refusal says nothing of this one (E2).
            unknown |= !reads && failed.trouble.applied() == Applied::Unknown;
            let (policy, progress) = (shared.settings.policy, shared.progress(attempts, deadline));
            let again = match policy.decide_with(failed.trouble, failed.retry_after, progress) {
                Decision::Again(pause) => shared.budget.lock().spend().then_some(pause),
                Decision::GiveUp => None,
            };
            shared.settings.trace.step(failed.step(&address, again));
            let Some(pause) = again else { return Err(failed.into_error(unknown)) };
            if InjectedBug::RetryWithoutKey.is_active() {
                key = format!("{key}+").into();
            }
            sleep(pause).await;
            endpoint = (endpoint + 1) % shared.urls.len();
        }
    }
}

/// Interprets one endpoint's answer. The outer error is also reported to the trace.
type Read<T> = fn(Received) -> Result<Result<T, Error>, Failed>;

/// Each endpoint's address and result, in the order of the endpoints.
type ByEndpoint<T> = std::vec::IntoIter<(String, Result<T, Error>)>;

impl Shared {
    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(crate) fn prefer(&self, endpoint: usize) {
        self.preferred.store(endpoint, Ordering::Relaxed);
    }

    /// Whom to ask first.
    fn endpoint(&self, payload: &Payload<'_>) -> usize {
        let any = || self.preferred();
        match (payload.collection, payload.key, payload.consistency) {
            (Some(collection), Some(key), None) => {
                self.leaders.endpoint(collection, key.as_bytes()).unwrap_or_else(any)
            }
            _ => any(),
        }
    }

    /// Remembers who answered, and whom to ask for the row's neighbours.
    fn answered(&self, endpoint: usize, answer: &Answer) {
        self.prefer(endpoint);
        if let (Some(shard), Some(name), Some(leader)) =
            (answer.shard, &answer.served_by, &answer.leader)
        {
            self.leaders.told(endpoint, name, ShardId(shard), leader);
        }
    }

    fn url(&self, endpoint: usize) -> Url {
        self.urls.get(endpoint).expect("endpoints go by their place in the list").clone()
    }

    /// How long one attempt may take.
    pub(crate) fn patience(&self) -> Duration {
        self.settings.attempt_timeout.min(self.settings.timeout)
    }

    /// Sends a request without a body to `path` at every endpoint.
    pub(crate) async fn ask_path<T>(
        &self,
        method: Method,
        path: &str,
        read: Read<T>,
    ) -> ByEndpoint<T> {
        let at_path = |url: Url| url.join(path).expect("a constant path is valid");
        self.ask_all(path, |url| self.http.request(method.clone(), at_path(url)), read).await
    }

    /// Asks all endpoints at once, without retries. Only for requests that may be repeated
    /// freely, so a failure is never reported as an unknown outcome.
    async fn ask_all<T>(
        &self,
        what: &str,
        request: impl Fn(Url) -> RequestBuilder,
        read: Read<T>,
    ) -> ByEndpoint<T> {
        let request = &request;
        let asked = self.urls.iter().map(|url| async move {
            let endpoint = url.origin().ascii_serialization();
            self.settings.trace.step(Step::Asked { endpoint: &endpoint, what });
            let received = send(request(url.clone()), self.patience()).await;
            let result = received.and_then(read).unwrap_or_else(|failed| {
                self.settings.trace.step(failed.step(&endpoint, None));
                Err(failed.into_error(false))
            });
            (endpoint, result)
        });
        join_all(asked).await.into_iter()
    }

    fn progress(&self, attempts: u32, deadline: Instant) -> Progress {
        Progress {
            attempts,
            endpoints: u32::try_from(self.urls.len()).unwrap_or(u32::MAX),
            remaining: remaining(deadline),
            jitter: rand::random(),
        }
    }
}

fn random_key() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn remaining(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

impl<'r> Range<'r> {
    fn payload(&self) -> Payload<'r> {
        let Self { end, prefix, limit, cursor, .. } = *self;
        Payload { end, prefix, limit, cursor, ..Payload::default() }
    }
}
