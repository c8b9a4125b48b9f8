//! Multiplexes the requests of many clients over one gRPC stream to a node.
//!
//! An HTTP/2 stream per request costs both sides more than most requests do. On a shared stream,
//! all requests that are ready are sent in one write, and so are responses.

use std::collections::HashMap;
use std::sync::Arc;

use api::wire::gateway::node_client::NodeClient;
use api::wire::gateway::{Answer as Chunk, Request};
use api::wire::headers::{MANY, PROXY_REQUEST};
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use hyper::header::HeaderValue;
use hyper::{Response, StatusCode, Uri};
use parking_lot::Mutex;
use runtime::budget::MemoryBudget;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::Body;
use crate::link::Attempt;
use crate::response::PartialResponse;

/// The most requests that may be queued for the connection.
const REQUESTS_WAITING: usize = 256;

const NOT_A_PROXY: &str = "the node does not accept the gateway as a proxy: --cert must have \
    OU=proxy, and its CA must be in the node's https.client_ca";

/// The gateway's end of a shared stream. Dropping it closes the stream, but the requests in flight
/// still complete.
#[derive(Debug)]
pub(crate) struct Stream {
    outbox: mpsc::Sender<Request>,
    open: Arc<InFlight>,
}

/// The requests that are waiting for a response.
#[derive(Debug, Default)]
struct InFlight(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Whether the stream has ended, so that no more responses will arrive.
    has_ended: bool,
    /// The last request number that was assigned.
    number: u64,
    waiting: HashMap<u64, oneshot::Sender<Attempt>>,
}

impl Stream {
    /// Opens a stream on the connection, and spawns the task that reads its responses.
    ///
    /// Fails if the node does not accept the gateway as a proxy. Such a node would ignore request
    /// ids, and apply a retried write twice.
    pub(crate) async fn open(
        connection: SendRequest<Body>,
        budget: MemoryBudget,
    ) -> Result<Self, Status> {
        let send = tower::service_fn(move |request| {
            let mut connection = connection.clone();
            async move { accepted(connection.send_request(request).await) }
        });

        let (outbox, requests) = mpsc::channel(REQUESTS_WAITING);
        let mut requests = tonic::Request::new(ReceiverStream::new(requests));
        let headers = requests.metadata_mut().as_mut();
        headers.insert(PROXY_REQUEST, HeaderValue::from_static(MANY));

        let node = NodeClient::with_origin(send, Uri::from_static("https://node"));
        // Nodes limit the size of their responses, and the memory budget limits it here.
        let mut node = node.max_decoding_message_size(usize::MAX);
        let responses = node.relay(requests).await?;

        let open = Arc::new(InFlight::default());
        tokio::spawn(read(responses.into_inner(), Arc::clone(&open), budget));
        Ok(Self { outbox, open })
    }

    /// Whether the stream has ended, so that no more responses will arrive.
    pub(crate) fn has_ended(&self) -> bool {
        self.open.0.lock().has_ended
    }

    /// Sends a request, and waits for the response.
    pub(crate) async fn send(&self, mut request: Request) -> Attempt {
        let Ok(permit) = self.outbox.reserve().await else { return Attempt::Unsent };
        let Some((number, response)) = self.open.admit() else { return Attempt::Unsent };
        request.number = number;
        permit.send(request);
        let _cancel = CancelOnDrop { stream: self, number };
        response.await.unwrap_or(Attempt::Lost)
    }
}

/// Turns the node's rejection of the stream into an error. tonic would return an empty stream.
fn accepted(result: hyper::Result<Response<Incoming>>) -> Result<Response<Incoming>, Status> {
    let response = result.map_err(|error| Status::from_error(error.into()))?;
    if response.status() == StatusCode::NOT_FOUND {
        return Err(Status::permission_denied(NOT_A_PROXY));
    }
    Ok(response)
}

/// Tells the node when nobody waits for a request any more.
struct CancelOnDrop<'s> {
    stream: &'s Stream,
    number: u64,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        let was_waiting = self.stream.open.0.lock().waiting.remove(&self.number).is_some();
        if was_waiting {
            // If the queue is full, the request ends at its deadline.
            let cancel = Request { cancel: self.number, ..Request::default() };
            let _full = self.stream.outbox.try_send(cancel);
        }
    }
}

impl InFlight {
    /// Registers a request, and returns its number and the receiver for its result. Returns `None`
    /// if the stream has ended.
    fn admit(&self) -> Option<(u64, oneshot::Receiver<Attempt>)> {
        let mut state = self.0.lock();
        if state.has_ended {
            return None;
        }
        let (done, response) = oneshot::channel();
        state.number += 1;
        let number = state.number;
        state.waiting.insert(number, done);
        Some((number, response))
    }

    fn complete(&self, number: u64, attempt: Attempt) {
        // There is no entry if the node has responded twice.
        let Some(waiting) = self.0.lock().waiting.remove(&number) else { return };
        // The client may have given up.
        let _gone = waiting.send(attempt);
    }

    /// Ends the stream. Dropping the senders makes every waiting request return `Attempt::Lost`.
    fn end(&self) {
        let mut state = self.0.lock();
        state.has_ended = true;
        state.waiting.clear();
    }
}

/// Assembles and delivers responses until the stream ends or a chunk is malformed.
async fn read(mut responses: Streaming<Chunk>, open: Arc<InFlight>, budget: MemoryBudget) {
    let mut begun: HashMap<u64, PartialResponse> = HashMap::new();
    while let Ok(Some(chunk)) = responses.message().await {
        // A response that fails halfway starts over, as an error.
        let continued = begun.remove(&chunk.number).filter(|_| chunk.status == 0);
        let partial = continued.or_else(|| PartialResponse::begin(&chunk));
        let Some(mut partial) = partial else { break };
        if partial.add(&chunk, &budget).is_none() {
            break;
        }

        if chunk.more {
            begun.insert(chunk.number, partial);
        } else {
            open.complete(chunk.number, partial.finish());
        }
    }
    open.end();
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use ::server::relayed;
    use api::wire::gateway::node_server::{Node, NodeServer};
    use bytes::Bytes;
    use http_body_util::{BodyExt, StreamBody};
    use hyper::body::{Frame, Incoming};
    use hyper::client::conn::http2;
    use hyper::{Request as HttpRequest, Response, server, service::service_fn};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tower::ServiceExt;

    use super::*;

    const CHUNK_BYTES: usize = 32 << 10;

    /// Opens a stream to a node that responds with as many chunks as the request's path says.
    async fn stream(budget: &MemoryBudget) -> Stream {
        let relayed = relayed::service(|request: HttpRequest<Bytes>| async move {
            let count: u8 = request.uri().path().trim_start_matches('/').parse().unwrap();
            let chunk = |n| Ok::<_, Infallible>(Frame::data(Bytes::from(vec![n; CHUNK_BYTES])));
            Response::new(StreamBody::new(tokio_stream::iter((0..count).map(chunk))))
        });
        connect(relayed, budget).await
    }

    async fn connect(relayed: NodeServer<impl Node>, budget: &MemoryBudget) -> Stream {
        let (here, there) = tokio::io::duplex(1 << 20);
        let relayed =
            service_fn(move |request: HttpRequest<Incoming>| relayed.clone().oneshot(request));
        let http = server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(http.serve_connection(TokioIo::new(there), relayed));
        let http = http2::Builder::new(TokioExecutor::new());
        let (connection, driver) = http.handshake(TokioIo::new(here)).await.unwrap();
        tokio::spawn(driver);
        Stream::open(connection, budget.clone()).await.unwrap()
    }

    async fn get(stream: &Stream, chunks: u8) -> (u16, Bytes) {
        let (method, path) = ("GET".to_owned(), format!("/{chunks}"));
        let attempt = stream.send(Request { method, path, ..Request::default() }).await;
        let response = match attempt {
            Attempt::Response(response) => response,
            Attempt::TooLong { succeeded: true } => return (503, Bytes::new()),
            _ => panic!("no response"),
        };
        (response.status().as_u16(), response.into_body().collect().await.unwrap().to_bytes())
    }

    #[tokio::test]
    async fn a_short_response_does_not_wait_for_the_end_of_a_long_one() {
        let stream = stream(&MemoryBudget::new(256 << 20)).await;
        let long = async {
            let (status, body) = get(&stream, 255).await;
            let expected = (0..255).flat_map(|n| vec![n; CHUNK_BYTES]);
            assert!(status == 200 && body.iter().copied().eq(expected));
        };
        let short = async { assert_eq!(get(&stream, 0).await, (200, Bytes::new())) };
        tokio::select! {
            biased;
            () = long => panic!("the short response waited for the long one"),
            () = short => {}
        }
        assert_eq!(get(&stream, 255).await.1.len(), 255 * CHUNK_BYTES);
    }

    #[tokio::test]
    async fn the_node_drops_a_request_whose_client_has_left() {
        let (started, mut requests) = mpsc::channel(1);
        let relayed = relayed::service(move |_| {
            let (running, dropped) = oneshot::channel::<()>();
            started.try_send(dropped).unwrap();
            async move {
                let _running = running;
                std::future::pending::<Response<String>>().await
            }
        });
        let stream = connect(relayed, &MemoryBudget::new(1)).await;
        let dropped = tokio::select! {
            _ = get(&stream, 0) => panic!("the request got a response"),
            dropped = requests.recv() => dropped.unwrap(),
        };
        dropped.await.unwrap_err();
        assert!(!stream.has_ended());
    }

    #[tokio::test]
    async fn a_small_response_needs_no_budget() {
        let relayed = relayed::service(|_| async { Response::new("renewed".to_owned()) });
        let stream = connect(relayed, &MemoryBudget::new(1)).await;
        assert_eq!(get(&stream, 0).await, (200, "renewed".into()));
    }

    #[tokio::test]
    async fn a_response_over_the_budget_is_rejected_and_frees_its_memory() {
        let budget = MemoryBudget::new(256 << 20);
        let stream = stream(&budget).await;
        let mut taken = runtime::budget::Reservation::default();
        assert!(budget.grow(&mut taken, (256 << 20) - 2 * CHUNK_BYTES));
        for _ in 0..3 {
            assert_eq!(get(&stream, 3).await.0, 503);
            assert_eq!(get(&stream, 2).await.1.len(), 2 * CHUNK_BYTES);
        }
    }
}
