//! Serves `POST /command`, which is rdbv2's JSON API with extensions.
//!
//! A request passes four stages, of which only the third has side effects:
//!
//! * [`parse`] turns the body into fields.
//! * [`request`] validates the fields against the limits.
//! * [`execute`] calls the service.
//! * [`reply`] renders the result as JSON and headers.
//!
//! # Limits
//!
//! The node responds with `busy` above [`Options::requests_max`](crate::Options) concurrent calls,
//! or [`RESPONSE_BYTES_IN_FLIGHT`](crate::options::RESPONSE_BYTES_IN_FLIGHT) of unsent responses.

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

/// Handles a request to `/command`.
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
