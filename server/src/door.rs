//! Door: what all routes share, and which routes there are.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use api::budget::MemoryBudget;
use api::service::Service;
use api::throttle::Throttle;
use api::wire::kv;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::ALLOW;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::Full;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;

use crate::body::RequestBody;
use crate::command;
use crate::counters::Counters;
use crate::expiry::Expiries;
use crate::header;
use crate::metrics::requests::Requests;
use crate::metrics::{self, SCRAPES_MAX};
use crate::options::{ANSWER_BYTES_IN_FLIGHT, BODY_BYTES_IN_FLIGHT, CONVERSATIONS_MAX, Options};
use crate::proxy::Caller;
use crate::{cluster, grpc, health, introspect, origin, relayed, snapshots};

/// What all routes share.
#[derive(Debug)]
pub(crate) struct Door<S> {
    pub(crate) service: Arc<S>,
    pub(crate) options: Options,
    pub(crate) counters: Arc<Counters>,
    /// Of `/command`.
    pub(crate) requests: Arc<Requests>,
    /// Of gRPC, streamed or not.
    pub(crate) grpc_requests: Arc<Requests>,
    pub(crate) expiries: Arc<Expiries>,
    /// Permits for scrapes of `/metrics`.
    pub(crate) scrapes: Arc<Semaphore>,
    /// When it was made, Unix time.
    pub(crate) start_seconds: f64,
    pub(crate) failures_log: Throttle,
    /// Permits for calls of the service.
    pub(crate) permits: Arc<Semaphore>,
    /// Permits for gRPC streams.
    pub(crate) conversations: Arc<Semaphore>,
    pub(crate) body_bytes: MemoryBudget,
    pub(crate) answer_bytes: MemoryBudget,
    /// Writes, and streams of requests. They outlive their connections, but not the node.
    pub(crate) calls: TaskTracker,
    /// Set as soon as the node is to stop.
    pub(crate) draining: CancellationToken,
    served_by: HeaderValue,
}

impl<S: Service> Door<S> {
    /// Expects options that were validated.
    pub(crate) fn new(service: Arc<S>, options: Options) -> Self {
        let served_by =
            HeaderValue::from_str(&options.node).expect("a validated node name is visible ASCII");
        // A clock before 1970 is wrong anyway.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            service,
            counters: Arc::default(),
            requests: Arc::new(Requests::new(command::VERBS.iter().map(|verb| verb.op))),
            grpc_requests: Arc::new(Requests::new(grpc::OPS)),
            expiries: Arc::default(),
            scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)),
            start_seconds: since_epoch.as_secs_f64(),
            failures_log: Throttle::default(),
            permits: Arc::new(Semaphore::new(options.requests_max.min(Semaphore::MAX_PERMITS))),
            conversations: Arc::new(Semaphore::new(CONVERSATIONS_MAX)),
            body_bytes: MemoryBudget::new(BODY_BYTES_IN_FLIGHT),
            answer_bytes: MemoryBudget::new(ANSWER_BYTES_IN_FLIGHT),
            calls: TaskTracker::new(),
            draining: CancellationToken::new(),
            served_by,
            options,
        }
    }
}

/// Every route of the client door.
#[derive(Debug)]
pub(crate) struct Routes<S> {
    pub(crate) door: Arc<Door<S>>,
    /// gRPC calls and commands bypass the router, each of whose layers allocates.
    calls: Arc<grpc::Calls<S>>,
    others: Router,
}

impl<S: Service> Routes<S> {
    pub(crate) fn of(door: &Arc<Door<S>>) -> Self {
        let calls = Arc::new(grpc::Calls(Arc::clone(door)));
        let read = |route| only::<S>("GET, HEAD", route);
        let others = Router::new()
            .route("/livez", read(get(health::live)))
            .route("/readyz", read(get(health::ready::<S>)))
            .route("/metrics", read(get(metrics::scrape::<S>)))
            .route("/v1/status", read(get(introspect::status::<S>)))
            .route("/v1/limits", read(get(introspect::limits::<S>)))
            .route("/v1/snapshots", only::<S>("POST", post(snapshots::ask::<S>)));
        let others = grpc::standard::with_services(others, door)
            .fallback(unknown_path)
            .with_state(Arc::clone(door));
        Self { door: Arc::clone(door), calls, others }
    }

    /// Answers a request. The future is boxed because it takes kilobytes, and the runtime
    /// copies a task's future when the task starts and ends.
    pub(crate) fn answer(
        self: &Arc<Self>,
        caller: Caller,
        request: Request<RequestBody>,
    ) -> BoxFuture<'static, Response> {
        Box::pin(Arc::clone(self).dispatch(caller, request))
    }

    /// Picks the route, and adds the node's name and the request's id to its answer.
    async fn dispatch(self: Arc<Self>, caller: Caller, request: Request<RequestBody>) -> Response {
        // A request on the gateway's stream cannot open another such stream.
        let is_direct = matches!(request.body(), RequestBody::Left(_));
        let request_id = header::request_id(request.headers());
        let allowed = &self.door.options.allowed_origins;
        let path = request.uri().path();
        let mut response = if let Err(refused) = origin::check(caller, &request, allowed) {
            refused.answer(request.headers())
        } else if path == command::PATH {
            command::answer(&self.door, caller, request).await
        } else if path.starts_with(kv::PATH) {
            grpc::answer(&self.calls, caller, request).await.map(Body::new)
        } else if path == relayed::PATH && is_direct && caller.relays(request.headers()) {
            self.relay(caller, request).await
        } else if let Some(resource) = cluster::Resource::at(path) {
            // Boxed, so that it does not enlarge the future of every request.
            Box::pin(cluster::answer(&self.door, caller, resource, request)).await
        } else {
            self.others.clone().oneshot(request.map(Body::new)).await.into_response()
        };
        let headers = response.headers_mut();
        headers.insert(header::SERVED_BY, self.door.served_by.clone());
        if let Some(request_id) = request_id {
            headers.insert(header::REQUEST_ID, request_id);
        }
        response
    }

    /// Opens the gateway's stream. Each request on it is answered like one from a socket.
    async fn relay(self: &Arc<Self>, caller: Caller, request: Request<RequestBody>) -> Response {
        let routes = Arc::clone(self);
        let relayed = relayed::service(move |request: Request<Bytes>| {
            routes.answer(caller, request.map(|body| RequestBody::Right(Full::new(body))))
        });
        relayed.oneshot(request.map(Body::new)).await.into_response()
    }
}

/// Makes the route answer other methods with 405 and an `Allow` header.
fn only<S: Service>(
    methods: &'static str,
    route: MethodRouter<Arc<Door<S>>>,
) -> MethodRouter<Arc<Door<S>>> {
    let allow = [(ALLOW, methods)];
    route.fallback(move || async move {
        (StatusCode::METHOD_NOT_ALLOWED, allow, "http method not allowed")
    })
}

async fn unknown_path() -> (StatusCode, &'static str) {
    (StatusCode::NOT_FOUND, "no such path; the data is behind POST /command")
}
