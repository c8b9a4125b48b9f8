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

mod execute;
#[cfg(test)]
mod fuzz;
mod parse;
pub(crate) mod reply;
mod request;

use std::sync::Arc;

use api::service::Consistency;
use axum::http::request::Parts;

use crate::guard::Guard;
use crate::http::body::{self, RequestBody};
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::proxy::Caller;
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::metrics::requests::RequestTimer;
use request::Verb;

pub(crate) use request::VERBS;

/// Handles a request to `/command`.
pub(crate) async fn handle(
    guard: Guard,
    (caller, head, body): (&Caller, &Parts, RequestBody),
    timer: &mut RequestTimer,
) -> Result<Reply, HttpError> {
    let (guard, repeated) = (Arc::new(guard), caller.repeats(&head.headers));
    let state = &*guard.state;
    // If the proxy repeats a request, another node may have applied it already (H4).
    let ambiguous = |error: HttpError| if repeated { error.unknown() } else { error };
    let received = body::receive(body, guard.body_budget(), body::Kind::Json, &state.options).await;
    let (bytes, reservation) = received.map_err(ambiguous)?;
    let fields = parse::parse(&bytes).map_err(ambiguous)?;
    let verb = Verb::of(fields.action.as_deref()).map_err(ambiguous)?;
    timer.set_op(verb.op);
    let result = async {
        let call = state.call(caller, &head.headers)?;
        let requested = requested_consistency(head.uri.query())?;
        let request =
            request::check(verb, fields, &bytes, state.options.value_bytes_max, requested)?;
        let (timeout, guard) = (call.timeout, Arc::clone(&guard));
        let executed = async move { execute::execute(&guard, call, request).await };
        state.execute(timeout, verb.writes, reservation, executed).await
    };
    let result = result.await.and_then(|reply| reply.reserve(guard.response_budget(), verb.writes));
    if verb.writes { result.map_err(ambiguous) } else { result }
}

/// The query's `consistency`, if it has one. Other parameters are ignored.
fn requested_consistency(query: Option<&str>) -> Result<Option<Consistency>, HttpError> {
    let mut requested = None;
    for (_, value) in Query::raw(query).filter(|(name, _)| *name == "consistency") {
        requested = Some(bounds::consistency(value.unwrap_or_default(), requested)?);
    }
    Ok(requested)
}

/// A command. [`parse`] reads it without a derived type, so its outer object is described here.
#[cfg(test)]
#[derive(schemars::JsonSchema)]
#[schemars(description = "A command: an action with its arguments.")]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct Command {
    /// The action to execute.
    #[schemars(extend("enum" = Vec::from_iter(VERBS.iter().map(|verb| verb.name))))]
    action: String,
    /// The action's arguments.
    #[schemars(default)]
    payload: parse::Fields<'static>,
}
