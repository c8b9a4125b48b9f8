//! Reports replicas that differ, writes that may be lost, and when each group was last found equal.

use super::endpoints::EndpointResponse;
use super::problem::ClusterProblem;
use super::report::Report;

impl Report {
    /// Adds the results of the comparisons that the nodes of this cluster have made.
    pub(super) fn add_divergence(&mut self, responses: &[EndpointResponse]) {
        for (endpoint, response) in self.endpoints.iter().zip(responses) {
            let Some(node) = &endpoint.node else { continue };
            if endpoint.removed || endpoint.cluster_id != self.cluster_id {
                continue;
            }

            let folders = response.diagnostics.lost_writes.iter();
            self.lost_writes.extend(folders.map(|folder| (node.clone(), folder.clone())));

            for group in &mut self.groups {
                let Some(found) = response.diagnostics.comparisons.get(&group.gid) else {
                    continue;
                };
                group.equal_age_ms = group.equal_age_ms.into_iter().chain(found.equal_age_ms).max();
                group.difference = group.difference.take().or_else(|| found.difference.clone());
            }
        }
    }
}

pub(super) fn problems(report: &Report) -> Vec<ClusterProblem> {
    let mut problems = Vec::new();
    for (node, folder) in &report.lost_writes {
        problems.push(ClusterProblem::new(
            format!(
                "acknowledged writes may be lost: a leader lacked entries that {node} had committed"
            ),
            format!(
                "{node} keeps them in {folder}; follow \"Acknowledged writes may be lost\" in the \
                 manual, and then move or delete it. Check the other nodes' disks, because one \
                 has lost synced writes"
            ),
        ));
    }

    for group in &report.groups {
        let Some(difference) = &group.difference else { continue };
        problems.push(ClusterProblem::new(
            format!("the replicas of group {} differ: {difference}", group.gid),
            "a replica that differs from a majority repairs itself, so start any voters that are \
             down; without such a majority nothing is deleted, and you must choose the right one",
        ));
    }
    problems
}
