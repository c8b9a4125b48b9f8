//! Admits a gRPC call by its headers, and passes it to the server of its route.

use std::sync::Arc;

use api::limits::BODY_BYTES_FRAME;
use api::service::Call;
use api::wire::error::Format;
use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use runtime::budget::{Reservation, Reserved};
use tonic::Status;

use super::call::GrpcCall;
use super::inbox::{self, Inbox, Wanted};
use super::status;
use crate::activity::Trace;
use crate::auth::Need;
use crate::auth::credentials::Credentials;
use crate::call::Access;
use crate::framing::intake::Intake;
use crate::guard::Guard;
use crate::http::context::RequestContext;
use crate::http::error::HttpError;
use crate::http::{header, relayed};
use crate::state::ServerState;

/// The future of a call's response.
pub(crate) type Responding = BoxFuture<'static, Result<Response, Status>>;

/// Decodes an admitted call, runs its method, and encodes the result.
pub(crate) type Serve = fn(GrpcCall, Request<Inbox>) -> Responding;

/// A gRPC service or method, with what it requires.
#[derive(Clone, Copy)]
pub(crate) struct GrpcEndpoint {
    need: Need,
    serve: Serve,
    /// The length of the longest message, unless that follows from the limit on values.
    bytes_max: Option<usize>,
    wanted: Wanted,
    is_endless: bool,
}

impl GrpcEndpoint {
    pub(crate) fn new(need: Need, serve: Serve) -> Self {
        Self { need, serve, bytes_max: None, wanted: Wanted::First, is_endless: false }
    }

    /// Sets another limit on the length of a message.
    pub(crate) fn up_to(self, bytes_max: usize) -> Self {
        Self { bytes_max: Some(bytes_max), ..self }
    }

    /// Marks a method that takes a stream of requests.
    pub(crate) fn streaming(self) -> Self {
        Self { wanted: Wanted::All, ..self }
    }

    /// Marks a method whose response never ends, so that the gateway cannot relay it.
    pub(crate) fn endless(self) -> Self {
        Self { is_endless: true, ..self }
    }

    pub(crate) async fn handle(
        self,
        state: Arc<ServerState>,
        context: RequestContext,
        request: Request,
    ) -> Response {
        let headers = request.headers();
        // Another node may have applied it already (H4).
        let is_repeat = context.caller.repeats(headers);

        // Only a limit is retryable. The other rejections are for browsers, and are not gRPC.
        if let Err(error) = context.check()
            && !error.retryable
        {
            let error = error.unknown_if(is_repeat && !request.method().is_safe());
            return error.reply(Format::for_request(request.uri().path(), headers)).into_response();
        }

        let trace = Trace::begin(&state.activity, "grpc");
        let guard = match self.admit(&state, &context, headers, &trace).await {
            Ok(guard) => guard,
            Err(error) => {
                state.record(state.grpc_requests.begin(), &trace, Err(&error));
                return status::from_error(&error.unknown_if(is_repeat)).into_http();
            }
        };

        let account = guard.account().clone();
        let supervision = guard.supervision(self.need);
        let mut responding = self.start(guard, &context, request);
        let result = supervision.run(Access::Write, responding.as_mut()).await;

        let result = result.unwrap_or_else(|error| Err(status::from_error(&error)));
        let mut response = result.unwrap_or_else(Status::into_http);
        status::complete(response.headers_mut(), is_repeat);
        supervision.attach(hold(response, account.take()))
    }

    async fn admit(
        &self,
        state: &Arc<ServerState>,
        context: &RequestContext,
        headers: &HeaderMap,
        trace: &Arc<Trace>,
    ) -> Result<Guard, HttpError> {
        context.check()?;
        if self.is_endless && context.is_relayed {
            return Err(relayed::no_streams());
        }
        let has_own_id = headers.contains_key(header::IDEMPOTENCY_KEY);
        let credentials = Credentials::from_headers(&context.caller, headers);
        Guard::admit(state, context, credentials, has_own_id, self.need, trace).await
    }

    fn start(&self, guard: Guard, context: &RequestContext, request: Request) -> Responding {
        let (head, body) = request.into_parts();
        if let Err(status) = inbox::check_encoding(&head.headers) {
            return Box::pin(async { Err(status) });
        }

        let options = &guard.state.options;
        let metadata = context.caller.outside_id(&head.headers).and_then(|request_id| {
            let timeout = header::grpc_timeout(&head.headers, options.request_timeout)?;
            Ok(Call { request_id, ..Call::within(timeout) })
        });

        // A conditional write has two values.
        let bytes_max = self.bytes_max.unwrap_or(2 * options.value_bytes_max + BODY_BYTES_FRAME);
        let intake = Intake::new(body, guard.body_budget(), options.timeouts.body);
        let inbox = Inbox::new(intake, bytes_max, self.wanted);

        let call = GrpcCall {
            guard: Arc::new(guard),
            metadata,
            is_repeat: context.caller.repeats(&head.headers),
            inbox: inbox.clone(),
        };
        (self.serve)(call, Request::from_parts(head, inbox))
    }
}

/// Keeps the memory of a call's results reserved until their encoding is sent.
fn hold(response: Response, mut reservation: Reservation) -> Response {
    if reservation.is_empty() {
        return response;
    }
    let mut attach = move |bytes: Bytes| {
        reservation.shrink_to(bytes.len());
        Bytes::from_owner(Reserved { bytes, reservation: std::mem::take(&mut reservation) })
    };
    response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&mut attach))))
}
