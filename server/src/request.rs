//! An admitted HTTP request, which is what the handler of a route gets.

use std::sync::Arc;
use std::time::Duration;

use api::service::Call;
use axum::body::Body;
use axum::http::request::Parts;
use bytes::Bytes;
use runtime::budget::Reservation;

use crate::call::Access;
use crate::guard::Guard;
use crate::http::body;
use crate::http::bounds;
use crate::http::context::RequestContext;
use crate::http::error::HttpError;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;
use crate::metrics::requests::RequestTimer;
use crate::state::ServerState;

/// A request whose principal meets the route's requirement. Its body is yet to be read.
pub(crate) struct Request<'r> {
    pub(crate) guard: Arc<Guard>,
    pub(crate) head: &'r Parts,
    pub(crate) context: &'r RequestContext,
    /// `None` if the route has no request metrics.
    timer: Option<&'r mut RequestTimer>,
    body: Option<Body>,
    reservation: Reservation,
}

impl<'r> Request<'r> {
    pub(crate) fn new(
        guard: Guard,
        context: &'r RequestContext,
        head: &'r Parts,
        body: Body,
        timer: Option<&'r mut RequestTimer>,
    ) -> Self {
        let guard = Arc::new(guard);
        Self { guard, head, context, timer, body: Some(body), reservation: Reservation::default() }
    }

    pub(crate) fn state(&self) -> &Arc<ServerState> {
        &self.guard.state
    }

    /// Sets the label `op` in metrics.
    pub(crate) fn set_op(&mut self, op: &'static str) {
        if let Some(timer) = &mut self.timer {
            timer.set_op(op);
        }
    }

    /// Builds a call from the request id and the timeout in the headers.
    pub(crate) fn call(&self) -> Result<Call, HttpError> {
        self.state().call(&self.context.caller, &self.head.headers)
    }

    /// Returns a segment of the path, counted from 0, still percent-encoded. axum's `Path` would
    /// reject keys that are not UTF-8, and accept a stray `%`.
    pub(crate) fn segment(&self, index: usize) -> &'r str {
        self.head.uri.path().split('/').nth(index + 1).unwrap_or_default()
    }

    /// Returns the collection in a path of the form `/v1/RESOURCE/COLLECTION[/REST]`.
    pub(crate) fn collection(&self) -> Result<String, HttpError> {
        let name = query::segment(self.segment(2), "the collection")?;
        bounds::collection(&name, "the collection in the path").map(|()| name)
    }

    /// Returns the path after the collection's slash, still percent-encoded.
    pub(crate) fn rest_of_path(&self) -> &'r str {
        self.head.uri.path().splitn(5, '/').nth(4).unwrap_or_default()
    }

    /// Parses the query, whose parameters must be `known`.
    pub(crate) fn query(&self, known: &[&str]) -> Result<Query<'r>, HttpError> {
        Query::parse(self.head.uri.query(), known)
    }

    /// Reads the body. Its memory stays reserved until the call ends.
    pub(crate) async fn body(&mut self, kind: body::Kind) -> Result<Bytes, HttpError> {
        let Some(body) = self.body.take() else { return Ok(Bytes::new()) };
        let budget = self.guard.body_budget();
        let options = &self.guard.state.options;
        let (bytes, reservation) = body::receive(body, budget, kind, options).await?;
        self.reservation = reservation;
        Ok(bytes)
    }

    /// Rejects a body that the route would ignore. An empty object says nothing, and passes.
    pub(crate) async fn reject_body(&mut self) -> Result<(), HttpError> {
        if matches!(self.body(body::Kind::Json).await?.trim_ascii(), b"" | b"{}") {
            return Ok(());
        }
        Err(HttpError::bad_request("this route takes no body, but only query parameters"))
    }

    /// Runs a call with [`ServerState::execute`], which takes over the memory of the body.
    pub(crate) fn execute<T: 'static>(
        &mut self,
        timeout: Duration,
        access: Access,
        call: impl Future<Output = Result<T, HttpError>> + Send + 'static,
    ) -> impl Future<Output = Result<T, HttpError>> {
        self.guard.state.execute(
            self.guard.pool,
            timeout,
            access,
            std::mem::take(&mut self.reservation),
            call,
        )
    }

    /// Runs the request's call, and forbids caching its reply. It counts as a write unless the
    /// method is safe.
    pub(crate) async fn run<F>(
        self,
        call: impl FnOnce(Arc<Guard>, Call) -> F,
    ) -> Result<Reply, HttpError>
    where
        F: Future<Output = Result<Reply, HttpError>> + Send + 'static,
    {
        let access = Access::write_if(!self.head.method.is_safe());
        self.run_as(access, call).await
    }

    /// Like [`Self::run`], for a call whose method does not say whether it writes.
    pub(crate) async fn run_as<F>(
        mut self,
        access: Access,
        call: impl FnOnce(Arc<Guard>, Call) -> F,
    ) -> Result<Reply, HttpError>
    where
        F: Future<Output = Result<Reply, HttpError>> + Send + 'static,
    {
        let metadata = self.call()?;
        let timeout = metadata.timeout;
        let guard = Arc::clone(&self.guard);
        let reply = self.execute(timeout, access, call(guard, metadata)).await?;
        reply.private().reserve(self.guard.account(), access.is_write())
    }
}
