//! Reads the messages of a request, within limits on their size, time and memory.

use std::time::Duration;

use api::limits::BODY_BYTES_FRAME;
use api::service::ErrorCode;
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use bytes::{Buf, Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use prost::Message;
use runtime::budget::{MemoryBudget, Reservation};
use tokio::time::timeout;

use super::error::{Error, TOO_MANY_OPS};
use super::method::{Method, Protocol};
use super::{gzip, json};
use crate::framing::intake::{Intake, PREFIX_BYTES, Unread, split_grpc};
use crate::http::error::HttpError;
use crate::options::Options;

/// Limits the objects in a JSON message, because each takes far more memory than text. The largest
/// transaction has one for each compare, and two for each operation.
const JSON_OBJECTS_PER_OP: usize = 4;

/// The messages of one request, in protobuf.
pub(super) struct EtcdInbox {
    intake: Intake,
    splitter: Splitter,
    timeout: Duration,
}

/// Finds the messages in what has arrived.
struct Splitter {
    method: Method,
    protocol: Protocol,
    scanner: JsonScanner,
    bytes_max: usize,
    objects_max: usize,
    /// The memory for decompressed messages, if the call uses gzip.
    gzip_budget: Option<MemoryBudget>,
    /// Whether the message that is arriving is compressed.
    is_compressed: bool,
}

/// Finds the end of a JSON object that arrives in pieces, looking at each byte once.
#[derive(Default)]
struct JsonScanner {
    scanned: usize,
    depth: usize,
    objects: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl EtcdInbox {
    pub(super) fn new(
        body: Body,
        method: Method,
        protocol: Protocol,
        budget: &MemoryBudget,
        options: &Options,
    ) -> Self {
        let timeout = options.timeouts.body;
        let splitter = Splitter::new(method, protocol, options);
        Self { intake: Intake::new(body, budget, timeout), splitter, timeout }
    }

    /// Accepts compressed messages, if the call's headers announce gzip.
    pub(super) fn accept_encoding(&mut self, headers: &HeaderMap, budget: &MemoryBudget) {
        let is_gzip = headers.get("grpc-encoding").is_some_and(|name| name == "gzip");
        self.splitter.gzip_budget = is_gzip.then(|| budget.clone());
    }

    /// Reads the request of a unary method. In JSON, an empty body is a message with no fields.
    pub(super) async fn only(&mut self) -> Result<(Bytes, Reservation), Error> {
        let time = self.timeout;
        let read = async {
            let message = match self.next().await? {
                Some(message) => message,
                None if self.splitter.protocol == Protocol::Json => Bytes::new(),
                None => return Err(Error::invalid("the call has no message")),
            };
            match self.next().await? {
                Some(_) => Err(Error::invalid("this method takes only one message")),
                None => Ok((message, self.intake.take())),
            }
        };
        timeout(time, read).await.map_err(|_| Unread::Slow(time))?
    }

    /// Reads the requests of a streaming method. There is no deadline between them.
    pub(super) fn stream<M: Message + Default + 'static>(
        self,
    ) -> BoxStream<'static, Result<M, Error>> {
        let messages = stream::try_unfold(self, |mut inbox| async move {
            if inbox.splitter.gzip_budget.is_some() {
                // One frame may hold many messages that each expand to the limit.
                tokio::task::yield_now().await;
            }
            let message = inbox.next().await?;
            drop(inbox.intake.take());
            Ok(message.map(decode).transpose()?.map(|message| (message, inbox)))
        });
        messages.boxed()
    }

    fn next(&mut self) -> impl Future<Output = Result<Option<Bytes>, Error>> {
        self.intake.next(|buffer| self.splitter.split(buffer))
    }
}

pub(super) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Error> {
    M::decode(message).map_err(|error| Error::invalid(error.to_string()))
}

impl Splitter {
    fn new(method: Method, protocol: Protocol, options: &Options) -> Self {
        Self {
            method,
            protocol,
            scanner: JsonScanner::default(),
            bytes_max: options.etcd_bytes_max(),
            objects_max: JSON_OBJECTS_PER_OP * options.etcd_total_ops_max(),
            gzip_budget: None,
            is_compressed: false,
        }
    }

    fn split_grpc(&mut self, buffer: &mut BytesMut) -> Result<Option<Bytes>, Error> {
        if let (Some(flag @ 1), Some(_)) = (buffer.first_mut(), &self.gzip_budget) {
            *flag = 0;
            self.is_compressed = true;
        }
        let Some(mut framed) = split_grpc(buffer, self.bytes_max)? else { return Ok(None) };
        let message = framed.split_off(PREFIX_BYTES);
        match (std::mem::take(&mut self.is_compressed), &self.gzip_budget) {
            (true, Some(budget)) => gzip::decompress(&message, self.bytes_max, budget).map(Some),
            _ => Ok(Some(message)),
        }
    }

    /// Removes the first message from the buffer, if all of it has arrived.
    fn split(&mut self, buffer: &mut BytesMut) -> Result<Option<Bytes>, Error> {
        if self.protocol == Protocol::Grpc {
            return self.split_grpc(buffer);
        }
        buffer.advance(buffer.len() - buffer.trim_ascii_start().len());
        let Some(end) = self.scanner.end_of_object(buffer, self.objects_max)? else {
            // Base64 adds a third, and some encoders escape its slashes.
            let fits = buffer.len() <= 2 * self.bytes_max + BODY_BYTES_FRAME;
            return if fits { Ok(None) } else { Err(Error::too_large()) };
        };
        self.scanner = JsonScanner::default();
        let message = json::to_protobuf(self.method, &buffer.split_to(end))?;
        if message.len() <= self.bytes_max { Ok(Some(message)) } else { Err(Error::too_large()) }
    }
}

impl JsonScanner {
    /// Continues to scan `text`, and returns the length of its first object once that is complete.
    fn end_of_object(&mut self, text: &[u8], objects_max: usize) -> Result<Option<usize>, Error> {
        if text.first().is_some_and(|first| *first != b'{') {
            return Err(Error::invalid("a request must be a JSON object"));
        }
        for byte in text.iter().skip(self.scanned) {
            self.scanned += 1;
            match (byte, self.is_in_string) {
                _ if self.is_escaped => self.is_escaped = false,
                (b'\\', true) => self.is_escaped = true,
                (b'"', _) => self.is_in_string = !self.is_in_string,
                (b'{', false) if self.objects == objects_max => {
                    return Err(Error::invalid(TOO_MANY_OPS));
                }
                (b'{', false) => {
                    self.depth += 1;
                    self.objects += 1;
                }
                (b'}', false) if self.depth == 1 => return Ok(Some(self.scanned)),
                (b'}', false) => self.depth -= 1,
                _ => {}
            }
        }
        Ok(None)
    }
}

impl From<Unread> for Error {
    fn from(unread: Unread) -> Self {
        match unread {
            Unread::Compressed(_) => Self::unimplemented("this compression; use gzip".to_owned()),
            Unread::TooLarge { .. } => Self::too_large(),
            Unread::Truncated | Unread::Interrupted => Self::invalid("the request is incomplete"),
            Unread::Busy => HttpError::busy("busy: too many large requests; try again").into(),
            Unread::Slow(time) => {
                let text = format!("the request did not arrive within {time:?}");
                HttpError::new(StatusCode::REQUEST_TIMEOUT, ErrorCode::BodyTimeout, text).into()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn an_object_ends_at_the_same_byte_however_it_is_cut() {
        let object = r#"{"a": {"b": "}\"{\\"}, "c": [{}]}"#;
        let text = format!("{object}\n{{}}");
        for cut in 0..object.len() {
            let mut scanner = JsonScanner::default();
            assert_eq!(scanner.end_of_object(&text.as_bytes()[..cut], 3).unwrap(), None);
            assert_eq!(scanner.end_of_object(text.as_bytes(), 3).unwrap(), Some(object.len()));
        }
    }

    #[test]
    fn other_values_and_floods_of_objects_are_rejected() {
        for text in ["[]", "}", "null", &format!("{{\"a\": [{}", "{},".repeat(3))] {
            assert!(
                JsonScanner::default().end_of_object(text.as_bytes(), 3).is_err(),
                "{text:.20}"
            );
        }
    }

    /// Converts the complete messages of a JSON body that arrives in pieces of this size.
    fn convert(method: Method, body: &[u8], piece_bytes: usize) -> Result<Vec<Bytes>, String> {
        let mut splitter = Splitter::new(method, Protocol::Json, &Options::new("n1"));
        let mut buffer = BytesMut::new();
        let mut messages = Vec::new();
        for piece in body.chunks(piece_bytes) {
            buffer.extend_from_slice(piece);
            while let Some(message) =
                splitter.split(&mut buffer).map_err(|error| error.to_string())?
            {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn an_error_quotes_only_the_start_of_a_long_value() {
        let body = format!(r#"{{"success": "{}"}}"#, "x".repeat(2000));
        assert_eq!(convert(Method::Txn, body.as_bytes(), usize::MAX).unwrap_err().len(), 200);
    }

    #[test]
    fn fuzz_etcd_json() {
        let seeds = [
            r#"{"compare":[{"key":"aw==","target":"MOD","modRevision":"7"}],"x":"}\""}"#,
            r#"{"success":[{"request_txn":{"failure":[{"request_put":{"key":"aw\n=="}}]}}]}"#,
            r#"{"create_request":{"key":"aw==","filters":["NOPUT",1]}} {"progress_request":{}}"#,
        ];
        let long = "x".repeat(2000);
        let words = ["{", "}", "[", "]", ":", ",", "\"", "\\", "{},", "0,", "null", "-1", &long];
        // The first conversion loads the descriptors.
        convert(Method::Txn, b"{}", 1).unwrap();
        let target = Target::new("etcd json", seeds).words(words);
        target.memory(|bytes| 128 * bytes + (64 << 10)).run(|input| {
            let taken = [Method::Txn, Method::Watch].map(|method| {
                let whole = input.decode(|body| convert(method, body, usize::MAX));
                assert_eq!(convert(method, input.bytes, 7), whole);
                whole.map_or_else(Taken::refused, |_| Taken::Read)
            });
            if taken.contains(&Taken::Refused) { Taken::Refused } else { Taken::Read }
        });
    }
}
