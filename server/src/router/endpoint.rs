//! Admits an HTTP request before its body is read, calls its handler, and renders the result.
//!
//! This is the only axum handler of the HTTP routes, so axum's generic code is compiled once.

use std::sync::Arc;

use api::service::ErrorCode;
use api::wire::error::Format;
use axum::http::header::{ALLOW, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;

use crate::activity::Trace;
use crate::auth::Need;
use crate::auth::credentials::Credentials;
use crate::call::Access;
use crate::guard::{Guard, Supervision};
use crate::http::context::RequestContext;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::http::{header, json};
use crate::request::Request;
use crate::rest::stream::retry_reply;
use crate::state::ServerState;

/// Any `async fn(Request<'_>) -> Result<Reply, HttpError>`.
pub(super) trait Handler<'r>: Send + Sync + 'static {
    fn call(&self, request: Request<'r>) -> BoxFuture<'r, Result<Reply, HttpError>>;
}

impl<'r, H, F> Handler<'r> for H
where
    H: Fn(Request<'r>) -> F + Send + Sync + 'static,
    F: Future<Output = Result<Reply, HttpError>> + Send + 'r,
{
    fn call(&self, request: Request<'r>) -> BoxFuture<'r, Result<Reply, HttpError>> {
        Box::pin(self(request))
    }
}

/// A handler, and what it requires of the principal.
pub(super) struct Protected {
    pub(super) need: Need,
    pub(super) handler: Box<dyn for<'r> Handler<'r>>,
}

/// The API of a route, which determines its request metrics.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    Command,
    /// Rows in REST, or in Ravel's or dkv's API. The handler sets the label `op`.
    Rows,
    /// Another resource of REST, with this label `op`.
    Rest(&'static str),
    /// Anything but data, of which only auth errors are counted.
    Node,
}

/// What sets a few routes apart from the others.
#[derive(Clone, Copy, Default)]
pub(super) struct RouteOptions {
    /// Whether no response has the value of a row, whatever the method.
    pub(super) omits_values: bool,
    /// Whether the handlers apply `If-Match` and `If-None-Match`.
    pub(super) is_conditional: bool,
    /// Recognizes the request of an `EventSource`, which gets a retryable error as an event.
    pub(super) is_event_source: Option<fn(&Parts) -> bool>,
}

/// One method of one path.
pub(super) struct Endpoint {
    pub(super) api: Api,
    pub(super) options: RouteOptions,
    /// All methods of the path, for the header `Allow`.
    pub(super) allow: HeaderValue,
    /// `None` stands for the methods that the path does not have.
    pub(super) protected: Option<Protected>,
}

impl Endpoint {
    pub(super) async fn handle(
        self: Arc<Self>,
        state: Arc<ServerState>,
        context: RequestContext,
        request: axum::extract::Request,
    ) -> Response {
        let (head, body) = request.into_parts();
        // Another node may have applied it already (H4).
        let is_repeat = context.caller.repeats(&head.headers) && !head.method.is_safe();

        let api = if self.api == Api::Command { "command" } else { "rest" };
        let trace = Trace::begin(&state.activity, api);
        // Admission comes before the body is read, which takes memory from the principal's share.
        let admitted = self.admit(&state, &context, &head, &trace).await;
        let mut timer = match self.api {
            Api::Command => Some(state.requests.begin()),
            Api::Rows | Api::Rest(_) => Some(state.rest_requests.begin()),
            Api::Node => None,
        };

        let mut supervision = Supervision::None;
        let result = match admitted {
            Ok((guard, protected)) => {
                supervision = guard.supervision(protected.need);
                let mut request = Request::new(guard, &context, &head, body, timer.as_mut());
                if let Api::Rest(op) = self.api {
                    request.set_op(op);
                }

                // Only the handler of `/command` knows whether its request writes.
                let may_have_run = is_repeat && self.api != Api::Command;
                let mut handler = protected.handler.call(request);
                let access = Access::write_if(!head.method.is_safe());
                let result = supervision.run(access, handler.as_mut()).await.flatten();
                result.map_err(|error| error.unknown_if(may_have_run))
            }
            Err(error) => Err(error.unknown_if(is_repeat)),
        };

        let result = result.map_err(|error| json::blame_encoding(error, &head.headers));
        match (timer, &result) {
            (Some(timer), _) => {
                state.record(timer, &trace, result.as_ref().map(|reply| reply.code))
            }
            (None, Err(error)) => state.count(error),
            (None, Ok(_)) => {}
        }

        supervision
            .attach(result.unwrap_or_else(|error| self.render(&error, &head)).into_response())
    }

    async fn admit(
        &self,
        state: &Arc<ServerState>,
        context: &RequestContext,
        head: &Parts,
        trace: &Arc<Trace>,
    ) -> Result<(Guard, &Protected), HttpError> {
        context.check()?;
        let protected = self.protected.as_ref().ok_or_else(HttpError::wrong_method)?;
        let credentials = Credentials::from_headers(&context.caller, &head.headers);
        let has_own_id = head.headers.contains_key(header::IDEMPOTENCY_KEY);
        let mut guard =
            Guard::admit(state, context, credentials, has_own_id, protected.need, trace).await?;
        self.check_conditions(head)?;
        guard.sends_values = !self.options.omits_values
            && !matches!(head.method, Method::HEAD | Method::PUT | Method::DELETE);
        guard.is_read_only = context.is_foreign || head.method == Method::HEAD;
        Ok((guard, protected))
    }

    /// Rejects a write with a condition that the route would ignore.
    fn check_conditions(&self, head: &Parts) -> Result<(), HttpError> {
        let has_version = [IF_MATCH, IF_NONE_MATCH].iter().any(|it| head.headers.contains_key(it));
        let is_ignored = head.headers.contains_key(IF_UNMODIFIED_SINCE)
            || (has_version && !self.options.is_conditional);
        if head.method.is_safe() || !is_ignored {
            return Ok(());
        }

        let text = "this route does not apply that condition: use If-Match or If-None-Match on \
                    /v1/kv, if_version in /command, or a transaction";
        Err(HttpError { code: ErrorCode::NotSupported, ..HttpError::bad_request(text) })
    }

    fn render(&self, error: &HttpError, head: &Parts) -> Reply {
        if error.retryable && self.options.is_event_source.is_some_and(|matches| matches(head)) {
            return retry_reply(error, head);
        }
        let mut reply = error.reply(Format::for_request(head.uri.path(), &head.headers));
        if reply.status == StatusCode::METHOD_NOT_ALLOWED {
            reply.headers.insert(ALLOW, self.allow.clone());
        }
        reply
    }
}
