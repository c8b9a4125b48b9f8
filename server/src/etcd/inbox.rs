//! Reads the messages of a request, within limits on their size, time and memory.

use std::time::Duration;

use api::budget::{MemoryBudget, Reservation};
use api::limits::{BODY_BYTES_FRAME, TXN_OPS_MAX};
use axum::http::StatusCode;
use bytes::{Buf, Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use http_body_util::BodyExt;
use prost::Message;
use tokio::time::{Instant, timeout, timeout_at};

use super::error::{Error, TOO_MANY_OPS};
use super::json;
use super::method::{Encoding, Method};
use crate::http::body::RequestBody;
use crate::http::error::HttpError;
use crate::options::Options;

/// A gRPC message follows a byte that says whether it is compressed, and its length.
pub(super) const GRPC_PREFIX_BYTES: usize = 5;

/// The most objects in a JSON message, because each takes far more memory than text. The largest
/// transaction has one for each compare, and two for each operation.
const JSON_OBJECTS_MAX: usize = 4 * TXN_OPS_MAX;

/// The messages of one request, in protobuf.
pub(super) struct Inbox {
    body: RequestBody,
    method: Method,
    encoding: Encoding,
    /// What has arrived of the next message, and the memory that is reserved for it.
    buffer: BytesMut,
    reservation: Reservation,
    scanner: JsonScanner,
    budget: MemoryBudget,
    bytes_max: usize,
    timeout: Duration,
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

impl Inbox {
    pub(super) fn new(
        body: RequestBody,
        (method, encoding): (Method, Encoding),
        budget: &MemoryBudget,
        options: &Options,
    ) -> Self {
        let (buffer, reservation, scanner) = Default::default();
        let (bytes_max, timeout) = (options.etcd_bytes_max(), options.timeouts.body);
        let budget = budget.clone();
        Self { body, method, encoding, buffer, reservation, scanner, budget, bytes_max, timeout }
    }

    /// Reads the request of a unary method. An empty body is a message with no fields.
    pub(super) async fn only(mut self) -> Result<(Bytes, Reservation), Error> {
        let time = self.timeout;
        let read = async {
            let message = self.next().await?.unwrap_or_default();
            match self.next().await? {
                Some(_) => Err(Error::invalid("this method takes only one message")),
                None => Ok(message),
            }
        };
        timeout(time, read).await.map_err(|_| too_slow(time))?
    }

    /// Reads the requests of a streaming method. There is no deadline between them.
    pub(super) fn stream<M: Message + Default + 'static>(
        self,
    ) -> BoxStream<'static, Result<M, Error>> {
        let messages = stream::try_unfold(self, |mut inbox| async move {
            Ok(inbox.next().await?.map(|(message, _)| (message, inbox)))
        });
        messages.and_then(|message| std::future::ready(super::decode(message))).boxed()
    }

    async fn next(&mut self) -> Result<Option<(Bytes, Reservation)>, Error> {
        let mut deadline = None;
        loop {
            if let Some(message) = self.split()? {
                return Ok(Some((message, std::mem::take(&mut self.reservation))));
            }
            let frame = if self.buffer.is_empty() {
                self.reservation = Reservation::default();
                self.body.frame().await
            } else {
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.timeout);
                timeout_at(deadline, self.body.frame()).await.map_err(|_| too_slow(self.timeout))?
            };
            let data = match frame {
                None if self.buffer.is_empty() => return Ok(None),
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                None | Some(Err(_)) => return Err(Error::invalid("the request is incomplete")),
            };
            if !self.budget.grow(&mut self.reservation, data.len()) {
                return Err(HttpError::busy("busy: too many large requests; try again").into());
            }
            self.buffer.extend_from_slice(&data);
        }
    }

    /// Removes the first message from the buffer, if all of it has arrived.
    fn split(&mut self) -> Result<Option<Bytes>, Error> {
        let message = match self.encoding {
            Encoding::Grpc => self.split_grpc()?,
            Encoding::Json => self.split_json()?,
        };
        if message.is_some() && self.buffer.is_empty() {
            // A stream that is idle must not keep the memory of its largest message.
            self.buffer = BytesMut::new();
        }
        Ok(message)
    }

    fn split_grpc(&mut self) -> Result<Option<Bytes>, Error> {
        let Some(&[compressed, ref length @ ..]) = self.buffer.first_chunk::<GRPC_PREFIX_BYTES>()
        else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        if compressed != 0 {
            return Err(Error::unimplemented("compressed messages".to_owned()));
        }
        if length > self.bytes_max {
            return Err(Error::too_large());
        }
        if self.buffer.len() < GRPC_PREFIX_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(GRPC_PREFIX_BYTES);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    fn split_json(&mut self) -> Result<Option<Bytes>, Error> {
        self.buffer.advance(self.buffer.len() - self.buffer.trim_ascii_start().len());
        let Some(end) = self.scanner.end_of_object(&self.buffer)? else {
            // Base64 adds a third, and some encoders escape its slashes.
            let fits = self.buffer.len() <= 2 * self.bytes_max + BODY_BYTES_FRAME;
            return if fits { Ok(None) } else { Err(Error::too_large()) };
        };
        self.scanner = JsonScanner::default();
        let message = json::to_protobuf(self.method, &self.buffer.split_to(end))?;
        if message.len() <= self.bytes_max { Ok(Some(message)) } else { Err(Error::too_large()) }
    }
}

impl JsonScanner {
    /// Continues to scan `text`, and returns the length of its first object once that is complete.
    fn end_of_object(&mut self, text: &[u8]) -> Result<Option<usize>, Error> {
        if text.first().is_some_and(|first| *first != b'{') {
            return Err(Error::invalid("a request must be a JSON object"));
        }
        for byte in text.iter().skip(self.scanned) {
            self.scanned += 1;
            match (byte, self.is_in_string) {
                _ if self.is_escaped => self.is_escaped = false,
                (b'\\', true) => self.is_escaped = true,
                (b'"', _) => self.is_in_string = !self.is_in_string,
                (b'{', false) if self.objects == JSON_OBJECTS_MAX => {
                    return Err(Error::invalid(TOO_MANY_OPS));
                }
                (b'{', false) => (self.depth, self.objects) = (self.depth + 1, self.objects + 1),
                (b'}', false) if self.depth == 1 => return Ok(Some(self.scanned)),
                (b'}', false) => self.depth -= 1,
                _ => {}
            }
        }
        Ok(None)
    }
}

fn too_slow(time: Duration) -> Error {
    let text = format!("the request did not arrive within {time:?}");
    HttpError::new(StatusCode::REQUEST_TIMEOUT, "body_timeout", text).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_ends_at_the_same_byte_however_it_is_cut() {
        let object = r#"{"a": {"b": "}\"{\\"}, "c": [{}]}"#;
        let text = format!("{object}\n{{}}");
        for cut in 0..object.len() {
            let mut scanner = JsonScanner::default();
            assert_eq!(scanner.end_of_object(&text.as_bytes()[..cut]).unwrap(), None);
            assert_eq!(scanner.end_of_object(text.as_bytes()).unwrap(), Some(object.len()));
        }
    }

    #[test]
    fn other_values_and_floods_of_objects_are_rejected() {
        for text in ["[]", "}", "null", &format!("{{\"a\": [{}", "{},".repeat(JSON_OBJECTS_MAX))] {
            assert!(JsonScanner::default().end_of_object(text.as_bytes()).is_err(), "{text:.20}");
        }
    }
}
