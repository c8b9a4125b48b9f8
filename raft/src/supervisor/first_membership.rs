//! Gives a new group its first membership.

use std::time::Duration;

use failpoints::CrashPoint;

use api::GroupId;
use api::topology::GroupState;

use crate::group::Group;
use crate::group::view::Cluster;
use crate::identity::Adopted;

/// How long each member waits for the one ranked before it to write the first membership. The
/// first-ranked member has usually done so by then.
const INITIALIZE_AFTER: Duration = Duration::from_secs(2);

/// Roughly how long the initial members of an added group take to learn of it and open it. A round
/// trip is added to this.
const OPENED_AFTER: Duration = Duration::from_millis(100);

/// Writes the group's first membership, unless another member already has. Every member would write
/// the same one, so it does not matter which is first.
pub(super) async fn initialize(group: &Group, cluster: &Cluster, adopted: &Adopted) {
    let topology = cluster.topology();
    let Some(placement) = topology.groups.get(&group.gid) else { return };
    let is_initial_replica = placement.replicas.get(&cluster.me).is_some_and(|it| it.id == 0);
    let (members, first) =
        if placement.state == GroupState::Forming && placement.voters.contains(&cluster.me) {
            // Give the others time to open the group. The meta leader ranks first, if it is a
            // member.
            tokio::time::sleep(OPENED_AFTER + cluster.round_trip()).await;
            let record = |id: &_| Some((*id, topology.nodes.get(id)?.member.clone()));
            (placement.voters.iter().filter_map(record).collect(), cluster.leader(GroupId::META))
        } else if !adopted.founded && is_initial_replica {
            (adopted.initial_members(), None)
        } else {
            return;
        };
    let order = |id| (Some(id) != first, id);
    let rank = members.keys().filter(|id| order(**id) < order(cluster.me)).count();
    let turn = INITIALIZE_AFTER + 3 * cluster.round_trip();
    tokio::time::sleep(turn * u32::try_from(rank).unwrap_or(u32::MAX)).await;
    if !matches!(group.handle.is_initialized().await, Ok(false)) {
        return;
    }
    CrashPoint::MembershipWriting.reached();
    match group.handle.initialize(members).await {
        Ok(()) => {
            CrashPoint::MembershipWritten.reached();
            tracing::info!(group = %group.gid, "wrote the first membership");
        }
        // Another member initialized the group first.
        Err(error) => tracing::debug!(group = %group.gid, %error, "not initialized here"),
    }
}
