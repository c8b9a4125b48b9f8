//! Says what a scale-down does to the zones, which an orchestrator ignores when it picks the nodes.

use api::health::{Report, zone_risk};

use super::ScaleArgs;

/// Compares the cluster before and after the surplus nodes were drained.
pub(super) fn warnings(before: &Report, after: &Report, args: &ScaleArgs) -> Vec<String> {
    let mut warnings = Vec::new();
    for zone in &after.zones {
        let name = &zone.name;
        let mut nodes = after.nodes.iter().filter(|node| node.zone.as_ref() == Some(name));
        let was_safe = before.zones.iter().any(|old| old.name == *name && old.survives_loss);

        if nodes.all(|node| args.is_surplus(&node.name)) {
            warnings
                .push(format!("no node stays in zone {name}; scale up again, or move one there"));
        } else if was_safe && !zone.survives_loss {
            warnings.push(zone_risk(name, &zone.groups_at_risk));
        }
    }
    warnings
}
