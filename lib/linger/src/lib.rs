//! Drains request bodies that a handler drops before their end (a lingering close).
//!
//! A server may respond before the request body has arrived: the body is too large, the path is
//! unknown, or the node is busy. Many clients only read after they have sent everything. Closing
//! a socket with unread data resets the connection, and the client loses the response. So the
//! rest of a dropped body is read and discarded.
//!
//! Over HTTP/1.1, an early response carries `Connection: close` (RFC 9112, 9.3). The client may
//! stop sending the body, and its next request would then be mistaken for the rest of it. Over
//! HTTP/2, only the stream ends.
//!
//! # Limits
//!
//! A body must arrive within [`TIME_MAX`], whether or not the handler reads it. Draining always
//! gets at least [`SILENCE_MAX`], and stops as soon as the client has been silent for that long.

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, EXPECT, HeaderValue};
use hyper::{Request, Response, Version};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout, timeout_at};

/// The time allowed from a request's headers to the end of its body.
pub const TIME_MAX: Duration = Duration::from_secs(30);

/// The longest pause allowed while draining. A client that has seen the response may stop sending.
pub const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The buffer size for reads from a socket.
const PIECE_BYTES: usize = 16 << 10;

/// The state of a request whose body is still arriving.
#[derive(Debug)]
pub struct Arrival<K> {
    is_http1: bool,
    /// The deadline for the body.
    due: Instant,
    /// Whether the body was read to its end.
    is_whole: AtomicBool,
    /// A caller's value, such as a guard, that is kept alive until the body is read or drained.
    pub kept: K,
}

/// A request body that drains its remainder in the background when it is dropped.
#[derive(Debug)]
pub struct Arriving<K: Debug + Send + Sync + 'static = ()> {
    /// `None` once there is nothing more to read.
    body: Option<Incoming>,
    /// Whether the client is still waiting for `100 Continue`, which the first read sends.
    waits: bool,
    arrival: Arc<Arrival<K>>,
}

/// Wraps the body of `request`, so that a handler may drop it at any time. The returned
/// [`Arrival`] holds `kept`, and tracks whether the body was read to its end.
pub fn watch<K>(request: Request<Incoming>, kept: K) -> (Request<Arriving<K>>, Arc<Arrival<K>>)
where
    K: Debug + Send + Sync + 'static,
{
    let is_whole = AtomicBool::new(request.body().is_end_stream());
    let is_http1 = request.version() < Version::HTTP_2;
    let due = Instant::now() + TIME_MAX;
    let arrival = Arc::new(Arrival { is_http1, due, is_whole, kept });
    // hyper sends no `100 Continue` over HTTP/2, so there the body comes anyway. Dropping it would
    // reset the stream, and some clients then discard the response.
    let waits = is_http1 && request.headers().contains_key(EXPECT);
    let arriving = |body| Arriving { body: Some(body), waits, arrival: Arc::clone(&arrival) };
    (request.map(arriving), arrival)
}

/// Drains a socket after the response has been sent on it.
pub async fn read_rest(socket: &mut (impl AsyncRead + Unpin)) {
    let mut piece = vec![0; PIECE_BYTES];
    let reading =
        async { while let Ok(Ok(1..)) = timeout(SILENCE_MAX, socket.read(&mut piece)).await {} };
    let _late = timeout(TIME_MAX, reading).await;
}

impl<K> Arrival<K> {
    /// Adds `Connection: close` to an HTTP/1 response if the body was not read to its end.
    pub fn set_connection_header<B>(&self, response: &mut Response<B>) {
        if self.is_http1 && !self.is_whole.load(Ordering::Relaxed) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

impl<K: Debug + Send + Sync + 'static> Body for Arriving<K> {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.waits = false;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(&mut *body).poll_frame(cx));
        let is_whole = frame.is_none() || body.is_end_stream();
        if is_whole {
            self.arrival.is_whole.store(true, Ordering::Relaxed);
        }
        if is_whole || matches!(frame, Some(Err(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Body::size_hint)
    }
}

impl<K: Debug + Send + Sync + 'static> Drop for Arriving<K> {
    fn drop(&mut self) {
        let Some(body) = self.body.take().filter(|body| !self.waits && !body.is_end_stream())
        else {
            return;
        };
        // Without a runtime there is no connection either.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(drain_body(body, Arc::clone(&self.arrival)));
        }
    }
}

/// Drains the rest of a body. At most one such task runs per connection or stream.
async fn drain_body<K>(mut body: Incoming, arrival: Arc<Arrival<K>>) {
    let reading = async { while let Ok(Some(Ok(_))) = timeout(SILENCE_MAX, body.frame()).await {} };
    let due = arrival.due.max(Instant::now() + SILENCE_MAX);
    let _late = timeout_at(due, reading).await;
}
