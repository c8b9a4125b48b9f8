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
//! or if a request gets no memory in time.

mod execute;
#[cfg(test)]
mod fuzz;
mod parse;
pub(crate) mod reply;
mod request;

use std::sync::Arc;

use api::service::Consistency;

use crate::call::Access;
use crate::http::body;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::request::Request;
use request::Verb;

pub(crate) use request::VERBS;

/// Handles `POST /command`.
pub(crate) async fn handle(mut request: Request<'_>) -> Result<Reply, HttpError> {
    // If the proxy repeats a request, another node may have applied it already (H4).
    let is_repeat = request.context.caller.repeats(&request.head.headers);
    let ambiguous = |error: HttpError| error.unknown_if(is_repeat);

    let bytes = request.body(body::Kind::Json).await.map_err(ambiguous)?;
    let fields = parse::parse(&bytes).map_err(ambiguous)?;
    let verb = Verb::for_action(fields.action.as_deref()).map_err(ambiguous)?;
    request.set_op(verb.op);

    let result = async {
        let mut call = request.call()?;
        let consistency = requested_consistency(&request.query(&["consistency"])?)?;
        let value_bytes_max = request.state().options.value_bytes_max;
        let command = request::check(verb, fields, &bytes, value_bytes_max, consistency)?;

        let timeout = call.timeout;
        let guard = Arc::clone(&request.guard);
        let echoed = if verb.writes { bytes.len() } else { 0 };
        let executed = async move {
            guard.reserve_echo(&mut call, echoed).await?;
            execute::execute(&guard, call, command).await
        };
        let reply = request.execute(timeout, Access::write_if(verb.writes), executed).await?;
        reply.reserve(request.guard.account(), verb.writes)
    };
    result.await.map_err(|error| error.unknown_if(is_repeat && verb.writes))
}

/// The query's `consistency`, if it has one.
fn requested_consistency(query: &Query<'_>) -> Result<Option<Consistency>, HttpError> {
    query.text("consistency")?.map(|name| bounds::consistency(name, None)).transpose()
}

/// A command. [`parse`] reads it without a derived type, so its outer object is described here.
#[cfg(test)]
#[derive(schemars::JsonSchema)]
#[schemars(description = "A command: an action with its arguments.", deny_unknown_fields)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct Command {
    /// The action to execute.
    #[schemars(extend("enum" = Vec::from_iter(VERBS.iter().map(|verb| verb.name))))]
    action: String,
    /// The action's arguments.
    #[schemars(default)]
    payload: parse::Fields<'static>,
}
