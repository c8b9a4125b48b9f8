//! Executes an admitted gRPC call within the node's limits, and records its result.

use std::sync::Arc;

use api::service::Call;
use api::wire::headers::USUAL;
use futures::TryFutureExt;
use tonic::{Request, Response, Status};

use super::inbox::Inbox;
use super::methods::{KvRequest, Routed};
use super::status;
use crate::call::Access;
use crate::guard::Guard;
use crate::http::error::HttpError;
use crate::http::header;
use crate::metrics::requests::OK;
use crate::options::Options;

/// The result of a method.
pub(crate) type GrpcResult<T> = Result<Response<T>, Status>;

/// The future of a call that is being executed.
pub(super) trait Executing<R>:
    Future<Output = Result<R, HttpError>> + Send + 'static
{
}

impl<R, F: Future<Output = Result<R, HttpError>> + Send + 'static> Executing<R> for F {}

/// One admitted call. It implements the generated traits, so no method can run without a guard.
pub(crate) struct GrpcCall {
    pub(crate) guard: Arc<Guard>,
    /// An error in the id or the timeout is reported once the operation is known.
    pub(super) metadata: Result<Call, HttpError>,
    /// Whether the proxy has sent the call to another node before.
    pub(super) is_repeat: bool,
    pub(super) inbox: Inbox,
}

impl GrpcCall {
    pub(crate) fn options(&self) -> &Options {
        &self.guard.state.options
    }

    /// Executes a request of `Kv`, or reports why it is invalid. `op` is its label in metrics.
    pub(crate) fn kv<A: KvRequest>(
        &self,
        op: &'static str,
        checked: Result<A, HttpError>,
    ) -> impl Future<Output = GrpcResult<A::Response>> {
        self.run(op, A::ACCESS, A::code, |guard, call| async move {
            checked?.execute(&guard, call).await
        })
    }

    /// Executes a method that changes nothing.
    pub(super) fn read<M, R: 'static, F: Executing<R>>(
        &self,
        op: &'static str,
        request: Request<M>,
        execute: impl FnOnce(Arc<Guard>, Call, M) -> F,
    ) -> impl Future<Output = GrpcResult<R>> {
        let execute = |guard, call| {
            execute(guard, call, request.into_inner()).map_ok(|message| (message, None))
        };
        self.run(op, Access::Read, |_| OK, execute)
    }

    /// Executes a method that may change something.
    pub(super) fn change<M, R: 'static, F: Executing<R>>(
        &self,
        op: &'static str,
        request: Request<M>,
        execute: impl FnOnce(Arc<Guard>, Call, M) -> F,
    ) -> impl Future<Output = GrpcResult<R>> {
        let execute = |guard, call| {
            execute(guard, call, request.into_inner()).map_ok(|message| (message, None))
        };
        self.run(op, Access::Write, |_| OK, execute)
    }

    /// Starts a method. `code` returns a response's label in metrics. This is no async fn, so that
    /// the future holds neither the message nor the call.
    fn run<R: 'static, F: Future<Output = Routed<R>> + Send + 'static>(
        &self,
        op: &'static str,
        access: Access,
        code: fn(&R) -> &'static str,
        execute: impl FnOnce(Arc<Guard>, Call) -> F,
    ) -> impl Future<Output = GrpcResult<R>> {
        let state = &self.guard.state;
        let mut timer = state.grpc_requests.begin();
        timer.set_op(op);

        let started = self.metadata.clone().and_then(|call| {
            let guard = Arc::clone(&self.guard);
            state.start(guard.pool, call.timeout, access, self.inbox.take(), execute(guard, call))
        });

        async move {
            let result = state.wait(started).await;
            // If the proxy repeats a write, another node may have applied it already (H4).
            let result =
                result.map_err(|error| error.unknown_if(access.is_write() && self.is_repeat));
            state.record(
                timer,
                &self.guard.trace,
                result.as_ref().map(|(message, _)| code(message)),
            );

            let (message, route) = result.map_err(|error| status::from_error(&error))?;
            let mut response = Response::new(message);
            if let Some(route) = route {
                let headers = response.metadata_mut().as_mut();
                headers.reserve(USUAL);
                header::insert_route(headers, &route);
            }
            Ok(response)
        }
    }
}
