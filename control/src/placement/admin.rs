//! Validates and executes admin operations on nodes, settings and leaders.
//!
//! A change is first applied to a copy of the topology, to check it and to forecast its effect. A
//! dry run stops there. Operations on groups and shards are passed on to `sharding::admin`.

mod risk;
mod settings;
#[cfg(test)]
mod tests;

use failpoints::CrashPoint;
use tokio::time::Instant;

use api::cluster::{AdminOp, AdminRequest, AdminResponse, Handover, Plan};
use api::service::{Call, RequestError};
use api::topology::{GroupState, State, Topology, TopologyChange, VOTERS_MIN};
use api::{GroupId, NodeId, Verdict};

use super::health::Health;
use super::policy;
use super::{leaders, overview};
use crate::sharding;
use node::Router;
use raft::group::view::Cluster;

/// Executes an administrative operation, or only plans it.
pub(crate) async fn execute(
    router: &Router,
    call: Call,
    request: &AdminRequest,
    dry_run: bool,
) -> Result<AdminResponse, RequestError> {
    let op = request.op();
    let cluster = router.node.cluster()?;
    let begun = Instant::now();
    let mut topology = Topology::clone(&*router.topology(&cluster, call.clone()).await?);
    // Refresh the nodes' health, so that a node that was just killed counts as unreachable.
    router.node.greet_all().await;
    let health = Health::observe(&router.node, &cluster, &topology);
    let call = Call { timeout: call.timeout.saturating_sub(begun.elapsed()), ..call };

    let (change, node) = match op {
        AdminOp::Drain(name) => mark(&topology, name, State::Draining)?,
        AdminOp::Shrink(name) => {
            let node = named(&topology, name)?;
            (TopologyChange::Shrink(node), Some(node))
        }
        AdminOp::Undrain(name) => mark(&topology, name, State::Active)?,
        AdminOp::Remove(name) => mark(&topology, name, State::Leaving)?,
        AdminOp::Set(values) => (settings::change(values, request.placement())?, None),
        AdminOp::BalanceLeaders => {
            let handovers = move_leaders(&cluster, &topology, &health, dry_run).await;
            let plan = Plan { version: topology.version, dry_run, handovers, ..Plan::default() };
            return Ok(plan.into());
        }
        _ => {
            let resharded = sharding::admin::execute(router, &cluster, call, request, dry_run);
            let mut response = Box::pin(resharded).await?;
            if let (&AdminOp::AddGroup { replicas }, Some(gid)) = (op, response.plan.group) {
                response.warnings = risk::for_new_group(&topology, &health, GroupId(gid), replicas);
            }
            return Ok(response);
        }
    };

    let name = node.map(|id| cluster.name(id)).unwrap_or_default();
    let future = simulate(&mut topology, &health, &change, &name)?;
    let mut response = describe(&topology, &future, node, dry_run);
    if request.placement().auto_groups.is_some() {
        settings::describe_auto_groups(&*cluster.meta()?, &topology, &health, &mut response);
    }

    if !dry_run {
        let (outcome, _) = router.meta_write(&cluster, call, change).await?;
        check_verdict(outcome.verdict, &name)?;
        tracing::info!(?op, placement = ?request.placement(), "accepted an admin operation");
        CrashPoint::AdminOpAccepted.reached();
        response.plan.version = outcome.topology_version;
    }

    if matches!(request.placement().leader_zone, Some(Some(_))) {
        response.plan.handovers = move_leaders(&cluster, &topology, &health, dry_run).await;
    }
    Ok(response)
}

/// Describes the replica changes that lead from `now` to `future`, and their risks.
fn describe(
    now: &Topology,
    future: &Topology,
    node: Option<NodeId>,
    dry_run: bool,
) -> AdminResponse {
    let mut response = AdminResponse::from(Plan {
        version: now.version,
        dry_run,
        node_id: node.map(|id| id.0),
        steps: overview::steps(now, future),
        ..Plan::default()
    });
    response.warnings = risk::warnings(now, future);
    response
}

/// Starts the leadership transfers that the policy wants, or only lists them.
async fn move_leaders(
    cluster: &Cluster,
    topology: &Topology,
    health: &Health,
    dry_run: bool,
) -> Vec<Handover> {
    let wanted = leaders::wanted(cluster, topology, health);
    if !dry_run {
        leaders::balance(cluster, &wanted).await;
    }
    leaders::named(cluster, &wanted)
}

/// Returns the change that sets the state of the named node, and the node's id.
fn mark(
    topology: &Topology,
    name: &str,
    state: State,
) -> Result<(TopologyChange, Option<NodeId>), RequestError> {
    let node = named(topology, name)?;
    Ok((TopologyChange::Mark { node, state }, Some(node)))
}

fn named(topology: &Topology, name: &str) -> Result<NodeId, RequestError> {
    topology.named(name).map(|(id, _)| id).ok_or_else(|| {
        let nodes = topology.members().map(|(_, member)| member.name.clone()).collect();
        RequestError::NoSuchNode { name: name.to_owned(), nodes }
    })
}

/// Applies the change to `topology`, and checks that the cluster can complete it. Returns the
/// topology that it would converge to. `name` is the affected node, if any, for error messages.
pub(super) fn simulate(
    topology: &mut Topology,
    health: &Health,
    change: &TopologyChange,
    name: &str,
) -> Result<Topology, RequestError> {
    let before = topology.clone();
    check_verdict(topology.apply(change), name)?;
    let future = policy::forecast(topology, health);

    let (node, state) = match *change {
        TopologyChange::Mark { node, state } => (node, state),
        TopologyChange::Shrink(node) => (node, State::Draining),
        TopologyChange::Configure { ref placement, .. } => {
            return settings::check_leader_zone(topology, placement).map(|()| future);
        }
        _ => return Ok(future),
    };
    if state == State::Active || before.state(node) >= Some(state) {
        return Ok(future);
    }

    let is_drained =
        before.state(node) == Some(State::Draining) && !policy::is_needed(&before, node);
    if state == State::Leaving && health.works(node) && !is_drained {
        return Err(RequestError::ChangeRefused(format!(
            "{name} is alive and not drained; run `rdbctl node drain {name}` first"
        )));
    }

    // Only a leader can replace a voter, and a group without a majority needs the missing voters'
    // data to elect one. A forming group is exempt: it has no data, and is replaced as a whole.
    let lost = before.groups.iter().find(|(_, group)| {
        let voters = &group.settled_voters;
        group.state != GroupState::Forming && voters.contains(&node) && !health.has_majority(voters)
    });
    if let Some((gid, _)) = lost {
        return Err(RequestError::ChangeRefused(format!(
            "{name} is a voter of group {gid}, which has no majority and so cannot replace it. \
             Keep its disk, and start the group's missing nodes with their data; if they are lost \
             for good, see `rdb recover --help`"
        )));
    }

    if policy::is_needed(&future, node) {
        return Err(RequestError::ChangeRefused(format!(
            "no node can take the place of {name}: the candidates are unreachable or out of \
             space; start or remove dead nodes, or add a node first"
        )));
    }
    Ok(future)
}

/// Turns the verdict of a change of the node `name` into an error for the operator.
fn check_verdict(verdict: Verdict, name: &str) -> Result<(), RequestError> {
    Err(RequestError::ChangeRefused(match verdict {
        Verdict::Done | Verdict::Already => return Ok(()),
        Verdict::Conflict => format!(
            "without {name} too few nodes would be left: a group that has {VOTERS_MIN} voters \
             must keep that many, and every group needs at least one; add a node first"
        ),
        _ => format!("{name} was removed; to add it again, start it with an empty data directory"),
    }))
}
