//! The endpoints of a client: which one a call starts at, and requests to all of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api::ShardId;
use bytes::Bytes;
use futures::future::join_all;
use http::{HeaderMap, Method};
use parking_lot::Mutex;
use tokio::time::Instant;
use url::Url;

use crate::attempt::{Failed, HttpRequest, Received, begin};
use crate::endpoint::transport::Transport;
use crate::endpoint::{Endpoint, Lane, Name, Terms};
use crate::error::Error;
use crate::leaders::Leaders;
use crate::request::Payload;
use crate::response::{Response, header};
use crate::retry::{Budget, Progress};
use crate::settings::Settings;
use crate::trace::Step;

/// Interprets one endpoint's response. The outer error is also reported to the trace.
type Read<T> = fn(Received) -> Result<Result<T, Error>, Failed>;

/// Each endpoint's address and result, in the order of the endpoints.
type ByEndpoint<T> = std::vec::IntoIter<(String, Result<T, Error>)>;

/// The state that all clones of a [`Client`](crate::Client) share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) settings: Settings,
    /// The endpoint that responded last. A call starts there unless the row's leader is known.
    preferred: AtomicUsize,
    pub(crate) leaders: Leaders,
    /// Locked only to update the balance, never across an await.
    pub(crate) budget: Mutex<Budget>,
}

impl Shared {
    pub(crate) fn new(urls: Vec<Url>, transport: Transport, settings: Settings) -> Self {
        let transport = Arc::new(transport);
        let is_only = urls.len() == 1;
        let endpoint = |url| Endpoint::new(url, Arc::clone(&transport), is_only);
        let endpoints: Vec<_> = urls.into_iter().map(endpoint).collect();

        // Start at a random endpoint, so that clients spread over the nodes.
        let preferred = AtomicUsize::new(rand::random_range(0..endpoints.len()));
        let budget = Mutex::default();
        let leaders = Leaders::among(endpoints.len());
        Self { endpoints, settings, preferred, leaders, budget }
    }

    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(crate) fn prefer(&self, endpoint: usize) {
        self.preferred.store(endpoint, Ordering::Relaxed);
    }

    /// Picks the endpoint for the first attempt: the row's leader if it is known. Stale reads do
    /// not need the leader.
    pub(crate) fn endpoint_for(&self, payload: &Payload<'_>) -> usize {
        let any = || self.preferred();
        match (payload.collection, payload.key, payload.consistency) {
            (Some(collection), Some(key), None) => {
                self.leaders.endpoint(collection, key.as_bytes()).unwrap_or_else(any)
            }
            _ => any(),
        }
    }

    /// Records which endpoint responded, and which node leads the row's shard.
    pub(crate) fn record_response(
        &self,
        endpoint: usize,
        payload: &Payload<'_>,
        response: &Response,
    ) {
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

    pub(crate) fn endpoint(&self, index: usize) -> &Endpoint {
        self.endpoints.get(index).expect("an index comes from this list")
    }

    /// Returns the endpoint for a retry: the next one that has not just let a request time out.
    pub(crate) fn after(&self, index: usize) -> usize {
        self.first_from((index + 1) % self.endpoints.len(), |name| !name.is_hung())
    }

    /// Returns the first endpoint from `start` on that has not lately failed to respond.
    pub(crate) fn skip_silent(&self, start: usize) -> usize {
        self.first_from(start, |name| !name.is_avoided())
    }

    /// Returns the first endpoint from `start` on that `will_do`, or `start` if none will.
    fn first_from(&self, start: usize, will_do: impl Fn(&Name) -> bool) -> usize {
        let mut indexes = (start..self.endpoints.len()).chain(0..start);
        indexes.find(|index| will_do(&self.endpoint(*index).name)).unwrap_or(start)
    }

    /// Returns how long an attempt may be silent.
    pub(crate) fn attempt_timeout(&self) -> Duration {
        self.settings.attempt_timeout.min(self.settings.timeout)
    }

    /// Returns the terms for a call of the application that starts now.
    pub(crate) fn terms(&self) -> Terms {
        Terms {
            lane: Lane::Application,
            silence_max: self.attempt_timeout(),
            deadline: Instant::now() + self.settings.timeout,
        }
    }

    /// Opens a connection of `lane` to the preferred endpoint, if that responds by `deadline`.
    pub(crate) async fn connect(&self, lane: Lane, deadline: Instant) {
        let endpoint = self.endpoint(self.preferred());
        let request = |_url| endpoint.probe_request();
        let terms = Terms { lane, deadline, ..self.terms() };
        let _failed = endpoint.send_to_any(request, terms).await;
    }

    /// Sends a request without a body to `path` at every endpoint.
    pub(crate) async fn broadcast_path<T>(
        &self,
        method: Method,
        path: &str,
        read: Read<T>,
    ) -> ByEndpoint<T> {
        let at_path = |url: Url| url.join(path).expect("a constant path is valid");
        let request = |url| begin(method.clone(), &at_path(url)).body(Bytes::new());
        self.broadcast(path, request, read).await
    }

    /// Sends a request to all endpoints concurrently, without retries. The request must be safe to
    /// repeat, because a failure is never reported as an unknown outcome.
    pub(crate) async fn broadcast<T>(
        &self,
        what: &str,
        request: impl Fn(Url) -> HttpRequest,
        read: Read<T>,
    ) -> ByEndpoint<T> {
        let request = &request;
        let requests = self.endpoints.iter().map(|target| async move {
            let endpoint = target.name.origin();
            self.settings.trace.step(Step::Asked { endpoint: &endpoint, what });
            let received = target.send_to_any(request, self.terms()).await;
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
            endpoints: u32::try_from(self.endpoints.len()).unwrap_or(u32::MAX),
            remaining: remaining(deadline),
            jitter: rand::random(),
        }
    }
}

pub(crate) fn remaining(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
