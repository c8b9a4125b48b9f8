//! Describes the work that a cluster has left, and what may hold it up.

use client::cluster::{
    Action, GroupState, Overview, Replica, Role, ShardSet, Stage, Step, Transfer,
};

use crate::table::escape_field;

/// Summarizes the remaining replica steps on one line. Returns `None` if there are none.
pub(crate) fn steps_left(steps: &[Step]) -> Option<String> {
    // Show a copy first, because the other steps of a group wait for its copies.
    let copy = steps.iter().find(|step| step.action == Action::Copy);
    let Step { gid, node, action, .. } = copy.or(steps.first())?;
    let what = match action {
        Action::Copy => format!("copy group {gid} to {node}"),
        Action::Drop => format!("drop {node} from group {gid}"),
        _ => format!("{action} {node} in group {gid}"),
    };
    Some(match steps.len() {
        1 => format!("1 step left: {what}"),
        many => format!("{many} steps left: {what}, ..."),
    })
}

/// Summarizes the pending group changes and shard moves on one line. Returns `None` if there are
/// none.
pub(crate) fn resharding_left(
    groups: impl Iterator<Item = (u32, GroupState)>,
    transfers: &[Transfer],
) -> Option<String> {
    let changing =
        groups.filter(|(_, state)| !matches!(state, GroupState::Active | GroupState::Unknown));
    let mut parts: Vec<_> =
        changing.map(|(gid, state)| format!("group {gid} is {state}")).collect();
    let open = transfers.iter().filter(|transfer| transfer.stage != Stage::Clearing);
    let shards = open.fold(ShardSet::default(), |all, transfer| all | transfer.shards);
    parts.extend(transfers.first().map(|first| {
        if shards.is_empty() {
            format!("group {} is deleting the rows that have moved", first.from)
        } else {
            format!("{} left to move", shard_count(shards))
        }
    }));
    let obstacle = transfers.iter().find_map(|transfer| transfer.obstacle.as_ref());
    parts.extend(obstacle.map(|obstacle| format!("waiting for {obstacle}")));
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Formats the number of shards, as in "1 shard" or "24 shards".
pub(crate) fn shard_count(shards: ShardSet) -> String {
    match shards.len() {
        1 => "1 shard".to_owned(),
        many => format!("{many} shards"),
    }
}

/// Lists what may delay a change: the cluster's warnings, and unreachable nodes that are due to
/// receive replicas.
pub(crate) fn obstacles(overview: &Overview) -> Vec<String> {
    let is_coming = |replica: &Replica| matches!(replica.role, Role::Waiting | Role::Copying);
    let silent = overview
        .nodes
        .iter()
        .filter(|node| !node.reachable && node.replicas.iter().any(is_coming))
        .map(|node| format!("{} must receive replicas but is unreachable: start it", node.name));
    let all = overview.warnings.iter().map(|warning| warning.message.clone()).chain(silent);
    all.map(|message| format!("warning: {}", escape_field(&message))).collect()
}
