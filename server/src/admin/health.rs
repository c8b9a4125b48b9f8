//! Serves the liveness and readiness probes.
//!
//! `/livez` shows only that the event loop runs, because nothing else should make an orchestrator
//! kill a node. `/readyz` shows that the node is whole, and `/readyz?serving` that it should get
//! requests. Neither requires a leader, or a single election would take every node out of a proxy.

use api::service::Check;
use api::stall::CutOff;
use api::wire::headers::TIME;
use axum::http::StatusCode;

use crate::http::error::HttpError;
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::request::Request;
use crate::state::ServerState;

/// `GET /livez`.
pub(crate) async fn live(_: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::text(StatusCode::OK, "ok"))
}

/// `GET /readyz`, with the parameters `verbose`, `serving` and `majority`.
pub(crate) async fn ready(request: Request<'_>) -> Result<Reply, HttpError> {
    let query = request.head.uri.query();
    let is_set = |name| {
        Query::raw(query)
            .any(|(given, value)| given == name && !matches!(value, Some("0" | "false")))
    };

    let mut checks = checks(request.state());
    if is_set("serving") {
        // Disks fill up together, and reads and deletes must still reach the nodes.
        checks.retain(|check| check.name != Check::STORAGE);
    }

    let cut_off = request.state().service.cut_off();
    if is_set("serving") || is_set("majority") {
        let why = "requests fail on the way to a leader that the other nodes reach";
        let failure = (cut_off == Some(CutOff::Leader)).then(|| why.to_owned());
        checks.push(Check { name: "leaders", failure });
    }
    if is_set("majority") {
        let why = "this node hears no majority";
        let failure = (cut_off == Some(CutOff::Majority)).then(|| why.to_owned());
        checks.push(Check { name: "majority", failure });
    }

    let (status, text) = report(&checks, Query::has(query, "verbose"));
    let time_ms = request.state().service.cluster_time_ms();
    Ok(Reply::text(status, text).with_number(TIME, Some(time_ms)))
}

/// Returns the node's readiness checks, and the listener's.
pub(crate) fn checks(state: &ServerState) -> Vec<Check> {
    let mut checks = state.service.readiness();
    let draining = state.draining.is_cancelled();
    let failure = draining.then(|| "the node is stopping".to_owned());
    checks.push(Check { name: "accepting", failure });
    checks
}

/// Lists all checks if `verbose` is set or one of them fails. Otherwise it returns `ok`.
fn report(checks: &[Check], verbose: bool) -> (StatusCode, String) {
    let ready = checks.iter().all(|check| check.failure.is_none());
    let status = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    if ready && !verbose {
        return (status, "ok".to_owned());
    }
    let mut text = String::new();
    for Check { name, failure } in checks {
        text += &match failure {
            None => format!("[+]{name} ok\n"),
            Some(reason) => format!("[-]{name} failed: {reason}\n"),
        };
    }
    text.push_str(if ready { "ready" } else { "not ready" });
    (status, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_check_is_listed_even_without_verbose() {
        let good = Check { name: "identity", failure: None };
        let bad = Check { name: "storage", failure: Some("read-only".to_owned()) };
        assert_eq!(report(std::slice::from_ref(&good), false), (StatusCode::OK, "ok".to_owned()));
        let (status, text) = report(std::slice::from_ref(&good), true);
        assert_eq!((status, &*text), (StatusCode::OK, "[+]identity ok\nready"));
        let (status, text) = report(&[good, bad], false);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(text, "[+]identity ok\n[-]storage failed: read-only\nnot ready");
    }
}
