//! Executes calls: picks an endpoint and retries, or sends one request to every endpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use api::limits::CLIENT_ID_TTL;
use api::{Applied, ShardId};
use failpoints::InjectedBug;
use futures::future::join_all;
use parking_lot::Mutex;
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::{Method, RequestBuilder, Url};
use tokio::time::{Instant, sleep};

use crate::attempt::{Attempt, Failed, Received, classify, command, send};
use crate::builder::Settings;
use crate::calls::Client;
use crate::error::Error;
use crate::leaders::Leaders;
use crate::request::{Payload, Request};
use crate::response::{Response, header};
use crate::retry::{Budget, Decision, Progress};
use crate::trace::Step;

/// The shortest and the longest wait of [`Client::wait_when_throttled`] between two attempts.
/// The upper bound lets a call notice that the role's limit was raised.
const THROTTLE_WAIT_MIN: Duration = Duration::from_millis(250);
const THROTTLE_WAIT_MAX: Duration = Duration::from_secs(60);

/// The state that all clones of a [`Client`] share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) http: reqwest::Client,
    pub(crate) urls: Vec<Url>,
    pub(crate) settings: Settings,
    /// The endpoint that responded last. A call starts there unless the row's leader is known.
    preferred: AtomicUsize,
    pub(crate) leaders: Leaders,
    /// Locked only to update the balance, never across an await.
    budget: Mutex<Budget>,
}

impl Client {
    /// Sends a request to `/command`, with retries. `reads` is true if it changes nothing.
    pub(crate) async fn call(&self, request: &Request<'_>, reads: bool) -> Result<Response, Error> {
        let shared = &*self.shared;
        let body = request.json();
        let post = |url, key: &str, timeout| command(shared.http.post(url), &body, key, timeout);
        let read = |endpoint, received: Received| {
            let attempt = classify(received.status, &received.headers, &received.body);
            match attempt {
                Attempt::Success(response) => {
                    shared.record_response(endpoint, &request.payload, &response);
                    Ok(Ok(response))
                }
                Attempt::Mismatch(response) => {
                    shared.record_response(endpoint, &request.payload, &response);
                    Ok(Err(Error::Conflict { present: response.row() }))
                }
                Attempt::Failed(failed) => Err(failed),
            }
        };
        self.retry(request.action, reads, shared.endpoint(&request.payload), post, read).await
    }

    /// Tries the endpoints in turn, starting at `endpoint`, until the call ends or the policy gives
    /// up.
    ///
    /// `request` builds an attempt from the URL, the idempotency key and the timeout. `read`
    /// interprets the response: its outer error may be retried, and its inner result ends the call.
    pub(crate) async fn retry<T>(
        &self,
        what: &str,
        reads: bool,
        mut endpoint: usize,
        request: impl Fn(Url, &str, Duration) -> RequestBuilder,
        mut read: impl FnMut(usize, Received) -> Result<Result<T, Error>, Failed>,
    ) -> Result<T, Error> {
        let shared = &*self.shared;
        // All attempts share one key, so that any node recognizes them as one request (E1).
        let mut key: Arc<str> = match &self.key {
            Some(key) if !reads => Arc::clone(key),
            _ => random_key().into(),
        };
        // The server validates the key, but a key that does not fit a header never reaches it.
        if HeaderValue::from_str(&key).is_err() {
            let message = "an idempotency key must not contain control characters".to_owned();
            return Err(Error::Rejected { status: 400, code: "bad_request".to_owned(), message });
        }

        let mut deadline = Instant::now() + shared.settings.timeout;
        let mut attempts = 0;
        let mut unknown = false;
        let mut first_sent = KeyAge::new();
        shared.budget.lock().earn();

        loop {
            let timeout = remaining(deadline).min(shared.settings.attempt_timeout);
            let timeout = timeout.min(self.attempt_max);
            let url = shared.url(endpoint);
            let address = url.origin().ascii_serialization();
            shared.settings.trace.step(Step::Asked { endpoint: &address, what });

            if !unknown {
                first_sent = KeyAge::new();
            }
            let sent = send(request(url, &key, timeout), timeout).await;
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
            // Never reset: rejecting a later attempt does not undo an earlier one (E2).
            unknown |= !reads && failed.trouble.applied() == Applied::Unknown;

            let policy = shared.settings.policy;
            let progress = shared.progress(attempts, deadline);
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
            // Once the cluster has forgotten the key, a retry could apply the write again (E1).
            if unknown && first_sent.may_be_forgotten() {
                return Err(failed.into_error(unknown));
            }
            endpoint = (endpoint + 1) % shared.urls.len();
        }
    }
}

/// When the first attempt that may have run was sent. Only the wall clock runs during a suspend.
struct KeyAge(Instant, SystemTime);

impl KeyAge {
    fn new() -> Self {
        Self(Instant::now(), SystemTime::now())
    }

    /// Whether a retry could run again.
    fn may_be_forgotten(&self) -> bool {
        self.0.elapsed().max(self.1.elapsed().unwrap_or_default()) >= CLIENT_ID_TTL
    }
}

/// Interprets one endpoint's response. The outer error is also reported to the trace.
type Read<T> = fn(Received) -> Result<Result<T, Error>, Failed>;

/// Each endpoint's address and result, in the order of the endpoints.
type ByEndpoint<T> = std::vec::IntoIter<(String, Result<T, Error>)>;

impl Shared {
    pub(crate) fn new(http: reqwest::Client, urls: Vec<Url>, settings: Settings) -> Self {
        // Start at a random endpoint, so that clients spread over the nodes.
        let preferred = AtomicUsize::new(rand::random_range(0..urls.len()));
        let budget = Mutex::default();
        let leaders = Leaders::among(urls.len());
        Self { http, urls, settings, preferred, leaders, budget }
    }

    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(crate) fn prefer(&self, endpoint: usize) {
        self.preferred.store(endpoint, Ordering::Relaxed);
    }

    /// Picks the endpoint for the first attempt: the row's leader if it is known. Stale reads do
    /// not need the leader.
    fn endpoint(&self, payload: &Payload<'_>) -> usize {
        let any = || self.preferred();
        match (payload.collection, payload.key, payload.consistency) {
            (Some(collection), Some(key), None) => {
                self.leaders.endpoint(collection, key.as_bytes()).unwrap_or_else(any)
            }
            _ => any(),
        }
    }

    /// Records which endpoint responded, and which node leads the row's shard.
    fn record_response(&self, endpoint: usize, payload: &Payload<'_>, response: &Response) {
        self.prefer(endpoint);
        if let (Some(collection), Some(key), Some(shard)) =
            (payload.collection, payload.key, response.shard)
        {
            self.leaders.learn_layout(collection, key.as_bytes(), ShardId(shard));
        }
        if let (Some(shard), Some(name), Some(leader)) =
            (response.shard, &response.served_by, &response.leader)
        {
            self.leaders.told(endpoint, name, ShardId(shard), leader);
        }
    }

    /// Records the leader that the headers of a response under `/v1` name, if they name one.
    pub(crate) fn record_leader(&self, endpoint: usize, headers: &HeaderMap) {
        let text = |name| header::<String>(headers, name);
        if let (Some(shard), Some(name), Some(leader)) =
            (header(headers, "rdb-shard"), text("rdb-served-by"), text("rdb-leader"))
        {
            self.leaders.told(endpoint, &name, ShardId(shard), &leader);
        }
    }

    pub(crate) fn url(&self, endpoint: usize) -> Url {
        self.urls.get(endpoint).expect("an endpoint is an index into the URLs").clone()
    }

    /// Returns the timeout for a request that is sent only once.
    pub(crate) fn attempt_timeout(&self) -> Duration {
        self.settings.attempt_timeout.min(self.settings.timeout)
    }

    /// Sends a request without a body to `path` at every endpoint.
    pub(crate) async fn broadcast_path<T>(
        &self,
        method: Method,
        path: &str,
        read: Read<T>,
    ) -> ByEndpoint<T> {
        let at_path = |url: Url| url.join(path).expect("a constant path is valid");
        self.broadcast(path, |url| self.http.request(method.clone(), at_path(url)), read).await
    }

    /// Sends a request to all endpoints concurrently, without retries. The request must be safe to
    /// repeat, because a failure is never reported as an unknown outcome.
    pub(crate) async fn broadcast<T>(
        &self,
        what: &str,
        request: impl Fn(Url) -> RequestBuilder,
        read: Read<T>,
    ) -> ByEndpoint<T> {
        let request = &request;
        let requests = self.urls.iter().map(|url| async move {
            let endpoint = url.origin().ascii_serialization();
            self.settings.trace.step(Step::Asked { endpoint: &endpoint, what });
            let received = send(request(url.clone()), self.attempt_timeout()).await;
            let result = received.and_then(read).unwrap_or_else(|failed| {
                self.settings.trace.step(failed.step(&endpoint, None));
                Err(failed.into_error(false))
            });
            (endpoint, result)
        });
        join_all(requests).await.into_iter()
    }

    pub(crate) fn progress(&self, attempts: u32, deadline: Instant) -> Progress {
        Progress {
            attempts,
            endpoints: u32::try_from(self.urls.len()).unwrap_or(u32::MAX),
            remaining: remaining(deadline),
            jitter: rand::random(),
        }
    }
}

pub(crate) fn random_key() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn remaining(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
