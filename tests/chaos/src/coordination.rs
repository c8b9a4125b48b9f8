//! Runs the oracle's workload of TTLs, transactions, watches, leases and locks.
//!
//! Its clients use the REST API or etcd's gRPC API. Each request goes to a random node or to the
//! proxy. In runs with auth, the workload uses a token that covers only its two collections.

mod etcd;
mod wire;

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use api::limits::CLOCK_LEAD_MAX;
use oracle::coordination::client::Driver;
use oracle::coordination::protocol::{Clocks, Message, Request, Response};
use oracle::coordination::workload::{self, HASHED, ORDERED, write_randomly};
use oracle::{Recorder, Tally};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use reqwest::{Certificate, Method, RequestBuilder};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use self::etcd::Etcd;
use crate::context::Context;
use crate::faults::Kind;
use crate::plan::{HOSTS, Plan};
use crate::testbed::Testbed;

/// How long a client waits beyond the request's timeout.
const GRACE: Duration = Duration::from_millis(500);
/// How long the workload may take once the run has ended.
const END_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How far the machine's wall clock may drift from its monotonic clock during a TTL.
const DRIFT_MS: u64 = 50;
/// How often each step of enabling auth is tried.
const AUTH_ATTEMPTS_MAX: usize = 20;

/// The workload's access to the cluster.
#[derive(Debug)]
struct ClusterDriver {
    context: Arc<Context>,
    http: reqwest::Client,
    etcd: Etcd,
    token: Option<String>,
    rng: Mutex<SmallRng>,
}

/// Enables auth, and returns a token for the workload. Other clients stay anonymous.
///
/// # Errors
///
/// If a step keeps failing.
pub async fn enable_auth(testbed: &Testbed) -> Result<String, String> {
    let operator = testbed.operator(0);
    let change = async |method, path, body: Value| {
        let mut last = String::new();
        for _ in 0..AUTH_ATTEMPTS_MAX {
            match operator.request(method, path, body.to_string()).await {
                Ok(response) if response.status < 300 => return Ok(response),
                Ok(response) => last = response.text(),
                Err(none) => last = none.why,
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(format!("{method} {path}: {last}"))
    };
    let rules = [ORDERED, HASHED].map(|name| json!({"collection": name, "allow": ["admin"]}));
    change("POST", "/v1/auth/enable", json!({"closed": false})).await?;
    change("PUT", "/v1/auth/roles/coordination", json!({"rules": rules})).await?;
    let created = change("POST", "/v1/auth/tokens", json!({"role": "coordination"})).await?;
    wire::text(&created.json(), "token")
}

/// Runs the workload until the run has ended and both collections are audited. Returns what
/// succeeded through etcd's API.
pub async fn run(plan: &Plan, context: &Arc<Context>, token: Option<String>) -> Tally {
    let ca = fs::read(&context.ca).expect("the test created the CA certificate");
    let ca = Certificate::from_pem(&ca).expect("the CA certificate is valid");
    let http = reqwest::Client::builder().tls_certs_only([ca]).no_proxy().build();
    let http = http.expect("the client's settings are constants");
    let rng = Mutex::new(SmallRng::seed_from_u64(plan.seed ^ 0xc00d));
    let etcd = Etcd::new(Arc::clone(context), token.clone());
    let driver = ClusterDriver { context: Arc::clone(context), http, etcd, token, rng };
    let overdue = async {
        while context.recorder.is_running() {
            sleep(POLL_INTERVAL).await;
        }
        sleep(END_TIMEOUT).await;
    };
    let result = tokio::select! {
        result = Box::pin(workload::run(&driver, clocks(plan), write_randomly(&driver))) => result,
        () = overdue => Err(format!("it did not finish within {END_TIMEOUT:?}")),
    };
    if let Err(why) = result {
        context.violated(format!("the coordination workload failed: {why}"));
    }
    driver.etcd.finish()
}

/// Wrong clocks are always a minority, so they move group time by a bounded amount.
fn clocks(plan: &Plan) -> Clocks {
    let mut kinds = plan.faults.iter().flat_map(|planned| [Some(planned.kind), planned.beside]);
    let has_wrong_clock = plan.slow.is_some() || kinds.any(|kind| kind == Some(Kind::Clock));
    let lead_ms = if has_wrong_clock { CLOCK_LEAD_MAX.as_secs() * 1_000 } else { 0 };
    Clocks { skew_ms: Some(lead_ms + DRIFT_MS) }
}

impl Driver for ClusterDriver {
    fn recorder(&self) -> &Recorder {
        &self.context.recorder
    }

    fn now_ns(&self) -> u64 {
        self.context.now_ns()
    }

    fn roll(&self, bound: u64) -> u64 {
        self.rng.lock().random_range(0..bound)
    }

    fn sleep(&self, ms: u64) -> impl Future<Output = ()> {
        sleep(Duration::from_millis(ms))
    }

    async fn send(&self, collection: &str, request: &Request, id: &str) -> Response {
        self.etcd.note_ttls(request);
        let sent = match request {
            Request::List { .. } => self.list(collection, request).await,
            Request::Watch { for_ms, .. } => self.watch(collection, request, *for_ms).await,
            _ => self.call(collection, request, id).await,
        };
        sent.unwrap_or_else(|failure| failure)
    }

    fn has_etcd(&self) -> bool {
        true
    }

    async fn send_etcd(&self, collection: &str, request: &Request, id: Option<&str>) -> Response {
        Box::pin(self.etcd.send(self.endpoint(), collection, request, id)).await
    }
}

/// In all of these methods, an error is the response that the oracle records.
impl ClusterDriver {
    /// Picks the proxy half of the time, and otherwise a node.
    fn endpoint(&self) -> usize {
        let mut rng = self.rng.lock();
        let through_proxy = self.context.endpoints.len() > HOSTS && rng.random();
        if through_proxy { HOSTS } else { rng.random_range(0..self.context.nodes()) }
    }

    fn build(&self, (method, path, body): (Method, String, String)) -> RequestBuilder {
        let base = self.context.endpoints.get(self.endpoint()).map_or("", |(_, base)| base);
        let builder = self.http.request(method, format!("{base}{path}")).body(body);
        let builder =
            builder.header("rdb-timeout-ms", self.context.load.timeout.as_millis().to_string());
        self.token.iter().fold(builder, RequestBuilder::bearer_auth)
    }

    async fn exchange(&self, builder: RequestBuilder) -> Result<tests::Response, Response> {
        let sent = builder.timeout(self.context.load.timeout + GRACE).send().await;
        read_body(sent.map_err(|error| lost(&error))?).await
    }

    async fn call(
        &self,
        collection: &str,
        request: &Request,
        id: &str,
    ) -> Result<Response, Response> {
        let mut builder = self.build(wire::request(collection, request));
        if request.is_deduplicated() {
            builder = builder.header("idempotency-key", id);
        }
        wire::response(request, &self.exchange(builder).await?).map_err(Response::Rejected)
    }

    async fn list(&self, collection: &str, request: &Request) -> Result<Response, Response> {
        let (mut all, mut cursor) = (Vec::new(), String::new());
        loop {
            let (method, path, body) = wire::request(collection, request);
            let page = self.exchange(self.build((method, path + &cursor, body))).await?;
            let response = wire::response(request, &page).map_err(Response::Rejected)?;
            let Response::Rows { rows, revision } = response else { return Err(response) };
            all.extend(rows);
            match wire::text(&page.json(), "cursor") {
                Ok(next) => cursor = format!("&cursor={next}"),
                Err(_) => return Ok(Response::Rows { rows: all, revision }),
            }
        }
    }

    async fn watch(
        &self,
        collection: &str,
        request: &Request,
        for_ms: u64,
    ) -> Result<Response, Response> {
        let opened_by = Instant::now() + self.context.load.timeout + GRACE;
        let no_response = |_| Response::NotApplied("no response".to_owned());
        let sent = timeout_at(opened_by, self.build(wire::request(collection, request)).send());
        let mut stream = sent.await.map_err(no_response)?.map_err(|error| lost(&error))?;
        if !stream.status().is_success() {
            let problem = timeout_at(opened_by, read_body(stream)).await.map_err(no_response)??;
            return Err(wire::failure(&problem));
        }
        let ends = Instant::now() + Duration::from_millis(for_ms);
        let (mut buffer, mut messages) = (Vec::new(), Vec::<Message>::new());
        // The first message may arrive after the headers, however short the watch is.
        let deadline = |has_message| if has_message { ends } else { opened_by };
        while let Ok(Ok(Some(chunk))) =
            timeout_at(deadline(!messages.is_empty()), stream.chunk()).await
        {
            buffer.extend_from_slice(&chunk);
            while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = buffer.drain(..=end).collect();
                match wire::message(&line, self.now_ns()) {
                    Ok(message) => messages.push(message),
                    Err(failure) => return Ok(failure.after(messages)),
                }
            }
        }
        Ok(Response::Messages(messages))
    }
}

async fn read_body(response: reqwest::Response) -> Result<tests::Response, Response> {
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let body = response.bytes().await.map_err(|error| lost(&error))?;
    Ok(tests::Response { status, headers, body, took: Duration::ZERO })
}

fn lost(error: &reqwest::Error) -> Response {
    let why = error.to_string();
    if error.is_connect() { Response::NotApplied(why) } else { Response::Unknown(why) }
}
