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

use crate::auth::Guard;
use crate::auth::credentials::Credentials;
use crate::body::RequestBody;
use crate::door::Door;
use crate::metrics::requests::Measured;
use crate::origin::Origin;
use crate::proxy::Caller;
use crate::refused::Refused;
use crate::reply::Reply;
use crate::route::{OPENAPI, Resource, Route, Target};
use crate::{
    auth, backups, cluster, command, dkv, form, grpc, header, health, introspect, metrics, ravel,
    relayed, rest, snapshots,
};

/// Every route of the client port.
#[derive(Debug)]
pub(crate) struct Routes<S> {
    pub(crate) door: Arc<Door<S>>,
    calls: Arc<grpc::Calls<S>>,
    /// gRPC's standard services, which are public, and the fallback for unknown paths.
    others: Router,
}

impl<S: Service> Routes<S> {
    pub(crate) fn of(door: &Arc<Door<S>>) -> Self {
        let calls = Arc::new(grpc::Calls(Arc::clone(door)));
        let others = grpc::standard::services(door).fallback(unknown_path);
        Self { door: Arc::clone(door), calls, others }
    }

    /// Handles a request. The future is boxed because it takes kilobytes, and the runtime
    /// copies a task's future when the task starts and ends.
    pub(crate) fn answer(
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
        let allowed = &self.door.options.allowed_origins;
        let origin = Origin::of(&caller, &request, allowed);
        let checked = header::check_transfer_coding(request.headers())
            .and_then(|()| origin.check(request.method()));
        let mut response = match (origin.preflight(&request), Route::at(path), checked) {
            (Some(preflight), ..) => preflight.into_response(),
            (None, Some(route), checked) => self.serve(&caller, route, checked, request).await,
            (None, None, Err(refused)) => {
                refused.reply(Format::of(path, request.headers())).into_response()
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
        headers.insert(header::SERVED_BY, self.door.served_by.clone());
        if let Some(request_id) = request_id {
            headers.insert(header::REQUEST_ID, request_id);
        }
        response
    }

    async fn serve(
        &self,
        caller: &Caller,
        (route, target): (&Route, Target),
        checked: Result<(), Refused>,
        request: Request<RequestBody>,
    ) -> Response {
        let door = &self.door;
        let (head, body) = request.into_parts();
        // Another node may have applied it already (H4).
        let is_repeat = caller.repeats(&head.headers) && !head.method.is_safe();
        let ambiguous = |refused: Refused| if is_repeat { refused.unknown() } else { refused };
        let format = || Format::of(head.uri.path(), &head.headers);
        let mut admitted = match (checked, route.need(&head.method)) {
            (Err(refused), _) if matches!(target, Target::Grpc) => {
                return ambiguous(refused).reply(format()).into_response();
            }
            (Err(refused), _) => Err(refused),
            (Ok(()), None) => Err(Refused::wrong_method()),
            (Ok(()), Some(need)) => {
                let has_own_id = head.headers.contains_key(header::IDEMPOTENCY_KEY);
                Guard::admit(door, Credentials::of(caller, &head.headers), has_own_id, need).await
            }
        };
        if let Ok(guard) = &mut admitted {
            guard.sends_values = sends_values(&target, &head.method);
        }
        let (asked, mut measured) = ((caller, &head, body), None);
        // All but the two busiest are boxed, so that they do not enlarge every request's future.
        let answered = match (target, admitted) {
            (Target::Grpc, admitted) => {
                let body = asked.2;
                let request = Request::from_parts(head, body);
                return grpc::answer(&self.calls, caller, admitted, request).await.map(Body::new);
            }
            (Target::Command, admitted) => {
                let measured = measured.insert(door.requests.begin());
                // Only the handler knows whether the request writes, once it has read the body.
                async { command::answer(admitted.map_err(ambiguous)?, asked, measured).await }.await
            }
            (Target::Node(resource), admitted) => {
                let answer = Box::pin(async { node(resource, admitted?, asked).await });
                answer.await.map_err(ambiguous)
            }
            (target, admitted) => {
                let measured = measured.insert(door.rest_requests.begin());
                let answer = Box::pin(async { row(target, admitted?, asked, measured).await });
                answer.await.map_err(ambiguous)
            }
        };
        let answered = answered.map_err(|refused| form::blame_encoding(refused, &head.headers));
        match (measured, &answered) {
            (Some(measured), _) => door.record(measured, answered.as_ref().map(|reply| reply.code)),
            (None, Err(refused)) => door.count(refused),
            (None, Ok(_)) => {}
        }
        match answered.unwrap_or_else(|refused| refused.reply(format())) {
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
            routes.answer(caller.clone(), request.map(|body| RequestBody::Right(Full::new(body))))
        });
        relayed.oneshot(request.map(Body::new)).await.into_response()
    }
}

/// Whether the response can carry the value of a row.
fn sends_values(target: &Target, method: &Method) -> bool {
    !matches!(*method, Method::HEAD | Method::PUT | Method::DELETE)
        && !matches!(target, Target::Ravel(ravel::Verb::Delete))
}

/// Handles a request for rows in the REST API, or in Ravel's or dkv's.
async fn row<S: Service>(
    target: Target,
    guard: Guard<S>,
    asked: (&Caller, &Parts, RequestBody),
    measured: &mut Measured,
) -> Result<Reply, Refused> {
    match target {
        Target::Ravel(verb) => ravel::answer(guard, asked, verb, measured).await,
        Target::Dkv => dkv::answer(guard, asked, measured).await,
        _ => rest::answer(guard, asked, measured).await,
    }
}

/// Handles a request that is not about rows.
async fn node<S: Service>(
    resource: Resource,
    guard: Guard<S>,
    asked: (&Caller, &Parts, RequestBody),
) -> Result<Reply, Refused> {
    let (door, head) = (Arc::clone(&guard.door), asked.1);
    Ok(match resource {
        Resource::Cluster(resource) => cluster::answer(guard, asked, resource).await?,
        Resource::Auth(resource) => auth::routes::answer(guard, asked, resource).await?,
        Resource::Backups(id) => backups::answer(guard, asked, id).await?,
        Resource::DkvStatus => dkv::show_status(&door)?,
        Resource::Greeting => ravel::greeting(),
        Resource::Live => Reply::text(StatusCode::OK, "ok"),
        Resource::Ready => health::ready(&door, head.uri.query()),
        Resource::Metrics => metrics::scrape(door, &head.headers).await,
        Resource::Status => introspect::status(&door),
        Resource::Limits => introspect::limits(&door.options),
        Resource::OpenApi => Reply::of("application/json", OPENAPI),
        Resource::Snapshots => snapshots::ask(&door)?,
    })
}

async fn unknown_path(uri: Uri) -> Response {
    if uri.path().starts_with(dkv::PATH) {
        let refused = Refused::new(StatusCode::NOT_FOUND, "not_found", "Not Found");
        return refused.reply(Format::Dkv).into_response();
    }
    (StatusCode::NOT_FOUND, "no such path; see /v1/openapi.json for the routes").into_response()
}
