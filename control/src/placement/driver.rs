//! Changes a group's Raft membership to match its placement. It runs on the group's leader.
//!
//! Each step appends one entry, which adds or removes learners, or enters or leaves a joint
//! membership. Entries are appended with `append_membership`, which waits until the leader has
//! committed an entry of its own term.
//!
//! # Invariants
//!
//! * C4: only voters receive or keep leadership, and a leader never removes its own vote.
//! * M8: a leader acts only on a placement that it read in its own term, and reports it as settled
//!   only if it still led afterwards. So a later membership never follows an earlier placement.

use std::collections::{BTreeMap, BTreeSet};

use failpoints::CrashPoint;

use api::topology::{Phase, Placement, Topology, TopologyChange};
use api::{NodeId, majority};

use crate::control_loop::{ControlLoop, Step, StepResult};
use node::Router;
use raft::campaign::transfer;
use raft::consensus::Membership;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::request::INTERNAL_CALL;

/// One group's driver on one node.
pub(crate) struct Driver<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) group: &'a Group,
}

/// The next step from a group's membership towards its placement.
#[derive(Debug, PartialEq)]
pub(super) enum Next {
    /// Append a membership with these voter sets and members, and then reach the crash point.
    Append(Vec<BTreeSet<NodeId>>, BTreeSet<NodeId>, CrashPoint),
    /// Transfer leadership to one of these nodes.
    TransferLeadership(BTreeSet<NodeId>),
    /// Wait, because so many of the new voters lag that the group would stall with them.
    Wait,
    /// Report to the meta group that the membership matches the placement.
    Report,
}

impl Driver<'_> {
    /// Runs the loop, whose steps act only while this node leads the group.
    pub(crate) async fn run(self) {
        let is_settled = |placement: &Placement| {
            placement.settled
                && placement.voters.contains(&self.cluster.me)
                && placement.nodes(|phase| phase == Phase::Waiting).next().is_none()
        };
        let is_settled =
            || self.cluster.topology().groups.get(&self.group.gid).is_none_or(is_settled);
        let step = || async {
            let step = self.step().await?;
            Ok(if step == Step::Idle && is_settled() { Step::Parked } else { step })
        };
        ControlLoop::on_view(self.cluster).run(step).await;
    }

    async fn step(&self) -> StepResult {
        let Self { router, cluster, group } = *self;
        let topology = cluster.topology();
        let placement = topology.groups.get(&group.gid);
        let Some(placement) = placement.filter(|_| group.leader() == Some(cluster.me)) else {
            return Ok(Step::Idle);
        };
        if let Some(change) = self.next_copy(&topology, placement) {
            // Confirm leadership first. A node copies one replica at a time, and a group without a
            // majority must not block the copies of other groups.
            group.reader.read_index(false, INTERNAL_CALL.timeout).await?;
            return router.change(cluster, change).await.map(Step::after);
        }
        let is_done = placement.settled && placement.voters.contains(&cluster.me);
        if is_done { Ok(Step::Idle) } else { self.settle().await }
    }

    /// Returns the change that starts copying a waiting replica, if its node works and is not
    /// copying another one (M7).
    fn next_copy(&self, topology: &Topology, placement: &Placement) -> Option<TopologyChange> {
        let (&node, replica) = placement.replicas.iter().find(|(node, replica)| {
            replica.phase == Phase::Waiting
                && !topology.is_copying(**node)
                && self.cluster.is_reachable(**node)
                && self.router.node.failing_for(**node).is_none()
        })?;
        let group = self.group.gid;
        let to = Some(Phase::Copying);
        Some(TopologyChange::Advance { group, node, id: replica.id, to })
    }

    async fn settle(&self) -> StepResult {
        let Self { router, cluster, group } = *self;
        let Some((leader, now)) = group.handle.committed_membership(cluster.me).await else {
            return Ok(Step::Idle);
        };

        // The placement is read after the leadership, so that it is from this leader's term (M8).
        let topology = router.topology(cluster, INTERNAL_CALL).await?;
        let Some(placement) = topology.groups.get(&group.gid) else { return Ok(Step::Idle) };

        let members = now.nodes().map(|(id, _)| *id).collect();
        let up_to_date = transfer::up_to_date(
            group,
            cluster,
            now.voter_ids().chain(placement.voters.clone()).collect(),
        )
        .await;

        match next(cluster.me, (now.get_joint_config(), &members), placement, &up_to_date) {
            Next::Append(voters, members, point) => {
                let names: Vec<_> = voters.iter().map(|set| cluster.names(set)).collect();
                let record = |id: &NodeId| Some((*id, topology.nodes.get(id)?.member.clone()));
                let nodes: BTreeMap<_, _> = members.iter().filter_map(record).collect();
                let next = Membership::new(voters, nodes).expect("M5: the topology has all voters");
                group.handle.append_membership(group.gid, leader, &now, next).await?;

                let voters = names.join(" and ");
                let members = cluster.names(&members);
                tracing::info!(group = %group.gid, voters, members, "changed the membership");
                point.reached();
                Ok(Step::Again)
            }
            Next::TransferLeadership(candidates) => {
                transfer::to_one_of(group, cluster, &candidates).await;
                Ok(Step::Idle)
            }
            Next::Wait => Ok(Step::Idle),
            Next::Report => {
                // Only a node that still leads may report the placement as settled (M8).
                let confirmed = group.reader.read_index(false, INTERNAL_CALL.timeout).await?;
                let report =
                    TopologyChange::Settled { group: group.gid, version: placement.version };
                let still_leads = confirmed.leader == leader;
                Ok(Step::after(still_leads && router.change(cluster, report).await?))
            }
        }
    }
}

/// Computes the next step for `leader`, without side effects. `up_to_date` holds the other members
/// that keep up with the leader's log.
pub(super) fn next(
    leader: NodeId,
    (voters, members): (&majority::Voters, &BTreeSet<NodeId>),
    placement: &Placement,
    up_to_date: &BTreeSet<NodeId>,
) -> Next {
    let voting = majority::ids(voters);
    let wanted = &placement.voters;
    // openraft can elect a former voter that does not yet know that its demotion was committed.
    if !voting.contains(&leader) {
        return Next::TransferLeadership(&voting & up_to_date);
    }

    let all: BTreeSet<_> = placement.nodes(Phase::is_member).chain(voting.clone()).collect();
    if all != *members {
        let dropped = all.is_subset(members);
        let point = if dropped { CrashPoint::LearnerDropped } else { CrashPoint::LearnerAdded };
        return Next::Append(voters.to_vec(), all, point);
    }

    // A joint membership must end before the next one begins.
    let goal = match voters {
        [now] if now == wanted => return Next::Report,
        [old, new] if old != wanted => new,
        _ => wanted,
    };
    let candidates = &(goal & &voting) & up_to_date;
    let is_safe =
        majority::agrees(std::slice::from_ref(goal), |id| id == leader || up_to_date.contains(&id));

    match voters {
        _ if !goal.contains(&leader) && !candidates.is_empty() => {
            Next::TransferLeadership(candidates)
        }
        [old] if is_safe => {
            Next::Append(vec![old.clone(), goal.clone()], all, CrashPoint::JointEntered)
        }
        [_, _] if goal.contains(&leader) => {
            Next::Append(vec![goal.clone()], all, CrashPoint::JointLeft)
        }
        _ => Next::Wait,
    }
}
