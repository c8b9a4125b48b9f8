//! Reports an upgrade that can still be undone, and nodes whose release is too old.

use super::Notice;
use super::endpoints::EndpointResponse;
use super::problem::ClusterProblem;
use super::report::Report;
use crate::auth::audit::time_text;
use crate::version::upgrade_advice;

impl Report {
    /// Adds what the nodes that have the current cluster version know about the upgrade.
    pub(super) fn add_upgrade(&mut self, responses: &[EndpointResponse]) {
        let mut waits = Vec::new();
        for EndpointResponse { status, diagnostics, .. } in responses {
            let Ok(status) = status else { continue };
            let cluster_version = status.cluster.as_ref().map(|overview| overview.level);
            if status.cluster_id != self.cluster_id || cluster_version != Some(self.cluster_version)
            {
                continue;
            }

            self.obsolete_nodes.extend(diagnostics.obsolete_nodes.iter().cloned());
            waits.extend(&diagnostics.open_upgrade);
        }

        // Any node may become the meta group's leader, and then acts on its own wait.
        let earliest = waits.into_iter().min_by_key(|wait| wait.finishes_ms.unwrap_or(u64::MAX));
        self.open_upgrade = earliest.cloned();
    }
}

pub(super) fn notice(report: &Report) -> Option<Notice> {
    let upgrade = report.open_upgrade.as_ref()?;
    let down = report.nodes.iter().filter(|node| !node.reachable);
    let down = Vec::from_iter(down.map(|node| node.name.as_str())).join(", ");
    let time = upgrade.finishes_ms.map(|finishes_ms| time_text(finishes_ms - finishes_ms % 1000));
    let until = match time {
        Some(time) if down.is_empty() => format!("about {time}"),
        Some(time) => format!("about {time}, and then until you start or remove {down}"),
        None => "you finish the upgrade".to_owned(),
    };
    let message = format!(
        "all nodes are upgraded, and you can go back to {} until {until}; \
         `rdbctl cluster finish-upgrade` enables the new features now",
        upgrade.previous_release
    );
    Some(Notice { code: "upgrade_open".to_owned(), message })
}

/// Returns the problem of a node whose release is too old to take part.
pub(super) fn obsolete_node(report: &Report, name: &str) -> Option<ClusterProblem> {
    report.obsolete_nodes.contains(name).then(|| {
        ClusterProblem::new(
            format!("{name} is rejected, because its release is too old"),
            upgrade_advice(report.cluster_version),
        )
    })
}
