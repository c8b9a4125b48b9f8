//! An HTTP client for a single node.

use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use reqwest::header::AUTHORIZATION;
use reqwest::{Certificate, Identity, Method};
use serde_json::{Value, json};

use api::cluster::{AdminOp, Overview, Setting};
use api::status::Status;

use crate::ca::Pair;
use crate::command::Command;
use crate::response::{NoResponse, Reply, Response};

/// Longer than a node's request timeout, so that the node's own response arrives first.
const TIMEOUT: Duration = Duration::from_secs(12);
/// Includes the TLS handshake, which can take seconds on a busy machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a poll, whose caller must move on if the node is paused.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// A client for one node. Cheap to clone; clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    base: Arc<str>,
}

/// The credentials and source address that a client presents.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The bearer token.
    pub token: Option<String>,
    /// The client certificate.
    pub certificate: Option<Pair>,
    /// The local address to connect from.
    pub address: Option<IpAddr>,
}

/// Which HTTP a client speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// One request at a time per connection.
    Http1,
    /// Whatever TLS agrees on, so HTTP/2.
    Http2,
}

impl Client {
    /// A client for the node at `base`, whose certificate is signed by the CA in `ca`.
    pub fn new(base: &str, ca: &Path, protocol: Protocol) -> Self {
        Self::with_credentials(base, ca, protocol, &Credentials::default())
    }

    /// Like [`Self::new`], but presents these credentials.
    pub fn with_credentials(
        base: &str,
        ca: &Path,
        protocol: Protocol,
        credentials: &Credentials,
    ) -> Self {
        install_crypto();
        let pem = fs::read(ca).unwrap_or_else(|error| panic!("read {}: {error}", ca.display()));
        let ca = Certificate::from_pem(&pem).expect("dev.json names a PEM certificate");
        let bearer = |token| (AUTHORIZATION, format!("Bearer {token}").parse().expect("a token"));
        let mut builder = reqwest::Client::builder()
            .default_headers(credentials.token.iter().map(bearer).collect())
            .local_address(credentials.address)
            .tls_certs_only([ca])
            .no_proxy()
            .timeout(TIMEOUT)
            .connect_timeout(CONNECT_TIMEOUT);
        if let Some(Pair { cert, key }) = &credentials.certificate {
            let pem = [cert, key].map(|path| fs::read(path).expect("read a certificate")).concat();
            builder =
                builder.identity(Identity::from_pem(&pem).expect("a certificate and its key"));
        }
        let builder = match protocol {
            Protocol::Http1 => builder.http1_only(),
            Protocol::Http2 => builder,
        };
        let http = builder.build().expect("the client's settings are constants");
        Self { http, base: base.trim_end_matches('/').into() }
    }

    /// A client for the node at `base`, without TLS.
    pub fn plain(base: &str, protocol: Protocol) -> Self {
        install_crypto();
        let builder = reqwest::Client::builder().tls_certs_only([]).no_proxy().timeout(TIMEOUT);
        let builder = match protocol {
            Protocol::Http1 => builder.http1_only(),
            Protocol::Http2 => builder.http2_prior_knowledge(),
        };
        Self { http: builder.build().expect("the settings are constants"), base: base.into() }
    }

    /// Sends a command.
    pub async fn send(&self, command: &Command) -> Reply {
        self.send_within(command, TIMEOUT).await
    }

    /// Sends a command and gives up on the response after `timeout`.
    pub async fn send_within(&self, command: &Command, timeout: Duration) -> Reply {
        let mut request = self.http.post(self.url("/command")).json(&command.body);
        if let Some(key) = &command.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        if let Some(waits) = command.timeout {
            request = request.header("rdb-timeout-ms", waits.as_millis().to_string());
        }
        execute(request.timeout(timeout)).await
    }

    /// Sends a command to which the node must respond.
    pub async fn response_to(&self, command: &Command) -> Response {
        self.send(command)
            .await
            .unwrap_or_else(|none| panic!("{}: {command:?}: {}", self.base, none.why))
    }

    /// Sends a command that must succeed.
    pub async fn ok(&self, command: &Command) -> Response {
        let response = self.response_to(command).await;
        assert_eq!(response.status, 200, "{}: {command:?}: {}", self.base, response.text());
        response
    }

    /// Sends any request.
    pub async fn request(&self, method: &str, path: &str, body: impl Into<reqwest::Body>) -> Reply {
        let method = Method::from_bytes(method.as_bytes()).expect("a method of the test");
        execute(self.http.request(method, self.url(path)).body(body)).await
    }

    /// Sends a POST request without a body, with this `Idempotency-Key`.
    pub async fn post_with_key(&self, path: &str, key: &str) -> Reply {
        execute(self.http.post(self.url(path)).header("idempotency-key", key)).await
    }

    /// Sends a request with `Connection: close`.
    pub async fn request_once(&self, method: &str, path: &str) -> Reply {
        let method = Method::from_bytes(method.as_bytes()).expect("a method of the test");
        execute(self.http.request(method, self.url(path)).header("connection", "close")).await
    }

    /// Calls a method of gRPC, such as `rdb.v1.Kv/Get`, with one message.
    pub async fn call(&self, method: &str, message: &[u8]) -> Reply {
        let length = u32::try_from(message.len()).expect("a short message").to_be_bytes();
        let request = self.http.post(self.url(&format!("/{method}")));
        let request = request.header("content-type", "application/grpc").header("te", "trailers");
        execute(request.body([&[0], &length[..], message].concat())).await
    }

    /// Sends a GET request.
    pub async fn page(&self, path: &str) -> Reply {
        execute(self.http.get(self.url(path))).await
    }

    /// Like [`Self::page`], but gives up soon. The caller must tolerate a missing response.
    pub async fn poll(&self, path: &str) -> Reply {
        execute(self.http.get(self.url(path)).timeout(POLL_TIMEOUT)).await
    }

    /// Fetches the node's status.
    pub async fn status(&self) -> Result<Status, String> {
        parse_status(self.page("/v1/status").await)
    }

    /// Fetches the node's overview of nodes and replicas.
    pub async fn overview(&self) -> Result<Overview, String> {
        self.status().await?.cluster.ok_or_else(|| format!("{} has no overview", self.base))
    }

    /// Submits an admin operation, without retries.
    pub async fn submit(&self, op: &AdminOp) -> Reply {
        execute(self.admin_request(op)).await
    }

    /// Submits an admin operation with an idempotency key, without retries.
    pub(crate) async fn submit_with_key(&self, op: &AdminOp, key: &str) -> Reply {
        execute(self.admin_request(op).header("idempotency-key", key)).await
    }

    fn admin_request(&self, op: &AdminOp) -> reqwest::RequestBuilder {
        let field = |setting: &Setting| match setting {
            Setting::Replicas(replicas) => ("replicas", json!(replicas)),
            Setting::ReplaceAfterMs(ms) => ("replace_after_ms", json!(ms)),
        };
        let post = |path: &str| self.http.post(self.url(path));
        match op {
            AdminOp::Shrink(name) => post(&format!("/v1/nodes/{name}/drain?shrink=true")),
            AdminOp::Drain(name) => post(&format!("/v1/nodes/{name}/drain")),
            AdminOp::Undrain(name) => post(&format!("/v1/nodes/{name}/undrain")),
            AdminOp::Remove(name) => self.http.delete(self.url(&format!("/v1/nodes/{name}"))),
            AdminOp::Set(settings) => {
                let body: Value = settings.iter().map(field).collect();
                self.http.patch(self.url("/v1/cluster/settings")).json(&body)
            }
            AdminOp::AddGroup { replicas } => {
                post("/v1/groups").json(&json!({"replicas": replicas}))
            }
            AdminOp::RemoveGroup { gid, last } => {
                let last = last.as_ref().map(|id| format!("?last=true&confirm={id}"));
                self.http.delete(self.url(&format!("/v1/groups/{gid}{}", last.unwrap_or_default())))
            }
            AdminOp::KeepGroup(gid) => post(&format!("/v1/groups/{gid}/keep")),
            AdminOp::Pin { shards, to } => {
                post("/v1/shards/move").json(&json!({"shards": shards, "to": to}))
            }
            AdminOp::Unpin(shards) => post("/v1/shards/unpin").json(&json!({"shards": shards})),
            AdminOp::BalanceLeaders => post("/v1/leaders/balance"),
        }
    }

    /// Polls whether the node reports that it is ready.
    pub async fn is_ready(&self) -> bool {
        self.poll("/readyz").await.is_ok_and(|response| response.status == 200)
    }

    /// Polls whether the node reports that an LMDB map is nearly full.
    pub async fn is_map_full(&self) -> bool {
        let page = self.poll("/readyz?verbose").await;
        page.is_ok_and(|page| page.status == 503 && page.text().contains("map nearly full"))
    }

    /// The node's base URL.
    pub fn base(&self) -> &str {
        &self.base
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.base)
    }
}

pub(crate) fn parse_status(reply: Reply) -> Result<Status, String> {
    let response = reply.map_err(|none| none.why)?;
    serde_json::from_slice(&response.body)
        .map_err(|error| format!("{error} in status {}: {}", response.status, response.text()))
}

async fn execute(request: reqwest::RequestBuilder) -> Reply {
    let start = Instant::now();
    let no_response = |error: reqwest::Error| NoResponse {
        connected: !error.is_connect(),
        why: format!("{error:?}"),
    };
    let response = request.send().await.map_err(no_response)?;
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let body = response.bytes().await.map_err(no_response)?;
    Ok(Response { status, headers, body, took: start.elapsed() })
}

/// Installs the crypto provider of rustls, once per process.
pub(crate) fn install_crypto() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        #[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
        let _already = rustls::crypto::ring::default_provider().install_default();
    });
}
