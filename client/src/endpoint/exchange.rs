//! One request to one address, which ends when the address falls silent.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use reqwest::{Request, Response};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::address::{Address, Lane};
use crate::attempt::{Failed, Received, lost, transport_failure};

/// The largest response that the client reads. It fits a page of rows with every byte escaped.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// A response that takes this long to arrive shows a congested link, on which others must wait.
const SLOW_RESPONSE: Duration = Duration::from_millis(500);

/// Which connections an attempt uses, and how long it may wait.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    pub(crate) lane: Lane,
    /// The longest time without a sign of life.
    pub(crate) silence_max: Duration,
    /// The end of the whole call.
    pub(crate) deadline: Instant,
}

/// A request in flight.
pub(crate) struct Exchange {
    pub(crate) address: Arc<Address>,
    http: Arc<reqwest::Client>,
    terms: Terms,
    sent: Instant,
    is_awaiting_response: bool,
}

impl Exchange {
    pub(super) fn new(address: Arc<Address>, http: Arc<reqwest::Client>, terms: Terms) -> Self {
        Self { address, http, terms, sent: Instant::now(), is_awaiting_response: false }
    }

    /// Sends the request, and waits for the headers of its response. Silence does not end the wait
    /// while `upload` is pending.
    pub(super) async fn send(
        &mut self,
        request: Request,
        upload: impl Future<Output = ()>,
    ) -> Result<Response, Failed> {
        self.is_awaiting_response = true;
        let silence = join(self.silence(), upload);
        let response = self.wait(self.http.execute(request), silence).await?;
        self.is_awaiting_response = false;

        self.address.record_response(self.terms.lane);
        if response.status().is_server_error() {
            self.address.record_error();
        }
        Ok(response)
    }

    /// Reads the whole body of the response.
    pub(crate) async fn receive(&self, mut response: Response) -> Result<Received, Failed> {
        let started = Instant::now();
        let mut body = Vec::new();
        while let Some(chunk) = self.wait(response.chunk(), self.silence()).await? {
            if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(lost(0, "the response is too large"));
            }
            body.extend_from_slice(&chunk);
            if started.elapsed() > SLOW_RESPONSE {
                self.address.record_congestion(self.terms.lane);
            }
        }

        let headers = std::mem::take(response.headers_mut());
        Ok(Received { status: response.status(), headers, body, sent: self.sent })
    }

    /// Avoids the address, and closes its idle connections, which have probably died too.
    pub(crate) fn record_failure(&self) {
        self.address.record_silence();
        self.address.close_connections(self.terms.lane, &self.http);
    }

    /// Waits for the next part of the response, until `silence` ends or the deadline passes.
    async fn wait<T>(
        &self,
        part: impl Future<Output = reqwest::Result<T>>,
        silence: impl Future,
    ) -> Result<T, Failed> {
        let failed = tokio::select! {
            biased;
            result = part => match result {
                Ok(part) => return Ok(part),
                Err(error) => transport_failure(&error),
            },
            _ = timeout_at(self.terms.deadline, silence) => {
                lost(0, &format!("timed out waiting for {}", self.address.socket))
            }
        };

        // The deadline may have cut the wait short, and then counts like a cancellation.
        if Instant::now() < self.terms.deadline {
            self.record_failure();
        }
        Err(failed)
    }

    /// Ends when no response has made progress for too long.
    async fn silence(&self) {
        let mut since = Instant::now();
        loop {
            sleep_until(since + self.terms.silence_max).await;
            match self.address.congested_at(self.terms.lane) {
                Some(at) if at > since => since = at,
                _ => return,
            }
        }
    }
}

impl Drop for Exchange {
    /// A cancellation blames no address. But an application that cancels all its calls early must
    /// still get away from one that never responds.
    fn drop(&mut self) {
        if self.is_awaiting_response
            && self.address.record_cancellation(self.sent) > self.terms.silence_max / 2
        {
            self.record_failure();
        }
    }
}
