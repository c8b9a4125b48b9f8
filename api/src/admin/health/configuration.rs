//! Warns of settings that work today, but not at the next start or restore.

use std::collections::{BTreeMap, BTreeSet};

use super::Notice;
use super::endpoints::EndpointResponse;
use super::report::Report;
use crate::status::Diagnostics;

impl Report {
    /// Adds what the members report about their configuration.
    pub(super) fn add_configuration(&mut self, responses: &[EndpointResponse]) {
        // Nodes usually share their settings, so each warning is given once, with all its nodes.
        let mut warned = BTreeMap::<_, BTreeSet<&str>>::new();
        for (endpoint, response) in self.endpoints.iter().zip(responses) {
            let is_member = !endpoint.removed && endpoint.cluster_id == self.cluster_id;
            let Some(node) = endpoint.node.as_deref().filter(|_| is_member) else { continue };
            for warning in warnings(&response.diagnostics) {
                warned.entry(warning).or_default().insert(node);
            }
        }

        let notices = warned.into_iter().map(|((code, text), nodes)| Notice {
            code: code.to_owned(),
            message: format!("{}: {text}", Vec::from_iter(nodes).join(", ")),
        });
        self.configuration_notices = notices.collect();
    }
}

/// Returns the code and the text of each warning about one node.
fn warnings(node: &Diagnostics) -> Vec<(&'static str, String)> {
    let mut warnings = Vec::new();
    for name in &node.removed_seeds {
        let text = format!(
            "the seeds name the removed node {name}, for which a restore would wait; delete it \
             from peer.seeds, peer.seeds_file and cluster.initial_members"
        );
        warnings.push(("removed_seed", text));
    }

    let edits = &node.config_edits;
    if !edits.needs_restart.is_empty() {
        let names = Vec::from_iter(edits.needs_restart.iter().map(String::as_str)).join(", ");
        let text = format!("{names} changed in the configuration file; restart to apply that");
        warnings.push(("config_edited", text));
    }
    if edits.is_invalid {
        let text = "the configuration file is invalid, so a restart would fail; run `rdb config \
                    check` there";
        warnings.push(("config_edited", text.to_owned()));
    }
    warnings
}
