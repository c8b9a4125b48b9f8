//! Answer: read whole at once, however slowly its client takes it.
//!
//! All answers of a node come over one connection, and a node cuts a connection on which an
//! answer is not taken. Nor has the client seen any of it until then, so that the request may
//! still go to another node.

use std::convert::Infallible;

use api::budget::MemoryBudget;
use api::wire::gateway::Answer as Piece;
use api::wire::headers;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{HeaderName, HeaderValue, TRAILER};
use hyper::{HeaderMap, Response, StatusCode};

use crate::Body;
use crate::buffer::Buffer;
use crate::link::Attempt;

/// What the proxy gets.
pub(crate) type Answer = Response<Body>;

/// An answer that comes in pieces.
#[derive(Debug)]
pub(crate) struct PartialAnswer {
    head: Response<()>,
    /// `None`: there was not enough budget.
    body: Option<Buffer>,
    trailers: HeaderMap,
}

/// Reads what a node answers to a request that came alone.
pub(crate) async fn take(
    answer: Response<Incoming>,
    budget: &MemoryBudget,
) -> hyper::Result<Attempt> {
    let (head, mut body) = answer.into_parts();
    let mut partial = PartialAnswer::new(Response::from_parts(head, ()));
    while let Some(frame) = body.frame().await.transpose()? {
        match frame.into_data() {
            Ok(piece) => partial.add_data(&piece, budget),
            Err(frame) => partial.trailers = frame.into_trailers().unwrap_or_default(),
        }
    }
    Ok(partial.whole())
}

impl PartialAnswer {
    fn new(head: Response<()>) -> Self {
        Self { head, body: Some(Buffer::default()), trailers: HeaderMap::new() }
    }

    /// Begins with the head, which is in the first piece. `None`: no node sends that.
    pub(crate) fn begin(first: &Piece) -> Option<Self> {
        let mut head = Response::new(());
        *head.status_mut() = StatusCode::from_u16(first.status.try_into().ok()?).ok()?;
        *head.headers_mut() = headers::read(&first.headers)?;
        Some(Self::new(head))
    }

    /// Adds what is in a piece beside the head. `None`: no node sends that.
    pub(crate) fn add(&mut self, piece: &Piece, budget: &MemoryBudget) -> Option<()> {
        self.add_data(&piece.body, budget);
        if !piece.trailers.is_empty() {
            self.trailers = headers::read(&piece.trailers)?;
        }
        Some(())
    }

    fn add_data(&mut self, data: &[u8], budget: &MemoryBudget) {
        if self.body.as_mut().is_some_and(|body| !body.add(data, budget)) {
            self.body = None;
        }
    }

    /// What came, after the last piece.
    pub(crate) fn whole(mut self) -> Attempt {
        let Some(body) = self.body else { return Attempt::TooLong };
        let body = Bytes::from_owner(body);
        if self.trailers.is_empty() {
            return Attempt::Answer(self.head.map(|()| Body::new(Full::new(body))));
        }
        // To the proxy, only those may follow a body that its head names.
        let names: Vec<_> = self.trailers.keys().map(HeaderName::as_str).collect();
        let names = HeaderValue::try_from(names.join(", ")).expect("names are ASCII");
        self.head.headers_mut().insert(TRAILER, names);
        let frames = [Frame::data(body), Frame::trailers(self.trailers)];
        let frames = tokio_stream::iter(frames.map(Ok::<_, Infallible>));
        Attempt::Answer(self.head.map(|()| Body::new(StreamBody::new(frames))))
    }
}
