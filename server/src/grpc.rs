//! Grpc: `rdb.v1`, for keys and values of any bytes and for many requests at once.
//!
//! The same service and the same bounds as `/command`, in the messages of
//! `api/proto/kv.proto`.
//!
//! * [`ask`]: what each message asks of the service, and what comes of it.
//! * [`intake`]: how much of a message is in memory, and for how long already.
//! * [`conversation`]: many requests on one connection, answered as they are done.
//! * [`status`]: refusals in the words of gRPC.
//! * [`standard`]: health and reflection, as every server has them.

mod ask;
mod conversation;
mod intake;
pub(crate) mod standard;
mod status;

use std::sync::Arc;
use std::time::Duration;

use api::RequestId;
use api::budget::Reservation;
use api::limits::{BODY_BYTES_FRAME, IDEMPOTENCY_KEY_BYTES_MAX};
use api::service::{Call, OutsideId, Service};
use api::wire::kv;
use api::wire::kv::kv_server::{Kv, KvServer};
use axum::http::{HeaderMap, HeaderName, Request as HttpRequest, Response as HttpResponse};
use bytes::Bytes;
use hyper::body::Body;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status, Streaming};
use tower::Service as _;

use crate::door::Door;
use crate::header;
use crate::options::CONVERSATIONS_MAX;
use crate::proxy::Caller;
use crate::refused::Refused;
use ask::{Answer, Ask, Told};
use conversation::Conversation;
use intake::Intake;

pub(crate) use ask::OPS;

/// Names a stream's client: 1 to 255 visible ASCII characters.
const CLIENT: HeaderName = HeaderName::from_static("rdb-client");

/// Messages of answers that may wait for their client. More would only hide that it is slow.
const ANSWERS_WAITING: usize = 1;

/// The calls of `rdb.v1`.
#[derive(Debug)]
pub(crate) struct Calls<S>(pub(crate) Arc<Door<S>>);

/// Answers a request below [`kv::PATH`].
pub(crate) async fn answer<S: Service, B>(
    calls: &Arc<Calls<S>>,
    caller: Caller,
    request: HttpRequest<B>,
) -> HttpResponse<tonic::body::Body>
where
    B: Body<Data = Bytes, Error: Into<axum::BoxError>> + Unpin + Send + 'static,
{
    let door = &calls.0;
    // A conditional write has two values.
    let message_bytes_max = 2 * door.options.value_bytes_max + BODY_BYTES_FRAME;
    let mut request = intake::counted(request, &door.body_bytes, door.options.timeouts.body);
    request.extensions_mut().insert(caller);
    let is_repeat = caller.repeats(request.headers());
    let answered = KvServer::from_arc(Arc::clone(calls))
        .max_decoding_message_size(message_bytes_max)
        .max_encoding_message_size(usize::MAX)
        .call(request);
    let mut answer = answered.await.unwrap_or_else(|never| match never {});
    status::complete(answer.headers_mut(), is_repeat);
    answer
}

#[tonic::async_trait]
impl<S: Service> Kv for Calls<S> {
    type StreamStream = ReceiverStream<Result<kv::StreamAnswers, Status>>;

    async fn put(
        &self,
        request: Request<kv::PutRequest>,
    ) -> Result<Response<kv::WriteResponse>, Status> {
        self.answer(request).await
    }

    async fn delete(
        &self,
        request: Request<kv::DeleteRequest>,
    ) -> Result<Response<kv::WriteResponse>, Status> {
        self.answer(request).await
    }

    async fn append(
        &self,
        request: Request<kv::AppendRequest>,
    ) -> Result<Response<kv::WriteResponse>, Status> {
        self.answer(request).await
    }

    async fn get(
        &self,
        request: Request<kv::GetRequest>,
    ) -> Result<Response<kv::GetResponse>, Status> {
        self.answer(request).await
    }

    async fn range(
        &self,
        request: Request<kv::RangeRequest>,
    ) -> Result<Response<kv::RangeResponse>, Status> {
        self.answer(request).await
    }

    async fn stream(
        &self,
        request: Request<Streaming<kv::StreamRequests>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let door = &self.0;
        let Ok(place) = Arc::clone(&door.conversations).try_acquire_owned() else {
            let text = format!("busy: {CONVERSATIONS_MAX} streams are open; try another node");
            return Err(status::of(&Refused::busy(text)));
        };
        let (metadata, extensions, inbox) = request.into_parts();
        let intake = extensions.get::<Intake>().cloned().unwrap_or_default();
        let headers = metadata.into_headers();
        let client = client(&headers).map_err(|refused| status::of(&refused))?;
        let timeout = self.timeout(&headers).map_err(|refused| status::of(&refused))?;
        let (outbox, answers) = mpsc::channel(ANSWERS_WAITING);
        let conversation = Conversation { door: Arc::clone(door), client, timeout, intake, outbox };
        door.calls.spawn(async move {
            conversation.run(inbox).await;
            drop(place);
        });
        Ok(Response::new(ReceiverStream::new(answers)))
    }
}

impl<S: Service> Calls<S> {
    /// Carries out one request.
    async fn answer<M: Ask>(&self, request: Request<M>) -> Result<Response<M::Answer>, Status> {
        let mut measured = self.0.grpc_requests.begin();
        measured.is(M::OP);
        let (metadata, extensions, message) = request.into_parts();
        let hold = extensions.get::<Intake>().map(Intake::take).unwrap_or_default();
        let caller = extensions.get::<Caller>().copied().unwrap_or_default();
        match self.carry_out(caller, &metadata.into_headers(), message, hold).await {
            Ok((answer, route)) => {
                measured.ended(answer.code());
                let mut headers = HeaderMap::new();
                if let Some(route) = route {
                    header::place(&mut headers, &route);
                }
                let metadata = MetadataMap::from_headers(headers);
                Ok(Response::from_parts(metadata, answer, Extensions::default()))
            }
            Err(refused) => {
                self.0.log_refused(M::OP, &refused);
                measured.ended(refused.code);
                Err(status::of(&refused))
            }
        }
    }

    async fn carry_out<M: Ask>(
        &self,
        caller: Caller,
        headers: &HeaderMap,
        message: M,
        hold: Reservation,
    ) -> Result<Told<M::Answer>, Refused> {
        let answered = match self.call(caller, headers) {
            Ok(call) => self.ask(call, message, hold).await,
            Err(refused) => Err(refused),
        };
        // Whatever this node refuses, the one that was asked before may have done.
        let is_ambiguous = M::WRITES && caller.repeats(headers);
        answered.map_err(|refused| if is_ambiguous { refused.unknown() } else { refused })
    }

    fn call(&self, caller: Caller, headers: &HeaderMap) -> Result<Call, Refused> {
        Ok(Call { request_id: caller.outside_id(headers)?, timeout: self.timeout(headers)? })
    }

    async fn ask<M: Ask>(
        &self,
        call: Call,
        message: M,
        hold: Reservation,
    ) -> Result<Told<M::Answer>, Refused> {
        let service = Arc::clone(&self.0.service);
        let value_bytes_max = self.0.options.value_bytes_max;
        let asked = async move {
            let answer = message.ask(&*service, call, value_bytes_max).await;
            drop(hold);
            answer
        };
        self.0.carry_out(call.timeout, M::WRITES, asked).await
    }

    fn timeout(&self, headers: &HeaderMap) -> Result<Duration, Refused> {
        header::grpc_timeout(headers, self.0.options.request_timeout)
    }
}

/// Who speaks in a stream, if it says so.
fn client(headers: &HeaderMap) -> Result<Option<Arc<[u8]>>, Refused> {
    let Some(name) = header::single(headers, &CLIENT)? else { return Ok(None) };
    header::name(name, IDEMPOTENCY_KEY_BYTES_MAX, "Rdb-Client").map(|name| Some(name.into()))
}

/// The id of a stream's request, if its client may send it again.
fn stream_id(client: Option<&[u8]>, request: &kv::StreamRequest) -> Option<OutsideId> {
    let id = RequestId::from_sequence(client?, request.sequence);
    let sent_at_ms = request.sent_at_ms;
    (sent_at_ms != 0).then_some(OutsideId::Dated { id, sent_at_ms })
}
