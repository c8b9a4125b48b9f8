//! Builds a report from the responses of the endpoints.

use api::health::{EndpointResponse, Report};
use client::status::{Diagnostics, Seen};

use crate::admin::progress::resharding_left;
use crate::error::error_reason;

/// Merges statuses that come without diagnostics.
pub(crate) fn of(seen: &[Seen]) -> Report {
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
    Report::of(responses.collect())
}

/// Summarizes the pending group changes and shard moves on one line.
pub(crate) fn resharding(report: &Report) -> Option<String> {
    resharding_left(report.groups.iter().map(|group| (group.gid, group.state)), &report.transfers)
}
