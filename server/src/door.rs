//! Door: what all routes share, and which routes there are.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use api::budget::MemoryBudget;
use api::service::Service;
use api::throttle::Throttle;
use api::wire::kv;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::ALLOW;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, get, post};
use axum::{BoxError, Router};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::Full;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;

use crate::command;
use crate::counters::Counters;
use crate::expiry::Expiries;
use crate::header;
use crate::metrics::requests::Requests;
use crate::metrics::{self, SCRAPES_MAX};
use crate::options::{ANSWER_BYTES_IN_FLIGHT, BODY_BYTES_IN_FLIGHT, CONVERSATIONS_MAX, Options};
use crate::proxy::Caller;
use crate::{grpc, health, introspect, origin, relayed, snapshots};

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
    /// Places to read the figures.
    pub(crate) scrapes: Arc<Semaphore>,
    /// When it was made, Unix time.
    pub(crate) start_seconds: f64,
    pub(crate) failures_log: Throttle,
    /// Places inside the service.
    pub(crate) places: Arc<Semaphore>,
    /// Places for streams of requests.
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
            places: Arc::new(Semaphore::new(options.requests_max.min(Semaphore::MAX_PERMITS))),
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
    /// These and commands come by the thousand, and go past the router: each of its layers
    /// packs up what passes through.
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
        let alone = Arc::new(Self { calls: Arc::clone(&calls), others: others.clone() });
        Self { calls, others: with_relayed(others, alone) }
    }

    /// Until when the certificates in use are valid.
    pub(crate) fn expiries(&self) -> &Expiries {
        &self.calls.0.expiries
    }

    /// Answers a request. In a box, since most of them are a task each, and the runtime copies
    /// what a task consists of when it begins and ends: kilobytes.
    pub(crate) fn answer<B>(
        self: &Arc<Self>,
        caller: Caller,
        request: Request<B>,
    ) -> BoxFuture<'static, Response>
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static,
    {
        let routes = Arc::clone(self);
        Box::pin(async move { routes.signed(caller, request).await })
    }

    /// The answer, with the node's name and the request's own id.
    async fn signed<B>(&self, caller: Caller, mut request: Request<B>) -> Response
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static,
    {
        let request_id = header::request_id(request.headers());
        let allowed = &self.calls.0.options.allowed_origins;
        let path = request.uri().path();
        let mut response = if let Err(refused) = origin::check(caller, &request, allowed) {
            refused.answer(request.headers())
        } else if path == command::PATH {
            command::answer(&self.calls.0, caller, request).await
        } else if path.starts_with(kv::PATH) {
            grpc::answer(&self.calls, caller, request).await.map(Body::new)
        } else {
            request.extensions_mut().insert(caller);
            let answered = self.others.clone().oneshot(request).await;
            answered.unwrap_or_else(|never| match never {})
        };
        let headers = response.headers_mut();
        headers.insert(header::SERVED_BY, self.calls.0.served_by.clone());
        if let Some(request_id) = request_id {
            headers.insert(header::REQUEST_ID, request_id);
        }
        response
    }
}

/// The routes, for requests on the gateway's stream as well. Behind it is no other stream.
fn with_relayed<S: Service>(routes: Router, alone: Arc<Routes<S>>) -> Router {
    let relayed = relayed::service(move |request: Request<Bytes>| {
        alone.answer(Caller { is_proxy: true }, request.map(Full::new))
    });
    routes.route(
        relayed::PATH,
        any(async move |request: Request| {
            let caller = request.extensions().get::<Caller>().copied().unwrap_or_default();
            if !caller.relays(request.headers()) {
                return unknown_path().await.into_response();
            }
            relayed.oneshot(request).await.into_response()
        }),
    )
}

/// The route, which names its methods to who comes with another one.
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
