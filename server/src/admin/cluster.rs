//! Serves the routes that show and change nodes, groups, shards and cluster settings.
//!
//! Unlike `/command`, they reject unknown parameters and fields, so that a mistyped `dry_run`
//! changes nothing.

pub(crate) mod bodies;

use std::sync::Arc;
use std::time::Duration;

use api::Unavailable;
use api::budget::Reservation;
use api::cluster::{AdminOp, Overview, Plan};
use api::service::Call;
use axum::http::StatusCode;
use axum::http::request::Parts;
use tokio::time::{Instant, sleep};

use crate::auth::Need;
use crate::backend::Backend;
use crate::guard::Guard;
use crate::http::body::{self, RequestBody};
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::proxy::Caller;
use crate::http::query::Query;
use crate::http::reply::Reply;
use crate::state::ServerState;

/// How often a request with `wait` checks whether its operation is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The resource that a path names.
#[derive(Debug)]
pub(crate) enum ClusterResource {
    Cluster,
    Nodes,
    Settings,
    Groups,
    Map,
    Moves,
    /// An operation that the path fully specifies.
    AdminOp(AdminOp),
    /// A group to remove or keep. `None` if the path's segment is not a number.
    Group(Option<u32>),
    Keep(Option<u32>),
    Pin,
    Unpin,
}

impl ClusterResource {
    fn query<'h>(&self, head: &'h Parts) -> Result<Query<'h>, HttpError> {
        let known: &[_] = match self {
            Self::Map => &["number"],
            Self::Group(_) => &["dry_run", "wait", "last", "confirm"],
            Self::AdminOp(AdminOp::Drain(_)) => &["dry_run", "wait", "shrink"],
            _ if head.method.is_safe() => &[],
            _ => &["dry_run", "wait"],
        };
        Query::parse(head.uri.query(), known)
    }

    /// Parses a write request into its operation.
    fn op(self, query: &Query<'_>, body: &[u8]) -> Result<AdminOp, HttpError> {
        let bare = |op| bodies::nothing(body).map(|()| op);
        match self {
            Self::Settings => bodies::settings(body),
            Self::Groups => bodies::new_group(body),
            Self::Pin => bodies::pin(body),
            Self::Unpin => bodies::unpin(body),
            Self::AdminOp(AdminOp::Drain(name)) if query.flag("shrink")? => {
                bare(AdminOp::Shrink(name))
            }
            Self::AdminOp(op) => bare(op),
            Self::Group(Some(gid)) => bare(AdminOp::RemoveGroup { gid, last: consent(query)? }),
            Self::Keep(Some(gid)) => bare(AdminOp::KeepGroup(gid)),
            Self::Group(None) | Self::Keep(None) => Err(HttpError::bad_request(
                "name the group by its number; GET /v1/groups lists them",
            )),
            Self::Cluster | Self::Nodes | Self::Map | Self::Moves => Err(HttpError::wrong_method()),
        }
    }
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

/// Handles a request for `resource`.
pub(crate) async fn handle(
    guard: Guard,
    (caller, head, body): (&Caller, &Parts, RequestBody),
    resource: ClusterResource,
) -> Result<Reply, HttpError> {
    if matches!(resource, ClusterResource::Map | ClusterResource::Moves) {
        look_up(&guard.state, resource, head).await
    } else if head.method.is_safe() {
        resource.query(head).and_then(|_| show(&*guard.state.service, &resource))
    } else {
        change(&guard, caller, resource, head, body).await
    }
}

/// Reads the shard map or the moves. Both may contact other nodes, and so take a permit.
async fn look_up(
    state: &ServerState,
    resource: ClusterResource,
    head: &Parts,
) -> Result<Reply, HttpError> {
    let query = resource.query(head)?;
    // As in rgkv, -1 is the latest.
    let number = if query.text("number")? == Some("-1") { None } else { query.number("number")? };
    let timeout = header::timeout(&head.headers, state.options.request_timeout)?;
    let (service, call) = (Arc::clone(&state.service), Call::within(timeout));
    let read = async move {
        let read = match resource {
            ClusterResource::Map => service.map(call, number).await.map(|it| Reply::json(&it)),
            _ => service.moves(call).await.map(|it| Reply::json(&it)),
        };
        read.map_err(|failure| HttpError::from_service(&failure, false))
    };
    state.execute(timeout, false, Reservation::default(), read).await
}

/// Responds from this node's own view of the cluster.
fn show(service: &dyn Backend, resource: &ClusterResource) -> Result<Reply, HttpError> {
    let status = service.status();
    let Some(overview) = status.cluster else {
        let reason = status.reason.unwrap_or_else(|| "it belongs to no cluster yet".to_owned());
        return Err(HttpError::from_service(&Unavailable::NotReady { reason }.into(), false));
    };
    Ok(match resource {
        ClusterResource::Nodes => Reply::json(&bodies::NodeList { nodes: overview.nodes }),
        ClusterResource::Groups => Reply::json(&bodies::GroupList { groups: overview.groups }),
        ClusterResource::Settings => Reply::json(&overview.settings),
        _ => Reply::json(&overview),
    })
}

async fn change(
    guard: &Guard,
    caller: &Caller,
    resource: ClusterResource,
    head: &Parts,
    body: RequestBody,
) -> Result<Reply, HttpError> {
    let (state, query) = (&guard.state, resource.query(head)?);
    let (dry_run, wait) = (query.flag("dry_run")?, query.flag("wait")?);
    let (bytes, reservation) =
        body::receive(body, guard.body_budget(), body::Kind::Json, &state.options).await?;
    let op = resource.op(&query, &bytes)?;
    let call = guard.authorize(state.call(caller, &head.headers)?, Need::Admin)?;
    let timeout = call.timeout;
    let until = Instant::now() + if wait { timeout } else { Duration::ZERO };
    let (service, draining) = (Arc::clone(&state.service), state.draining.clone());
    let executed = async move {
        let taken = service.administer(call, op.clone(), dry_run).await;
        let plan =
            taken.map_err(|failure| match (HttpError::from_service(&failure, !dry_run), &op) {
                // The group is in the body, and the path exists.
                (error, AdminOp::Pin { .. }) if error.status == StatusCode::NOT_FOUND => {
                    HttpError { status: StatusCode::BAD_REQUEST, ..error }
                }
                (error, _) => error,
            })?;
        if dry_run {
            return Ok(Reply::json(&plan));
        }
        loop {
            let is_last = draining.is_cancelled() || Instant::now() + POLL_INTERVAL > until;
            let (status, left) = progress(service.status().cluster, &op, &plan);
            if status == StatusCode::OK || is_last {
                return Ok(Reply::json(&left).status(status));
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    state.execute(timeout, !dry_run, reservation, executed).await
}

/// Returns 200 if the operation is complete and 202 if not, and the plan with the remaining work.
fn progress(overview: Option<Overview>, op: &AdminOp, plan: &Plan) -> (StatusCode, Plan) {
    let status = |is_done| if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    let Some(overview) = overview.filter(|overview| overview.knows(plan)) else {
        // A group may have to form or end even if nothing moves.
        let is_done = plan.group.is_none()
            && plan.steps.is_empty()
            && plan.transfers.is_empty()
            && plan.handovers.is_empty();
        return (status(is_done), plan.clone());
    };
    let status = status(overview.has_done(op, plan));
    (status, Plan { steps: overview.steps, transfers: overview.transfers, ..plan.clone() })
}
