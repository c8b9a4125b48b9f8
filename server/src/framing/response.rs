//! Frames the messages of a gRPC response, and ends it with a status.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use api::wire::headers::USUAL;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::{BufMut, Bytes};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use hyper::body::{Body, Frame};
use prost::Message;
use tonic::Status;

use super::intake::PREFIX_BYTES;

/// Messages that are ready together share a frame, until it has this size.
const BATCH_BYTES: usize = 32 << 10;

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
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).expect("the limits on results are far below 4 GiB"));
    message.encode_raw(&mut bytes);
    bytes
}

/// A response with one message.
pub(crate) fn message(message: impl Message) -> Response {
    whole(framed(&message).into())
}

/// A response with a stream of messages, which an error ends.
pub(crate) fn messages(
    messages: impl Stream<Item = Result<impl Message, Status>> + Send + 'static,
) -> Response {
    parts(messages.map_ok(|message| framed(&message).into()).boxed())
}

/// Like [`message`], for one that is [`framed`] already.
pub(crate) fn whole(framed: Bytes) -> Response {
    respond(Some(framed), None)
}

/// Like [`messages`], for [`framed`] ones or their parts.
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
    /// Joins the parts that are ready.
    fn batch(&mut self, cx: &mut Context<'_>) -> Option<Bytes> {
        let (mut ready, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(Poll::Ready(next)) = self.parts.as_mut().map(|it| it.poll_next_unpin(cx))
        {
            match next {
                Some(Ok(part)) => {
                    bytes += part.len();
                    ready.push(part);
                }
                end => (self.parts, self.failure) = (None, end.and_then(Result::err)),
            }
        }
        if ready.len() > 1 { Some(ready.concat().into()) } else { ready.pop() }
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
        let frame = match self.data.take().or_else(|| self.batch(cx)) {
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
