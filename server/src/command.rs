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
mod reply;
mod request;

use std::sync::Arc;

use api::service::{Consistency, Service};
use axum::http::request::Parts;

use crate::auth::Guard;
use crate::body::{self, RequestBody};
use crate::bounds;
use crate::metrics::requests::Measured;
use crate::proxy::Caller;
use crate::refused::Refused;
use crate::reply::Reply;
use request::Verb;

pub(crate) use request::VERBS;

/// Answers a request.
pub(crate) async fn answer<S: Service>(
    guard: Guard<S>,
    (caller, head, body): (&Caller, &Parts, RequestBody),
    measured: &mut Measured,
) -> Result<Reply, Refused> {
    let (guard, repeated) = (Arc::new(guard), caller.repeats(&head.headers));
    let door = &*guard.door;
    // If the proxy repeats a request, another node may have applied it already (H4).
    let ambiguous = |refused: Refused| if repeated { refused.unknown() } else { refused };
    let received = body::receive(body, guard.bodies(), body::Kind::Json, &door.options).await;
    let (bytes, hold) = received.map_err(ambiguous)?;
    let fields = parse::parse(&bytes).map_err(ambiguous)?;
    let verb = Verb::of(fields.action.as_deref()).map_err(ambiguous)?;
    measured.is(verb.op);
    let answered = async {
        let call = door.call(caller, &head.headers)?;
        let asked = consistency_asked(head.uri.query())?;
        let request = request::check(verb, fields, &bytes, door.options.value_bytes_max, asked)?;
        let (timeout, guard) = (call.timeout, Arc::clone(&guard));
        let performed = async move { perform::perform(&guard, call, request).await };
        door.carry_out(timeout, verb.writes, hold, performed).await
    };
    let answered = answered.await.and_then(|reply| reply.held(guard.answers(), verb.writes));
    if verb.writes { answered.map_err(ambiguous) } else { answered }
}

/// The query's `consistency`, if it has one. Other parameters are ignored.
fn consistency_asked(query: Option<&str>) -> Result<Option<Consistency>, Refused> {
    let mut asked = None;
    for pair in query.unwrap_or_default().split('&') {
        if let ("consistency", name) = pair.split_once('=').unwrap_or((pair, "")) {
            asked = Some(bounds::consistency(name, asked)?);
        }
    }
    Ok(asked)
}
