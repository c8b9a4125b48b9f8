//! Command: `POST /command`, rdbv2's JSON interface with our extensions.
//!
//! One request passes four stages, each a pure function but the third:
//!
//! * [`parse`]: bytes to fields, or what is wrong with them.
//! * [`request`]: fields to a request within all limits.
//! * [`perform`]: the request to the service, and its answer.
//! * [`reply`]: the answer to JSON and headers.
//!
//! # Limits
//!
//! The node is busy beyond [`Options::requests_max`](crate::Options) calls at once, or
//! [`ANSWER_BYTES_IN_FLIGHT`](crate::options::ANSWER_BYTES_IN_FLIGHT) of unsent answers.

#[cfg(test)]
mod hostile;
mod parse;
mod perform;
mod pieces;
mod reply;
mod request;

use std::sync::Arc;

use api::service::{Call, Consistency, Service};
use axum::http::header::ALLOW;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request as HttpRequest, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::body::{self, RequestBody};
use crate::door::Door;
use crate::header;
use crate::metrics::requests::Measured;
use crate::proxy::Caller;
use crate::refused::Refused;
use reply::Reply;
use request::Verb;

pub(crate) use request::VERBS;

/// Where requests in this dialect are.
pub(crate) const PATH: &str = "/command";

/// Answers a request at [`PATH`].
pub(crate) async fn answer<S: Service>(
    door: &Door<S>,
    caller: Caller,
    request: HttpRequest<RequestBody>,
) -> Response {
    let mut measured = door.requests.begin();
    let (head, body) = request.into_parts();
    let answered = if head.method == Method::POST {
        answer_post(door, caller, &head, body, &mut measured).await
    } else {
        Err(Refused::wrong_method())
    };
    door.record(measured, answered.as_ref().map(Reply::code));
    let refused = match answered {
        Ok(reply) => return reply.into_response(),
        Err(refused) => refused,
    };
    let mut response = refused.answer(&head.headers);
    if refused.status == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    }
    response
}

async fn answer_post<S: Service>(
    door: &Door<S>,
    caller: Caller,
    head: &Parts,
    body: RequestBody,
    measured: &mut Measured,
) -> Result<Reply, Refused> {
    let repeated = caller.repeats(&head.headers);
    // If the proxy repeats a request, another node may have applied it already (H4).
    let ambiguous = |refused: Refused| if repeated { refused.unknown() } else { refused };
    let received = body::receive(body, &door.body_bytes, &door.options).await;
    let (bytes, hold) = received.map_err(ambiguous)?;
    let fields = parse::parse(&bytes).map_err(|refused| {
        ambiguous(if header::is_encoded(&head.headers) {
            Refused::bad_request("the body is compressed: send it without Content-Encoding")
        } else {
            refused
        })
    })?;
    let verb = Verb::of(fields.action.as_deref()).map_err(ambiguous)?;
    measured.is(verb.op);
    let answered = async {
        let request_id = caller.outside_id(&head.headers)?;
        let timeout = header::timeout(&head.headers, door.options.request_timeout)?;
        let call = Call { request_id, timeout };
        let asked = consistency_asked(head.uri.query())?;
        let request = request::check(verb, fields, &bytes, door.options.value_bytes_max, asked)?;
        let service = Arc::clone(&door.service);
        let performed = async move { perform::perform(&*service, call, request).await };
        door.carry_out(call.timeout, verb.writes, hold, performed).await
    };
    let answered = answered.await.and_then(|reply| reply.held(&door.answer_bytes, verb.writes));
    if verb.writes { answered.map_err(ambiguous) } else { answered }
}

/// The query's `consistency`, if it has one. Other parameters are ignored.
fn consistency_asked(query: Option<&str>) -> Result<Option<Consistency>, Refused> {
    let mut asked = None;
    for pair in query.unwrap_or_default().split('&') {
        if let ("consistency", name) = pair.split_once('=').unwrap_or((pair, "")) {
            asked = Some(request::consistency(name, asked)?);
        }
    }
    Ok(asked)
}
