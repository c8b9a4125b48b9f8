//! Serves etcd's `/health`, `/version` and single checks, which need no credentials.
//!
//! As in etcd, `/health` performs a linearizable read, so unlike `/readyz` it needs a majority.

use api::cluster::WarningCode;
use api::service::{Call, Check, Consistency, Get};
use axum::http::StatusCode;
use axum::http::header::ALLOW;
use serde_json::json;

use super::session::Store;
use super::{Exchange, cluster};
use crate::admin::health;
use crate::http::error::HttpError;
use crate::http::query::Query;
use crate::http::reply::Reply;

/// What a path reports.
#[derive(Clone, Copy)]
pub(super) enum Probe {
    Health,
    Version,
    One(EtcdCheck),
}

/// What one of etcd's checks means for a node.
#[derive(Clone, Copy)]
pub(super) enum EtcdCheck {
    LinearizableRead,
    /// The node has opened its data, and is not stopping.
    LocalRead,
    Joined,
    /// The node responds. It stops by itself if it cannot read its data.
    Running,
}

/// The paths of etcd's checks.
pub(super) const CHECKS: [(&str, EtcdCheck); 5] = [
    ("/readyz/linearizable_read", EtcdCheck::LinearizableRead),
    ("/readyz/serializable_read", EtcdCheck::LocalRead),
    ("/readyz/non_learner", EtcdCheck::Joined),
    ("/readyz/data_corruption", EtcdCheck::Running),
    ("/livez/serializable_read", EtcdCheck::Running),
];

pub(super) async fn handle(exchange: &Exchange, probe: Probe) -> Result<Reply, HttpError> {
    exchange.context.check()?;
    if !exchange.head.method.is_safe() {
        return Ok(Reply::bare(StatusCode::METHOD_NOT_ALLOWED).with(ALLOW, "GET, HEAD"));
    }
    match probe {
        Probe::Health => health(exchange).await,
        Probe::Version => Ok(cluster::version(&exchange.state)),
        Probe::One(check) => one(exchange, check).await,
    }
}

/// `GET /readyz/CHECK` and `GET /livez/CHECK`, with etcd's parameters `verbose` and `exclude`.
async fn one(exchange: &Exchange, check: EtcdCheck) -> Result<Reply, HttpError> {
    let uri = &exchange.head.uri;
    let name = uri.path().rsplit('/').next().unwrap_or_default();
    if Query::raw(uri.query()).any(|pair| pair == ("exclude", Some(name))) {
        return Ok(Reply::text(StatusCode::OK, "ok\n"));
    }

    let failure_except = |ignored: &[&str]| {
        let checks = health::checks(&exchange.state).into_iter();
        checks.filter(|check| !ignored.contains(&check.name)).find_map(|check| check.failure)
    };
    let failure = match check {
        EtcdCheck::LinearizableRead => {
            let store = Store::for_exchange(exchange)?;
            check_store(&store).await.err()
        }
        EtcdCheck::LocalRead => {
            failure_except(&[Check::STORAGE, Check::CAUGHT_UP, Check::PROGRESS, Check::JOINED])
        }
        EtcdCheck::Joined => failure_except(&[Check::STORAGE, Check::CAUGHT_UP, Check::PROGRESS]),
        EtcdCheck::Running => None,
    };

    Ok(match failure {
        Some(reason) => {
            Reply::text(StatusCode::SERVICE_UNAVAILABLE, format!("[-]{name} failed: {reason}\n"))
        }
        None if Query::has(uri.query(), "verbose") => {
            Reply::text(StatusCode::OK, format!("[+]{name} ok\nok\n"))
        }
        None => Reply::text(StatusCode::OK, "ok\n"),
    })
}

/// `GET /health`, with etcd's parameters `serializable` and `exclude`.
async fn health(exchange: &Exchange) -> Result<Reply, HttpError> {
    let Exchange { state, head, .. } = exchange;
    let has = |name, value| Query::raw(head.uri.query()).any(|pair| pair == (name, Some(value)));
    let is_local = has("serializable", "true");
    let applies = |check: &Check| match check.name {
        // Liveness probes use `serializable`, and must not kill a node that can recover by itself.
        Check::CAUGHT_UP | Check::JOINED | Check::PROGRESS => !is_local,
        Check::STORAGE => !has("exclude", "NOSPACE"),
        _ => true,
    };
    let mut failure =
        health::checks(state).into_iter().filter(applies).find_map(|check| check.failure);
    if failure.is_none() && !is_local {
        let store = Store::for_exchange(exchange)?;
        failure = check_store(&store).await.err();
    }
    Ok(match failure {
        None => Reply::json(&json!({"health": "true", "reason": ""})),
        Some(reason) => Reply::json(&json!({"health": "false", "reason": reason}))
            .status(StatusCode::SERVICE_UNAVAILABLE),
    })
}

/// Fails unless a linearizable read of the store succeeds within the request timeout.
async fn check_store(store: &Store) -> Result<(), String> {
    let state = &store.state;
    let timeout = state.options.request_timeout;
    let get = Get {
        collection: store.name.clone(),
        key: "health".into(),
        revision: None,
        consistency: Consistency::Linearizable,
    };
    let read = async {
        let _permit = state.health_reads.acquire().await;
        state.service.get(Call::within(timeout), get).await
    };
    let found = tokio::time::timeout(timeout, read).await;
    let found = found.map_err(|_| format!("no majority confirmed a read within {timeout:?}"))?;
    if found.map_err(|error| error.to_string())?.route.is_some() {
        return Ok(());
    }
    // The store does not exist yet, so only the meta group was asked. Any group may get the store.
    let warnings = state.service.status().cluster.unwrap_or_default().warnings;
    let outage = warnings
        .into_iter()
        .find(|warning| matches!(warning.code, WarningCode::NoMajority | WarningCode::NoGroups));
    outage.map_or(Ok(()), |warning| Err(warning.message))
}
