//! The body of a call, which yields only whole messages that arrived within the limits.
//!
//! On its own, tonic would allocate whatever length a message declares, and wait for it forever.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::http::{HeaderMap, HeaderName};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use prost::Message;
use runtime::budget::Reservation;
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::framing::intake::{Intake, PREFIX_BYTES, Unread, split_grpc};

/// How the messages of a request are compressed.
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Decodes a message.
pub(super) type Decode<M> = fn(Bytes) -> Result<M, Status>;

/// Which of the messages that arrive from now on a method gets. The others are only checked.
#[derive(Clone, Copy)]
pub(super) enum Wanted {
    All,
    /// tonic would reject a second message, but released clients may rely on it being ignored.
    First,
    None,
}

/// The messages of one call. tonic reads them from a clone, and the method takes their memory.
#[derive(Clone)]
pub(crate) struct Inbox {
    /// Held for one poll only.
    intake: Arc<Mutex<Intake>>,
    /// The length of the longest message.
    bytes_max: usize,
    wanted: Wanted,
}

impl Inbox {
    pub(super) fn new(intake: Intake, bytes_max: usize, wanted: Wanted) -> Self {
        Self { intake: Arc::new(Mutex::new(intake)), bytes_max, wanted }
    }

    /// Takes the reservation of the messages that were read, and ends their deadline.
    pub(super) fn take(&self) -> Reservation {
        self.intake.lock().take()
    }

    /// Reads the request of a method that tonic does not decode.
    pub(super) async fn only<M>(mut self, decode: Decode<M>) -> Result<tonic::Request<M>, Status> {
        let mut first = None;
        while let Some(frame) = self.frame().await {
            if let Ok(framed) = frame?.into_data() {
                first = Some(decode(framed.slice(PREFIX_BYTES..))?);
            }
        }
        first.map(tonic::Request::new).ok_or_else(|| Status::internal("Missing request message."))
    }
}

impl Body for Inbox {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let bytes_max = self.bytes_max;
        loop {
            let next = self.intake.lock().poll_next(cx, |buffer| split_grpc(buffer, bytes_max));
            let framed = match ready!(next) {
                Ok(Some(framed)) => framed,
                Ok(None) => return Poll::Ready(None),
                Err(unread) => return Poll::Ready(status_of(unread).map(Err)),
            };
            match self.wanted {
                Wanted::All => {}
                Wanted::First => self.wanted = Wanted::None,
                Wanted::None => {
                    decode::<()>(framed.slice(PREFIX_BYTES..))?;
                    continue;
                }
            }
            return Poll::Ready(Some(Ok(Frame::data(framed))));
        }
    }
}

/// The status that gRPC prescribes for a broken message. A client that is gone needs none.
fn status_of(unread: Unread) -> Option<Status> {
    Some(match unread {
        Unread::Interrupted => return None,
        Unread::Compressed(1) => Status::internal(
            "protocol error: received message with compressed-flag but no grpc-encoding was \
             specified",
        ),
        Unread::Compressed(flag) => Status::internal(format!(
            "protocol error: received message with invalid compression flag: {flag} (valid \
             flags are 0 and 1), while sending request"
        )),
        Unread::TooLarge { length, max } => Status::out_of_range(format!(
            "Error, decoded message length too large: found {length} bytes, the limit is: \
             {max} bytes"
        )),
        Unread::Truncated => Status::internal("Unexpected EOF decoding stream."),
        Unread::Busy => Status::resource_exhausted("busy: too many large requests; try again"),
        Unread::Slow(time) => {
            Status::deadline_exceeded(format!("the message did not arrive within {time:?}"))
        }
    })
}

/// Decodes a message that needs no check before that.
pub(super) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Rejects a request that announces compressed messages.
pub(super) fn check_encoding(headers: &HeaderMap) -> Result<(), Status> {
    let Some(encoding) = headers.get(ENCODING).filter(|name| *name != "identity") else {
        return Ok(());
    };
    let name = String::from_utf8_lossy(encoding.as_bytes());
    let mut status =
        Status::unimplemented(format!("Content is compressed with `{name}` which isn't supported"));
    status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("identity"));
    Err(status)
}
