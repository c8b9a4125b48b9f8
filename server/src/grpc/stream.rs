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
use api::limits::IDEMPOTENCY_KEY_BYTES_MAX;
use api::service::{Call, OutsideId};
use api::wire::kv;
use api::wire::kv::stream_answer::Result as StreamResult;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::Either;
use futures::stream::{FuturesUnordered, StreamExt};
use http_body_util::BodyExt;
use prost::Message;
use runtime::budget::{MemoryBudget, Priority, Reservation, Reserved};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::activity::Trace;
use crate::auth::Need;
use crate::auth::credentials::Credentials;
use crate::framing::intake::PREFIX_BYTES;
use crate::framing::response::framed;
use crate::framing::txn::fields;
use crate::grpc::call::GrpcCall;
use crate::grpc::inbox::{self, Inbox};
use crate::grpc::methods::{Checked, KvRequest, streamed};
use crate::grpc::status;
use crate::grpc::watch::Messages;
use crate::guard::Guard;
use crate::http::auth_codes::AUTH_ERRORS;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::outlet::{Segments, whole};
use crate::options::GRPC_STREAMS_MAX;
use crate::scheduler::Flow;
use crate::state::ServerState;

/// The most concurrent requests of one stream.
const REQUESTS_OPEN_MAX: usize = 1024;

/// The most requests in one message.
const REQUESTS_PER_MESSAGE_MAX: usize = 1024;

/// The size at which a message of responses is full. A single response may be larger.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// After this much silence an empty message is sent, so that proxies keep the stream open.
pub(super) const QUIET_MAX: Duration = Duration::from_secs(5);

/// The most response messages that may wait for a client. More would only hide that it is slow.
const RESPONSES_WAITING: usize = 1;

/// How long a stream outlives its credentials, so that the requests that are on their way are
/// rejected one by one, with a definite outcome.
const REVOKED_GRACE: Duration = Duration::from_secs(1);

/// Names a stream's client: 1 to 255 visible ASCII characters.
const CLIENT: HeaderName = HeaderName::from_static("rdb-client");

/// Roughly the memory of an open request: its future, and then its response if that is small.
const REQUEST_BYTES: usize = 4 << 10;

/// The number of the field `StreamRequests.requests`.
const REQUESTS: &[u32] = &[1];

/// The memory that a request holds until its response is sent.
struct Held {
    /// That of its message, or `None` if there was too little to run it.
    message: Option<Arc<Reservation>>,
    _results: Reservation,
}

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
    body_budget: MemoryBudget,
    outbox: mpsc::Sender<Result<Segments, Status>>,
}

/// Starts the task that serves a stream of requests.
pub(super) fn open(
    call: &GrpcCall,
    request: Request<Inbox>,
) -> Result<Messages<Segments>, HttpError> {
    let guard = &call.guard;
    let headers = request.headers();
    let state = Arc::clone(&guard.state);
    let Ok(permit) = Arc::clone(&state.grpc_streams).try_acquire_owned() else {
        let text = format!("busy: {GRPC_STREAMS_MAX} streams are open; try another node");
        return Err(HttpError::busy(text));
    };
    let share = guard.stream().inspect_err(|error| state.count(error))?;

    let client = client(headers)?;
    let timeout = header::grpc_timeout(headers, state.options.request_timeout)?;
    let (outbox, responses) = mpsc::channel(RESPONSES_WAITING);
    let credentials = guard.identity.credentials.clone();
    let opened_ms = state.service.cluster_time_ms();
    let body_budget = guard.body_budget().clone();
    let stream =
        RequestStream { state, credentials, client, timeout, opened_ms, body_budget, outbox };

    let inbox = request.into_body();
    guard.state.calls.spawn(Flow::current().schedule(async move {
        stream.run(inbox).await;
        drop((permit, share));
    }));
    Ok(ReceiverStream::new(responses).boxed())
}

impl RequestStream {
    /// Serves requests until the client ends the stream, or the node shuts down or stalls.
    async fn run(self, mut inbox: Inbox) {
        let mut sent_at = Instant::now();
        let greeting = kv::StreamAnswers { answers: Vec::new(), now_ms: self.opened_ms };
        let mut end = None;
        let mut reads = self.outbox.send(Ok(whole(framed(&greeting)))).await.is_ok();

        let revocation = self.state.revocations.subscribe(&self.credentials);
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
                    end = Some(status::from_error(&error));
                }
                Some(first) = open.next(), if !open.is_empty() => {
                    // Only a new stream can get to another node.
                    if reads && is_unavailable(&first) && self.state.service.is_stalled() {
                        reads = false;
                        end = Some(Status::unavailable("this node is stalled; use another one"));
                    }
                    let batch = gather(first, &mut open);
                    // If the client is gone, stop reading, but finish the open requests.
                    reads &= self.outbox.send(Ok(batch)).await.is_ok();
                    sent_at = Instant::now();
                }
                frame = inbox.frame(), if reads && open.len() < REQUESTS_OPEN_MAX => {
                    let message = frame.map(|frame| decode(frame?.into_data().unwrap_or_default()));
                    match message.transpose() {
                        Ok(Some(requests)) => {
                            let reservation = self.reserve(inbox.take(), requests.len());
                            let handle = |request| self.handle(request, reservation.clone());
                            open.extend(requests.into_iter().map(handle));
                        }
                        Ok(None) => reads = false,
                        Err(status) => {
                            reads = false;
                            end = Some(status);
                        }
                    }
                }
                () = sleep_until(sent_at + QUIET_MAX), if reads => {
                    let empty = whole(framed(&kv::StreamAnswers::default()));
                    reads = self.outbox.send(Ok(empty)).await.is_ok();
                    sent_at = Instant::now();
                }
                else => break,
            }
        }

        if let Some(status) = end {
            let _gone = self.outbox.send(Err(status)).await;
        }
    }

    /// Adds the memory of a message's `requests` to that of its bytes, or returns `None`.
    fn reserve(&self, mut message: Reservation, requests: usize) -> Option<Arc<Reservation>> {
        let bytes = message.bytes() + requests * REQUEST_BYTES;
        self.body_budget.cover(&mut message, bytes, Priority::Urgent).then(|| Arc::new(message))
    }

    async fn handle(
        &self,
        request: kv::StreamRequest,
        message: Option<Arc<Reservation>>,
    ) -> (kv::StreamAnswer, Held) {
        let mut held = Held { message, _results: Reservation::default() };
        let request_id = stream_id(self.client.as_deref(), &request);
        let call = Call { request_id, ..Call::within(self.timeout) };

        // A request that is older than this stream was first sent on another one, where it may have
        // been authorized and applied (H4).
        let is_repeat = request_id.is_some() && request.sent_at_ms < self.opened_ms;
        let ambiguous = |error: HttpError| {
            if is_repeat && AUTH_ERRORS.contains(&error.code) { error.unknown() } else { error }
        };

        let result = match request.action.map(|action| streamed(action, &self.state.options)) {
            Some(Either::Left(write)) => self
                .execute(call, write, &mut held)
                .await
                .map(StreamResult::Written)
                .map_err(ambiguous),
            Some(Either::Right(get)) => {
                self.execute(call, get, &mut held).await.map(StreamResult::Found)
            }
            None => Err(HttpError::bad_request("the request has no action: give one")),
        };

        let result = result.unwrap_or_else(|error| StreamResult::Refused(status::message(error)));
        (kv::StreamAnswer { sequence: request.sequence, result: Some(result) }, held)
    }

    async fn execute<A: KvRequest>(
        &self,
        call: Call,
        (op, checked): Checked<A>,
        held: &mut Held,
    ) -> Result<A::Response, HttpError> {
        let state = &*self.state;
        let mut timer = state.grpc_requests.begin();
        timer.set_op(op);
        let trace = Trace::begin(&state.activity, "grpc");

        let result = async {
            let guard = Guard::new(&self.state, self.credentials.clone(), true, Need::Any, &trace)?;
            let _permit = state.permit(guard.pool)?;
            if held.message.is_none() {
                return Err(HttpError::too_many_large_requests());
            }
            let (response, _) = checked?.execute(&guard, call).await?;
            held._results = guard.account().take();
            Ok(response)
        };
        let result = result.await;

        state.record(timer, &trace, result.as_ref().map(A::code));
        result
    }
}

fn is_unavailable((response, _): &(kv::StreamAnswer, Held)) -> bool {
    matches!(&response.result, Some(StreamResult::Refused(kv::Refused { status: 503 | 504, .. })))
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

/// Decodes the requests of a framed message. They are counted first, because an empty one takes two
/// bytes, and a hundred times that once it is decoded.
fn decode(mut framed: Bytes) -> Result<Vec<kv::StreamRequest>, Status> {
    let message = framed.split_off(PREFIX_BYTES);
    if fields(&message, REQUESTS).count() > REQUESTS_PER_MESSAGE_MAX {
        let text = format!("a message may hold at most {REQUESTS_PER_MESSAGE_MAX} requests");
        return Err(status::from_error(&HttpError::bad_request(text)));
    }
    inbox::decode(message).map(|message: kv::StreamRequests| message.requests)
}

/// Batches `first` with the other responses that are ready, until the message is full.
fn gather<F: Future<Output = (kv::StreamAnswer, Held)>>(
    first: F::Output,
    open: &mut FuturesUnordered<F>,
) -> Segments {
    let mut batch = kv::StreamAnswers::default();
    let mut memory = Vec::new();
    let mut bytes = 0;
    let ready = std::iter::from_fn(|| open.next().now_or_never().flatten());
    for (response, held) in [first].into_iter().chain(ready) {
        bytes += response.encoded_len();
        batch.answers.push(response);
        memory.push(held);
        if bytes >= RESPONSE_BYTES_MAX {
            break;
        }
    }
    whole(Bytes::from_owner(Reserved { bytes: framed(&batch), reservation: memory }))
}
