//! Sends requests to one endpoint, at the best of its addresses.
//!
//! The client resolves names itself, and gives reqwest one address at a time. reqwest would not
//! remember which address has failed, nor move on from one that accepts connections and then hangs.

mod address;
mod exchange;
mod name;
mod pool;
pub(crate) mod setup;
#[cfg(test)]
mod tests;
pub(crate) mod transport;

use std::future::{poll_fn, ready};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use reqwest::header::ACCEPT;
use reqwest::{Request, RequestBuilder, Response, Url};
use tokio::time::{Instant, sleep};

pub(crate) use self::address::Address;
pub(crate) use self::exchange::{Exchange, Terms};
pub(crate) use self::name::{Name, Tried};
pub(crate) use self::pool::Lane;
use self::pool::Pool;
use self::setup::CONNECT_TIMEOUT;
use self::transport::Transport;
use crate::attempt::{Failed, Received, transport_failure, unreachable};
use crate::retry::Trouble;

/// The `Accept` header. It requests errors as problem documents, which include the error code.
const ACCEPTED: &str = "application/json, application/problem+json";

/// The size of an HTTP/2 frame. Smaller requests pass a slow link one after another, so their
/// responses show progress.
const SMALL_BODY_BYTES_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) name: Name,
    transport: Arc<Transport>,
    /// Whether the client has no other endpoint.
    is_only: bool,
}

impl Endpoint {
    pub(crate) fn new(url: Url, transport: Arc<Transport>, is_only: bool) -> Self {
        Self { name: Name::new(url), transport, is_only }
    }

    /// Sends a request, and reads the whole response.
    pub(crate) async fn send(
        &self,
        request: RequestBuilder,
        terms: Terms,
        tried: &mut Tried,
    ) -> Result<Received, Failed> {
        let request = request.header(ACCEPT, ACCEPTED);
        let (exchange, response) = self.open(request, terms, tried).await?;
        exchange.receive(response).await
    }

    /// Sends a request that is safe to repeat to one address after another, until one responds.
    pub(crate) async fn send_to_any(
        &self,
        request: impl Fn(Url) -> RequestBuilder,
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
        request: RequestBuilder,
        terms: Terms,
        tried: &mut Tried,
    ) -> Result<(Exchange, Response), Failed> {
        let request = request.build().map_err(|error| transport_failure(&error))?;
        let remaining = terms.deadline.saturating_duration_since(Instant::now());
        let setup_max = remaining.min(terms.silence_max);
        let connect = |address| self.connect(address, &request, terms);

        // A slow lookup goes on in the background, while the call tries another endpoint.
        let lookup_max = if self.is_only { setup_max } else { setup_max.min(CONNECT_TIMEOUT) };
        self.name.reach(tried, lookup_max, setup_max, connect).await
    }

    /// Runs a request until its address has a connection, and returns the rest of it.
    ///
    /// reqwest connects only for a request, so each address of a race gets a copy. Only one copy is
    /// sent: a request leaves only while it is polled, and that poll ends the race.
    async fn connect(
        &self,
        address: Arc<Address>,
        request: &Request,
        terms: Terms,
    ) -> Result<impl Future<Output = Result<(Exchange, Response), Failed>>, Failed> {
        let request = request.try_clone().expect("no request has a stream as its body");
        let lane = if is_large(&request) { Lane::Uploads } else { terms.lane };
        let pool = self.pool(&address, lane)?;

        // This future is large, and would otherwise be part of every call's future.
        let mut open = Box::pin(self.open_at(address, Arc::clone(&pool), request, terms));
        let ended = poll_fn(|context| match open.poll_unpin(context) {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending if pool.has_connected() => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        });

        match ended.await {
            Some(Err(failed)) if failed.trouble == Trouble::Unreachable => Err(failed),
            Some(result) => Ok(ready(result).left_future()),
            None => Ok(open.right_future()),
        }
    }

    async fn open_at(
        &self,
        address: Arc<Address>,
        pool: Arc<Pool>,
        request: Request,
        terms: Terms,
    ) -> Result<(Exchange, Response), Failed> {
        let is_upload = is_large(&request);
        let upload = async {
            if is_upload {
                self.while_alive(&address, terms.silence_max).await;
            }
        };

        let mut exchange = Exchange::new(Arc::clone(&address), pool, terms);
        let response = exchange.send(request, upload).await?;
        Ok((exchange, response))
    }

    fn pool(&self, address: &Address, lane: Lane) -> Result<Arc<Pool>, Failed> {
        let create = || {
            let http = self.transport.pinned(&self.name.url, address.socket, lane);
            Pool::new(http, address.socket, lane)
        };
        address.pool(lane, create).map_err(|error| unreachable(&transport_failure(&error).message))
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

    /// Returns a URL that every node and proxy answers cheaply.
    pub(crate) fn probe_url(&self) -> Url {
        self.name.url.join("/livez").expect("a constant path is valid")
    }

    async fn probe(&self, address: &Address, silence_max: Duration) -> bool {
        let Ok(pool) = self.pool(address, Lane::Probes) else { return false };
        let is_answered = tokio::select! {
            biased;
            response = pool.http.get(self.probe_url()).send() => response.is_ok(),
            () = pool.silence(silence_max) => false,
        };

        if !is_answered {
            address.close_connections(&pool);
        }
        is_answered
    }
}

fn is_large(request: &Request) -> bool {
    let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
    body.len() > SMALL_BODY_BYTES_MAX
}
