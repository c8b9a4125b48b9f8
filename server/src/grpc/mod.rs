//! Serves the gRPC API `rdb.v1`, which has binary keys and values, and request streams.
//!
//! It calls the same service as `/command`, within the same limits. The messages are in
//! `api/proto/kv.proto`. They are framed here and not by tonic, whose buffers and boxes take a
//! large part of a small call's time.
//!
//! * [`admission`] takes a call from its request to its response.
//! * [`methods`] validates and executes the methods of `Kv`. [`txn`] converts transactions, and
//!   [`txn_codec`] bounds their decoding.
//! * [`collections`], [`watch`] and [`leases`] implement the other services.
//! * [`fields`] converts the fields that several messages share.
//! * [`intake`] reads messages within limits, [`inbox`] decodes them, and [`response`] sends them.
//! * [`stream`] runs many concurrent requests on one stream.
//! * [`status`] converts errors to gRPC statuses.
//! * [`standard`] serves health checks and reflection.

mod admission;
mod collections;
mod fields;
mod inbox;
mod leases;
pub(crate) mod methods;
pub(crate) mod standard;
pub(crate) mod status;
mod stream;
mod txn;
mod watch;

use std::future::ready;
use std::sync::Arc;

use api::limits::BODY_BYTES_FRAME;
use api::service::Call;
use api::wire::dkv::cluster_service_server::ClusterService;
use api::wire::dkv::kv_store_server::KvStore;
use api::wire::kv::watch_server::Watch;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use axum::response::Response;
use futures::FutureExt;
use futures::future::BoxFuture;
use prost::Message;
use tonic::Status;

use crate::auth::Need;
use crate::auth::credentials::Credentials;
use crate::framing::intake::Intake;
use crate::framing::{self, response};
use crate::guard::Guard;
use crate::http::body::RequestBody;
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::reply::Endless;
use crate::http::{header, relayed};
use crate::router::routes::GRPC_WATCHES;
use crate::state::ServerState;
use admission::{Admitted, Exchange};
use inbox::{Inbox, decode};

/// gRPC's default limit on a message.
const MESSAGE_BYTES_DEFAULT: usize = 4 << 20;

/// The implementation of the services that use tonic's generated traits.
#[derive(Debug)]
pub(crate) struct Calls(pub(crate) Arc<ServerState>);

/// The result of one of their calls.
pub(crate) type GrpcResult<T> = Result<tonic::Response<T>, Status>;

/// The future of a call that is being executed.
trait Executing<R>: Future<Output = Result<R, HttpError>> + Send + 'static {}

impl<R, F: Future<Output = Result<R, HttpError>> + Send + 'static> Executing<R> for F {}

/// Admits a gRPC request, and starts to handle it.
pub(crate) fn handle(
    state: &Arc<ServerState>,
    (caller, head, body): (&Caller, &Parts, RequestBody),
    need: Need,
) -> BoxFuture<'static, Response> {
    let (headers, options) = (&head.headers, &state.options);
    let (credentials, is_repeat) = (Credentials::of(caller, headers), caller.repeats(headers));
    let address = credentials.address;
    let is_relayed = matches!(body, RequestBody::Right(_));
    let admitted = match is_relayed && GRPC_WATCHES.contains(&head.uri.path()) {
        true => Err(relayed::no_streams()),
        false => {
            Guard::new(state, credentials, headers.contains_key(header::IDEMPOTENCY_KEY), need)
        }
    };
    let guard = match admitted {
        Ok(guard) => Arc::new(guard),
        Err(error) => {
            let state = Arc::clone(state);
            return Box::pin(async move {
                let error = state.throttled(address, error).await;
                state.record(state.grpc_requests.begin(), Err(&error));
                status::of(&if is_repeat { error.unknown() } else { error }).into_http()
            });
        }
    };
    if let Err(status) = inbox::check_encoding(headers) {
        return ready(status::response(status, is_repeat)).boxed();
    }
    let call = caller.outside_id(headers).and_then(|request_id| {
        let timeout = header::grpc_timeout(headers, options.request_timeout)?;
        Ok(Call { request_id, ..Call::within(timeout) })
    });
    let intake = Intake::new(body, guard.body_budget(), options.timeouts.body);
    // A conditional write has two values.
    let inbox = Inbox { intake, bytes_max: 2 * options.value_bytes_max + BODY_BYTES_FRAME };
    let admitted = Admitted { guard, call: call.map_err(Box::new), is_repeat };
    dispatch(Exchange { admitted, inbox }, head.uri.path(), headers)
}

/// Passes a call to the method that its path names.
fn dispatch(it: Exchange, path: &str, headers: &HeaderMap) -> BoxFuture<'static, Response> {
    let is_repeat = it.admitted.is_repeat;
    let done = |result: Result<Response, Status>| {
        ready(result.unwrap_or_else(|status| status::response(status, is_repeat))).boxed()
    };
    match path {
        "/rdb.v1.Kv/Get" => it.kv("get", decode, |message, _| methods::get(message)),
        "/rdb.v1.Kv/Put" => it.kv("put", decode, methods::put),
        "/rdb.v1.Kv/Delete" => it.kv("delete", decode, methods::delete),
        "/rdb.v1.Kv/Append" => it.kv("append", decode, methods::append),
        "/rdb.v1.Kv/Increment" => it.kv("increment", decode, methods::increment),
        "/rdb.v1.Kv/Range" => it.kv("range", decode, |message, _| methods::range(message)),
        "/rdb.v1.Kv/Count" => it.kv("count", decode, |message, _| methods::count(message)),
        "/rdb.v1.Kv/Txn" => {
            it.up_to(framing::txn::MESSAGE_BYTES_MAX).kv("txn", txn::decode, txn::request)
        }
        "/rdb.v1.Kv/Stream" => done(stream::open(it, headers).map_err(|error| status::of(&error))),
        "/rdb.v1.Collections/Create" => it.change("collection", collections::create),
        "/rdb.v1.Collections/Delete" => it.change("collection", collections::delete),
        "/rdb.v1.Collections/List" => it.read("collection", collections::list),
        "/rdb.v1.Collections/Describe" => it.read("collection", collections::describe),
        "/rdb.v1.Collections/SetHistory" => it.change("collection", collections::set_history),
        "/rdb.v1.Collections/Compact" => it.change("collection", collections::compact),
        "/rdb.v1.Lease/Grant" => it.change("lease", leases::grant),
        "/rdb.v1.Lease/Renew" => it.change("lease", leases::renew),
        "/rdb.v1.Lease/Revoke" => it.change("lease", leases::revoke),
        "/rdb.v1.Lease/Get" => it.read("lease", leases::get),
        "/rdb.v1.Lease/List" => it.read("lease", leases::list),
        "/rdb.v1.Lock/Lock" => it.change("lock", leases::lock),
        "/rdb.v1.Lock/Unlock" => it.change("lock", leases::unlock),
        "/rdb.v1.Lock/Holder" => it.read("lock", leases::holder),
        "/rdb.v1.Lock/Observe" => {
            it.generated(|calls, request| leases::observe(calls, request).boxed(), endless)
        }
        "/rdb.v1.Watch/Watch" => it.generated(|calls, request| calls.watch(request), endless),
        "/dkv.v0.KVStore/Put" => {
            it.generated(|calls, request| calls.put(request), response::message)
        }
        "/dkv.v0.KVStore/Get" => {
            it.generated(|calls, request| calls.get(request), response::message)
        }
        "/dkv.v0.ClusterService/Status" => it
            .up_to(MESSAGE_BYTES_DEFAULT)
            .generated(|calls, request| calls.status(request), response::message),
        _ => done(Err(Status::unimplemented(""))),
    }
}

fn endless<M: Message + 'static>(messages: watch::Messages<M>) -> Response {
    Endless::mark(response::messages(messages))
}
