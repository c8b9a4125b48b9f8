//! The layer around the router. It checks a request's origin, timeline and transfer coding, gives
//! it its [`RequestContext`], responds to preflights, and adds the headers that every response has.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use api::wire::headers::STALLED;
use axum::Router;
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::future::RouteFuture;
use futures::FutureExt;
use futures::future::Either;
use tower::{Layer, Service};

use crate::http::context::{Listener, Rejected, RequestContext};
use crate::http::header;
use crate::http::origin::{self, Origin};
use crate::http::proxy::Caller;
use crate::state::ServerState;

/// The layer for one connection, or for one stream of the gateway.
#[derive(Clone)]
pub(super) struct ContextLayer {
    pub(super) state: Arc<ServerState>,
    pub(super) listener: Arc<Listener>,
    pub(super) caller: Caller,
    pub(super) is_relayed: bool,
}

/// The router within its layer. It is always ready.
#[derive(Clone)]
pub(crate) struct ContextService {
    layer: Arc<ContextLayer>,
    router: Router,
}

/// The future of a response.
pub(crate) struct ResponseFuture {
    layer: Arc<ContextLayer>,
    inner: Either<RouteFuture<Infallible>, Ready<Result<Response, Infallible>>>,
    origin: Origin,
    request_id: Option<HeaderValue>,
    is_head: bool,
}

impl Layer<Router> for ContextLayer {
    type Service = ContextService;

    fn layer(&self, router: Router) -> ContextService {
        ContextService { layer: Arc::new(self.clone()), router }
    }
}

impl ContextLayer {
    fn origin(&self, request: &Request) -> Origin {
        if self.caller.forwards_plaintext(request.headers()) {
            self.state.plaintext.record_proxy();
            return Origin::without_tls(request.headers());
        }
        if self.listener.etcd_store.is_some() && !self.listener.is_tls {
            return Origin::without_tls(request.headers());
        }
        Origin::from_request(&self.caller, request, &self.state.options.allowed_origins)
    }

    fn context(&self, request: &Request, origin: &Origin) -> RequestContext {
        let checked = header::check_transfer_coding(request.headers())
            .and(origin.check(request.method()))
            .and(self.state.timeline.check(&*self.state.service, request.headers()));
        let over_limit = request.extensions().get().map(|Rejected(error)| error.clone());

        // A plaintext etcd listener rejects every page, whatever its host.
        let is_plain = !self.listener.is_tls && self.listener.etcd_store.is_none();
        let may_be_rebound = is_plain && origin::has_foreign_host(&self.caller, request);
        let is_local = self.caller.is_local && !may_be_rebound;
        RequestContext {
            rationed: request.extensions().get().cloned(),
            caller: Caller { is_local, ..self.caller.clone() },
            is_relayed: self.is_relayed,
            is_foreign: *origin == Origin::Foreign,
            rejection: checked.err().or(over_limit).map(Box::new),
        }
    }
}

impl Service<Request> for ContextService {
    type Response = Response;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request) -> ResponseFuture {
        let origin = self.layer.origin(&request);
        let request_id = header::request_id(request.headers());
        let is_head = request.method() == Method::HEAD;
        let inner = match origin.preflight(&request) {
            Some(preflight) => Either::Right(ready(Ok(preflight.into_response()))),
            None => {
                let context = self.layer.context(&request, &origin);
                request.extensions_mut().insert(context);
                Either::Left(self.router.call(request))
            }
        };
        ResponseFuture { layer: Arc::clone(&self.layer), inner, origin, request_id, is_head }
    }
}

impl Future for ResponseFuture {
    type Output = Result<Response, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Ok(mut response) = std::task::ready!(self.inner.poll_unpin(cx));
        // axum adds a length even where HTTP forbids it, as in a 204. hyper adds it correctly, but
        // cannot know it for a HEAD.
        if !self.is_head || response.status() == StatusCode::NOT_MODIFIED {
            response.headers_mut().remove(CONTENT_LENGTH);
        }
        if self.is_head {
            drop(std::mem::take(response.body_mut()));
        }

        let headers = response.headers_mut();
        let origin = std::mem::replace(&mut self.origin, Origin::Same);
        origin.annotate(headers, &self.layer.state.options.allowed_origins);
        headers.insert(header::SERVED_BY, self.layer.state.served_by.clone());
        self.layer.state.timeline.annotate(&*self.layer.state.service, headers);
        if self.layer.state.service.is_stalled() {
            headers.insert(STALLED, HeaderValue::from_static("true"));
        }
        if let Some(request_id) = self.request_id.take() {
            headers.insert(header::REQUEST_ID, request_id);
        }
        Poll::Ready(Ok(response))
    }
}
