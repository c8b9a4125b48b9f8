//! Finds a request's route, admits or rejects the request, and passes it to its handler.

#[cfg(test)]
mod openapi;
pub(crate) mod routes;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use api::wire::error::Format;
use api::wire::etcd::is_route;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{ALLOW, CONTENT_LENGTH};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::Full;
use tower::ServiceExt;

use crate::admin::{auth, backups, cluster, health, metrics, reports, snapshots, status};
use crate::auth::credentials::Credentials;
use crate::compat::{dkv, ravel};
use crate::guard::Guard;
use crate::http::body::RequestBody;
use crate::http::context::Listener;
use crate::http::error::HttpError;
use crate::http::origin::Origin;
use crate::http::proxy::Caller;
use crate::http::reply::Reply;
use crate::http::{header, json, relayed};
use crate::metrics::requests::RequestTimer;
use crate::router::routes::{OPENAPI, Resource, Route, Target};
use crate::state::ServerState;
use crate::{command, console, etcd, grpc, rest};

/// Every route of one listener.
#[derive(Debug)]
pub(crate) struct Routes {
    pub(crate) state: Arc<ServerState>,
    listener: Listener,
    /// gRPC's standard services, which are public, and the fallback for unknown paths.
    others: Router,
}

/// The future of a response. It is small, because the runtime copies a task's future when the task
/// starts and ends.
pub(crate) struct Responding {
    state: Arc<ServerState>,
    handler: BoxFuture<'static, Response>,
    origin: Origin,
    request_id: Option<HeaderValue>,
    is_head: bool,
}

impl Future for Responding {
    type Output = Response;

    /// Adds the node's name and the request's id to the handler's response.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response> {
        let mut response = std::task::ready!(self.handler.as_mut().poll(cx));
        if self.is_head {
            let length = std::mem::take(response.body_mut()).size_hint().exact();
            if let Some(length) = length.filter(|_| response.status() != StatusCode::NOT_MODIFIED) {
                response.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
            }
        }
        let headers = response.headers_mut();
        let origin = std::mem::replace(&mut self.origin, Origin::Same);
        origin.annotate(headers, &self.state.options.allowed_origins);
        headers.insert(header::SERVED_BY, self.state.served_by.clone());
        if let Some(request_id) = self.request_id.take() {
            headers.insert(header::REQUEST_ID, request_id);
        }
        Poll::Ready(response)
    }
}

impl Routes {
    pub(crate) fn of(state: &Arc<ServerState>, listener: Listener) -> Self {
        let others = grpc::standard::services(state).fallback(unknown_path);
        Self { state: Arc::clone(state), listener, others }
    }

    /// Starts to handle a request.
    pub(crate) fn handle(
        self: &Arc<Self>,
        caller: &Caller,
        request: Request<RequestBody>,
    ) -> Responding {
        let origin = match self.listener.etcd_store.is_some() && !self.listener.is_tls {
            true => Origin::without_tls(request.headers()),
            false => Origin::of(caller, &request, &self.state.options.allowed_origins),
        };
        let request_id = header::request_id(request.headers());
        let is_head = request.method() == Method::HEAD;
        let handler = self.dispatch(caller, &origin, request);
        Responding { state: Arc::clone(&self.state), handler, origin, request_id, is_head }
    }

    /// Picks the route. Each has its own box, so that a large future does not enlarge the others.
    fn dispatch(
        self: &Arc<Self>,
        caller: &Caller,
        origin: &Origin,
        request: Request<RequestBody>,
    ) -> BoxFuture<'static, Response> {
        if let Some(preflight) = origin.preflight(&request) {
            return done(preflight);
        }
        // A request on the gateway's stream cannot open another such stream.
        let is_direct = matches!(request.body(), RequestBody::Left(_));
        let (head, body) = request.into_parts();
        let (path, headers) = (head.uri.path(), &head.headers);
        let checked = header::check_transfer_coding(headers).and(origin.check(&head.method));
        if is_route(path) {
            let (routes, caller) = (Arc::clone(self), caller.clone());
            return Box::pin(async move {
                let parts = (&caller, &head, body);
                etcd::handle(&routes.state, &routes.listener, checked, parts).await
            });
        }
        let is_probe =
            || matches!(path, "/livez" | "/readyz") || path.starts_with("/grpc.health.v1.Health/");
        if self.listener.etcd_store.is_some() && !is_probe() {
            return done((StatusCode::NOT_FOUND, "this port serves only etcd's API"));
        }
        match (Route::at(path), checked) {
            (Some((_, Target::Grpc)), Err(error)) => {
                let is_repeat = caller.repeats(headers) && !head.method.is_safe();
                let error = if is_repeat { error.unknown() } else { error };
                done(error.reply(Format::of(path, headers)))
            }
            (Some((route, Target::Grpc)), Ok(())) => {
                let need = route.need(&head.method).expect("gRPC's routes take any method");
                grpc::handle(&self.state, (caller, &head, body), need)
            }
            (Some(route), checked) => {
                let (routes, caller) = (Arc::clone(self), caller.clone());
                let is_foreign = *origin == Origin::Foreign;
                Box::pin(async move {
                    routes.serve(route, checked, is_foreign, (&caller, &head, body)).await
                })
            }
            (None, Err(error)) => done(error.reply(Format::of(path, headers))),
            _ if path == relayed::PATH && is_direct && caller.relays(headers) => {
                self.relay(caller.clone(), Request::from_parts(head, Body::new(body)))
            }
            _ => {
                let response =
                    self.others.clone().oneshot(Request::from_parts(head, Body::new(body)));
                response.map(IntoResponse::into_response).boxed()
            }
        }
    }

    async fn serve(
        &self,
        (route, target): (&Route, Target),
        checked: Result<(), HttpError>,
        is_foreign: bool,
        parts: (&Caller, &Parts, RequestBody),
    ) -> Response {
        let (state, caller, head) = (&self.state, parts.0, parts.1);
        // Another node may have applied it already (H4).
        let is_repeat = caller.repeats(&head.headers) && !head.method.is_safe();
        let ambiguous = |error: HttpError| if is_repeat { error.unknown() } else { error };
        let format = || Format::of(head.uri.path(), &head.headers);
        let mut admitted = match (checked, route.need(&head.method)) {
            (Err(error), _) => Err(error),
            (Ok(()), None) => Err(HttpError::wrong_method()),
            (Ok(()), Some(need)) => {
                let has_own_id = head.headers.contains_key(header::IDEMPOTENCY_KEY);
                Guard::admit(state, Credentials::of(caller, &head.headers), has_own_id, need).await
            }
        };
        if let Ok(guard) = &mut admitted {
            guard.sends_values = sends_values(&target, &head.method);
            guard.is_read_only = is_foreign || head.method == Method::HEAD;
        }
        let is_event_source =
            matches!(target, Target::Rest(resource) if rest::is_event_source(resource, head));
        let mut timer = None;
        // All but the busiest are boxed, so that they do not enlarge its future.
        let result = match (target, admitted) {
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
        let reply = result.unwrap_or_else(|error| match is_event_source && error.retryable {
            true => rest::retry_reply(&error, head),
            false => error.reply(format()),
        });
        match reply {
            reply if reply.status == StatusCode::METHOD_NOT_ALLOWED => {
                reply.with(ALLOW, route.methods)
            }
            reply => reply,
        }
        .into_response()
    }

    /// Opens the gateway's stream. Each request on it is handled like one from a socket.
    fn relay(self: &Arc<Self>, caller: Caller, request: Request) -> BoxFuture<'static, Response> {
        let routes = Arc::clone(self);
        let relayed = relayed::service(move |request: Request<Bytes>| {
            routes.handle(&caller, request.map(|body| RequestBody::Right(Full::new(body))))
        });
        relayed.oneshot(request).map(IntoResponse::into_response).boxed()
    }
}

fn done(response: impl IntoResponse) -> BoxFuture<'static, Response> {
    std::future::ready(response.into_response()).boxed()
}

/// Whether the response can carry the value of a row.
fn sends_values(target: &Target, method: &Method) -> bool {
    !matches!(*method, Method::HEAD | Method::PUT | Method::DELETE)
        && !matches!(target, Target::Ravel(ravel::RavelVerb::Delete))
}

/// Handles a request for data in the REST API, or in Ravel's or dkv's.
async fn row(
    target: Target,
    guard: Guard,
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
async fn node(
    resource: Resource,
    guard: Guard,
    parts: (&Caller, &Parts, RequestBody),
) -> Result<Reply, HttpError> {
    let (state, head) = (Arc::clone(&guard.state), parts.1);
    Ok(match resource {
        Resource::Cluster(resource) => cluster::handle(guard, parts, resource).await?,
        Resource::Auth(resource) => auth::handle(guard, parts, resource).await?,
        Resource::Backups(id) => backups::handle(guard, parts, id).await?,
        Resource::DkvStatus => dkv::show_status(&state)?,
        Resource::Greeting => ravel::greeting(),
        Resource::Live => Reply::text(StatusCode::OK, "ok"),
        Resource::Ready => health::ready(&state, head.uri.query()),
        Resource::Metrics => metrics::scrape(state, &head.headers).await,
        Resource::Status => status::status(&state),
        Resource::Reports(topic) => reports::handle(guard, head, topic).await?,
        Resource::Console => console::serve(state.options.console, head)?,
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
