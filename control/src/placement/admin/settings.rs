//! Validates a change of cluster settings, and describes its effect on groups and shards.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::cluster::{AdminResponse, PlacementChange, Setting};
use api::limits::{REPLACE_AFTER_MIN_MS, REPLICAS_MAX};
use api::service::RequestError;
use api::topology::{PlacementSetting, Topology, TopologyChange, Zone};
use state::MetaState;

use crate::placement::health::Health;
use crate::sharding::{growth, progress};

/// Checks the values, and returns the change that sets them.
pub(super) fn change(
    settings: &[Setting],
    change: &PlacementChange,
) -> Result<TopologyChange, RequestError> {
    settings.iter().try_for_each(|setting| check(*setting))?;
    if change.is_empty() {
        return Ok(TopologyChange::Set(settings.to_vec()));
    }
    let mut placement = Vec::new();
    if let Some(name) = &change.leader_zone {
        let zone = name.as_deref().map(str::parse::<Zone>).transpose();
        let zone = zone.map_err(|error| RequestError::ChangeRefused(error.to_string()))?;
        placement.push(PlacementSetting::LeaderZone(zone));
    }
    placement.extend(change.auto_groups.map(PlacementSetting::AutoGroups));
    Ok(TopologyChange::Configure { settings: settings.to_vec(), placement })
}

fn check(setting: Setting) -> Result<(), RequestError> {
    Err(RequestError::ChangeRefused(match setting {
        Setting::Replicas(replicas) if !(1..=REPLICAS_MAX).contains(&replicas) => {
            format!("cluster.replicas must be from 1 to {REPLICAS_MAX}, not {replicas}")
        }
        Setting::ReplaceAfterMs(Some(ms)) if ms < REPLACE_AFTER_MIN_MS => format!(
            "cluster.replace_after must be at least {REPLACE_AFTER_MIN_MS} ms or never, not {ms} ms"
        ),
        _ => return Ok(()),
    }))
}

/// Fails if the settings name a leader zone without an active node, which is likely a typo.
pub(super) fn check_leader_zone(
    topology: &Topology,
    settings: &[PlacementSetting],
) -> Result<(), RequestError> {
    let zones = topology.active().filter_map(|id| topology.zone(id));
    let zones: BTreeSet<_> = zones.map(Zone::as_str).collect();
    for setting in settings {
        if let PlacementSetting::LeaderZone(Some(zone)) = setting
            && !zones.contains(zone.as_str())
        {
            let advice = if zones.is_empty() {
                "set node.zone on the nodes first".to_owned()
            } else {
                let names: Vec<_> = zones.into_iter().collect();
                format!("choose one of {}", names.join(", "))
            };
            let why = format!("zone {zone} has no active node; {advice}");
            return Err(RequestError::ChangeRefused(why));
        }
    }
    Ok(())
}

/// Adds the shard moves and the new groups that follow from `auto_groups` in this topology.
pub(super) fn describe_auto_groups(
    meta: &MetaState,
    topology: &Topology,
    health: &Health,
    response: &mut AdminResponse,
) {
    let meta = MetaState { topology: Arc::new(topology.clone()), ..meta.clone() };
    response.plan.transfers = progress::transfers(&meta, health);
    response.plan.config = meta.config.0;
    let missing = growth::missing(topology);
    if topology.auto_groups && missing > 0 {
        let noun = if missing == 1 { "group" } else { "groups" };
        response.warnings.push(format!(
            "auto_groups adds {missing} {noun} in the background once the nodes have stayed the \
             same for a while, and never removes any"
        ));
    }
}
