//! A client of the coordination workload, which sends requests through a driver and records them.

use super::protocol::{Api, Exchange, Lifetime, Put, Request, Response};
use crate::history::Line;
use crate::recorder::Recorder;

/// The maximum number of attempts for a request that is deduplicated.
const ATTEMPTS_MAX: usize = 4;

/// The pause before a retry.
pub(super) const RETRY_PAUSE_MS: u64 = 50;

/// The network, clock and randomness of the simulator or of a chaos run.
pub trait Driver {
    /// The run's recorder.
    fn recorder(&self) -> &Recorder;

    /// Adds a line to the history.
    fn record(&self, line: Line) {
        self.recorder().note(line);
    }

    /// The recorder's monotonic time.
    fn now_ns(&self) -> u64;

    /// Returns a random number below `bound`.
    fn roll(&self, bound: u64) -> u64;

    /// Waits for this many milliseconds.
    fn sleep(&self, ms: u64) -> impl Future<Output = ()>;

    /// Sends a request once, to a random node, with `id` as its idempotency key.
    fn send(&self, collection: &str, request: &Request, id: &str)
    -> impl Future<Output = Response>;

    /// Whether the workload also has clients of etcd's API.
    fn has_etcd(&self) -> bool {
        false
    }

    /// Sends a request once through etcd's API, with an idempotency key if there is an `id`.
    fn send_etcd(
        &self,
        _collection: &str,
        _request: &Request,
        _id: Option<&str>,
    ) -> impl Future<Output = Response> {
        async { Response::Rejected("this driver has no client of etcd's API".to_owned()) }
    }
}

/// A client of one collection.
#[derive(Debug)]
pub struct Client<'d, D> {
    pub(super) driver: &'d D,
    pub(super) collection: &'static str,
    pub(super) number: u64,
    pub(super) api: Api,
}

impl<'d, D: Driver> Client<'d, D> {
    /// Creates a client with a new number.
    pub fn new(driver: &'d D, collection: &'static str) -> Self {
        Self { driver, collection, number: driver.recorder().new_proc(), api: Api::Native }
    }

    /// Creates `count` clients of etcd's API, or none if the driver does not have it.
    pub(super) fn of_etcd(driver: &'d D, collection: &'static str, count: usize) -> Vec<Self> {
        let client = |_| Self { api: Api::Etcd, ..Self::new(driver, collection) };
        (0..count).filter(|_| driver.has_etcd()).map(client).collect()
    }

    /// Sends a request and records it. Some requests with an unknown outcome are retried.
    pub async fn call(&self, request: Request) -> Response {
        let odds = if self.api == Api::Etcd { 2 } else { 4 };
        let retries = request.is_deduplicated() && self.driver.roll(odds) > 0;
        self.attempt(request, if retries { ATTEMPTS_MAX } else { 1 }).await
    }

    /// Repeats a request until it succeeds or is rejected. The driver bounds how long that takes.
    pub async fn insist(&self, request: Request) -> Response {
        loop {
            let attempts = if request.is_deduplicated() { usize::MAX } else { 1 };
            match self.attempt(request.clone(), attempts).await {
                Response::NotApplied(_) | Response::Unknown(_) => {
                    self.driver.sleep(RETRY_PAUSE_MS).await
                }
                response => return response,
            }
        }
    }

    /// Builds a put with a value that no other put has.
    pub fn put(&self, key: &str, lifetime: Lifetime) -> Put {
        Put { key: key.to_owned(), value: self.new_value(), lifetime }
    }

    /// A value that no other write has.
    pub(super) fn new_value(&self) -> String {
        format!("v{}", self.driver.recorder().new_id())
    }

    async fn attempt(&self, request: Request, attempts: usize) -> Response {
        let Self { driver, collection, number, api } = *self;
        let (id, call_ns) = (driver.recorder().new_id(), driver.now_ns());
        let key = format!("exchange-{id}");
        let send = async || match api {
            Api::Native => driver.send(collection, &request, &key).await,
            // etcd's own clients send no key, so only the gateway's request id protects a write.
            Api::Etcd => {
                driver.send_etcd(collection, &request, (attempts > 1).then_some(&key)).await
            }
        };
        let mut response = send().await;
        for _ in 1..attempts {
            let is_unknown = matches!(response, Response::Unknown(_));
            if !is_unknown && !matches!(response, Response::NotApplied(_)) {
                break;
            }
            driver.sleep(RETRY_PAUSE_MS).await;
            response = match send().await {
                Response::NotApplied(why) if is_unknown => Response::Unknown(why),
                next => next,
            };
        }
        driver.record(Line::Exchange(Box::new(Exchange {
            id,
            client: number,
            api,
            collection: collection.to_owned(),
            request,
            response: response.clone(),
            call_ns,
            ret_ns: driver.now_ns(),
        })));
        response
    }
}
