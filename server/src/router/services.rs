//! The gRPC services of rdb and dkv, each with its permission.

use api::wire::dkv::cluster_service_server::ClusterServiceServer;
use api::wire::dkv::kv_store_server::KvStoreServer;
use api::wire::kv::collections_server::CollectionsServer;
use api::wire::kv::kv_server::KvServer;
use api::wire::kv::lease_server::LeaseServer;
use api::wire::kv::lock_server::LockServer;
use axum::extract::State;
use axum::response::IntoResponse;
use axum::routing::any;
use tonic::Status;
use tower::Service;

use super::StateRouter;
use super::builder::route_with_empty;
use crate::auth::Need::{Any, Monitor, Renewal};
use crate::framing::txn::MESSAGE_BYTES_MAX;
use crate::grpc::admission::GrpcEndpoint;
use crate::grpc::framed;

/// gRPC's default limit on a message.
const MESSAGE_BYTES_DEFAULT: usize = 4 << 20;

/// The endpoint for one of tonic's servers, which share no trait. A server is only a pointer and a
/// few settings, so each call has its own. The endpoint limits the size of messages.
macro_rules! generated {
    ($need:expr, $server:ident) => {
        GrpcEndpoint::new($need, |call, request| {
            let responding = $server::new(call).max_decoding_message_size(usize::MAX).call(request);
            Box::pin(async { Ok(responding.await.into_response()) })
        })
    };
}

/// The routes of the services. The most specific path wins.
pub(super) fn all() -> StateRouter {
    let unknown = GrpcEndpoint::new(Any, |_, _| Box::pin(async { Err(Status::unimplemented("")) }));
    let endpoints = [
        ("/rdb.v1.Kv/{*method}", generated!(Any, KvServer)),
        ("/rdb.v1.Kv/Stream", GrpcEndpoint::new(Any, framed::stream).streaming()),
        ("/rdb.v1.Kv/Txn", GrpcEndpoint::new(Any, framed::txn).up_to(MESSAGE_BYTES_MAX)),
        ("/rdb.v1.Collections/{*method}", generated!(Any, CollectionsServer)),
        ("/rdb.v1.Watch/Watch", GrpcEndpoint::new(Any, framed::watch).endless()),
        ("/rdb.v1.Lease/{*method}", generated!(Any, LeaseServer)),
        ("/rdb.v1.Lease/Renew", generated!(Renewal, LeaseServer)),
        ("/rdb.v1.Lock/{*method}", generated!(Any, LockServer)),
        ("/rdb.v1.Lock/Observe", GrpcEndpoint::new(Any, framed::observe).endless()),
        ("/rdb.v1.{*other}", unknown),
        ("/dkv.v0.KVStore/{*method}", generated!(Any, KvStoreServer)),
        (
            "/dkv.v0.ClusterService/{*method}",
            generated!(Monitor, ClusterServiceServer).up_to(MESSAGE_BYTES_DEFAULT),
        ),
        ("/dkv.v0.{*other}", unknown),
    ];
    endpoints.into_iter().fold(StateRouter::new(), |router, (path, endpoint)| {
        let handler =
            move |State(state), context, request| endpoint.handle(state, context, request);
        route_with_empty(router, path, any(handler))
    })
}
