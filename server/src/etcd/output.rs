//! Sends responses and errors, as gRPC or in the form of etcd's JSON gateway.

use api::wire::etcd::{KeyValue, RangeResponse};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use prost::Message;
use runtime::budget::Reserved;
use serde_json::json;
use tonic::{Code, Status};

use super::error::Error;
use super::json;
use super::method::{Method, Protocol};
use super::rows::{self, Notification};
use crate::framing::intake::PREFIX_BYTES;
use crate::framing::response;
use crate::grpc;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::outlet::{self, Chunking, Outlet, SEGMENT_BYTES, Segments, whole};
use crate::http::reply::Reply;

const JSON: &str = "application/json";

/// Encoded messages, or parts of one. An error ends them.
type EncodedStream = BoxStream<'static, Result<Bytes, Error>>;

/// The keys of a range. A page stays reserved until the next is requested. An error ends them.
pub(super) type PageStream = BoxStream<'static, Result<Vec<KeyValue>, Error>>;

/// The keys of a range of several pages.
pub(super) struct RangeBody {
    /// The first pages in protobuf. Each holds its own reservation.
    pub(super) buffered: Vec<Bytes>,
    pub(super) rest: PageStream,
    /// The size of `rest` in protobuf.
    pub(super) rest_bytes: usize,
}

impl RangeBody {
    /// The size of all keys in protobuf.
    pub(super) fn bytes(&self) -> usize {
        self.buffered.iter().map(Bytes::len).sum::<usize>() + self.rest_bytes
    }

    fn into_pages(self) -> PageStream {
        let decode = |page: Bytes| RangeResponse::decode(page).expect("this node encoded it").kvs;
        stream::iter(self.buffered).map(decode).map(Ok).chain(self.rest).boxed()
    }
}

/// What a method returns, in protobuf.
pub(super) enum Output {
    /// A message after its gRPC prefix.
    Message(Vec<u8>),
    /// A `RangeResponse` of several pages. `head` has all fields but `kvs`.
    Range {
        head: RangeResponse,
        body: RangeBody,
    },
    /// The parts of a range, in gRPC only. Each stays reserved until the next is requested.
    RangeStream(BoxStream<'static, Result<RangeResponse, Error>>),
    Watch(BoxStream<'static, Result<Notification, Error>>),
    Stream(EncodedStream),
}

impl<M: Message> From<M> for Output {
    fn from(message: M) -> Self {
        Self::Message(response::framed(&message))
    }
}

impl Output {
    pub(super) fn stream<M: Message + 'static>(
        messages: BoxStream<'static, Result<M, Error>>,
    ) -> Self {
        Self::Stream(messages.map_ok(|message| message.encode_to_vec().into()).boxed())
    }

    pub(super) async fn respond(
        self,
        method: Method,
        protocol: Protocol,
        outlet: &Outlet,
    ) -> Result<Response, Error> {
        let reserve = |bytes: Vec<u8>| {
            let reservation = outlet.account.settle(bytes.len(), method.writes())?;
            Ok::<_, HttpError>(Bytes::from_owner(Reserved { bytes, reservation }))
        };

        Ok(match (self, protocol) {
            (Self::Message(framed), Protocol::Grpc) => response::whole(reserve(framed)?),
            (Self::Message(framed), Protocol::Json) => {
                let message = Bytes::from(framed).slice(PREFIX_BYTES..);
                Reply::new(JSON, reserve(json::from_protobuf(method, message))?).into_response()
            }
            (Self::Range { head, body }, Protocol::Grpc) => grpc_range(&head, body, outlet)?,
            (Self::Range { head, body }, Protocol::Json) => {
                json_response(json_range(&head, body.into_pages()), Chunking::Joined, outlet)
            }
            (Self::RangeStream(parts), _) => grpc_response(parts.map_ok(rows::grpc_part), outlet),
            (Self::Watch(responses), Protocol::Grpc) => {
                grpc_response(responses.map_ok(Notification::into_grpc), outlet)
            }
            (Self::Watch(responses), Protocol::Json) => {
                json_lines(responses.map_ok(Notification::into_json), outlet)
            }
            (Self::Stream(messages), Protocol::Grpc) => {
                let memory = outlet.clone();
                let render =
                    move |message: Bytes| Ok::<_, Error>(memory.reserve(framed(&message, 0)?)?);
                grpc_response(messages.map(move |message| render(message?)), outlet)
            }
            (Self::Stream(messages), Protocol::Json) => {
                Box::pin(json_stream(method, messages, outlet)).await?
            }
        })
    }
}

/// The response to a request that failed before its first message.
pub(super) fn error(protocol: Protocol, error: &Error) -> Response {
    let (code, text) = error.status();
    if protocol == Protocol::Grpc {
        let metadata = grpc::status::from_error(error.cause()).metadata().clone();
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
        .with(header::ERROR, error.cause().code.as_str())
        .into_response()
}

/// Starts a gRPC message that continues for `more` bytes after `start`.
fn framed(start: &[u8], more: usize) -> Result<Vec<u8>, Error> {
    // Go's client accepts no longer message, and etcd sends none.
    let length = i32::try_from(start.len() + more).map_err(|_| {
        Error::new(Code::ResourceExhausted, "the response exceeds 2 GiB; read it in pages")
    })?;
    Ok([&[0][..], &length.to_be_bytes(), start].concat())
}

/// Rendered messages, or parts of one. An error ends them.
trait Rendered: Stream<Item = Result<Segments, Error>> + Send + 'static {}

impl<S: Stream<Item = Result<Segments, Error>> + Send + 'static> Rendered for S {}

fn grpc_response(data: impl Rendered, outlet: &Outlet) -> Response {
    response::parts(outlet.chunks(data.boxed(), Chunking::Joined).map_err(Status::from).boxed())
}

/// Sends the buffered pages without copying them, and then renders the rest.
fn grpc_range(head: &RangeResponse, body: RangeBody, outlet: &Outlet) -> Result<Response, Error> {
    let start = Bytes::from(framed(&head.encode_to_vec(), body.bytes())?);
    let ready = stream::iter([start]).chain(stream::iter(body.buffered)).map(Ok);
    let rest = outlet.chunks(grpc_pages(body.rest, body.rest_bytes).boxed(), Chunking::Joined);
    Ok(response::parts(ready.chain(rest.map_err(Status::from)).boxed()))
}

/// Encodes the pages of a message that has `left` bytes to go. A client ignores the status after
/// half a message, so padding completes the message before an error.
fn grpc_pages(pages: PageStream, mut left: usize) -> impl Rendered {
    pages.flat_map(move |page| {
        stream::iter(match page {
            Ok(page) => {
                left -= rows::encoded_len(&page);
                vec![Ok(rows::grpc_page(page))]
            }
            Err(error) => vec![Ok(padding(left)), Err(error)],
        })
    })
}

/// Fills the space of some keys by repeating the field `more`, which takes two bytes or three.
fn padding(bytes: usize) -> Segments {
    let odd: &[u8] = if bytes % 2 == 1 { &[0x18, 0x81, 0] } else { &[] };
    let even = bytes.saturating_sub(odd.len());
    let filler = Bytes::from([0x18, 1].repeat(SEGMENT_BYTES / 2));
    let starts = (0..even).step_by(SEGMENT_BYTES);
    Box::new(
        whole(odd).chain(starts.map(move |start| filler.slice(..SEGMENT_BYTES.min(even - start)))),
    )
}

fn json_range(head: &RangeResponse, pages: PageStream) -> impl Rendered + use<> {
    let start = rows::open_array(Method::Range, head, "kvs");
    let mut separator = "";
    let items = pages.try_filter(|page| std::future::ready(!page.is_empty())).map_ok(move |page| {
        let separator = whole(std::mem::replace(&mut separator, ","));
        Box::new(separator.chain(outlet::each(page, ",", rows::json_pair))) as Segments
    });
    stream::iter([Ok(start)]).chain(items).chain(stream::iter([Ok(whole("]}"))]))
}

async fn json_stream(
    method: Method,
    mut messages: EncodedStream,
    outlet: &Outlet,
) -> Result<Response, Error> {
    // If the first renewal fails, the status says so, and the gateway can try another node.
    let first = if method == Method::LeaseKeepAlive { messages.try_next().await? } else { None };
    let memory = outlet.clone();
    let messages = stream::iter(first.map(Ok))
        .chain(messages)
        .map(move |message| Ok::<_, Error>(memory.reserve(json::from_protobuf(method, message?))?));
    Ok(json_lines(messages, outlet))
}

/// Sends each message as a line, in a chunk of its own. etcd3gw relies on those chunks.
fn json_lines(messages: impl Rendered, outlet: &Outlet) -> Response {
    let lines = outlet::until_error(messages.boxed()).map(|message| match message {
        Ok(message) => {
            Box::new(whole(r#"{"result":"#).chain(message).chain(whole("}\n"))) as Segments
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
            whole(format!("{}\n", json!({"error": error})))
        }
    });
    json_response(lines.map(Ok), Chunking::PerMessage, outlet)
}

/// An error aborts the body, so that no client takes a part of a document for all of it.
fn json_response(parts: impl Rendered, chunking: Chunking, outlet: &Outlet) -> Response {
    let mut response = Response::new(Body::from_stream(outlet.chunks(parts.boxed(), chunking)));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_range_completes_its_message_before_the_error() {
        for length in [10, 11, 10_000, 10_001] {
            let page = vec![KeyValue { key: "k".into(), ..KeyValue::default() }];
            let pages = stream::iter([Ok(page), Err(Error::stopping())]).boxed();
            let mut parts: Vec<_> = grpc_pages(pages, length).collect().await;
            assert!(parts.pop().unwrap().is_err());
            let message = Vec::from_iter(parts.into_iter().flatten().flatten()).concat();
            assert_eq!(message.len(), length);
            assert!(RangeResponse::decode(&*message).unwrap().more);
        }
    }
}
