//! Warns about an admin operation after which a group would not survive the loss of a zone.
//!
//! Unlike the health report, this counts unreachable voters too. Otherwise a node that restarts
//! would hide a lasting risk, because the group would seem to have had it before.

use std::collections::BTreeSet;

use api::health::zone_risk;
use api::topology::{Placement, Topology, Zone};
use api::{GroupId, majority};

use crate::placement::health::Health;
use crate::placement::policy;

/// Returns a warning for each zone that some group needs in `future`, but does not need `now`.
pub(super) fn warnings(now: &Topology, future: &Topology) -> Vec<String> {
    let zones: BTreeSet<_> = future.members().filter_map(|(id, _)| future.zone(id)).collect();
    let warning = |zone: &Zone| {
        let is_new_risk = |gid: &GroupId| needs(future, *gid, zone) && !needs(now, *gid, zone);
        let groups: Vec<_> =
            future.groups.keys().copied().filter(is_new_risk).map(|gid| gid.0).collect();
        (!groups.is_empty())
            .then(|| format!("after this change, {}", zone_risk(zone.as_str(), &groups)))
    };
    zones.into_iter().filter_map(warning).collect()
}

/// Returns the warnings for adding the group `gid` with `size` replicas, unless it exists already.
pub(super) fn for_new_group(
    now: &Topology,
    health: &Health,
    gid: GroupId,
    size: Option<usize>,
) -> Vec<String> {
    let Some(voters) = policy::initial_voters(now, health, size) else { return Vec::new() };
    let mut future = now.clone();
    future.groups.entry(gid).or_insert_with(|| Placement::bootstrapped(voters, now.version));
    warnings(now, &future)
}

/// Returns whether the group exists, and has no majority of voters outside the zone.
fn needs(topology: &Topology, gid: GroupId, zone: &Zone) -> bool {
    topology.groups.get(&gid).is_some_and(|group| {
        !majority::agrees(std::slice::from_ref(&group.voters), |id| topology.zone(id) != Some(zone))
    })
}
