//! Serves `/v1/health`, `/v1/statuses`, `/v1/stats` and `GET /v1/backups`, which combine the
//! reports of all nodes.
//!
//! Nodes send each other their reports as JSON, so a later release may add fields. A node that
//! gives no report is left to what the others know about it.

use std::sync::Arc;

use api::health::{self, ClusterProblem, EndpointResponse, Notice, Report};
use api::schedule::Backups;
use api::service::{PeerReport, Reporter, Topic};
use api::status::Diagnostics;
use serde::Serialize;

use super::stats;
use super::status::FullStatus;
use crate::call::Access;
use crate::http::error::HttpError;
use crate::http::reply::Reply;
use crate::request::Request;
use crate::state::ServerState;

/// The health of the cluster, merged from all nodes that the responding node can reach.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Health {
    /// The name of the responding node.
    node: String,
    /// One line with the number of problems, and how many more nodes may fail.
    summary: String,
    /// How many more nodes may fail. `None` if a group has no majority, or there is no cluster yet.
    spare: Option<usize>,
    /// The unreachable nodes that vote in a group without a majority.
    bring_back: Vec<String>,
    /// The problems, the most severe first.
    problems: Vec<ClusterProblem>,
    /// The warnings that are not problems.
    notices: Vec<Notice>,
    /// Whether auth is enabled.
    auth_enabled: bool,
    #[serde(flatten)]
    report: Report,
}

/// The statuses of all nodes that the responding node can reach.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Statuses {
    /// Each node's own view, sorted by the node's name. The responding node is included.
    statuses: Vec<FullStatus>,
}

/// Returns the source of the reports that this node gives to the others.
pub(crate) fn reporter(state: &Arc<ServerState>) -> Reporter {
    // The state owns the service, which keeps the reporter.
    let state = Arc::downgrade(state);
    Box::new(move |topic| {
        let state = state.upgrade()?;
        let reply = match topic {
            Topic::Status => Reply::json(&FullStatus::from_state(&state)),
            Topic::Stats => Reply::json(&stats::Stats::from_state(&state)),
            Topic::Top => Reply::json(&state.activity.top.report()),
            Topic::Slow => Reply::json(&state.activity.slow.report()),
            Topic::Log => Reply::json(&state.activity.settings.report()),
        };
        Some(reply.body)
    })
}

/// Handles `GET /v1/health`.
pub(crate) async fn health(request: Request<'_>) -> Result<Reply, HttpError> {
    combine(request, Topic::Status, Health::new).await
}

/// Handles `GET /v1/statuses`.
pub(crate) async fn statuses(request: Request<'_>) -> Result<Reply, HttpError> {
    combine(request, Topic::Status, Statuses::new).await
}

/// Handles `GET /v1/stats`.
pub(crate) async fn stats(request: Request<'_>) -> Result<Reply, HttpError> {
    combine(request, Topic::Stats, stats::ClusterStats::new).await
}

/// Handles `GET /v1/backups`.
pub(crate) async fn backups(request: Request<'_>) -> Result<Reply, HttpError> {
    combine(request, Topic::Status, |state, peers| {
        let statuses = Statuses::new(state, peers).statuses;
        let nodes = Vec::from_iter(statuses.into_iter().map(|status| status.diagnostics));
        let mut backups = Backups::of(nodes.iter().filter_map(|node| node.backups.clone()));
        backups.replicas_differ = nodes.iter().any(Diagnostics::replicas_differ);
        backups
    })
    .await
}

/// Combines the reports on `topic`. That contacts other nodes, and so takes a permit.
pub(super) async fn combine<T: Serialize + 'static>(
    mut request: Request<'_>,
    topic: Topic,
    merge: fn(&ServerState, Vec<PeerReport>) -> T,
) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let state = Arc::clone(request.state());
    let timeout = state.options.request_timeout;
    let combined = async move {
        let peers = state.service.peer_reports(topic).await;
        Ok(Reply::json(&merge(&state, peers)))
    };
    // The service bounds its own wait, which may exceed a short request timeout.
    let timeout = timeout.max(api::limits::REQUEST_TIMEOUT_DEFAULT);
    let reply = request.execute(timeout, Access::Read, combined).await?;
    reply.private().reserve(request.guard.account(), false)
}

impl Health {
    fn new(state: &ServerState, peers: Vec<PeerReport>) -> Self {
        let FullStatus { status, diagnostics } = FullStatus::from_state(state);
        let node = status.node.clone();
        let auth_enabled = status.auth.is_some_and(|auth| auth.enabled);
        let own =
            EndpointResponse { endpoint: "this node".to_owned(), status: Ok(status), diagnostics };
        let others = peers.iter().filter_map(parse).map(|peer| EndpointResponse {
            endpoint: "a peer".to_owned(),
            status: Ok(peer.status),
            diagnostics: peer.diagnostics,
        });
        let mut report = Report::from_responses(others.chain([own]).collect());
        let problems = health::problems(&report);
        report.endpoints.clear();
        Self {
            node,
            summary: health::summary(&report, &problems),
            spare: report.spare(),
            bring_back: report.to_bring_back(),
            problems,
            notices: health::notices(&report),
            auth_enabled,
            report,
        }
    }
}

impl Statuses {
    fn new(state: &ServerState, peers: Vec<PeerReport>) -> Self {
        let mut statuses = vec![FullStatus::from_state(state)];
        statuses.extend(peers.iter().filter_map(parse));
        statuses.sort_by(|a, b| a.status.node.cmp(&b.status.node));
        Self { statuses }
    }
}

fn parse(peer: &PeerReport) -> Option<FullStatus> {
    let json = peer.body.as_ref()?;
    Some(FullStatus {
        status: serde_json::from_slice(json).ok()?,
        diagnostics: serde_json::from_slice(json).ok()?,
    })
}
