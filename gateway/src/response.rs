//! Reads a node's whole response into memory, however slowly the client reads it.
//!
//! All responses of a node share one connection, whose window a stalled one would use up.
//! Also, a request can be retried only while its client has seen no part of a response.

use std::convert::Infallible;

use api::wire::gateway::Answer as Chunk;
use api::wire::headers;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{HeaderName, HeaderValue, TRAILER};
use hyper::{HeaderMap, Response, StatusCode};
use runtime::budget::MemoryBudget;

use crate::Body;
use crate::buffer::Buffer;
use crate::link::Attempt;

/// A response for the proxy.
pub(crate) type HttpResponse = Response<Body>;

/// A response that is being assembled from chunks.
#[derive(Debug)]
pub(crate) struct PartialResponse {
    head: Response<()>,
    /// The body so far, or `None` if it has exceeded the memory budget.
    body: Option<Buffer>,
    trailers: HeaderMap,
}

/// Reads the response to a request that has its own HTTP/2 stream.
pub(crate) async fn read(
    response: Response<Incoming>,
    budget: &MemoryBudget,
) -> hyper::Result<Attempt> {
    let (head, mut body) = response.into_parts();
    let mut partial = PartialResponse::new(Response::from_parts(head, ()));
    while let Some(frame) = body.frame().await.transpose()? {
        match frame.into_data() {
            Ok(chunk) => partial.add_data(&chunk, budget),
            Err(frame) => partial.trailers = frame.into_trailers().unwrap_or_default(),
        }
    }
    Ok(partial.finish())
}

impl PartialResponse {
    fn new(head: Response<()>) -> Self {
        Self { head, body: Some(Buffer::default()), trailers: HeaderMap::new() }
    }

    /// Starts a response from the head in its first chunk. Returns `None` if that is malformed.
    pub(crate) fn begin(first: &Chunk) -> Option<Self> {
        let mut head = Response::new(());
        *head.status_mut() = StatusCode::from_u16(first.status.try_into().ok()?).ok()?;
        *head.headers_mut() = headers::read(&first.headers)?;
        Some(Self::new(head))
    }

    /// Adds a chunk's data and trailers. Returns `None` if the trailers are malformed.
    pub(crate) fn add(&mut self, chunk: &Chunk, budget: &MemoryBudget) -> Option<()> {
        self.add_data(&chunk.body, budget);
        if !chunk.trailers.is_empty() {
            self.trailers = headers::read(&chunk.trailers)?;
        }
        Some(())
    }

    fn add_data(&mut self, data: &[u8], budget: &MemoryBudget) {
        if self.body.as_mut().is_some_and(|body| !body.add(data, budget)) {
            self.body = None;
        }
    }

    /// Completes the response after its last chunk was added.
    pub(crate) fn finish(mut self) -> Attempt {
        let Some(body) = self.body else {
            let is_ok = self.trailers.get("grpc-status").is_none_or(|status| status == "0");
            return Attempt::TooLong { succeeded: is_ok && self.head.status().is_success() };
        };
        let body = Bytes::from_owner(body);
        if self.trailers.is_empty() {
            return Attempt::Response(self.head.map(|()| Body::new(Full::new(body))));
        }
        // Over HTTP/1.1, only trailers that the head announces are sent.
        let names: Vec<_> = self.trailers.keys().map(HeaderName::as_str).collect();
        let names = HeaderValue::try_from(names.join(", ")).expect("header names are ASCII");
        self.head.headers_mut().insert(TRAILER, names);
        let frames = [Frame::data(body), Frame::trailers(self.trailers)];
        let frames = tokio_stream::iter(frames.map(Ok::<_, Infallible>));
        Attempt::Response(self.head.map(|()| Body::new(StreamBody::new(frames))))
    }
}
