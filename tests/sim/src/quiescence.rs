//! Checks that the cluster has no work left, and that its status matches its actual state.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Debug;

use api::cluster::{NodeState, Overview, Role};
use api::limits::SHARDS;
use api::topology::{GroupState, Placement};
use api::version;
use api::{GroupId, NodeId, ShardSet};
use state::MetaState;

use crate::node::SimNode;
use crate::testbed::Testbed;
use crate::zones;

/// Returns an error that says why these nodes are not quiescent yet, if they are not.
pub fn check(testbed: &Testbed<'_>, nodes: &[usize]) -> Result<(), String> {
    let mut version = None;
    for node in nodes.iter().map(|n| testbed.node(*n)) {
        check_node(testbed, node, &mut version)
            .map_err(|what| format!("{} is not quiescent: {what}", node.name))?;
    }
    // While a node is down, repairs may exceed the cap of a zone.
    if nodes == testbed.present() { zones::check_placement(testbed) } else { Ok(()) }
}

fn check_node(
    testbed: &Testbed<'_>,
    node: &SimNode,
    version: &mut Option<[u64; 2]>,
) -> Result<(), String> {
    let status = node.status().ok_or("it is down")?;
    same("why it is not ready", status.reason, None)?;
    let overview = status.cluster.ok_or("it has no cluster")?;
    same("steps", overview.steps.as_slice(), &[])?;
    same("transfers", overview.transfers.as_slice(), &[])?;
    same("cluster version", overview.level, version::latest())?;
    let own = [overview.version, overview.config];
    same("version and map", own, *version.get_or_insert(own))?;
    let mut names: Vec<_> = overview.nodes.iter().map(|node| &node.name).collect();
    names.sort();
    let mut present = Vec::from_iter(testbed.present().iter().map(|n| &testbed.node(*n).name));
    present.sort();
    same("nodes", names, present)?;
    let is_dead = overview.node(&node.name).is_some_and(|it| it.state == NodeState::Dead);
    same("marked as dead", is_dead, false)?;
    let meta = node.meta().ok_or("it has no map")?;
    let owned = meta.groups.iter().map(|gid| meta.owned_by(*gid).len()).sum();
    same(
        "shards with a group",
        owned,
        if meta.groups.is_empty() { 0 } else { usize::from(SHARDS) },
    )?;
    check_balance(&meta)?;
    (0..=meta.topology.last_group().0).map(GroupId).try_for_each(|gid| {
        match meta.topology.groups.get(&gid) {
            Some(placement) => check_group(node, NodeId(status.node_id), &overview, gid, placement),
            None => same("open or on disk", node.replica(gid).is_some() || node.stores(gid), false),
        }
        .and_then(|()| check_shards(node, &meta, gid).map_err(|what| what.to_string()))
        .map_err(|what| format!("group {gid}: {what}"))
    })
}

/// Unpinned shards are spread evenly over the shared groups, or over all groups if none is shared.
fn check_balance(meta: &MetaState) -> Result<(), String> {
    let has_shared = meta.topology.data_groups().any(|(_, group)| !group.dedicated);
    let mut counts = Vec::new();
    for (gid, group) in meta.topology.data_groups() {
        let unpinned = (meta.owned_by(gid) - meta.sharding.pinned()).len();
        if group.dedicated && has_shared {
            same("unpinned shards of a dedicated group", unpinned, 0)?;
        } else {
            counts.push(unpinned);
        }
    }
    let allowed = counts.iter().min().map(|least| least + 1);
    same("balanced", counts.into_iter().max() <= allowed, true)
}

/// A replica serves exactly the shards that the map gives its group, and holds nothing else.
fn check_shards(node: &SimNode, meta: &MetaState, gid: GroupId) -> Result<(), Box<dyn Error>> {
    let Some(replica) = node.replica(gid).filter(|_| gid != GroupId::META) else { return Ok(()) };
    let (state, owned) = (replica.store.view()?, meta.owned_by(gid));
    same("moves", state.sides()?, Vec::new())?;
    same("served shards", state.owned_shards()?.iter().map(|it| it.0).collect(), owned)?;
    same("pinned and absent", meta.sharding.pinned_to(gid) - owned, ShardSet::default())?;
    Ok(same("rows of other shards", state.size(ShardSet::ALL - owned)?.rows, 0)?)
}

/// Checks that the overview has the configured replicas, and that disk and membership agree.
fn check_group(
    node: &SimNode,
    me: NodeId,
    overview: &Overview,
    gid: GroupId,
    placement: &Placement,
) -> Result<(), String> {
    same("group state", placement.state, GroupState::Active)?;
    let [voters, learners] = [Role::Voter, Role::Learner].map(|role| {
        let replica = api::cluster::Replica { gid: gid.0, role };
        let nodes = overview.nodes.iter().filter(|node| node.replicas.contains(&replica));
        nodes.map(|node| NodeId(node.node_id)).collect::<BTreeSet<_>>()
    });
    let usable = overview.nodes.iter().filter(|node| node.state != NodeState::Drained).count();
    let replicas = usable.min(placement.size.or(overview.settings.replicas).unwrap_or(usable));
    same("voters", voters.len(), replicas - usize::from(replicas.is_multiple_of(2)))?;
    let members = if gid == GroupId::META { overview.nodes.len() } else { replicas };
    same("members", voters.len() + learners.len(), members)?;
    let is_member = voters.contains(&me) || learners.contains(&me);
    let replica = node.replica(gid);
    same("open and on disk", [replica.is_some(), node.stores(gid)], [is_member; 2])?;
    let Some(replica) = replica else { return Ok(()) };
    let stored = replica.handle.metrics().membership_config;
    same("voters in its log", stored.get_joint_config().clone(), vec![voters])?;
    same("learners in its log", stored.membership().non_write_voter_ids().collect(), learners)
}

pub(crate) fn same<T: Debug + PartialEq>(what: &str, found: T, expected: T) -> Result<(), String> {
    if found == expected {
        Ok(())
    } else {
        Err(format!("{what}: got {found:?}, expected {expected:?}"))
    }
}
