//! Cluster: the routes that show and change nodes, groups, shards and the cluster's settings.
//!
//! Unlike `/command`, they refuse unknown parameters and fields, so that a mistyped `dry_run`
//! changes nothing.

mod forms;
mod query;

use std::sync::Arc;
use std::time::Duration;

use api::Refusal;
use api::budget::Reservation;
use api::cluster::{Order, Overview, Plan};
use api::service::{Call, Service};
use axum::Json;
use axum::http::header::ALLOW;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::query::Query;
use crate::body::{self, RequestBody};
use crate::door::Door;
use crate::header;
use crate::proxy::Caller;
use crate::refused::Refused;

/// Between two looks at an order that is waited for.
const WAIT_PAUSE: Duration = Duration::from_millis(100);

/// What a path names.
#[derive(Debug)]
pub(crate) enum Resource {
    Cluster,
    Nodes,
    Settings,
    Groups,
    Map,
    Moves,
    /// The one order that the path takes, and its method.
    Order(Order, &'static str),
    /// A group to remove or keep. `None`: the path has no number in its place.
    Group(Option<u32>),
    Keep(Option<u32>),
    Pin,
    Unpin,
}

impl Resource {
    /// `None`: the path is not one of these routes.
    pub(crate) fn at(path: &str) -> Option<Self> {
        let segments: Vec<_> = path.strip_prefix("/v1/")?.splitn(4, '/').collect();
        Some(match *segments {
            ["cluster"] => Self::Cluster,
            ["cluster", "settings"] => Self::Settings,
            ["nodes"] => Self::Nodes,
            ["nodes", name] => Self::Order(Order::Remove(name.to_owned()), "DELETE"),
            ["nodes", name, "drain"] => Self::Order(Order::Drain(name.to_owned()), "POST"),
            ["nodes", name, "undrain"] => Self::Order(Order::Undrain(name.to_owned()), "POST"),
            ["groups"] => Self::Groups,
            ["groups", gid] => Self::Group(gid.parse().ok()),
            ["groups", gid, "keep"] => Self::Keep(gid.parse().ok()),
            ["shards", "move"] => Self::Pin,
            ["shards", "unpin"] => Self::Unpin,
            ["leaders", "balance"] => Self::Order(Order::BalanceLeaders, "POST"),
            ["map"] => Self::Map,
            ["moves"] => Self::Moves,
            _ => return None,
        })
    }

    fn methods(&self) -> &'static str {
        match self {
            Self::Cluster | Self::Nodes | Self::Map | Self::Moves => "GET, HEAD",
            Self::Settings => "GET, HEAD, PATCH",
            Self::Groups => "GET, HEAD, POST",
            Self::Group(_) => "DELETE",
            Self::Keep(_) | Self::Pin | Self::Unpin => "POST",
            Self::Order(_, method) => method,
        }
    }

    fn query<'h>(&self, head: &'h Parts) -> Result<Query<'h>, Refused> {
        let known: &[_] = match self {
            Self::Map => &["number"],
            Self::Group(_) => &["dry_run", "wait", "last", "confirm"],
            _ if head.method.is_safe() => &[],
            _ => &["dry_run", "wait"],
        };
        Query::parse(head.uri.query(), known)
    }

    /// What a writing request asks for.
    fn order(self, query: &Query<'_>, body: &[u8]) -> Result<Order, Refused> {
        let bare = |order| forms::nothing(body).map(|()| order);
        match self {
            Self::Settings => forms::settings(body),
            Self::Groups => forms::new_group(body),
            Self::Pin => forms::pin(body),
            Self::Unpin => forms::unpin(body),
            Self::Order(order, _) => bare(order),
            Self::Group(Some(gid)) => bare(Order::RemoveGroup { gid, last: query.consent()? }),
            Self::Keep(Some(gid)) => bare(Order::KeepGroup(gid)),
            Self::Group(None) | Self::Keep(None) => {
                Err(Refused::bad_request("name the group by its number; GET /v1/groups lists them"))
            }
            Self::Cluster | Self::Nodes | Self::Map | Self::Moves => Err(Refused::wrong_method()),
        }
    }
}

/// Answers a request for `resource`.
pub(crate) async fn answer<S: Service>(
    door: &Door<S>,
    caller: Caller,
    resource: Resource,
    request: Request<RequestBody>,
) -> Response {
    let (head, body) = request.into_parts();
    let methods = resource.methods();
    if !methods.split(", ").any(|method| head.method == method) {
        let mut response = Refused::wrong_method().answer(&head.headers);
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
        return response;
    }
    let answered = if matches!(resource, Resource::Map | Resource::Moves) {
        look_up(door, resource, &head).await
    } else if head.method.is_safe() {
        resource.query(&head).and_then(|_| show(&*door.service, &resource))
    } else {
        // If the proxy repeats a request, another node may have applied it already (H4).
        let repeated = caller.repeats(&head.headers);
        let changed = change(door, caller, resource, &head, body).await;
        changed.map_err(|refused| if repeated { refused.unknown() } else { refused })
    };
    answered.unwrap_or_else(|refused| refused.answer(&head.headers))
}

/// Reads the map or the moves. Either may ask other nodes, and so takes a permit.
async fn look_up<S: Service>(
    door: &Door<S>,
    resource: Resource,
    head: &Parts,
) -> Result<Response, Refused> {
    let number = resource.query(head)?.number("number")?;
    let timeout = header::timeout(&head.headers, door.options.request_timeout)?;
    let (service, call) = (Arc::clone(&door.service), Call { request_id: None, timeout });
    let read = async move {
        let read = match resource {
            Resource::Map => service.map(call, number).await.map(|it| Json(it).into_response()),
            _ => service.moves(call).await.map(|it| Json(it).into_response()),
        };
        read.map_err(|failure| Refused::by_service(&failure, false))
    };
    door.carry_out(timeout, false, Reservation::default(), read).await
}

/// Answers from this node's overview.
fn show(service: &impl Service, resource: &Resource) -> Result<Response, Refused> {
    let status = service.status();
    let Some(overview) = status.cluster else {
        let reason = status.reason.unwrap_or_else(|| "it belongs to no cluster yet".to_owned());
        return Err(Refused::by_service(&Refusal::NotReady { reason }.into(), false));
    };
    Ok(match resource {
        Resource::Nodes => Json(json!({"nodes": overview.nodes})).into_response(),
        Resource::Groups => Json(json!({"groups": overview.groups})).into_response(),
        Resource::Settings => Json(overview.settings).into_response(),
        _ => Json(overview).into_response(),
    })
}

async fn change<S: Service>(
    door: &Door<S>,
    caller: Caller,
    resource: Resource,
    head: &Parts,
    body: RequestBody,
) -> Result<Response, Refused> {
    let query = resource.query(head)?;
    let (dry_run, wait) = (query.flag("dry_run")?, query.flag("wait")?);
    let (bytes, hold) = body::receive(body, &door.body_bytes, &door.options).await?;
    let order = resource.order(&query, &bytes)?;
    let request_id = caller.outside_id(&head.headers)?;
    let timeout = header::timeout(&head.headers, door.options.request_timeout)?;
    let until = Instant::now() + if wait { timeout } else { Duration::ZERO };
    let (service, draining) = (Arc::clone(&door.service), door.draining.clone());
    let performed = async move {
        let taken = service.order(Call { request_id, timeout }, order.clone(), dry_run).await;
        let plan = taken.map_err(|failure| Refused::by_service(&failure, !dry_run))?;
        if dry_run {
            return Ok((StatusCode::OK, Json(plan)));
        }
        loop {
            let is_last = draining.is_cancelled() || Instant::now() + WAIT_PAUSE > until;
            let (status, left) = progress(service.status().cluster, &order, &plan);
            if status == StatusCode::OK || is_last {
                return Ok((status, Json(left)));
            }
            sleep(WAIT_PAUSE).await;
        }
    };
    Ok(door.carry_out(timeout, !dry_run, hold, performed).await?.into_response())
}

/// 200 if the order is carried out, else 202; and the plan with the steps and transfers left.
fn progress(overview: Option<Overview>, order: &Order, plan: &Plan) -> (StatusCode, Plan) {
    let status = |is_done| if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    let Some(overview) = overview.filter(|overview| overview.knows(plan)) else {
        // A group may have to form or end even if nothing moves.
        let is_done = plan.group.is_none()
            && plan.steps.is_empty()
            && plan.transfers.is_empty()
            && plan.handovers.is_empty();
        return (status(is_done), plan.clone());
    };
    let status = status(overview.has_done(order, plan));
    (status, Plan { steps: overview.steps, transfers: overview.transfers, ..plan.clone() })
}
