//! Serves the gateway's stream, which multiplexes the requests of many clients.
//!
//! Each request is handled as if it had arrived alone. The stream ends once the gateway has closed
//! its side, as it does when this node stops, and every request has its response.
//!
//! # Limits
//!
//! A stream runs up to 16,384 requests at once, and is then not read until some finish.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;

use api::wire::gateway::node_server::{Node, NodeServer};
use api::wire::gateway::{Answer, Request};
use api::wire::headers::{self, TAKES_CALLS};
use bytes::Bytes;
use futures::future::{AbortHandle, Abortable};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use hyper::http::HeaderValue;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request as HttpRequest, Response as HttpResponse, StatusCode};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::http::error::HttpError;
use crate::scheduler::Flow;

/// Where the gateway opens its stream.
pub const PATH: &str = "/rdb.gateway.v1.Node/Relay";

/// More than the node admits, so that one client's requests are rejected before they block others.
const REQUESTS_OPEN_MAX: usize = 16_384;

/// The largest piece of a response, so that a large response does not block the others.
const PIECE_BYTES_MAX: usize = 32 << 10;

/// The most pieces that may be queued for the connection.
const PIECES_WAITING: usize = 64;

type Outbox = mpsc::Sender<Result<Answer, Status>>;

/// The relay service, which calls `F` for each request.
#[derive(Clone, Debug)]
struct Each<F>(F);

/// Returns the service for [`PATH`], which passes each request to `handler`.
pub fn service<F, A, B>(handler: F) -> NodeServer<impl Node>
where
    F: Fn(HttpRequest<Bytes>) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = HttpResponse<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Debug> + Send + Unpin + 'static,
{
    NodeServer::new(Each(handler))
}

#[tonic::async_trait]
impl<F, A, B> Node for Each<F>
where
    F: Fn(HttpRequest<Bytes>) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = HttpResponse<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Debug> + Send + Unpin + 'static,
{
    type RelayStream = ReceiverStream<Result<Answer, Status>>;

    async fn relay(
        &self,
        requests: tonic::Request<Streaming<Request>>,
    ) -> Result<Response<Self::RelayStream>, Status> {
        let (outbox, responses) = mpsc::channel(PIECES_WAITING);
        let mut requests = requests.into_inner();
        let handler = self.0.clone();
        let permits = Arc::new(Semaphore::new(REQUESTS_OPEN_MAX));
        // The requests that have no response yet. The lock is held for a look-up only.
        let running = Arc::new(Mutex::new(HashMap::<u64, AbortHandle>::new()));
        let flow = Flow::current();

        tokio::spawn(async move {
            while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
                // If the stream was interrupted, the gateway no longer waits for responses either.
                let Ok(Some(request)) = requests.message().await else { return };
                if request.cancel != 0 {
                    running.lock().get(&request.cancel).inspect(|handler| handler.abort());
                    continue;
                }

                let number = request.number;
                let outbox = outbox.clone();
                let Some(request) = unpacked(request) else {
                    let _gone = outbox.send(Ok(not_http(number))).await;
                    continue;
                };

                let handler = handler.clone();
                let running = Arc::clone(&running);
                let (abort, registration) = AbortHandle::new_pair();
                // Inserted before the task starts, because the task removes the entry.
                running.lock().insert(number, abort);
                tokio::spawn(flow.sibling().schedule(async move {
                    let response = Abortable::new(handler(request), registration).await;
                    running.lock().remove(&number);
                    if let Ok(response) = response {
                        send(number, response, &outbox).await;
                    }
                    drop(permit);
                }));
            }
        });

        let mut response = Response::new(ReceiverStream::new(responses));
        response.metadata_mut().as_mut().insert(TAKES_CALLS, HeaderValue::from_static("true"));
        Ok(response)
    }
}

/// The error for a watch, whose response the gateway would buffer forever.
pub(crate) fn no_streams() -> HttpError {
    let text =
        "the gateway cannot relay a watch; configure the proxy to send it directly to a node";
    HttpError::bad_request(text)
}

fn unpacked(request: Request) -> Option<HttpRequest<Bytes>> {
    let mut unpacked = HttpRequest::new(request.body);
    *unpacked.method_mut() = Method::from_bytes(request.method.as_bytes()).ok()?;
    *unpacked.uri_mut() = PathAndQuery::try_from(request.path).ok()?.into();
    *unpacked.headers_mut() = headers::read(&request.headers)?;
    Some(unpacked)
}

fn not_http(number: u64) -> Answer {
    let status = StatusCode::BAD_REQUEST.as_u16().into();
    let headers = Bytes::from_static(b"rdb-applied:no\n");
    let body = Bytes::from_static(b"no HTTP");
    Answer { number, status, headers, body, ..<_>::default() }
}

/// Replaces a response whose body failed halfway. Only the body of a read can fail.
fn interrupted(number: u64) -> Answer {
    let status = StatusCode::SERVICE_UNAVAILABLE.as_u16().into();
    Answer { status, body: "the response was interrupted; try again".into(), ..not_http(number) }
}

/// Sends a response in pieces.
async fn send<B>(number: u64, response: HttpResponse<B>, outbox: &Outbox)
where
    B: Body<Data = Bytes, Error: Debug> + Unpin,
{
    let (head, mut body) = response.into_parts();
    let status = head.status.as_u16().into();
    let mut piece =
        Answer { number, status, headers: headers::written(&head.headers), ..<_>::default() };
    let mut data = Bytes::new();
    let mut has_ended = false;

    loop {
        if data.is_empty() {
            let Ok(frame) = body.frame().await.transpose() else {
                let _gone = outbox.send(Ok(interrupted(number))).await;
                return;
            };
            has_ended = frame.is_none() || body.is_end_stream();
            match frame.map(Frame::into_data) {
                Some(Ok(all)) => data = all,
                Some(Err(frame)) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    piece.trailers = headers::written(&trailers);
                }
                None => {}
            }
        }

        piece.body = data.split_to(data.len().min(PIECE_BYTES_MAX));
        piece.more = !has_ended || !data.is_empty();
        let more = piece.more;
        let is_gone = outbox.send(Ok(std::mem::take(&mut piece))).await.is_err();
        if is_gone || !more {
            return;
        }
        piece.number = number;
    }
}
