//! Frames the messages of a gRPC response, and ends it with a status.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use api::wire::headers::USUAL;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::{BufMut, Bytes};
use futures::StreamExt;
use futures::stream::BoxStream;
use hyper::body::{Body, Frame};
use prost::Message;
use tonic::Status;

use super::intake::PREFIX_BYTES;

/// The body of a response.
struct Frames {
    /// What is sent next.
    data: Option<Bytes>,
    /// What follows it, until that ends or fails.
    parts: Option<BoxStream<'static, Result<Bytes, Status>>>,
    /// The error that ended the parts.
    failure: Option<Status>,
    has_ended: bool,
}

/// Encodes a message after its prefix.
pub(crate) fn framed(message: &impl Message) -> Vec<u8> {
    framed_start(message, 0)
}

/// Like [`framed`], for a message whose other fields follow in `more` bytes.
pub(crate) fn framed_start(message: &impl Message, more: usize) -> Vec<u8> {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length + more).expect("the limits on results are far below 4 GiB"));
    message.encode_raw(&mut bytes);
    bytes
}

/// A response with one message.
pub(crate) fn message(message: impl Message) -> Response {
    whole(framed(&message).into())
}

/// Like [`message`], for one that is [`framed`] already.
pub(crate) fn whole(framed: Bytes) -> Response {
    respond(Some(framed), None)
}

/// A response with a stream of [`framed`] messages or their parts, which an error ends.
pub(crate) fn parts(parts: BoxStream<'static, Result<Bytes, Status>>) -> Response {
    respond(None, Some(parts))
}

fn respond(
    data: Option<Bytes>,
    parts: Option<BoxStream<'static, Result<Bytes, Status>>>,
) -> Response {
    let frames = Frames { data, parts, failure: None, has_ended: false };
    let mut response = Response::new(axum::body::Body::new(frames));
    let headers = response.headers_mut();
    headers.reserve(USUAL);
    headers.insert(CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
    response
}

impl Frames {
    /// Returns the next part, if it is ready.
    fn next_part(&mut self, cx: &mut Context<'_>) -> Option<Bytes> {
        match self.parts.as_mut()?.poll_next_unpin(cx) {
            Poll::Ready(Some(Ok(part))) => Some(part),
            Poll::Ready(end) => {
                self.parts = None;
                self.failure = end.and_then(Result::err);
                None
            }
            Poll::Pending => None,
        }
    }

    fn trailers(&self) -> HeaderMap {
        let mut trailers = HeaderMap::with_capacity(1);
        match &self.failure {
            Some(status) => status.add_header(&mut trailers).expect("the text is percent-encoded"),
            None => {
                trailers.insert(Status::GRPC_STATUS, const { HeaderValue::from_static("0") });
            }
        }
        trailers
    }
}

impl Body for Frames {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = match self.data.take().or_else(|| self.next_part(cx)) {
            Some(data) => Frame::data(data),
            None if self.parts.is_some() => return Poll::Pending,
            None if self.has_ended => return Poll::Ready(None),
            None => {
                self.has_ended = true;
                Frame::trailers(self.trailers())
            }
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}
