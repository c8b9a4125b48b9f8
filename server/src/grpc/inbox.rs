//! Decodes the messages of a call, and gives a broken one the status that gRPC prescribes.

use api::budget::Reservation;
use axum::http::{HeaderMap, HeaderName};
use bytes::Bytes;
use prost::Message;
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::framing::intake::{Intake, Unread, split_grpc};

/// How the messages of a request are compressed.
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Decodes a message.
pub(super) type Decode<M> = fn(Bytes) -> Result<M, Status>;

/// The messages of one call.
pub(super) struct Inbox {
    pub(super) intake: Intake,
    /// The length of the longest message.
    pub(super) bytes_max: usize,
}

impl Inbox {
    /// Reads the request of a method that takes one message. Further ones are checked and ignored.
    pub(super) async fn only<M>(&mut self, decode: Decode<M>) -> Result<(M, Reservation), Status> {
        let missing = || Status::internal("Missing request message.");
        let message = decode(self.read().await?.ok_or_else(missing)?)?;
        while let Some(other) = self.read().await? {
            decode(other)?;
        }
        Ok((message, self.intake.take()))
    }

    /// Reads the next request of a stream. Dropping the future loses nothing.
    pub(super) async fn next<M: Message + Default>(
        &mut self,
    ) -> Result<Option<(M, Reservation)>, Status> {
        let Some(message) = self.read().await? else { return Ok(None) };
        Ok(Some((decode(message)?, self.intake.take())))
    }

    async fn read(&mut self) -> Result<Option<Bytes>, Status> {
        let max = self.bytes_max;
        let unread = match self.intake.next(move |buffer| split_grpc(buffer, max)).await {
            Ok(message) => return Ok(message),
            Err(unread) => unread,
        };
        Err(match unread {
            Unread::Interrupted => return Ok(None),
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
}

/// Decodes a message that needs no check before that.
pub(super) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Rejects a request that announces compressed messages.
pub(super) fn check_encoding(headers: &HeaderMap) -> Result<(), Status> {
    let Some(encoding) = headers.get(ENCODING).filter(|it| *it != "identity") else {
        return Ok(());
    };
    let name = String::from_utf8_lossy(encoding.as_bytes());
    let mut status =
        Status::unimplemented(format!("Content is compressed with `{name}` which isn't supported"));
    status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("identity"));
    Err(status)
}
