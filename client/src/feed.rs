//! Reads an endless response of JSON lines, and reopens it at another endpoint when it fails.
//!
//! A feed reads from the connection only while its caller waits for a message, so it buffers at
//! most one message and one chunk.

use std::time::Duration;

use api::Applied;
use bytes::{Bytes, BytesMut};
use http::header::ACCEPT;
use http::{Method, Response};
use hyper::body::Incoming;
use percent_encoding::percent_encode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use crate::attempt::{Failed, begin, command, lost, parse_error};
use crate::endpoint::{Exchange, Terms, Tried, next_chunk};
use crate::error::Error;
use crate::execute::random_key;
use crate::handle::Client;
use crate::manage::{RESERVED, at, check_path};
use crate::retry::Trouble;
use crate::trace::Step;

/// How long a node may be silent before the feed tries another. Nodes send progress every 5 s.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(15);

/// The longest message. It fits the largest revision with previous values and every byte escaped.
const LINE_BYTES_MAX: usize = 1 << 30;

pub(crate) struct Feed {
    client: Client,
    path: Vec<String>,
    /// The encoded query, without the cursor.
    query: String,
    /// Where the next connection resumes.
    pub(crate) cursor: Option<String>,
    endpoint: usize,
    connection: Option<Connection>,
    /// Whether a message has arrived. From then on, temporary failures are retried forever.
    is_established: bool,
}

struct Connection {
    exchange: Exchange,
    response: Response<Incoming>,
    buffer: BytesMut,
    /// The length of the buffer's start that is known to have no line end.
    searched: usize,
}

/// The last line of a response that ends with an error.
#[derive(Deserialize)]
struct LastLine {
    error: StreamProblem,
}

#[derive(Deserialize)]
struct StreamProblem {
    #[serde(default)]
    status: u16,
    code: String,
    detail: String,
    retryable: bool,
}

impl Feed {
    pub(crate) fn new(
        client: &Client,
        path: &[&str],
        query: &[(&str, Bytes)],
    ) -> Result<Self, Error> {
        check_path(path)?;
        let pair = |(name, value): &(&str, Bytes)| parameter(name, value);
        Ok(Self {
            client: client.clone(),
            path: path.iter().map(|name| (*name).to_owned()).collect(),
            query: format!("format=ndjson{}", query.iter().map(pair).collect::<String>()),
            cursor: None,
            endpoint: client.shared.skip_silent(client.shared.preferred()),
            connection: None,
            is_established: false,
        })
    }

    /// Returns the next message. The first one must arrive within the client's timeout.
    pub(crate) async fn next<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        let shared = std::sync::Arc::clone(&self.client.shared);
        let deadline = Instant::now() + shared.settings.timeout;
        let policy = shared.settings.policy;
        let mut attempts = 0_u32;
        let mut tried = Tried::default();

        loop {
            let limit = if self.is_established {
                SILENCE_MAX
            } else {
                deadline.saturating_duration_since(Instant::now()).min(SILENCE_MAX)
            };
            let failed = match self.attempt(&mut tried, limit).await {
                Ok(message) => {
                    self.is_established = true;
                    return Ok(message);
                }
                Err(failed) => failed,
            };

            attempts = attempts.saturating_add(1);
            let progress = shared.progress(attempts, deadline);
            let pause = policy.pause(attempts.div_ceil(progress.endpoints), progress.jitter);
            let is_late = !self.is_established && progress.remaining < pause + policy.attempt_min;
            let is_final = is_late || matches!(failed.trouble, Trouble::Final(_));
            let again = (!is_final).then_some(pause);
            shared.settings.trace.step(failed.step(&self.address(), again));
            if is_final {
                return Err(failed.into_error(false));
            }

            self.switch_endpoint();
            sleep(pause).await;
        }
    }

    /// Closes the connection, so that the next message comes from another endpoint or address.
    pub(crate) fn switch_endpoint(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.exchange.address.record_error();
        }
        self.endpoint = self.client.shared.after(self.endpoint);
    }

    fn address(&self) -> String {
        self.client.shared.endpoint(self.endpoint).name.origin()
    }

    async fn attempt<T: DeserializeOwned>(
        &mut self,
        tried: &mut Tried,
        silence_max: Duration,
    ) -> Result<T, Failed> {
        let connection = if let Some(connection) = self.connection.take() {
            connection
        } else {
            self.connect(tried, silence_max).await?
        };
        parse(&self.connection.insert(connection).line(silence_max).await?)
    }

    async fn connect(&self, tried: &mut Tried, limit: Duration) -> Result<Connection, Failed> {
        let shared = &*self.client.shared;
        let endpoint = shared.endpoint(self.endpoint);
        let path: Vec<_> = self.path.iter().map(String::as_str).collect();
        let mut url = at(endpoint.name.url.clone(), &path);
        let cursor = self.cursor.as_ref().map(|cursor| parameter("cursor", cursor.as_bytes()));
        url.set_query(Some(&format!("{}{}", self.query, cursor.unwrap_or_default())));

        shared.settings.trace.step(Step::Asked { endpoint: &self.address(), what: "watch" });
        let timeout = limit.min(shared.attempt_timeout());
        let accepted = "application/x-ndjson, application/problem+json";
        let request = begin(Method::GET, &url).header(ACCEPT, accepted);
        let request = command(request, &[], &random_key(), timeout);
        let terms = Terms { deadline: Instant::now() + limit, ..shared.terms() };
        let (exchange, response) = endpoint.open(request, terms, tried).await?;
        if !response.status().is_success() {
            let received = exchange.receive(response).await?;
            return Err(parse_error(received.status, &received.headers, &received.body));
        }
        Ok(Connection { exchange, response, buffer: BytesMut::new(), searched: 0 })
    }
}

impl Connection {
    async fn line(&mut self, silence_max: Duration) -> Result<BytesMut, Failed> {
        loop {
            let fresh = self.buffer.get(self.searched..).unwrap_or_default();
            if let Some(offset) = fresh.iter().position(|byte| *byte == b'\n') {
                let end = std::mem::take(&mut self.searched) + offset + 1;
                // Copying the rest frees the memory of a large message together with the line.
                let line = self.buffer.split_to(end);
                if line.len() > self.buffer.len() {
                    self.buffer = BytesMut::from(&*self.buffer);
                }
                return Ok(line);
            }
            self.searched = self.buffer.len();
            if self.searched > LINE_BYTES_MAX {
                return Err(Failed::garbled("a message is too large"));
            }

            // Only silence counts against the address: a healthy proxy breaks off a stream too.
            let Ok(chunk) = timeout(silence_max, next_chunk(&mut self.response)).await else {
                self.exchange.record_failure();
                return Err(lost(0, "the node sent nothing in time"));
            };
            self.buffer.extend_from_slice(&chunk?.ok_or_else(|| lost(0, "the stream ended"))?);
        }
    }
}

fn parse<T: DeserializeOwned>(line: &[u8]) -> Result<T, Failed> {
    if let Ok(LastLine { error }) = serde_json::from_slice(line) {
        let trouble = Trouble::from_response(Applied::No, false, error.retryable);
        let failed = Failed::new(trouble, &error.code, &error.detail);
        return Err(Failed { status: error.status, ..failed });
    }
    serde_json::from_slice(line).map_err(|error| Failed::garbled(&error.to_string()))
}

fn parameter(name: &str, value: &[u8]) -> String {
    format!("&{name}={}", percent_encode(value, RESERVED))
}
