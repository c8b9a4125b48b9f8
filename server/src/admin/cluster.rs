//! Serves the routes that show and change nodes, groups, shards and cluster settings.
//!
//! Unlike `/command`, they reject unknown parameters and fields, so that a mistyped `dry_run`
//! changes nothing.

pub(crate) mod bodies;

use std::sync::Arc;
use std::time::Duration;

use api::Unavailable;
use api::auth::audit::{Act, ActOutcome};
use api::cluster::{AdminOp, AdminRequest, AdminResponse, ClusterSettings, FullOverview};
use api::service::{Call, Response};
use axum::http::StatusCode;
use bytes::Bytes;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::auth::Need;
use crate::backend::Backend;
use crate::call::Access;
use crate::http::body;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::request::Request;

/// How often a request with `wait` checks whether its operation is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The query parameters of every change.
const CHANGE: &[&str] = &["dry_run", "wait"];

/// The parts of a request that describe a change.
struct ChangeInput<'r> {
    /// The node or group in the path.
    name: &'r str,
    query: Query<'r>,
    body: Bytes,
}

impl ChangeInput<'_> {
    /// Returns an operation that the path and the query fully specify, unless there is a body.
    fn bare(&self, op: AdminOp) -> Result<AdminRequest, HttpError> {
        bodies::nothing(&self.body).map(|()| op.into())
    }

    fn gid(&self) -> Result<u32, HttpError> {
        let text = "name the group by its number; GET /v1/groups lists them";
        self.name.parse().map_err(|_| HttpError::bad_request(text))
    }
}

/// Handles `GET /v1/cluster`.
pub(crate) async fn show(request: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&overview(&request)?))
}

/// Handles `GET /v1/cluster/settings`.
pub(crate) async fn settings(request: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&ClusterSettings::from(overview(&request)?)))
}

/// Handles `GET /v1/nodes`.
pub(crate) async fn nodes(request: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&bodies::NodeList::new(overview(&request)?)))
}

/// Handles `GET /v1/groups`.
pub(crate) async fn groups(request: Request<'_>) -> Result<Reply, HttpError> {
    Ok(Reply::json(&bodies::GroupList::new(overview(&request)?)))
}

/// Handles `GET /v1/map`.
pub(crate) async fn map(request: Request<'_>) -> Result<Reply, HttpError> {
    let query = request.query(&["number"])?;
    // As in rgkv, -1 is the latest.
    let number = if query.text("number")? == Some("-1") { None } else { query.number("number")? };
    look_up(request, |service, call| async move { service.map(call, number).await }).await
}

/// Handles `GET /v1/moves`.
pub(crate) async fn moves(request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    look_up(request, |service, call| async move { service.moves(call).await }).await
}

/// Handles `PATCH /v1/cluster/settings`.
pub(crate) async fn configure(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| bodies::settings(&input.body)).await
}

/// Handles `POST /v1/cluster/finish-upgrade`.
pub(crate) async fn finish_upgrade(mut request: Request<'_>) -> Result<Reply, HttpError> {
    let dry_run = request.query(&["dry_run"])?.flag("dry_run")?;
    bodies::nothing(&request.body(body::Kind::Json).await?)?;

    let call = request.guard.authorize(request.call()?, Need::Admin)?;
    let timeout = call.timeout;
    let service = Arc::clone(&request.state().service);
    let executed = async move {
        let finished = service.finish_upgrade(call, dry_run).await;
        let finished = finished.map_err(|failure| HttpError::from_service(&failure, !dry_run))?;
        Ok(Reply::json(&finished))
    };
    request.execute(timeout, Access::write_if(!dry_run), executed).await
}

/// Handles `DELETE /v1/nodes/NAME`.
pub(crate) async fn remove_node(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| input.bare(AdminOp::Remove(input.name.into()))).await
}

/// Handles `POST /v1/nodes/NAME/drain`.
pub(crate) async fn drain(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, &["dry_run", "wait", "shrink"], |input| {
        let op = if input.query.flag("shrink")? { AdminOp::Shrink } else { AdminOp::Drain };
        input.bare(op(input.name.into()))
    })
    .await
}

/// Handles `POST /v1/nodes/NAME/undrain`.
pub(crate) async fn undrain(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| input.bare(AdminOp::Undrain(input.name.into()))).await
}

/// Handles `POST /v1/groups`.
pub(crate) async fn add_group(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| bodies::new_group(&input.body)).await
}

/// Handles `DELETE /v1/groups/GID`.
pub(crate) async fn remove_group(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, &["dry_run", "wait", "last", "confirm"], |input| {
        input.bare(AdminOp::RemoveGroup { gid: input.gid()?, last: consent(&input.query)? })
    })
    .await
}

/// Handles `POST /v1/groups/GID/keep`.
pub(crate) async fn keep_group(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| input.bare(AdminOp::KeepGroup(input.gid()?))).await
}

/// Handles `POST /v1/shards/move`.
pub(crate) async fn pin(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| bodies::pin(&input.body)).await
}

/// Handles `POST /v1/shards/unpin`.
pub(crate) async fn unpin(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| bodies::unpin(&input.body)).await
}

/// Handles `POST /v1/leaders/balance`.
pub(crate) async fn balance_leaders(request: Request<'_>) -> Result<Reply, HttpError> {
    change(request, CHANGE, |input| input.bare(AdminOp::BalanceLeaders)).await
}

/// Returns the cluster id with which the client confirms the removal of the last group.
fn consent(query: &Query<'_>) -> Result<Option<String>, HttpError> {
    match (query.flag("last")?, query.text("confirm")?) {
        (false, None) => Ok(None),
        (true, Some(id)) if !id.is_empty() => Ok(Some(id.to_owned())),
        _ => Err(HttpError::bad_request(
            "send last=true and confirm=CLUSTER_ID together or not at all: removing the last \
             group deletes every row",
        )),
    }
}

/// Returns this node's own view of the cluster, for a request without parameters.
fn overview(request: &Request<'_>) -> Result<FullOverview, HttpError> {
    request.query(&[])?;
    full_overview(&*request.state().service)
}

fn full_overview(service: &dyn Backend) -> Result<FullOverview, HttpError> {
    let status = service.status();
    let overview = status.cluster.ok_or_else(|| {
        let reason = status.reason.unwrap_or_else(|| "it belongs to no cluster yet".to_owned());
        HttpError::from_service(&Unavailable::NotReady { reason }.into(), false)
    })?;
    Ok(FullOverview::new(overview, service.diagnostics().placement))
}

/// Runs a read that may contact other nodes, and so takes a permit.
async fn look_up<T: Serialize, F: Response<T> + 'static>(
    mut request: Request<'_>,
    read: impl FnOnce(Arc<dyn Backend>, Call) -> F,
) -> Result<Reply, HttpError> {
    let state = request.state();
    let timeout = header::timeout(&request.head.headers, state.options.request_timeout)?;
    let read = read(Arc::clone(&state.service), Call::within(timeout));
    let shown = async move {
        let found = read.await.map_err(|failure| HttpError::from_service(&failure, false))?;
        Ok(Reply::json(&found))
    };
    request.execute(timeout, Access::Read, shown).await
}

/// Plans or starts the operation that `parse` finds in a request with these `parameters`.
async fn change(
    mut request: Request<'_>,
    parameters: &[&str],
    parse: fn(ChangeInput<'_>) -> Result<AdminRequest, HttpError>,
) -> Result<Reply, HttpError> {
    let query = request.query(parameters)?;
    let dry_run = query.flag("dry_run")?;
    let wait = query.flag("wait")?;
    let body = request.body(body::Kind::Json).await?;
    let change = parse(ChangeInput { name: request.segment(2), query, body })?;

    let call = request.guard.authorize(request.call()?, Need::Admin)?;
    let timeout = call.timeout;
    let until = Instant::now() + if wait { timeout } else { Duration::ZERO };
    let service = Arc::clone(&request.state().service);
    let draining = request.state().draining.clone();

    let executed = async move {
        let taken = service.administer(call.clone(), change.clone(), dry_run).await;
        let response = taken.map_err(|failure| {
            match (HttpError::from_service(&failure, !dry_run), change.op()) {
                // The group is in the body, and the path exists.
                (error, AdminOp::Pin { .. }) if error.status == StatusCode::NOT_FOUND => {
                    HttpError { status: StatusCode::BAD_REQUEST, ..error }
                }
                (error, _) => error,
            }
        })?;
        if dry_run {
            return Ok(Reply::json(&response));
        }
        // All other operations change the meta group, which records them.
        if *change.op() == AdminOp::BalanceLeaders {
            service.report_act(call, Act::BalanceLeaders, ActOutcome::Done);
        }

        loop {
            let is_last = draining.is_cancelled() || Instant::now() + POLL_INTERVAL > until;
            let (status, left) = progress(full_overview(&*service).ok(), &change, &response);
            if status == StatusCode::OK || is_last {
                return Ok(Reply::json(&left).status(status));
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    request.execute(timeout, Access::write_if(!dry_run), executed).await
}

/// Returns 200 if the operation is complete and 202 if not, and the plan with the remaining work.
fn progress(
    full: Option<FullOverview>,
    change: &AdminRequest,
    response: &AdminResponse,
) -> (StatusCode, AdminResponse) {
    let plan = &response.plan;
    let status = |is_done| if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    let Some(full) = full.filter(|full| full.overview.knows(plan)) else {
        // A group may have to form or end even if nothing moves.
        let is_done = plan.group.is_none()
            && plan.steps.is_empty()
            && plan.transfers.is_empty()
            && plan.handovers.is_empty();
        return (status(is_done), response.clone());
    };
    let status = status(full.has_done(change, plan));
    let mut left = response.clone();
    left.plan.steps = full.overview.steps;
    left.plan.transfers = full.overview.transfers;
    (status, left)
}
