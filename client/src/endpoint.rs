//! Sends requests to one endpoint, at the best of its addresses.
//!
//! Each address has its own connections and its own record of failures, so a call moves on from one
//! that accepts requests and then hangs.

mod address;
mod connector;
mod exchange;
mod name;
mod pool;
#[cfg(test)]
mod tests;
pub(crate) mod transport;

use std::future::{poll_fn, ready};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::FutureExt;
use http::header::{ACCEPT, AUTHORIZATION};
use http::{HeaderValue, Request, Response};
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::capture_connection;
use percent_encoding::percent_decode_str;
use tokio::time::{Instant, sleep};
use url::Url;

pub(crate) use self::address::Address;
pub(crate) use self::exchange::{Exchange, Terms, next_chunk};
pub(crate) use self::name::{Name, Tried};
pub(crate) use self::pool::Lane;
use self::pool::Pool;
use self::transport::{CONNECT_TIMEOUT, Transport};
use crate::attempt::{Failed, HttpRequest, Received, get, unsendable};
use crate::builder::secret;
use crate::retry::Trouble;

/// The `Accept` header. It requests errors as problem documents, which include the error code.
const ACCEPTED: HeaderValue =
    HeaderValue::from_static("application/json, application/problem+json");

/// The size of an HTTP/2 frame. Smaller requests pass a slow link one after another, so their
/// responses show progress.
const SMALL_BODY_BYTES_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) name: Name,
    transport: Arc<Transport>,
    /// The user and password in the URL, for a proxy that asks for them, or else the token.
    authorization: Option<HeaderValue>,
    /// Whether the client has no other endpoint.
    is_only: bool,
}

impl Endpoint {
    pub(crate) fn new(mut url: Url, transport: Arc<Transport>, is_only: bool) -> Self {
        let authorization = take_user(&mut url).or_else(|| transport.bearer.clone());
        Self { name: Name::new(url), transport, authorization, is_only }
    }

    /// Sends a request, and reads the whole response.
    pub(crate) async fn send(
        &self,
        request: HttpRequest,
        terms: Terms,
        tried: &mut Tried,
    ) -> Result<Received, Failed> {
        let (exchange, response) = self.open(request, terms, tried).await?;
        exchange.receive(response).await
    }

    /// Sends a request that is safe to repeat to one address after another, until one responds.
    pub(crate) async fn send_to_any(
        &self,
        request: impl Fn(Url) -> HttpRequest,
        terms: Terms,
    ) -> Result<Received, Failed> {
        let mut tried = Tried::default();
        loop {
            let result = self.send(request(self.name.url.clone()), terms, &mut tried).await;
            let can_go_on = self.name.has_untried(&tried) && Instant::now() < terms.deadline;
            if result.is_ok() || !can_go_on {
                return result;
            }
        }
    }

    /// Sends a request, and waits for the headers of its response.
    pub(crate) async fn open(
        &self,
        request: HttpRequest,
        terms: Terms,
        tried: &mut Tried,
    ) -> Result<(Exchange, Response<Incoming>), Failed> {
        let request = self.complete(request)?;
        let remaining = terms.deadline.saturating_duration_since(Instant::now());
        let setup_max = remaining.min(terms.silence_max);
        let connect = |address| self.connect(address, &request, terms);

        // A slow lookup goes on in the background, while the call tries another endpoint.
        let lookup_max = if self.is_only { setup_max } else { setup_max.min(CONNECT_TIMEOUT) };
        self.name.reach(tried, lookup_max, setup_max, connect).await
    }

    /// Adds the headers that all requests have.
    fn complete(&self, request: HttpRequest) -> Result<Request<Bytes>, Failed> {
        let mut request = request.map_err(|error| unsendable(&error))?;
        request.headers_mut().entry(ACCEPT).or_insert(ACCEPTED);
        if let Some(authorization) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, authorization.clone());
        }
        crate::timeline::send(&self.transport.timeline, request.headers_mut());
        Ok(request)
    }

    /// Runs a request until it has a connection, and returns the rest of it.
    ///
    /// hyper connects only for a request, so each address of a race gets a copy. Only one copy is
    /// sent: a request gets its connection only while it is polled, and that poll ends the race.
    async fn connect(
        &self,
        address: Arc<Address>,
        request: &Request<Bytes>,
        terms: Terms,
    ) -> Result<impl Future<Output = Result<(Exchange, Response<Incoming>), Failed>>, Failed> {
        let lane = if is_large(request) { Lane::Transfers } else { terms.lane };
        let terms = Terms { lane, ..terms };
        let pool = self.pool(&address, lane)?;
        let mut request = request.clone();
        let connection = capture_connection(&mut request);
        let exchange = Exchange::new(address, pool, connection.clone(), terms);

        // This future is large, and would otherwise be part of every call's future.
        let mut open = Box::pin(self.open_with(exchange, request, terms));
        let ended = poll_fn(|context| match open.poll_unpin(context) {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending if connection.connection_metadata().is_some() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        });

        match ended.await {
            Some(Err(failed)) if failed.trouble == Trouble::Unreachable => Err(failed),
            Some(result) => Ok(ready(result).left_future()),
            None => Ok(open.right_future()),
        }
    }

    async fn open_with(
        &self,
        mut exchange: Exchange,
        request: Request<Bytes>,
        terms: Terms,
    ) -> Result<(Exchange, Response<Incoming>), Failed> {
        let address = Arc::clone(&exchange.address);
        let upload = async {
            if terms.lane == Lane::Transfers {
                self.while_alive(&address, terms.silence_max).await;
            }
        };

        let response = exchange.send(&request, upload).await?;
        crate::timeline::learn(&self.transport.timeline, response.headers());
        Ok((exchange, response))
    }

    fn pool(&self, address: &Address, lane: Lane) -> Result<Arc<Pool>, Failed> {
        address.pool(lane, || {
            let tls = self.name.tls(&self.transport.tls, &["h2", "http/1.1"])?;
            Ok(Pool::new(address.socket, lane, tls))
        })
    }

    /// Ends when the address does not answer a probe on another connection.
    ///
    /// The system buffers a request, which hides the progress of its upload. So only a probe can
    /// tell a slow link from a dead node.
    async fn while_alive(&self, address: &Address, silence_max: Duration) {
        loop {
            let since = Instant::now();
            sleep(silence_max / 4).await;
            if !address.share_probe(since, self.probe(address, silence_max)).await {
                return;
            }
        }
    }

    /// Returns a request that every node and proxy answers cheaply.
    pub(crate) fn probe_request(&self) -> HttpRequest {
        get(&self.name.url.join("/livez").expect("a constant path is valid"))
    }

    async fn probe(&self, address: &Address, silence_max: Duration) -> bool {
        let Ok(pool) = self.pool(address, Lane::Probes) else { return false };
        let Ok(request) = self.complete(self.probe_request()) else { return false };
        let is_answered = tokio::select! {
            biased;
            response = pool.send(&request) => response.is_ok(),
            () = pool.silence(silence_max) => false,
        };

        if !is_answered {
            address.close_connections(&pool);
        }
        is_answered
    }
}

/// Removes the user and the password from a URL, and returns them as a header.
fn take_user(url: &mut Url) -> Option<HeaderValue> {
    let user = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    url.set_username("").and(url.set_password(None)).ok().filter(|()| user != ":")?;

    let decoded: Vec<u8> = percent_decode_str(&user).collect();
    Some(secret(&format!("Basic {}", STANDARD.encode(decoded))))
}

fn is_large(request: &Request<Bytes>) -> bool {
    request.body().len() > SMALL_BODY_BYTES_MAX
}
