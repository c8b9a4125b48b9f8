//! Builds the axum router of a listener.
//!
//! * [`layer`] wraps the router, and does what all requests need, whatever their API.
//! * [`routes`] declares the HTTP routes with a [`builder`] that demands a permission for each.
//!   Their [`endpoint`] admits a request, calls its handler, and renders and counts the result.
//! * [`services`] declares the gRPC services of rdb and dkv. `etcd` declares its own routes.

mod builder;
mod endpoint;
mod layer;
#[cfg(test)]
mod openapi;
mod routes;
mod services;

use std::sync::Arc;

use api::wire::error::Format;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::Bytes;
use futures::TryFutureExt;
use tower::{Layer, ServiceExt};

use crate::compat::dkv;
use crate::etcd;
use crate::grpc::standard;
use crate::http::context::{Listener, RequestContext};
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::relayed;
use crate::state::ServerState;
use layer::{ContextLayer, ContextService};

/// A router that is yet to be given its state.
type StateRouter = Router<Arc<ServerState>>;

/// Every route of one listener.
#[derive(Clone, Debug)]
pub(crate) struct Routes {
    pub(crate) state: Arc<ServerState>,
    listener: Arc<Listener>,
    router: Router,
}

impl Routes {
    pub(crate) fn new(state: &Arc<ServerState>, listener: Listener) -> Self {
        let listener = Arc::new(listener);
        let bind = |router: StateRouter| Self {
            state: Arc::clone(state),
            listener: Arc::clone(&listener),
            router: router.with_state(Arc::clone(state)),
        };
        let common =
            etcd::routes(&listener).merge(routes::probes()).merge(public(standard::health(state)));
        if let Some(store) = &listener.etcd_store {
            let common = common.merge(routes::store_metrics(etcd::meter::register(state, store)));
            return bind(
                common.fallback((StatusCode::NOT_FOUND, "this port serves only etcd's v3 API")),
            );
        }
        let all = common
            .merge(routes::others())
            .merge(services::all())
            .merge(public(standard::reflection()))
            .fallback(unknown_path);
        // These routes lack the gateway's stream, so a request on it cannot open another one.
        let relayable = bind(all.clone());
        bind(all.route(relayed::PATH, any(relay).with_state(relayable)))
    }

    /// Returns the service for the requests of one connection.
    pub(crate) fn for_connection(&self, caller: Caller) -> ContextService {
        self.layer(caller).layer(self.router.clone())
    }

    fn layer(&self, caller: Caller) -> ContextLayer {
        ContextLayer {
            state: Arc::clone(&self.state),
            listener: Arc::clone(&self.listener),
            caller,
            is_relayed: false,
        }
    }
}

/// Serves routes that require no permission, and get no guard with which to reach rows.
fn public(router: StateRouter) -> StateRouter {
    router.route_layer(from_fn(
        |context: RequestContext, request: Request, next: Next| async move {
            match context.check() {
                Ok(()) => next.run(request).await,
                Err(error) => reject(&error, &request),
            }
        },
    ))
}

/// Opens the gateway's stream, for the proxy only. Its requests are handled like any others.
async fn relay(
    State(routes): State<Routes>,
    context: RequestContext,
    request: Request,
) -> Response {
    if context.check().is_err() || !context.caller.relays(request.headers()) {
        return unknown_path(context, request).await;
    }
    let layer = ContextLayer { is_relayed: true, ..routes.layer(context.caller) };
    let service = layer.layer(routes.router);
    let relayed = relayed::service(move |request: Request<Bytes>| {
        service.clone().oneshot(request.map(Body::from)).unwrap_or_else(|never| match never {})
    });
    relayed.oneshot(request).await.into_response()
}

async fn unknown_path(context: RequestContext, request: Request) -> Response {
    if let Err(error) = context.check() {
        return reject(&error, &request);
    }
    if request.uri().path().starts_with(dkv::PATH) {
        return reject(&HttpError::not_found("Not Found"), &request);
    }
    (StatusCode::NOT_FOUND, "no such path; see /v1/openapi.json for the routes").into_response()
}

fn reject(error: &HttpError, request: &Request) -> Response {
    error.reply(Format::for_request(request.uri().path(), request.headers())).into_response()
}
