//! Merges the nodes' warnings about access control.

use std::collections::BTreeMap;

use crate::status::Status;

/// Returns each warning once, after the names of the nodes that report it.
pub(super) fn auth_warnings(statuses: &[&Status]) -> Vec<String> {
    let mut nodes = BTreeMap::<_, Vec<&str>>::new();
    for status in statuses {
        for warning in status.auth.unwrap_or_default().warnings() {
            nodes.entry(warning).or_default().push(&status.node);
        }
    }
    nodes.iter().map(|(warning, nodes)| format!("{}: {warning}", nodes.join(", "))).collect()
}
