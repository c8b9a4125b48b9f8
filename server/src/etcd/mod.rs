//! Serves etcd's v3 API, over gRPC and as JSON. A store is an ordered collection.
//!
//! This front end only translates. It owns etcd's rules for requests and responses, such as error
//! texts, sorting and watch ids, and the service decides everything about data.
//!
//! * [`method`] lists the methods with their paths and permissions.
//! * [`dispatch`] calls them.
//! * [`inbox`] and [`output`] read and write messages in either protocol, which [`json`] converts.
//!   [`gzip`] decompresses requests.
//!   [`rows`] renders the large ones in segments.
//! * [`session`] selects the store, and makes the calls to the service. [`leader`] fails those that
//!   require a leader.
//! * [`range`], [`txn`], [`watch`], [`lease`] and [`cluster`] implement the methods. They share
//!   [`keys`] and [`selection`].
//! * [`election`] implements the services for elections and locks, and [`auth`] logins.
//! * [`snapshot`] and [`hash`] read a whole store.
//! * [`error`] gives each error etcd's code and text, and [`meter`] measures the calls.

mod auth;
mod backoff;
mod cluster;
mod dispatch;
mod election;
mod error;
mod gzip;
mod hash;
mod inbox;
mod json;
mod keys;
mod leader;
mod lease;
pub(crate) mod meter;
mod method;
mod output;
mod probe;
mod range;
mod rows;
mod selection;
mod session;
mod snapshot;
mod txn;
mod watch;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use api::service::ErrorCode;
use api::wire::etcd as wire;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{Method as HttpMethod, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use tokio::time::Instant;

use crate::activity::{Keys, Trace};
use crate::call::Access;
use crate::guard::Guard;
use crate::http::context::{Listener, RequestContext};
use crate::http::error::HttpError;
use crate::http::{header, relayed};
use crate::metrics::requests::{NO_OP, OK};
use crate::state::ServerState;
use error::Error;
use inbox::EtcdInbox;
use meter::MeteredCall;
use method::{Method, Protocol};
use output::Output;
use probe::Probe;
use session::{Session, Store};

/// What serves one of etcd's paths.
#[derive(Clone, Copy)]
enum EtcdEndpoint {
    Method(Method),
    Unimplemented,
    Probe(Probe),
}

/// The routes of etcd's API at one listener. They take any HTTP method, to reject a wrong one in
/// etcd's format.
pub(crate) fn routes(listener: &Arc<Listener>) -> Router<Arc<ServerState>> {
    let serve = |protocol, endpoint| {
        let listener = Arc::clone(listener);
        any(move |State(state), context, request: Request| {
            let (head, body) = request.into_parts();
            Exchange { state, listener, context, head, protocol }.handle(endpoint, body)
        })
    };

    let mut router = Router::new()
        .route("/health", serve(Protocol::Json, EtcdEndpoint::Probe(Probe::Health)))
        .route("/version", serve(Protocol::Json, EtcdEndpoint::Probe(Probe::Version)));
    for (path, check) in probe::CHECKS {
        router = router.route(path, serve(Protocol::Json, EtcdEndpoint::Probe(Probe::One(check))));
    }
    for (path, protocol, method) in method::paths() {
        router = router.route(&path, serve(protocol, EtcdEndpoint::Method(method)));
    }

    let packages = wire::GRPC_PATHS.map(|prefix| (prefix, Protocol::Grpc));
    let gateways = wire::JSON_PATHS.map(|prefix| (prefix, Protocol::Json));
    for (prefix, protocol) in packages.into_iter().chain(gateways) {
        let others = serve(protocol, EtcdEndpoint::Unimplemented);
        router = router.route(prefix, others.clone()).route(&format!("{prefix}{{*rest}}"), others);
    }
    router
}

/// One request, and where it arrived.
struct Exchange {
    state: Arc<ServerState>,
    listener: Arc<Listener>,
    context: RequestContext,
    head: Parts,
    protocol: Protocol,
}

impl Exchange {
    async fn handle(self, endpoint: EtcdEndpoint, mut body: Body) -> Response {
        let protocol = self.protocol;
        let method = match endpoint {
            EtcdEndpoint::Method(method) => Ok(method),
            EtcdEndpoint::Unimplemented => Err(method::unimplemented(self.head.uri.path())),
            EtcdEndpoint::Probe(probe) => {
                return match Box::pin(probe::handle(&self, probe)).await {
                    Ok(reply) => reply.into_response(),
                    Err(error) => output::error(protocol, &error.into()),
                };
            }
        };

        let state = Arc::clone(&self.state);
        let mut timer = state.etcd_requests.begin();
        let trace = Trace::begin(&state.activity, "etcd");
        let result = match self.check().and(method) {
            Ok(method) => {
                timer.set_op(method.op());
                // If the proxy repeats a write, another node may have applied it already (H4).
                let is_repeat = method.writes() && self.context.caller.repeats(&self.head.headers);
                let deadline = self.deadline();
                let metered = MeteredCall::start(&self, method, &mut body);
                let result = self.call(method, body, &trace).await;
                let mut result =
                    result.map_err(|error| error.unknown_if(is_repeat).at_deadline(deadline));
                if let Some(metered) = metered {
                    metered.finish(&mut result);
                }
                result
            }
            Err(error) => Err(error),
        };

        state.record(timer, &trace, result.as_ref().map(|_| OK).map_err(Error::cause));
        result.unwrap_or_else(|error| output::error(protocol, &error))
    }

    fn check(&self) -> Result<(), Error> {
        self.context.check()?;
        if self.head.method != HttpMethod::POST {
            return Err(HttpError::wrong_method().into());
        }
        if self.protocol == Protocol::Grpc && !self.has_grpc_content() {
            let text = "a gRPC call needs the content type application/grpc";
            let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
            return Err(HttpError::new(status, ErrorCode::BadRequest, text).into());
        }
        Ok(())
    }

    fn has_grpc_content(&self) -> bool {
        let media_type = self.head.headers.get(CONTENT_TYPE);
        let suffix = media_type.and_then(|name| name.as_bytes().strip_prefix(b"application/grpc"));
        matches!(suffix, Some([] | [b'+' | b';', ..]))
    }

    /// When a gRPC client stops waiting, if it says so.
    fn deadline(&self) -> Option<Instant> {
        if self.protocol != Protocol::Grpc {
            return None;
        }
        let timeout = header::grpc_timeout(&self.head.headers, Duration::MAX);
        Instant::now().checked_add(timeout.unwrap_or_default())
    }

    /// Returns the deadline of a call that may wait for long, and frees its headers.
    fn into_deadline(self) -> Option<Instant> {
        self.deadline()
    }

    async fn call(self, method: Method, body: Body, trace: &Arc<Trace>) -> Result<Response, Error> {
        if wire::is_endless(self.head.uri.path()) && self.context.is_relayed {
            return Err(relayed::no_streams().into());
        }

        let state = &self.state;
        let store = Store::for_exchange(&self)?;
        trace.describe(NO_OP, &store.name, Keys::Unknown);
        leader::check(&store)?;

        let need = method.need();
        let context = &self.context;
        let guard =
            Guard::admit(state, context, store.credentials(), store.has_own_id(), need, trace)
                .await?;

        let supervision = guard.supervision(need);
        let serving = pin!(self.serve(method, store, guard, body));
        if method == Method::Authenticate {
            return serving.await;
        }
        let response = supervision.run(Access::write_if(method.writes()), serving).await??;
        Ok(supervision.attach(response))
    }

    async fn serve(
        self,
        method: Method,
        store: Arc<Store>,
        guard: Guard,
        body: Body,
    ) -> Result<Response, Error> {
        let state = &self.state;
        let protocol = self.protocol;
        let mut inbox = EtcdInbox::new(body, method, protocol, guard.body_budget(), &state.options);
        inbox.accept_encoding(&self.head.headers, guard.body_budget());
        let outlet = guard.outlet();

        let output = match method {
            Method::Watch => Output::Watch(watch::serve(store, &guard, inbox, &self.head.headers)?),
            Method::LeaseKeepAlive => {
                Output::stream(lease::keep_alive(store, &guard, inbox.stream())?)
            }
            _ => {
                let (request, reservation) = if method == Method::Authenticate {
                    // Only the body is supervised, because logins wait in a queue of their own.
                    guard.supervision(method.need()).run(Access::Read, pin!(inbox.only())).await??
                } else {
                    inbox.only().await?
                };
                // Its buffer would keep the request in memory while a lock waits.
                drop(inbox);

                let session = Session::new(store, guard, reservation);
                let output = dispatch::call(self, method, session, request).await;
                if method.op() == "lock" { output.map_err(election::recode)? } else { output? }
            }
        };

        output.respond(method, protocol, &outlet).await
    }
}
