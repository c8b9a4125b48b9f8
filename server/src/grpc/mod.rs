//! Serves the gRPC API `rdb.v1`, which has binary keys and values, and request streams.
//!
//! It calls the same service as `/command`, within the same limits. The messages are in
//! `api/proto/kv.proto`.
//!
//! * [`methods`] validates and executes each method.
//! * [`intake`] bounds the memory and time of incoming messages.
//! * [`stream`] runs many concurrent requests on one stream.
//! * [`status`] converts errors to gRPC statuses.
//! * [`standard`] serves health checks and reflection.

mod intake;
pub(crate) mod methods;
pub(crate) mod standard;
pub(crate) mod status;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use api::RequestId;
use api::limits::{BODY_BYTES_FRAME, IDEMPOTENCY_KEY_BYTES_MAX};
use api::service::{Call, OutsideId, Service};
use api::wire::dkv::cluster_service_server::ClusterServiceServer;
use api::wire::dkv::kv_store_server::KvStoreServer;
use api::wire::kv;
use api::wire::kv::kv_server::KvServer;
use axum::http::{HeaderMap, HeaderName, Request as HttpRequest, Response as HttpResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Extensions, Request, Response, Status, Streaming};
use tower::Service as _;

use crate::auth::Guard;
use crate::clock::now_ms;
use crate::http::body::RequestBody;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::proxy::Caller;
use crate::http::route::DKV_STATUS;
use crate::options::GRPC_STREAMS_MAX;
use crate::state::ServerState;
use intake::Intake;
use methods::{Checked, KvRequest};
use stream::RequestStream;

/// Names a stream's client: 1 to 255 visible ASCII characters.
const CLIENT: HeaderName = HeaderName::from_static("rdb-client");

/// The most response messages that may wait for a client. More would only hide that it is slow.
const RESPONSES_WAITING: usize = 1;

/// The implementation of the gRPC services.
#[derive(Debug)]
pub(crate) struct Calls<S>(pub(crate) Arc<ServerState<S>>);

/// Handles a gRPC request.
pub(crate) async fn handle<S: Service>(
    calls: &Arc<Calls<S>>,
    caller: &Caller,
    admitted: Result<Guard<S>, HttpError>,
    request: HttpRequest<RequestBody>,
) -> HttpResponse<tonic::body::Body> {
    let (state, is_repeat) = (&calls.0, caller.repeats(request.headers()));
    let guard = match admitted {
        Ok(guard) => Arc::new(guard),
        Err(error) => {
            state.record(state.grpc_requests.begin(), Err(&error));
            return status::of(&if is_repeat { error.unknown() } else { error }).into_http();
        }
    };
    // A conditional write has two values.
    let message_bytes_max = 2 * state.options.value_bytes_max + BODY_BYTES_FRAME;
    let mut request = intake::counted(request, guard.body_budget(), state.options.timeouts.body);
    request.extensions_mut().insert(Admitted { caller: caller.clone(), guard });
    let (calls, path) = (Arc::clone(calls), request.uri().path());
    let result = if path.starts_with(kv::PATH) {
        KvServer::from_arc(calls).max_decoding_message_size(message_bytes_max).call(request)
    } else if path.starts_with(DKV_STATUS) {
        ClusterServiceServer::from_arc(calls).call(request)
    } else {
        KvStoreServer::from_arc(calls).max_decoding_message_size(message_bytes_max).call(request)
    };
    let mut response = result.await.unwrap_or_else(|never| match never {});
    status::complete(response.headers_mut(), is_repeat);
    response
}

/// The caller and its guard, which reach a method through the request's extensions.
struct Admitted<S> {
    caller: Caller,
    guard: Arc<Guard<S>>,
}

impl<S> Clone for Admitted<S> {
    fn clone(&self) -> Self {
        Self { caller: self.caller.clone(), guard: Arc::clone(&self.guard) }
    }
}

impl<S: Service> Admitted<S> {
    fn of(extensions: &mut Extensions) -> Self {
        extensions.remove().expect("`handle` inserts it into every request")
    }
}

/// The result of a call.
pub(crate) type Reply<T> = Result<Response<T>, Status>;

/// The responses on a stream.
type ResponseStream = ReceiverStream<Result<kv::StreamAnswers, Status>>;

impl<S: Service> Calls<S> {
    /// Starts the task that serves a stream of requests.
    fn open(
        &self,
        request: Request<Streaming<kv::StreamRequests>>,
    ) -> Result<ResponseStream, HttpError> {
        let state = &self.0;
        let Ok(permit) = Arc::clone(&state.grpc_streams).try_acquire_owned() else {
            let text = format!("busy: {GRPC_STREAMS_MAX} streams are open; try another node");
            return Err(HttpError::busy(text));
        };
        let (metadata, mut extensions, inbox) = request.into_parts();
        let Admitted { guard, .. } = Admitted::<S>::of(&mut extensions);
        let share = guard.stream().inspect_err(|error| state.count(error))?;
        let intake = extensions.get::<Intake>().cloned().unwrap_or_default();
        let headers = metadata.into_headers();
        let client = client(&headers)?;
        let timeout = self.timeout(&headers)?;
        let (outbox, responses) = mpsc::channel(RESPONSES_WAITING);
        let (credentials, opened_ms) = (guard.identity.credentials.clone(), now_ms());
        let state = Arc::clone(state);
        let stream =
            RequestStream { state, credentials, client, timeout, opened_ms, intake, outbox };
        self.0.calls.spawn(async move {
            stream.run(inbox).await;
            drop((permit, share));
        });
        Ok(ReceiverStream::new(responses))
    }

    /// Executes one unary call.
    pub(crate) async fn unary<A: KvRequest>(
        &self,
        request: Request<Checked<A>>,
    ) -> Reply<A::Response> {
        let (metadata, mut extensions, (op, checked)) = request.into_parts();
        let mut timer = self.0.grpc_requests.begin();
        timer.set_op(op);
        let reservation = extensions.get::<Intake>().map(Intake::take).unwrap_or_default();
        let Admitted { caller, guard } = Admitted::<S>::of(&mut extensions);
        let headers = metadata.as_ref();
        let result = async {
            let request_id = caller.outside_id(headers)?;
            let timeout = self.timeout(headers)?;
            let call = Call { request_id, ..Call::within(timeout) };
            let executed = async move { checked?.execute(&guard, call).await };
            self.0.execute(timeout, A::WRITES, reservation, executed).await
        };
        let mut result = result.await;
        // If the proxy repeats a write, another node may have applied it already (H4).
        if A::WRITES && caller.repeats(headers) {
            result = result.map_err(HttpError::unknown);
        }
        self.0.record(timer, result.as_ref().map(|(response, _)| A::code(response)));
        let (message, route) = result.map_err(|error| status::of(&error))?;
        let mut response = Response::new(message);
        if let Some(route) = route {
            header::insert_route(response.metadata_mut().as_mut(), &route);
        }
        Ok(response)
    }

    fn timeout(&self, headers: &HeaderMap) -> Result<Duration, HttpError> {
        header::grpc_timeout(headers, self.0.options.request_timeout)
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
