//! Builds a report from the responses of the endpoints.

use api::health::{EndpointResponse, Report};
use client::Client;
use client::status::{Diagnostics, Seen, Status};

use crate::admin::progress::resharding_left;
use crate::error::error_reason;

/// Merges statuses that come without diagnostics.
pub(crate) fn from_statuses(seen: &[Seen]) -> Report {
    diagnosed(seen.iter().map(|seen| (seen.clone(), Diagnostics::default())).collect())
}

/// Merges statuses with their diagnostics.
pub(crate) fn diagnosed(responses: Vec<(Seen, Diagnostics)>) -> Report {
    let responses =
        responses.into_iter().map(|(Seen { endpoint, status }, diagnostics)| EndpointResponse {
            endpoint,
            status: status.map_err(|error| error_reason(&error)),
            diagnostics,
        });
    Report::from_responses(responses.collect())
}

/// Merges the endpoints' responses, and fetches the statuses of the other nodes through them.
pub(crate) async fn fetch(client: &Client, responses: Vec<(Seen, Diagnostics)>) -> Report {
    let direct = diagnosed(responses.clone());
    if direct.nodes.iter().all(|node| node.ready.is_some() || !node.reachable) {
        return direct;
    }
    with_relayed(&direct.cluster_id, responses, client.relayed_statuses().await)
}

/// Merges the responses with the relayed statuses of one cluster. Those are newer, so they replace
/// a node's direct response, which would seem to lag.
pub(super) fn with_relayed(
    cluster_id: &str,
    mut responses: Vec<(Seen, Diagnostics)>,
    relayed: Vec<(Status, Diagnostics)>,
) -> Report {
    let endpoints = responses.len();
    for (status, diagnostics) in relayed {
        if status.cluster_id == cluster_id {
            responses
                .push((Seen { endpoint: status.node.clone(), status: Ok(status) }, diagnostics));
        }
    }
    let mut report = diagnosed(responses);
    report.endpoints.truncate(endpoints);
    report
}

/// Summarizes the pending group changes and shard moves on one line.
pub(crate) fn resharding(report: &Report) -> Option<String> {
    resharding_left(report.groups.iter().map(|group| (group.gid, group.state)), &report.transfers)
}
