//! Executes the admin operations that add and remove groups, and that pin shards.
//!
//! The meta group validates an operation when it applies it. A dry run applies it to a copy of the
//! meta state instead.

use std::sync::Arc;

use failpoints::CrashPoint;
use tokio::time::Instant;

use api::cluster::{AdminOp, AdminRequest, AdminResponse, Plan};
use api::collection::Layout;
use api::limits::{GROUPS_MAX, REPLICAS_MAX};
use api::meta::ReshardResult;
use api::reshard::{NewGroup, Reshard};
use api::service::{Call, RequestError};
use api::topology::{GroupState, Topology};
use api::{GroupId, Verdict};
use state::MetaState;

use super::{growth, progress};
use crate::placement::health::Health;
use crate::placement::policy;
use node::Router;
use raft::group::view::Cluster;
use space::maps;

/// Why no group can be added if [`can_map`] is false.
pub(super) const NO_ADDRESS_SPACE: &str =
    "a node has too little address space for another group; lower storage.map_size";

/// Why no group can be added if it would have no initial voters.
pub(super) const NO_VOTERS: &str =
    "too few nodes are reachable and have free space; see `rdbctl status`";

/// Executes an operation on groups or shards, or only plans it. The caller must have caught up with
/// the meta group since the call began.
pub(crate) async fn execute(
    router: &Router,
    cluster: &Cluster,
    call: Call,
    request: &AdminRequest,
    dry_run: bool,
) -> Result<AdminResponse, RequestError> {
    let op = request.op();
    let collection = request.collection();
    let begun = Instant::now();
    let left = || call.timeout.saturating_sub(begun.elapsed());

    // The change runs on a copy of the state first, for the checks and for a dry run.
    let mut meta = MetaState::clone(&*cluster.meta()?);
    let health = Health::observe(&router.node, cluster, &meta.topology);
    let (change, named) = change_of(router, cluster, &meta.topology, &health, request)?;
    let before = Arc::clone(&meta.topology);
    let mut outcome = meta.reshard(&change, 0);
    if let Reshard::RemoveGroup { group, .. } = change
        && outcome.verdict == Verdict::Done
    {
        stays_removed(group, &before, &meta.topology)?;
        can_close(&meta.topology, &health)?;
    }
    check_dedication(&meta.topology, request, &outcome)?;

    // A pin to an unknown group fails here, without a log entry.
    let is_unknown_group =
        matches!(op, AdminOp::Pin { .. }) && outcome.verdict == Verdict::NotFound;
    if !dry_run && !is_unknown_group {
        let call = Call { timeout: left(), ..call };
        (outcome, _) = router.meta_write(cluster, call, change).await?;

        // If this node lags, the local copy is a good estimate of the remaining work.
        let applied = cluster.meta_from(outcome.config.0, left() / 2).await;
        meta = applied.map_or(meta, Arc::unwrap_or_clone);
        // The collection may have been dropped since the first check.
        check_dedication(&meta.topology, request, &outcome)?;
    }

    if named.is_none() && outcome.verdict == Verdict::Mismatch && !can_map(router, &meta.topology) {
        return Err(RequestError::ChangeRefused(NO_ADDRESS_SPACE.to_owned()));
    }
    let group = check_outcome(&meta.topology, op, named, &outcome)?;
    if !dry_run {
        tracing::info!(?op, collection, group, "accepted an admin operation");
        CrashPoint::AdminOpAccepted.reached();
    }

    let mut response = AdminResponse::from(Plan {
        version: cluster.topology().version,
        dry_run,
        config: outcome.config.0,
        group,
        transfers: progress::transfers(&meta, &health),
        ..Plan::default()
    });
    if let Some(name) = collection {
        let others = meta.ordered_in(Layout::Ordered.shards(name)).filter(|other| *other != name);
        response.shared_with = others.map(str::to_owned).collect();
    }
    Ok(response)
}

/// Fails if the request asks for a dedicated group that its collection cannot have.
fn check_dedication(
    topology: &Topology,
    request: &AdminRequest,
    outcome: &ReshardResult,
) -> Result<(), RequestError> {
    let Some(name) = request.collection() else { return Ok(()) };
    let size = |gid| topology.groups.get(&gid)?.size.or(topology.settings.replicas);
    match (outcome.verdict, outcome.added, request.op()) {
        (Verdict::NotFound, ..) => Err(RequestError::NoSuchCollection { name: name.to_owned() }),
        (Verdict::Conflict, ..) => Err(RequestError::ChangeRefused(format!(
            "{name:?} is a hashed collection, whose rows are spread over all groups; only an \
             ordered one can have its own group, so add a shared one with `rdbctl group add`"
        ))),
        (Verdict::Already, Some(gid), &AdminOp::AddGroup { replicas: Some(wanted) })
            if size(gid).is_some_and(|size| size != wanted) =>
        {
            Err(RequestError::ChangeRefused(format!(
                "{name:?} already has group {gid}, with another number of replicas; to change \
                 that, run `rdbctl group remove {gid}` first"
            )))
        }
        _ => Ok(()),
    }
}

/// Returns whether this process has the address space for the LMDB maps of the log, of all groups,
/// and of one more group.
pub(super) fn can_map(router: &Router, topology: &Topology) -> bool {
    let bound = router.node.options.storage.map_bytes;
    maps::fit(bound, topology.groups.len() + 2, disk::machine::addresses())
}

/// Translates an operation into its change, and the id of the group that it names.
fn change_of(
    router: &Router,
    cluster: &Cluster,
    topology: &Topology,
    health: &Health,
    request: &AdminRequest,
) -> Result<(Reshard, Option<u32>), RequestError> {
    let reject = |why| Err(RequestError::ChangeRefused(why));
    match *request.op() {
        AdminOp::AddGroup { replicas: Some(size) } if !(1..=REPLICAS_MAX).contains(&size) => {
            reject(format!("a group must have from 1 to {REPLICAS_MAX} replicas, not {size}"))
        }
        AdminOp::AddGroup { replicas: size } => {
            // Propose it even without voters. The meta group then rejects it, or replays the result
            // of an earlier attempt that had voters.
            let voters = policy::initial_voters(topology, health, size)
                .filter(|_| can_map(router, topology))
                .unwrap_or_default();
            let collection = request.collection().map(str::to_owned);
            let group = NewGroup { voters, size, collection, ..NewGroup::default() };
            Ok((Reshard::AddGroup(group), None))
        }
        AdminOp::RemoveGroup { last: Some(ref id), .. } if id.trim().parse() != Ok(cluster.id) => {
            reject(format!("{id:.64} is not the id of this cluster; `rdbctl status` shows it"))
        }
        AdminOp::RemoveGroup { gid, ref last } => {
            Ok((Reshard::RemoveGroup { group: GroupId(gid), last: last.is_some() }, Some(gid)))
        }
        AdminOp::KeepGroup(gid) => Ok((Reshard::KeepGroup(GroupId(gid)), Some(gid))),
        AdminOp::Pin { shards, to } => {
            Ok((Reshard::Pin { shards, to: Some(GroupId(to)) }, Some(to)))
        }
        AdminOp::Unpin(shards) => Ok((Reshard::Pin { shards, to: None }, None)),
        _ => unreachable!("placement handles the operations on nodes"),
    }
}

/// Fails if `auto_groups` would undo the removal of the group.
fn stays_removed(group: GroupId, before: &Topology, after: &Topology) -> Result<(), RequestError> {
    if !growth::would_replace(group, before, after) {
        return Ok(());
    }
    Err(RequestError::ChangeRefused(format!(
        "auto_groups would add a group in place of group {group}; add another group first, or run \
         `rdbctl cluster set auto_groups=false`"
    )))
}

/// Fails if a closing group has no majority. Such a group could not report its watermark, and no
/// new group gets a shard until all closing groups have.
fn can_close(topology: &Topology, health: &Health) -> Result<(), RequestError> {
    let mut closing =
        topology.data_groups().filter(|(_, group)| group.state == GroupState::Closing);
    let Some((gid, _)) = closing.find(|(gid, _)| !health.serves(topology, *gid)) else {
        return Ok(());
    };
    Err(RequestError::ChangeRefused(format!(
        "group {gid} has no majority, so it could not be closed; bring its nodes back first"
    )))
}

/// Returns the group that the operation created or named, or the error for a rejected operation.
fn check_outcome(
    topology: &Topology,
    op: &AdminOp,
    named: Option<u32>,
    outcome: &ReshardResult,
) -> Result<Option<u32>, RequestError> {
    if let Some(added) = outcome.added {
        return Ok(Some(added.0));
    }

    let gid = named.unwrap_or_default();
    Err(RequestError::ChangeRefused(match (outcome.verdict, op) {
        (Verdict::Done | Verdict::Already, _) => return Ok(named),
        (Verdict::NotFound, _) => {
            let groups = topology.data_groups().map(|(gid, _)| gid.0).collect();
            return Err(RequestError::NoSuchGroup { gid, groups });
        }
        (Verdict::TooLarge, _) => {
            format!("a cluster has at most {GROUPS_MAX} data groups; remove one first")
        }
        (Verdict::Conflict, _) => format!(
            "group {gid} is the last one that is not leaving; add another first, or delete every \
             row with `rdbctl group remove {gid} --last --confirm CLUSTER_ID`"
        ),
        (Verdict::Mismatch, AdminOp::Pin { .. }) => format!(
            "group {gid} is leaving; choose another, or keep it with `rdbctl group keep {gid}`"
        ),
        (Verdict::Mismatch, AdminOp::KeepGroup(_)) => {
            format!("group {gid} is closing, and its rows are being deleted; add a group instead")
        }
        _ => NO_VOTERS.to_owned(),
    }))
}
