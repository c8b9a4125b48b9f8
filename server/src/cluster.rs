//! Cluster: the routes that show and change nodes and the cluster's settings.
//!
//! Unlike `/command`, they refuse unknown parameters and fields, so that a mistyped `dry_run`
//! changes nothing.

use std::sync::Arc;
use std::time::Duration;

use api::Refusal;
use api::cluster::{Order, Overview, Plan, Setting};
use api::service::{Call, Service};
use axum::Json;
use axum::http::header::ALLOW;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Deserializer};
use serde_json::json;
use tokio::time::{Instant, sleep};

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
    /// The one order that the path takes, and its method.
    Node(Order, &'static str),
}

impl Resource {
    /// `None`: the path is not one of these routes.
    pub(crate) fn at(path: &str) -> Option<Self> {
        let segments: Vec<_> = path.strip_prefix("/v1/")?.splitn(4, '/').collect();
        Some(match *segments {
            ["cluster"] => Self::Cluster,
            ["cluster", "settings"] => Self::Settings,
            ["nodes"] => Self::Nodes,
            ["nodes", name] => Self::Node(Order::Remove(name.to_owned()), "DELETE"),
            ["nodes", name, "drain"] => Self::Node(Order::Drain(name.to_owned()), "POST"),
            ["nodes", name, "undrain"] => Self::Node(Order::Undrain(name.to_owned()), "POST"),
            _ => return None,
        })
    }

    fn methods(&self) -> &'static str {
        match self {
            Self::Cluster | Self::Nodes => "GET, HEAD",
            Self::Settings => "GET, HEAD, PATCH",
            Self::Node(_, method) => method,
        }
    }

    /// What a writing request with this body asks for.
    fn order(self, body: &[u8]) -> Result<Order, Refused> {
        match self {
            Self::Node(order, _) if matches!(body.trim_ascii(), b"" | b"{}") => Ok(order),
            Self::Settings => settings(body).map(Order::Set),
            _ => Err(Refused::bad_request(
                "this route takes no body; dry_run and wait are query parameters",
            )),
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
    let answered = if head.method.is_safe() {
        show(&*door.service, &resource, head.uri.query())
    } else {
        // If the proxy repeats a request, another node may have applied it already (H4).
        let repeated = caller.repeats(&head.headers);
        let changed = change(door, caller, resource, &head, body).await;
        changed.map_err(|refused| if repeated { refused.unknown() } else { refused })
    };
    answered.unwrap_or_else(|refused| refused.answer(&head.headers))
}

fn show(
    service: &impl Service,
    resource: &Resource,
    query: Option<&str>,
) -> Result<Response, Refused> {
    if query.is_some_and(|query| !query.is_empty()) {
        return Err(Refused::bad_request("a GET of this route takes no query parameters"));
    }
    let status = service.status();
    let Some(overview) = status.cluster else {
        let reason = status.reason.unwrap_or_else(|| "it belongs to no cluster yet".to_owned());
        return Err(Refused::by_service(&Refusal::NotReady { reason }.into(), false));
    };
    Ok(match resource {
        Resource::Nodes => Json(json!({"nodes": overview.nodes})).into_response(),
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
    let (dry_run, wait) = parameters(head.uri.query().unwrap_or_default())?;
    let (bytes, hold) = body::receive(body, &door.body_bytes, &door.options).await?;
    let order = resource.order(&bytes)?;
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

/// 200 if the order is carried out, else 202; and the plan with the steps that are left.
fn progress(overview: Option<Overview>, order: &Order, plan: &Plan) -> (StatusCode, Plan) {
    let (is_done, steps) = match overview.filter(|overview| overview.version >= plan.version) {
        Some(overview) => (overview.has_done(order, plan), overview.steps),
        None => (plan.steps.is_empty(), plan.steps.clone()),
    };
    (if is_done { StatusCode::OK } else { StatusCode::ACCEPTED }, Plan { steps, ..plan.clone() })
}

/// The query's `dry_run` and `wait`.
fn parameters(query: &str) -> Result<(bool, bool), Refused> {
    let (mut dry_run, mut wait) = (None, None);
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let wrong = |why| Err(Refused::bad_request(format!("query parameter {pair:.80} {why}")));
        let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
        let parameter = match name {
            "dry_run" => &mut dry_run,
            "wait" => &mut wait,
            _ => return wrong("is unknown; there are dry_run and wait"),
        };
        let value = match value {
            "true" | "1" => true,
            "false" | "0" => false,
            _ => return wrong("must be true or false"),
        };
        if parameter.replace(value).is_some() {
            return wrong("is given twice");
        }
    }
    Ok((dry_run == Some(true), wait == Some(true)))
}

/// The body of a change of settings. What is absent stays as it is.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Patch {
    #[serde(default, deserialize_with = "present")]
    replicas: Option<usize>,
    #[serde(default, deserialize_with = "present")]
    replace_after_ms: Option<Option<u64>>,
}

/// Keeps `null` apart from an absent field.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(json: D) -> Result<Option<T>, D::Error> {
    T::deserialize(json).map(Some)
}

fn settings(body: &[u8]) -> Result<Vec<Setting>, Refused> {
    let wrong = |why: &str| {
        let example = r#"{"replicas":3,"replace_after_ms":null}"#;
        Refused::bad_request(format!("{why:.200}; send settings such as {example}"))
    };
    // Serde would also read the fields from an array.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(wrong("the body is not a JSON object"));
    }
    let patch: Patch = serde_json::from_slice(body).map_err(|error| wrong(&error.to_string()))?;
    let mut settings = Vec::from_iter(patch.replicas.map(Setting::Replicas));
    settings.extend(patch.replace_after_ms.map(Setting::ReplaceAfterMs));
    if settings.is_empty() {
        return Err(wrong("the body names no setting"));
    }
    Ok(settings)
}
