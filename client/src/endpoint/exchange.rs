//! One request to one address, which ends when the address falls silent.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::CaptureConnection;
use tokio::time::{Instant, timeout_at};

use super::address::Address;
use super::pool::{Lane, Pool};
use super::transport::CONNECT_TIMEOUT;
use crate::attempt::{Failed, Received, broken, lost, unreachable};

/// The largest response that the client reads. It fits a page of rows with every byte escaped.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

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
    pool: Arc<Pool>,
    /// The connection that the request has got. Without one, nothing was sent.
    connection: CaptureConnection,
    terms: Terms,
    sent: Instant,
    is_awaiting_response: bool,
}

impl Exchange {
    pub(super) fn new(
        address: Arc<Address>,
        pool: Arc<Pool>,
        connection: CaptureConnection,
        terms: Terms,
    ) -> Self {
        Self { address, pool, connection, terms, sent: Instant::now(), is_awaiting_response: false }
    }

    /// Sends the request, and waits for the headers of its response.
    ///
    /// Silence does not end the wait while `upload` is pending.
    pub(super) async fn send(
        &mut self,
        request: &Request<Bytes>,
        upload: impl Future<Output = ()>,
    ) -> Result<Response<Incoming>, Failed> {
        let pool = &self.pool;
        let silence = join(pool.silence(self.terms.silence_max), upload);

        self.is_awaiting_response = true;
        let response = self.wait(pool.send(request), silence).await?;
        self.is_awaiting_response = false;

        self.address.record_response();
        if response.status().is_server_error() {
            self.address.record_error();
        } else {
            self.record_progress(self.sent);
        }
        Ok(response)
    }

    /// Reads the whole body of the response.
    pub(crate) async fn receive(
        &self,
        mut response: Response<Incoming>,
    ) -> Result<Received, Failed> {
        let started = Instant::now();
        let silence = || self.pool.silence(self.terms.silence_max);
        let mut body = Vec::new();
        while let Some(chunk) = self.wait(next_chunk(&mut response), silence()).await? {
            if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(lost(0, "the response is too large"));
            }
            body.extend_from_slice(&chunk);
            self.record_progress(started);
        }

        let headers = std::mem::take(response.headers_mut());
        Ok(Received { status: response.status(), headers, body, sent: self.sent })
    }

    /// Avoids the address, and closes its idle connections, which have probably died too.
    pub(crate) fn record_failure(&self) {
        self.address.record_silence();
        self.address.close_connections(&self.pool);
    }

    /// Lets other requests wait longer if this one is slow. Quick responses do not count, because
    /// they show that a request which gets none is not just queued.
    fn record_progress(&self, started: Instant) {
        if started.elapsed() > self.terms.silence_max / 4 {
            self.pool.record_congestion();
        }
    }

    /// Waits for the next part of the response, until `silence` ends or the deadline passes.
    async fn wait<T>(
        &self,
        part: impl Future<Output = Result<T, Failed>>,
        silence: impl Future,
    ) -> Result<T, Failed> {
        let failed = tokio::select! {
            biased;
            result = part => match result {
                Ok(part) => return Ok(part),
                Err(failed) => Some(failed),
            },
            _ = timeout_at(self.terms.deadline, silence) => None,
        };

        // The deadline may have cut the wait short, and then counts like a cancellation.
        if Instant::now() < self.terms.deadline {
            self.record_failure();
            if failed.is_none() || self.sent.elapsed() >= CONNECT_TIMEOUT {
                self.address.record_timeout();
            }
        }

        // The request has been dropped, so a later connection cannot send it.
        let socket = self.address.socket;
        Err(match failed {
            Some(failed) => failed,
            None if self.connection.connection_metadata().is_some() => {
                lost(0, &format!("timed out waiting for {socket}"))
            }
            None => unreachable(&self.pool.stage().describe(socket, "timed out")),
        })
    }
}

impl Drop for Exchange {
    /// A cancellation blames no address. But an application that cancels all its calls early must
    /// still get away from one that never responds.
    fn drop(&mut self) {
        if !self.is_awaiting_response {
            return;
        }

        let unanswered_for = self.address.record_cancellation(self.pool.silent_since(self.sent));
        if unanswered_for > self.terms.silence_max / 2 {
            self.record_failure();
        }
    }
}

/// Returns the next bytes of a response's body, or `None` at its end.
pub(crate) async fn next_chunk(response: &mut Response<Incoming>) -> Result<Option<Bytes>, Failed> {
    let frame = response.body_mut().frame().await.transpose().map_err(|error| broken(&error))?;
    // Only the last frame, with the trailers, has no data.
    Ok(frame.and_then(|frame| frame.into_data().ok()))
}
