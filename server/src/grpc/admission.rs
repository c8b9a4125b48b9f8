//! Takes an admitted call from its request to its response, and records its result.

use std::sync::Arc;

use api::budget::Reservation;
use api::service::{Call, Route};
use axum::response::Response;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use prost::Message;
use tonic::{Request, Status};

use super::inbox::{self, Decode, Inbox};
use super::methods::{Checked, KvRequest, Routed};
use super::{Calls, Executing, GrpcResult, status};
use crate::framing::response;
use crate::guard::Guard;
use crate::http::error::HttpError;
use crate::http::header;
use crate::metrics::requests::OK;
use crate::options::Options;

/// A call whose message is yet to be read.
pub(super) struct Exchange {
    pub(super) admitted: Admitted,
    pub(super) inbox: Inbox,
}

/// What a call's headers say.
pub(super) struct Admitted {
    pub(super) guard: Arc<Guard>,
    /// An error in the id or the timeout is reported once the operation is known.
    pub(super) call: Result<Call, Box<HttpError>>,
    /// Whether the proxy has sent the call to another node before.
    pub(super) is_repeat: bool,
}

/// How a method with the response `R` is executed and counted.
struct Method<R> {
    /// Its label `op` in metrics.
    op: &'static str,
    /// Whether it may change anything.
    writes: bool,
    /// Returns a response's label `code` in metrics.
    code: fn(&R) -> &'static str,
}

/// A method that is written against one of tonic's generated traits.
type Generated<M, R> = for<'c> fn(&'c Calls, Request<M>) -> BoxFuture<'c, GrpcResult<R>>;

impl Exchange {
    /// Serves a unary method of `Kv`, whose message `check` validates.
    pub(super) fn kv<M: Send + 'static, A: KvRequest>(
        mut self,
        op: &'static str,
        decode: Decode<M>,
        check: fn(M, &Options) -> Result<A, HttpError>,
    ) -> BoxFuture<'static, Response> {
        respond(self.admitted.is_repeat, async move {
            let (message, reservation) = self.inbox.only(decode).await?;
            let checked = check(message, &self.admitted.guard.state.options);
            self.admitted.kv((op, checked), reservation).await.map(routed)
        })
    }

    /// Serves a unary method that changes nothing.
    pub(super) fn read<M: Message + Default + 'static, R: Message + 'static, F: Executing<R>>(
        self,
        op: &'static str,
        execute: fn(Arc<Guard>, Call, M) -> F,
    ) -> BoxFuture<'static, Response> {
        self.unary(Method { op, writes: false, code: |_| OK }, execute)
    }

    /// Serves a unary method that may change something.
    pub(super) fn change<M: Message + Default + 'static, R: Message + 'static, F: Executing<R>>(
        self,
        op: &'static str,
        execute: fn(Arc<Guard>, Call, M) -> F,
    ) -> BoxFuture<'static, Response> {
        self.unary(Method { op, writes: true, code: |_| OK }, execute)
    }

    fn unary<M: Message + Default + 'static, R: Message + 'static, F: Executing<R>>(
        mut self,
        method: Method<R>,
        execute: fn(Arc<Guard>, Call, M) -> F,
    ) -> BoxFuture<'static, Response> {
        respond(self.admitted.is_repeat, async move {
            let (message, reservation) = self.inbox.only(inbox::decode).await?;
            let execute = move |guard, call| execute(guard, call, message).map_ok(|it| (it, None));
            self.admitted.run(method, reservation, execute).await.map(routed)
        })
    }

    /// Serves a method that takes tonic's request, and sends its result with `render`.
    pub(super) fn generated<M: Message + Default + 'static, R: 'static>(
        mut self,
        method: Generated<M, R>,
        render: fn(R) -> Response,
    ) -> BoxFuture<'static, Response> {
        respond(self.admitted.is_repeat, async move {
            let (message, reservation) = self.inbox.only(inbox::decode).await?;
            let calls = Calls(Arc::clone(&self.admitted.guard.state));
            let mut request = Request::new(message);
            // An extension must be `Clone`.
            request.extensions_mut().insert(Arc::new((self.admitted, reservation)));
            let (metadata, result, _) = method(&calls, request).await?.into_parts();
            let mut response = render(result);
            response.headers_mut().extend(metadata.into_headers());
            Ok(response)
        })
    }

    /// Sets another limit on the length of the call's message.
    pub(super) fn up_to(mut self, bytes_max: usize) -> Self {
        self.inbox.bytes_max = bytes_max;
        self
    }
}

impl Admitted {
    /// Undoes [`Exchange::generated`].
    fn of<M>(request: Request<M>) -> (Self, Reservation, M) {
        let (_, mut extensions, message) = request.into_parts();
        let inserted = extensions.remove::<Arc<(Self, Reservation)>>().and_then(Arc::into_inner);
        let (admitted, reservation) = inserted.expect("every request has it");
        (admitted, reservation, message)
    }

    fn kv<A: KvRequest>(
        self,
        (op, checked): Checked<A>,
        reservation: Reservation,
    ) -> impl Future<Output = Result<(A::Response, Option<Route>), Status>> {
        let method = Method { op, writes: A::WRITES, code: A::code };
        self.run(
            method,
            reservation,
            |guard, call| async move { checked?.execute(&guard, call).await },
        )
    }

    /// Executes a call within its timeout and the node's limits, and records its result.
    fn run<R: Send + 'static, F: Future<Output = Routed<R>> + Send + 'static>(
        self,
        Method { op, writes, code }: Method<R>,
        reservation: Reservation,
        execute: impl FnOnce(Arc<Guard>, Call) -> F,
    ) -> impl Future<Output = Result<(R, Option<Route>), Status>> {
        let (state, is_repeat) = (Arc::clone(&self.guard.state), self.is_repeat);
        let mut timer = state.grpc_requests.begin();
        timer.set_op(op);
        // This is no async fn, so that the future holds neither the message nor the call.
        let started = self.call.map_err(|error| *error).and_then(|call| {
            state.start(call.timeout, writes, reservation, execute(self.guard, call))
        });
        async move {
            let mut result = state.wait(started).await;
            // If the proxy repeats a write, another node may have applied it already (H4).
            if writes && is_repeat {
                result = result.map_err(HttpError::unknown);
            }
            state.record(timer, result.as_ref().map(|(response, _)| code(response)));
            result.map_err(|error| status::of(&error))
        }
    }
}

impl Calls {
    /// Executes a request of `Kv` for a [`Generated`] method.
    pub(crate) async fn unary<A: KvRequest>(
        &self,
        request: Request<Checked<A>>,
    ) -> GrpcResult<A::Response> {
        let (admitted, reservation, checked) = Admitted::of(request);
        let (message, route) = admitted.kv(checked, reservation).await?;
        let mut response = tonic::Response::new(message);
        if let Some(route) = route {
            header::insert_route(response.metadata_mut().as_mut(), &route);
        }
        Ok(response)
    }

    /// Executes a call that changes nothing for a [`Generated`] method.
    pub(super) async fn read<M, R: Send + 'static, F: Executing<R>>(
        &self,
        op: &'static str,
        request: Request<M>,
        execute: impl FnOnce(Arc<Guard>, Call, M) -> F,
    ) -> GrpcResult<R> {
        let (admitted, reservation, message) = Admitted::of(request);
        let execute = |guard, call| execute(guard, call, message).map_ok(|it| (it, None));
        let read = admitted.run(Method { op, writes: false, code: |_| OK }, reservation, execute);
        Ok(tonic::Response::new(read.await?.0))
    }
}

/// Boxes the future of one method, which takes only as much memory as that method needs.
fn respond(
    is_repeat: bool,
    result: impl Future<Output = Result<Response, Status>> + Send + 'static,
) -> BoxFuture<'static, Response> {
    result.unwrap_or_else(move |status| status::response(status, is_repeat)).boxed()
}

fn routed((message, route): (impl Message, Option<Route>)) -> Response {
    let mut response = response::message(message);
    if let Some(route) = route {
        header::insert_route(response.headers_mut(), &route);
    }
    response
}
