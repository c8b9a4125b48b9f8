//! Sends responses and errors, as gRPC or in the form of etcd's JSON gateway.

use std::convert::Infallible;

use api::budget::{MemoryBudget, Reservation};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use prost::Message;
use serde_json::json;
use tonic::{Code, Status};

use super::error::Error;
use super::json;
use super::method::{Method, Protocol};
use crate::framing::intake::PREFIX_BYTES;
use crate::framing::response;
use crate::grpc;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::reply::Reply;

const JSON: &str = "application/json";

/// Encoded messages, or parts of one. An error ends them.
pub(super) type EncodedStream = BoxStream<'static, Result<Bytes, Error>>;

/// What a method returns, in protobuf.
pub(super) enum Output {
    /// A message after its gRPC prefix.
    Message(Vec<u8>),
    /// A `RangeResponse` that is too large to hold in memory. `head` has all fields but `kvs`, and
    /// each of the `pages` has only some of those. Protobuf merges messages that are concatenated.
    Range {
        head: Bytes,
        pages: EncodedStream,
        pages_bytes: usize,
    },
    Stream(EncodedStream),
}

/// A response that counts against the budget until the client has read it.
struct Reserved {
    bytes: Vec<u8>,
    _reservation: Reservation,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<M: Message> From<M> for Output {
    fn from(message: M) -> Self {
        Self::Message(response::framed(&message))
    }
}

impl Output {
    pub(super) async fn respond(
        self,
        method: Method,
        protocol: Protocol,
        budget: &MemoryBudget,
    ) -> Result<Response, Error> {
        let reserve = |bytes: Vec<u8>| {
            let mut reservation = Reservation::default();
            if !budget.grow(&mut reservation, bytes.len()) {
                let busy = HttpError::busy("busy: too many large responses; try again");
                return Err(Error::from(busy).unknown_if(method.writes()));
            }
            Ok(Bytes::from_owner(Reserved { bytes, _reservation: reservation }))
        };
        Ok(match (self, protocol) {
            (Self::Message(framed), Protocol::Grpc) => response::whole(reserve(framed)?),
            (Self::Message(framed), Protocol::Json) => {
                let message = Bytes::from(framed).slice(PREFIX_BYTES..);
                Reply::of(JSON, reserve(json::from_protobuf(method, message))?).into_response()
            }
            (Self::Range { head, pages, pages_bytes }, Protocol::Grpc) => {
                grpc_response(stream::iter([Ok(framed(&head, pages_bytes)?.into())]).chain(pages))
            }
            (Self::Range { head, pages, .. }, Protocol::Json) => json_range(head, pages),
            (Self::Stream(messages), Protocol::Grpc) => {
                grpc_response(messages.map(|message| Ok(framed(&message?, 0)?.into())))
            }
            (Self::Stream(messages), Protocol::Json) => {
                Box::pin(json_stream(method, messages)).await?
            }
        })
    }
}

/// The response to a request that failed before its first message.
pub(super) fn error(protocol: Protocol, error: &Error) -> Response {
    let (code, text) = error.status();
    if protocol == Protocol::Grpc {
        let metadata = grpc::status::of(error.cause()).metadata().clone();
        let mut response = Status::with_metadata(code, text, metadata).into_http();
        // A client that does not speak gRPC would take 200 for a success.
        if error.cause().status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            *response.status_mut() = error.cause().status;
        }
        return response;
    }
    // Builds of etcd differ in whether they send `error`, and older clients read only that.
    Reply::json(&json!({"error": text, "code": code as i32, "message": text}))
        .status(http_status(code))
        .with(header::APPLIED, error.cause().applied_text())
        .with(header::ERROR, error.cause().code)
        .into_response()
}

/// Starts a gRPC message that continues for `more` bytes after `start`.
pub(super) fn framed(start: &[u8], more: usize) -> Result<Vec<u8>, Error> {
    // Go's client accepts no longer message, and etcd sends none.
    let length = i32::try_from(start.len() + more).map_err(|_| {
        Error::new(Code::ResourceExhausted, "the response exceeds 2 GiB; read it in pages")
    })?;
    Ok([&[0][..], &length.to_be_bytes(), start].concat())
}

fn grpc_response(data: impl Stream<Item = Result<Bytes, Error>> + Send + 'static) -> Response {
    response::parts(data.map_err(Status::from).boxed())
}

/// Sends a large range. After an error the body just ends, so that it is not valid JSON.
fn json_range(head: Bytes, pages: EncodedStream) -> Response {
    const OPEN: &[u8] = br#"{"kvs":["#;
    const CLOSE: &[u8] = b"]}";
    let mut start = json::from_protobuf(Method::Range, head);
    start.pop();
    start.extend(br#","kvs":["#);
    let mut separator: &[u8] = b"";
    let items = pages.try_filter(|page| std::future::ready(!page.is_empty())).map_ok(move |page| {
        let page = json::from_protobuf(Method::Range, page);
        let items = page.get(OPEN.len()..page.len() - CLOSE.len()).unwrap_or_default();
        [std::mem::replace(&mut separator, b","), items].concat()
    });
    let all = stream::iter([Ok(start)]).chain(items).chain(stream::iter([Ok(CLOSE.to_vec())]));
    json_response(all.scan((), |(), part| std::future::ready(part.ok())))
}

/// Sends each message as a line, in a chunk of its own. etcd3gw relies on those chunks.
async fn json_stream(method: Method, mut messages: EncodedStream) -> Result<Response, Error> {
    // If the first renewal fails, the status says so, and the gateway can try another node.
    let first = if method == Method::LeaseKeepAlive { messages.try_next().await? } else { None };
    let lines = stream::iter(first.map(Ok)).chain(messages).map(move |message| match message {
        Ok(message) => {
            [br#"{"result":"#, &json::from_protobuf(method, message)[..], b"}\n"].concat()
        }
        Err(error) => {
            let (code, text) = error.status();
            let status = http_status(code);
            let error = json!({
                "grpc_code": code as i32,
                "http_code": status.as_u16(),
                "message": text,
                "http_status": status.canonical_reason(),
            });
            format!("{}\n", json!({"error": error})).into_bytes()
        }
    });
    Ok(json_response(lines))
}

fn json_response(parts: impl Stream<Item = Vec<u8>> + Send + 'static) -> Response {
    let mut response = Response::new(Body::from_stream(parts.map(Ok::<_, Infallible>)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
    response
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
