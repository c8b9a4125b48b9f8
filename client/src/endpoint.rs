//! Sends requests to one endpoint, at the best of its addresses.
//!
//! The client resolves names itself, and gives reqwest one address at a time. reqwest would not
//! remember which address has failed, nor move on from one that accepts connections and then hangs.

mod address;
mod exchange;
mod name;
#[cfg(test)]
mod tests;
pub(crate) mod transport;

use std::sync::Arc;

use reqwest::header::ACCEPT;
use reqwest::{Request, RequestBuilder, Response, Url};
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::address::{Address, Lane};
pub(crate) use self::exchange::{Exchange, Terms};
pub(crate) use self::name::{Name, Tried};
use self::transport::Transport;
use crate::attempt::{Failed, Received, transport_failure, unreachable};

/// The `Accept` header. It requests errors as problem documents, which include the error code.
const ACCEPTED: &str = "application/json, application/problem+json";

/// A larger request may take seconds to upload on a link that is good enough for all others.
const SMALL_BODY_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) name: Name,
    transport: Arc<Transport>,
}

impl Endpoint {
    pub(crate) fn new(url: Url, transport: Arc<Transport>) -> Self {
        Self { name: Name::new(url), transport }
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
        let attempt = |address| {
            let request = request.try_clone().expect("no request has a stream as its body");
            // This future is large, and would otherwise be part of every call's future.
            Box::pin(self.open_at(address, request, terms))
        };
        self.name.reach(tried, remaining.min(terms.silence_max), attempt).await
    }

    async fn open_at(
        &self,
        address: Arc<Address>,
        request: Request,
        terms: Terms,
    ) -> Result<(Exchange, Response), Failed> {
        let http = address
            .http(terms.lane, || self.transport.pinned(&self.name.url, address.socket))
            .map_err(|error| unreachable(&transport_failure(&error).message))?;

        let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
        let is_large = body.len() > SMALL_BODY_BYTES_MAX;
        let upload = async {
            if is_large {
                self.while_alive(&address, terms).await;
            }
        };

        let mut exchange = Exchange::new(Arc::clone(&address), http, terms);
        let response = exchange.send(request, upload).await?;
        Ok((exchange, response))
    }

    /// Ends when the address does not answer a probe on another connection.
    ///
    /// The system buffers a request, which hides the progress of its upload. So only a probe can
    /// tell a slow link from a dead node.
    async fn while_alive(&self, address: &Address, terms: Terms) {
        let interval = terms.silence_max / 2;
        sleep(interval).await;

        let Ok(http) = self.transport.pinned(&self.name.url, address.socket) else { return };
        let url = self.name.url.join("/livez").expect("a constant path is valid");
        while let Ok(Ok(_)) = timeout(interval, http.get(url.clone()).send()).await {
            sleep(interval).await;
        }
    }
}
