//! What the REST handlers for collections, transactions, watches, leases and locks share.

use std::sync::Arc;

use api::budget::Reservation;
use api::service::Call;
use axum::http::request::Parts;
use bytes::Bytes;

use crate::guard::Guard;
use crate::http::body::{self, RequestBody};
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::query::{self, Query};
use crate::http::reply::Reply;

/// An admitted request to a path of the form `/v1/RESOURCE[/COLLECTION[/REST]]`.
pub(crate) struct Request<'r> {
    pub(crate) guard: Arc<Guard>,
    pub(crate) head: &'r Parts,
    /// Whether the request came through the gateway, which buffers whole responses.
    pub(crate) is_relayed: bool,
    call: Call,
    body: Option<RequestBody>,
    reservation: Reservation,
}

impl<'r> Request<'r> {
    pub(crate) fn new(
        guard: Guard,
        (caller, head, body): (&Caller, &'r Parts, RequestBody),
    ) -> Result<Self, HttpError> {
        Ok(Self {
            call: guard.state.call(caller, &head.headers)?,
            guard: Arc::new(guard),
            head,
            is_relayed: matches!(body, RequestBody::Right(_)),
            body: Some(body),
            reservation: Reservation::default(),
        })
    }

    /// Returns the collection in the path.
    pub(crate) fn collection(&self) -> Result<String, HttpError> {
        let segment = self.head.uri.path().split('/').nth(3).unwrap_or_default();
        let name = query::segment(segment, "the collection")?;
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
        let (budget, options) = (self.guard.body_budget(), &self.guard.state.options);
        let (bytes, reservation) = body::receive(body, budget, kind, options).await?;
        self.reservation = reservation;
        Ok(bytes)
    }

    /// Runs the request's call, which counts as a write unless the method is safe.
    pub(crate) async fn run<F>(
        self,
        call: impl FnOnce(Arc<Guard>, Call) -> F,
    ) -> Result<Reply, HttpError>
    where
        F: Future<Output = Result<Reply, HttpError>> + Send + 'static,
    {
        let writes = !self.head.method.is_safe();
        self.run_as(writes, call).await
    }

    /// Like [`Self::run`], for a call whose method does not say whether it `writes`.
    pub(crate) async fn run_as<F>(
        self,
        writes: bool,
        call: impl FnOnce(Arc<Guard>, Call) -> F,
    ) -> Result<Reply, HttpError>
    where
        F: Future<Output = Result<Reply, HttpError>> + Send + 'static,
    {
        let (guard, timeout) = (self.guard, self.call.timeout);
        let call = call(Arc::clone(&guard), self.call);
        let reply = guard.state.execute(timeout, writes, self.reservation, call).await?;
        reply.private().reserve(guard.response_budget(), writes)
    }
}
