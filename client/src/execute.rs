//! Executes a call, and retries it on one endpoint after another.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api::Applied;
use api::limits::CLIENT_ID_TTL;
use failpoints::InjectedBug;
use http::{HeaderValue, Method};
use tokio::time::{Instant, sleep};
use url::Url;

use crate::attempt::{Attempt, Failed, HttpRequest, Received, begin, classify, command};
use crate::endpoint::{Terms, Tried};
use crate::error::Error;
use crate::handle::Client;
use crate::request::Request;
use crate::response::Response;
use crate::retry::Decision;
use crate::shared::remaining;
use crate::trace::Step;

/// The shortest and the longest wait of [`Client::wait_when_throttled`] between two attempts.
/// The upper bound lets a call notice that the role's limit was raised.
const THROTTLE_WAIT_MIN: Duration = Duration::from_millis(250);
const THROTTLE_WAIT_MAX: Duration = Duration::from_secs(60);

impl Client {
    /// Sends a request to `/command`, with retries. `reads` is true if it changes nothing.
    pub(crate) async fn call(&self, request: &Request<'_>, reads: bool) -> Result<Response, Error> {
        let shared = &*self.shared;
        let body = request.json();
        let post =
            |url, key: &str, timeout| command(begin(Method::POST, &url), &body, key, timeout);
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
        self.retry(request.action, reads, shared.endpoint_for(&request.payload), post, read).await
    }

    /// Tries the endpoints in turn, starting at `first`, until the call ends or the policy gives
    /// up.
    ///
    /// `request` builds an attempt from the URL, the idempotency key and the timeout. `read`
    /// interprets the response: its outer error may be retried, and its inner result ends the call.
    pub(crate) async fn retry<T>(
        &self,
        what: &str,
        reads: bool,
        first: usize,
        request: impl Fn(Url, &str, Duration) -> HttpRequest,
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

        let silence_max = shared.attempt_timeout().min(self.attempt_max);
        let mut terms = Terms { lane: self.lane, silence_max, ..shared.terms() };
        let mut endpoint = shared.skip_silent(first);
        let mut tried = Tried::default();
        let mut attempts = 0;
        let mut unknown = false;
        let mut first_sent = KeyAge::new();
        shared.budget.lock().earn();

        loop {
            let target = shared.endpoint(endpoint);
            let address = target.name.origin();
            shared.settings.trace.step(Step::Asked { endpoint: &address, what });

            if !unknown {
                first_sent = KeyAge::new();
            }
            let timeout = remaining(terms.deadline).min(silence_max);
            let attempt = request(target.name.url.clone(), &key, timeout);
            let sent = target.send(attempt, terms, &mut tried).await;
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
                terms.deadline = Instant::now() + shared.settings.timeout;
                continue;
            }

            attempts += 1;
            shared.leaders.lost(endpoint);
            // Never reset: rejecting a later attempt does not undo an earlier one (E2).
            unknown |= !reads && failed.trouble.applied() == Applied::Unknown;
            if unknown {
                // A slow upload must not arrive after the cluster has forgotten the key (E1).
                terms.deadline = terms.deadline.min(first_sent.0 + CLIENT_ID_TTL);
            }

            let policy = shared.settings.policy;
            let progress = shared.progress(attempts, terms.deadline);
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
            endpoint = shared.after(endpoint);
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

pub(crate) fn random_key() -> String {
    format!("{:032x}", rand::random::<u128>())
}
