//! Serves a stream of requests, and sends each response as soon as it is ready.
//!
//! One task reads requests, runs them concurrently, and batches the responses that are ready
//! together. If the client stops reading responses, no more requests are read; those that have
//! started still finish (H2).
//!
//! # Limits
//!
//! A stream runs up to [`REQUESTS_OPEN_MAX`] requests at once, and is then not read until some
//! finish. A message holds up to [`REQUESTS_PER_MESSAGE_MAX`] requests.

use std::sync::Arc;
use std::time::Duration;

use api::RequestId;
use api::budget::Reservation;
use api::limits::IDEMPOTENCY_KEY_BYTES_MAX;
use api::service::{Call, OutsideId};
use api::wire::kv;
use api::wire::kv::stream_answer::Result as StreamResult;
use axum::http::{HeaderMap, HeaderName};
use futures::FutureExt;
use futures::future::Either;
use futures::stream::{FuturesUnordered, StreamExt};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

use crate::auth::Need;
use crate::auth::credentials::Credentials;
use crate::clock::now_ms;
use crate::grpc::call::GrpcCall;
use crate::grpc::inbox::Inbox;
use crate::grpc::methods::{Checked, KvRequest, streamed};
use crate::grpc::status;
use crate::guard::Guard;
use crate::http::auth_codes::AUTH_ERRORS;
use crate::http::error::HttpError;
use crate::http::header;
use crate::options::GRPC_STREAMS_MAX;
use crate::state::ServerState;

/// The most concurrent requests of one stream.
const REQUESTS_OPEN_MAX: usize = 1024;

/// The most requests in one message.
const REQUESTS_PER_MESSAGE_MAX: usize = 1024;

/// The size at which a message of responses is full. A single response may be larger.
const RESPONSE_BYTES_MAX: usize = 256 << 10;

/// After this much silence an empty message is sent, so that proxies keep the stream open.
pub(super) const QUIET_MAX: Duration = Duration::from_secs(5);

/// The most response messages that may wait for a client. More would only hide that it is slow.
const RESPONSES_WAITING: usize = 1;

/// How long a stream outlives its credentials, so that the requests that are on their way are
/// rejected one by one, with a definite outcome.
const REVOKED_GRACE: Duration = Duration::from_secs(1);

/// Names a stream's client: 1 to 255 visible ASCII characters.
const CLIENT: HeaderName = HeaderName::from_static("rdb-client");

/// The messages that a stream sends.
pub(super) type Responses = ReceiverStream<Result<kv::StreamAnswers, Status>>;

/// One stream, from its first request to its last response.
struct RequestStream {
    state: Arc<ServerState>,
    /// The client's name, if it gave one.
    client: Option<Arc<[u8]>>,
    /// The credentials in the stream's headers. Each request is authorized with them again (Z2).
    credentials: Credentials,
    /// When the stream was opened, by this node's clock.
    opened_ms: u64,
    /// How long each request may take.
    timeout: Duration,
    outbox: mpsc::Sender<Result<kv::StreamAnswers, Status>>,
}

/// Starts the task that serves a stream of requests.
pub(super) fn open(
    call: &GrpcCall,
    request: Request<Streaming<kv::StreamRequests>>,
) -> Result<Responses, HttpError> {
    let guard = &call.guard;
    let headers = request.metadata().as_ref();
    let state = Arc::clone(&guard.state);
    let Ok(permit) = Arc::clone(&state.grpc_streams).try_acquire_owned() else {
        let text = format!("busy: {GRPC_STREAMS_MAX} streams are open; try another node");
        return Err(HttpError::busy(text));
    };
    let share = guard.stream().inspect_err(|error| state.count(error))?;
    let client = client(headers)?;
    let timeout = header::grpc_timeout(headers, state.options.request_timeout)?;
    let (outbox, responses) = mpsc::channel(RESPONSES_WAITING);
    let (credentials, opened_ms) = (guard.identity.credentials.clone(), now_ms());
    let stream = RequestStream { state, credentials, client, timeout, opened_ms, outbox };
    let messages = request.into_inner();
    let inbox = call.inbox.clone();
    guard.state.calls.spawn(async move {
        stream.run(messages, inbox).await;
        drop((permit, share));
    });
    Ok(ReceiverStream::new(responses))
}

impl RequestStream {
    /// Serves requests until the client ends the stream, or the node shuts down.
    async fn run(self, mut messages: Streaming<kv::StreamRequests>, inbox: Inbox) {
        let mut sent_at = Instant::now();
        let greeting = kv::StreamAnswers { answers: Vec::new(), now_ms: self.opened_ms };
        let mut end = None;
        let mut reads = self.outbox.send(Ok(greeting)).await.is_ok();
        let revocation = self.state.revocations.of(&self.credentials);
        let mut revoked = Box::pin(revocation.after(REVOKED_GRACE));
        let mut open = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                () = self.state.draining.cancelled(), if reads => {
                    reads = false;
                    end = Some(Status::unavailable("this node is stopping; use another one"));
                }
                error = &mut revoked, if reads => {
                    reads = false;
                    end = Some(status::of(&error));
                }
                Some(first) = open.next(), if !open.is_empty() => {
                    let batch = gather(first, &mut open);
                    // If the client is gone, stop reading, but finish the open requests.
                    reads &= self.outbox.send(Ok(batch)).await.is_ok();
                    sent_at = Instant::now();
                }
                message = messages.message(), if reads && open.len() < REQUESTS_OPEN_MAX => {
                    match message.and_then(|message| message.map(bounded).transpose()) {
                        Ok(Some(requests)) => {
                            let reservation = Arc::new(inbox.take());
                            let handle = |request| self.handle(request, Arc::clone(&reservation));
                            open.extend(requests.into_iter().map(handle));
                        }
                        Ok(None) => reads = false,
                        Err(status) => (reads, end) = (false, Some(status)),
                    }
                }
                () = sleep_until(sent_at + QUIET_MAX), if reads => {
                    reads = self.outbox.send(Ok(kv::StreamAnswers::default())).await.is_ok();
                    sent_at = Instant::now();
                }
                else => break,
            }
        }
        if let Some(status) = end {
            let _gone = self.outbox.send(Err(status)).await;
        }
    }

    async fn handle(
        &self,
        request: kv::StreamRequest,
        _reservation: Arc<Reservation>,
    ) -> kv::StreamAnswer {
        let request_id = stream_id(self.client.as_deref(), &request);
        let call = Call { request_id, ..Call::within(self.timeout) };
        // A request that is older than this stream was first sent on another one, where it may have
        // been authorized and applied (H4).
        let is_repeat = request_id.is_some() && request.sent_at_ms < self.opened_ms;
        let ambiguous = |it: HttpError| {
            if is_repeat && AUTH_ERRORS.contains(&it.code) { it.unknown() } else { it }
        };
        let result = match request.action.map(|action| streamed(action, &self.state.options)) {
            Some(Either::Left(write)) => {
                self.execute(call, write).await.map(StreamResult::Written).map_err(ambiguous)
            }
            Some(Either::Right(get)) => self.execute(call, get).await.map(StreamResult::Found),
            None => Err(HttpError::bad_request("the request has no action: give one")),
        };
        let result = result.unwrap_or_else(|error| StreamResult::Refused(status::message(error)));
        kv::StreamAnswer { sequence: request.sequence, result: Some(result) }
    }

    async fn execute<A: KvRequest>(
        &self,
        call: Call,
        (op, checked): Checked<A>,
    ) -> Result<A::Response, HttpError> {
        let state = &*self.state;
        let mut timer = state.grpc_requests.begin();
        timer.set_op(op);
        let result = async {
            let guard = Guard::new(&self.state, self.credentials.clone(), true, Need::Any)?;
            let _permit = state.permit(guard.pool)?;
            checked?.execute(&guard, call).await.map(|(response, _)| response)
        };
        let result = result.await;
        state.record(timer, result.as_ref().map(A::code));
        result
    }
}

/// The name of a stream's client, if it gives one.
fn client(headers: &HeaderMap) -> Result<Option<Arc<[u8]>>, HttpError> {
    let Some(name) = header::single(headers, &CLIENT)? else { return Ok(None) };
    header::name(name, IDEMPOTENCY_KEY_BYTES_MAX, "Rdb-Client").map(|name| Some(name.into()))
}

/// Returns the id of a stream's request, if its client may retry it.
fn stream_id(client: Option<&[u8]>, request: &kv::StreamRequest) -> Option<OutsideId> {
    let id = RequestId::from_sequence(client?, request.sequence);
    let sent_at_ms = request.sent_at_ms;
    (sent_at_ms != 0).then_some(OutsideId::Dated { id, sent_at_ms })
}

/// Returns the requests of a message, or an error if there are too many.
fn bounded(message: kv::StreamRequests) -> Result<Vec<kv::StreamRequest>, Status> {
    if message.requests.len() > REQUESTS_PER_MESSAGE_MAX {
        let text = format!("a message may hold at most {REQUESTS_PER_MESSAGE_MAX} requests");
        return Err(status::of(&HttpError::bad_request(text)));
    }
    Ok(message.requests)
}

/// Batches `first` with the other responses that are ready, until the message is full.
fn gather<F: Future<Output = kv::StreamAnswer>>(
    first: kv::StreamAnswer,
    open: &mut FuturesUnordered<F>,
) -> kv::StreamAnswers {
    let mut bytes = first.encoded_len();
    let mut responses = vec![first];
    while bytes < RESPONSE_BYTES_MAX {
        let Some(Some(next)) = open.next().now_or_never() else { break };
        bytes += next.encoded_len();
        responses.push(next);
    }
    kv::StreamAnswers { answers: responses, now_ms: 0 }
}
