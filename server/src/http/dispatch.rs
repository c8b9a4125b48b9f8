//! Finds a request's route, admits or rejects the request, and passes it to its handler.

use std::sync::Arc;

use api::service::Service;
use api::wire::error::Format;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{ALLOW, CONTENT_LENGTH};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::Full;
use tower::ServiceExt;

use crate::admin::{backups, cluster, health, snapshots, status};
use crate::auth::Guard;
use crate::auth::credentials::Credentials;
use crate::compat::{dkv, ravel};
use crate::http::body::RequestBody;
use crate::http::error::HttpError;
use crate::http::origin::Origin;
use crate::http::proxy::Caller;
use crate::http::reply::Reply;
use crate::http::route::{GRPC_WATCHES, OPENAPI, Resource, Route, Target};
use crate::http::{header, json, relayed};
use crate::metrics::requests::RequestTimer;
use crate::net::Listener;
use crate::net::activity::Endless;
use crate::state::ServerState;
use crate::{auth, command, etcd, grpc, metrics, rest};

/// Every route of one listener.
#[derive(Debug)]
pub(crate) struct Routes<S> {
    pub(crate) state: Arc<ServerState<S>>,
    listener: Listener,
    calls: Arc<grpc::Calls<S>>,
    /// gRPC's standard services, which are public, and the fallback for unknown paths.
    others: Router,
}

impl<S: Service> Routes<S> {
    pub(crate) fn of(state: &Arc<ServerState<S>>, listener: Listener) -> Self {
        let calls = Arc::new(grpc::Calls(Arc::clone(state)));
        let others = grpc::standard::services(state).fallback(unknown_path);
        Self { state: Arc::clone(state), listener, calls, others }
    }

    /// Handles a request. The future is boxed because it takes kilobytes, and the runtime
    /// copies a task's future when the task starts and ends.
    pub(crate) fn handle(
        self: &Arc<Self>,
        caller: Caller,
        request: Request<RequestBody>,
    ) -> BoxFuture<'static, Response> {
        Box::pin(Arc::clone(self).dispatch(caller, request))
    }

    /// Picks the route, and adds the node's name and the request's id to the response.
    async fn dispatch(self: Arc<Self>, caller: Caller, request: Request<RequestBody>) -> Response {
        // A request on the gateway's stream cannot open another such stream.
        let is_direct = matches!(request.body(), RequestBody::Left(_));
        let request_id = header::request_id(request.headers());
        let (path, is_head) = (request.uri().path(), request.method() == Method::HEAD);
        let allowed = &self.state.options.allowed_origins;
        let is_etcd_only = self.listener.etcd_store.is_some();
        let origin = match is_etcd_only && !self.listener.is_tls {
            true => Origin::without_tls(request.headers()),
            false => Origin::of(&caller, &request, allowed),
        };
        let checked = header::check_transfer_coding(request.headers())
            .and_then(|()| origin.check(request.method()));
        let mut response = match (origin.preflight(&request), Route::at(path), checked) {
            (Some(preflight), ..) => preflight.into_response(),
            (None, None, checked) if api::wire::etcd::is_route(path) => {
                let (state, from) = (&self.state, (&self.listener, &caller));
                Box::pin(etcd::handle(state, from, checked, request)).await
            }
            _ if is_etcd_only && !matches!(path, "/livez" | "/readyz") => {
                (StatusCode::NOT_FOUND, "this port serves only etcd's API").into_response()
            }
            (None, Some(route), checked) => self.serve(&caller, route, checked, request).await,
            (None, None, Err(error)) => {
                error.reply(Format::of(path, request.headers())).into_response()
            }
            _ if path == relayed::PATH && is_direct && caller.relays(request.headers()) => {
                self.relay(caller, request).await
            }
            _ => self.others.clone().oneshot(request.map(Body::new)).await.into_response(),
        };
        if is_head {
            let length = std::mem::take(response.body_mut()).size_hint().exact();
            if let Some(length) = length.filter(|_| response.status() != StatusCode::NOT_MODIFIED) {
                response.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
            }
        }
        let headers = response.headers_mut();
        origin.annotate(headers, allowed);
        headers.insert(header::SERVED_BY, self.state.served_by.clone());
        if let Some(request_id) = request_id {
            headers.insert(header::REQUEST_ID, request_id);
        }
        response
    }

    async fn serve(
        &self,
        caller: &Caller,
        (route, target): (&Route, Target),
        checked: Result<(), HttpError>,
        request: Request<RequestBody>,
    ) -> Response {
        let state = &self.state;
        let (head, body) = request.into_parts();
        // Another node may have applied it already (H4).
        let is_repeat = caller.repeats(&head.headers) && !head.method.is_safe();
        let ambiguous = |error: HttpError| if is_repeat { error.unknown() } else { error };
        let format = || Format::of(head.uri.path(), &head.headers);
        let is_grpc_watch = GRPC_WATCHES.contains(&head.uri.path());
        let mut admitted = match (checked, route.need(&head.method)) {
            (Err(error), _) if matches!(target, Target::Grpc) => {
                return ambiguous(error).reply(format()).into_response();
            }
            (Err(error), _) => Err(error),
            _ if is_grpc_watch && matches!(body, RequestBody::Right(_)) => {
                Err(relayed::no_streams())
            }
            (Ok(()), None) => Err(HttpError::wrong_method()),
            (Ok(()), Some(need)) => {
                let has_own_id = head.headers.contains_key(header::IDEMPOTENCY_KEY);
                Guard::admit(state, Credentials::of(caller, &head.headers), has_own_id, need).await
            }
        };
        if let Ok(guard) = &mut admitted {
            guard.sends_values = sends_values(&target, &head.method);
        }
        let (parts, mut timer) = ((caller, &head, body), None);
        // All but the two busiest are boxed, so that they do not enlarge every request's future.
        let result = match (target, admitted) {
            (Target::Grpc, admitted) => {
                let body = parts.2;
                let request = Request::from_parts(head, body);
                let response = grpc::handle(&self.calls, caller, admitted, request).await;
                return if is_grpc_watch { Endless::mark(response) } else { response }
                    .map(Body::new);
            }
            (Target::Command, admitted) => {
                let timer = timer.insert(state.requests.begin());
                // Only the handler knows whether the request writes, once it has read the body.
                async { command::handle(admitted.map_err(ambiguous)?, parts, timer).await }.await
            }
            (Target::Node(resource), admitted) => {
                let handler = Box::pin(async { node(resource, admitted?, parts).await });
                handler.await.map_err(ambiguous)
            }
            (target, admitted) => {
                let timer = timer.insert(state.rest_requests.begin());
                let handler = Box::pin(async { row(target, admitted?, parts, timer).await });
                handler.await.map_err(ambiguous)
            }
        };
        let result = result.map_err(|error| json::blame_encoding(error, &head.headers));
        match (timer, &result) {
            (Some(timer), _) => state.record(timer, result.as_ref().map(|reply| reply.code)),
            (None, Err(error)) => state.count(error),
            (None, Ok(_)) => {}
        }
        match result.unwrap_or_else(|error| error.reply(format())) {
            reply if reply.status == StatusCode::METHOD_NOT_ALLOWED => {
                reply.with(ALLOW, route.methods)
            }
            reply => reply,
        }
        .into_response()
    }

    /// Opens the gateway's stream. Each request on it is handled like one from a socket.
    async fn relay(self: &Arc<Self>, caller: Caller, request: Request<RequestBody>) -> Response {
        let routes = Arc::clone(self);
        let relayed = relayed::service(move |request: Request<Bytes>| {
            routes.handle(caller.clone(), request.map(|body| RequestBody::Right(Full::new(body))))
        });
        relayed.oneshot(request.map(Body::new)).await.into_response()
    }
}

/// Whether the response can carry the value of a row.
fn sends_values(target: &Target, method: &Method) -> bool {
    !matches!(*method, Method::HEAD | Method::PUT | Method::DELETE)
        && !matches!(target, Target::Ravel(ravel::Verb::Delete))
}

/// Handles a request for data in the REST API, or in Ravel's or dkv's.
async fn row<S: Service>(
    target: Target,
    guard: Guard<S>,
    parts: (&Caller, &Parts, RequestBody),
    timer: &mut RequestTimer,
) -> Result<Reply, HttpError> {
    match target {
        Target::Ravel(verb) => ravel::handle(guard, parts, verb, timer).await,
        Target::Dkv => dkv::handle(guard, parts, timer).await,
        Target::Rest(resource) => rest::handle(guard, parts, resource, timer).await,
        _ => rest::handle_rows(guard, parts, timer).await,
    }
}

/// Handles a request that is not about data.
async fn node<S: Service>(
    resource: Resource,
    guard: Guard<S>,
    parts: (&Caller, &Parts, RequestBody),
) -> Result<Reply, HttpError> {
    let (state, head) = (Arc::clone(&guard.state), parts.1);
    Ok(match resource {
        Resource::Cluster(resource) => cluster::handle(guard, parts, resource).await?,
        Resource::Auth(resource) => auth::routes::handle(guard, parts, resource).await?,
        Resource::Backups(id) => backups::handle(guard, parts, id).await?,
        Resource::DkvStatus => dkv::show_status(&state)?,
        Resource::Greeting => ravel::greeting(),
        Resource::Live => Reply::text(StatusCode::OK, "ok"),
        Resource::Ready => health::ready(&state, head.uri.query()),
        Resource::Metrics => metrics::scrape(state, &head.headers).await,
        Resource::Status => status::status(&state),
        Resource::Limits => status::limits(&state.options),
        Resource::OpenApi => Reply::of("application/json", OPENAPI),
        Resource::Snapshots => snapshots::request(&state)?,
    })
}

async fn unknown_path(uri: Uri) -> Response {
    if uri.path().starts_with(dkv::PATH) {
        return HttpError::not_found("Not Found").reply(Format::Dkv).into_response();
    }
    (StatusCode::NOT_FOUND, "no such path; see /v1/openapi.json for the routes").into_response()
}
