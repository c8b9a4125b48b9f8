//! Serves the gRPC API `rdb.v1`, which has binary keys and values, and request streams.
//!
//! It calls the same service as `/command`, within the same limits. The messages are in
//! `api/proto/kv.proto`.
//!
//! * [`methods`] validates and executes the methods of `Kv`. [`txn`] converts transactions, and
//!   [`txn_codec`] bounds their decoding.
//! * [`collections`], [`watch`] and [`leases`] implement the other services.
//! * [`fields`] converts the fields that several messages share.
//! * [`intake`] bounds the memory and time of incoming messages.
//! * [`stream`] runs many concurrent requests on one stream.
//! * [`status`] converts errors to gRPC statuses.
//! * [`standard`] serves health checks and reflection.

mod collections;
mod fields;
mod intake;
mod leases;
pub(crate) mod methods;
pub(crate) mod standard;
pub(crate) mod status;
mod stream;
mod txn;
pub(crate) mod txn_codec;
mod watch;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use api::RequestId;
use api::limits::{BODY_BYTES_FRAME, IDEMPOTENCY_KEY_BYTES_MAX};
use api::service::{Call, OutsideId, Service};
use api::wire::dkv::cluster_service_server::ClusterServiceServer;
use api::wire::dkv::kv_store_server::KvStoreServer;
use api::wire::kv;
use api::wire::kv::collections_server::{self, CollectionsServer};
use api::wire::kv::kv_server::{self, Kv, KvServer};
use api::wire::kv::lease_server::{self, LeaseServer};
use api::wire::kv::lock_server::{self, LockServer};
use api::wire::kv::watch_server::{self, WatchServer};
use axum::http::{HeaderMap, HeaderName, Request as HttpRequest, Response as HttpResponse};
use futures::TryFutureExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxFuture;
use tonic::server::Grpc;
use tonic::{Extensions, Request, Response, Status, Streaming};
use tower::{Service as _, service_fn};

use crate::auth::Guard;
use crate::clock::now_ms;
use crate::http::body::RequestBody;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::proxy::Caller;
use crate::http::route::DKV_STATUS;
use crate::metrics::requests::OK;
use crate::options::GRPC_STREAMS_MAX;
use crate::state::ServerState;
use intake::{Counted, Intake};
use methods::{Checked, KvRequest, Routed};
use stream::RequestStream;
use txn_codec::TxnCodec;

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
    let mut request = intake::counted(request, guard.body_budget(), state.options.timeouts.body);
    request.extensions_mut().insert(Admitted { caller: caller.clone(), guard });
    let mut response = dispatch(Arc::clone(calls), request).await;
    status::complete(response.headers_mut(), is_repeat);
    response
}

/// Passes a request to the service that its path names.
async fn dispatch<S: Service>(
    calls: Arc<Calls<S>>,
    request: HttpRequest<Counted>,
) -> HttpResponse<tonic::body::Body> {
    // A conditional write has two values.
    let max = 2 * calls.0.options.value_bytes_max + BODY_BYTES_FRAME;
    let path = request.uri().path();
    let result: BoxFuture<_, Infallible> =
        match path.trim_start_matches('/').split_once('/').unwrap_or_default() {
            (kv_server::SERVICE_NAME, "Txn") => {
                let txn = service_fn(move |request| {
                    let calls = Arc::clone(&calls);
                    async move { calls.txn(request).await }
                });
                let max = txn_codec::MESSAGE_BYTES_MAX;
                let mut server = Grpc::new(TxnCodec).max_decoding_message_size(max);
                Box::pin(async move { Ok(server.unary(txn, request).await) })
            }
            (collections_server::SERVICE_NAME, _) => {
                CollectionsServer::from_arc(calls).max_decoding_message_size(max).call(request)
            }
            (watch_server::SERVICE_NAME, _) => {
                WatchServer::from_arc(calls).max_decoding_message_size(max).call(request)
            }
            (lease_server::SERVICE_NAME, _) => {
                LeaseServer::from_arc(calls).max_decoding_message_size(max).call(request)
            }
            (lock_server::SERVICE_NAME, _) => {
                LockServer::from_arc(calls).max_decoding_message_size(max).call(request)
            }
            _ if path.starts_with(kv::PACKAGE_PATH) => {
                KvServer::from_arc(calls).max_decoding_message_size(max).call(request)
            }
            _ if path.starts_with(DKV_STATUS) => {
                ClusterServiceServer::from_arc(calls).call(request)
            }
            _ => KvStoreServer::from_arc(calls).max_decoding_message_size(max).call(request),
        };
    result.await.unwrap_or_else(|never| match never {})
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

/// The future of a call that is being executed.
trait Executing<R>: Future<Output = Result<R, HttpError>> + Send + 'static {}

impl<R, F: Future<Output = Result<R, HttpError>> + Send + 'static> Executing<R> for F {}

/// How a method with the response `R` is executed and counted.
struct Method<R> {
    /// Its label `op` in metrics.
    op: &'static str,
    /// Whether it may change anything.
    writes: bool,
    /// Returns a response's label `code` in metrics.
    code: fn(&R) -> &'static str,
}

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

    /// Executes one unary call of `Kv`.
    pub(crate) async fn unary<A: KvRequest>(
        &self,
        request: Request<Checked<A>>,
    ) -> Reply<A::Response> {
        let method = Method { op: request.get_ref().0, writes: A::WRITES, code: A::code };
        self.run(method, request, |guard, call, (_, checked)| async move {
            checked?.execute(&guard, call).await
        })
        .await
    }

    /// Executes a unary call that changes nothing.
    async fn read<M, R: Send + 'static, F: Executing<R>>(
        &self,
        op: &'static str,
        request: Request<M>,
        execute: impl FnOnce(Arc<Guard<S>>, Call, M) -> F,
    ) -> Reply<R> {
        let execute = |guard, call, message| execute(guard, call, message).map_ok(|it| (it, None));
        self.run(Method { op, writes: false, code: |_| OK }, request, execute).await
    }

    /// Executes a unary call that may change something.
    async fn change<M, R: Send + 'static, F: Executing<R>>(
        &self,
        op: &'static str,
        request: Request<M>,
        execute: impl FnOnce(Arc<Guard<S>>, Call, M) -> F,
    ) -> Reply<R> {
        let execute = |guard, call, message| execute(guard, call, message).map_ok(|it| (it, None));
        self.run(Method { op, writes: true, code: |_| OK }, request, execute).await
    }

    /// Executes a call within its timeout and the node's limits, and records its result.
    async fn run<M, R: Send + 'static, F: Future<Output = Routed<R>> + Send + 'static>(
        &self,
        Method { op, writes, code }: Method<R>,
        request: Request<M>,
        execute: impl FnOnce(Arc<Guard<S>>, Call, M) -> F,
    ) -> Reply<R> {
        let (metadata, mut extensions, message) = request.into_parts();
        let mut timer = self.0.grpc_requests.begin();
        timer.set_op(op);
        let reservation = extensions.get::<Intake>().map(Intake::take).unwrap_or_default();
        let Admitted { caller, guard } = Admitted::<S>::of(&mut extensions);
        let headers = metadata.as_ref();
        let result = async {
            let request_id = caller.outside_id(headers)?;
            let timeout = self.timeout(headers)?;
            let call = Call { request_id, ..Call::within(timeout) };
            self.0.execute(timeout, writes, reservation, execute(guard, call, message)).await
        };
        let mut result = result.await;
        // If the proxy repeats a write, another node may have applied it already (H4).
        if writes && caller.repeats(headers) {
            result = result.map_err(HttpError::unknown);
        }
        self.0.record(timer, result.as_ref().map(|(response, _)| code(response)));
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
