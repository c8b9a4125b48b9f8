//! Serves `/v1/top`, `/v1/slow` and `/v1/log`. None of them needs a majority.

use std::time::{Duration, Instant};

use api::activity::{LOG_OVERRIDE_MAX, LogLevel, LogOverridden, LogOverride, NodeReport, Reports};
use api::auth::audit::{Act, ActOutcome};
use api::service::{Call, Consistency, PeerReport, Topic};
use serde::de::DeserializeOwned;
use tracing::warn;

use super::reports::combine;
use crate::auth::Need;
use crate::guard::Guard;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::http::{body, json};
use crate::request::Request;
use crate::state::ServerState;

/// Handles `GET /v1/top`.
pub(crate) async fn top(request: Request<'_>) -> Result<Reply, HttpError> {
    authorize(&request.guard)?;
    combine(request, Topic::Top, |state, peers| merge(state, state.activity.top.report(), peers))
        .await
}

/// Handles `GET /v1/slow`.
pub(crate) async fn slow(request: Request<'_>) -> Result<Reply, HttpError> {
    authorize(&request.guard)?;
    combine(request, Topic::Slow, |state, peers| merge(state, state.activity.slow.report(), peers))
        .await
}

/// Handles `GET /v1/log`.
pub(crate) async fn log(request: Request<'_>) -> Result<Reply, HttpError> {
    authorize(&request.guard)?;
    combine(request, Topic::Log, |state, peers| {
        merge(state, state.activity.settings.report(), peers)
    })
    .await
}

/// Handles `PUT /v1/log`, which changes only this node.
pub(crate) async fn override_log(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let body = request.body(body::Kind::Json).await?;
    let principal = authorize(&request.guard)?;
    let call = request.call()?;

    let example = r#"{"level":"debug","slow_request_ms":50,"for_ms":600000}"#;
    let change: LogOverride = json::object(&body, example)?;
    let duration = change.for_ms.map(Duration::from_millis);
    if duration.is_some_and(|duration| duration.is_zero() || duration > LOG_OVERRIDE_MAX) {
        let text = format!("for_ms must be in 1..={}", LOG_OVERRIDE_MAX.as_millis());
        return Err(HttpError::bad_request(text));
    }

    let state = request.state();
    state.activity.settings.set(change);

    let actor = principal.as_deref().filter(|_| state.auth_status().enabled);
    let call = Call { actor: actor.map(|name| request.guard.actor(name)), ..call };
    state.service.report_act(call, Act::SetLog(change), ActOutcome::Done);
    if let Some(left_out) = state.overrides_log.pass(Instant::now()) {
        warn!(
            principal,
            address = %request.guard.identity.credentials.address,
            log_level = change.level.map(LogLevel::name),
            slow_request_ms = change.slow_request_ms,
            for_ms = change.for_ms,
            left_out,
            "the log settings were changed"
        );
    }
    Ok(Reply::json(&LogOverridden { node: state.options.node.clone() }).private())
}

/// Checks the permission again, and returns the principal's name.
///
/// A node that has not found its cluster admits anyone, so that it can show its status. It does not
/// know who may see the keys that clients have requested, so only the operator may.
fn authorize(guard: &Guard) -> Result<Option<String>, HttpError> {
    if let Some(operator) = guard.identity.credentials.operator() {
        return Ok(Some(operator));
    }

    let Some(principal) = guard.principal(Consistency::Linearizable)? else { return Ok(None) };
    principal.meets(Need::KnownAdmin)?;
    Ok(Some(principal.names.principal.clone()))
}

fn merge<R: DeserializeOwned>(state: &ServerState, own: R, peers: Vec<PeerReport>) -> Reports<R> {
    let mut nodes = vec![NodeReport { name: state.options.node.clone(), report: Some(own) }];
    for PeerReport { node, body } in peers {
        let report = body.and_then(|json| serde_json::from_slice(&json).ok());
        nodes.push(NodeReport { name: node, report });
    }

    nodes.sort_by(|left, right| left.name.cmp(&right.name));
    Reports { nodes }
}
