//! Decides when a removed node may delete its data to join again (`node.rejoin`).
//!
//! No group needed the node when it was removed (M5). But the cluster may have lost other nodes
//! since, and `rdb recover` may need the replicas of a node that was removed while it was down.
//!
//! # Invariants
//!
//! * F6: a removed node deletes its data only after a majority of every group's voters has just
//!   responded, from the same cluster and with the directories that it knows.

use api::topology::{GroupState, Topology};
use api::{ClusterId, GroupId, NodeId, majority};

use crate::membership::gossip::{self, HELLO_INTERVAL};
use crate::membership::hello::HelloResponses;
use crate::shared::Node;

impl Node {
    /// Waits until this node was removed and its cluster can do without its data, and records that
    /// the next start deletes it. The caller must then restart the node.
    pub async fn prepare_rejoin(&self) -> Result<(), String> {
        let reason = self.removed().await;
        tracing::info!("{reason}");

        let cluster = self.member.wait().await;
        let cluster_id = cluster.id;
        loop {
            let responses = self.greet_all().await;
            gossip::learn_topology(self, cluster, &responses).await;
            let Some(group) = group_without_majority(cluster_id, &cluster.topology(), &responses)
            else {
                break;
            };
            self.waits_for(format!(
                "keeping this node's data, because no majority of group {group} responds. If \
                 cluster {cluster_id} was replaced, keep this directory and start on an empty one"
            ));
            tokio::time::sleep(HELLO_INTERVAL).await;
        }

        self.registry.write(move |registry| registry.begin_rejoin(cluster_id)).await
    }
}

/// Returns a group that has data, and too few voters among the responses.
fn group_without_majority(
    cluster: ClusterId,
    topology: &Topology,
    responses: &HelloResponses,
) -> Option<GroupId> {
    // An id belongs to one incarnation, so a wiped node does not count.
    let responds = |id: NodeId| {
        responses.values().flatten().any(|hello| *hello.cluster == cluster.0 && hello.node == id.0)
    };
    let lacking = topology.groups.iter().find(|(_, group)| {
        let voters = [group.voters.clone(), group.settled_voters.clone()];
        group.state != GroupState::Forming && !majority::agrees(&voters, responds)
    });
    lacking.map(|(gid, _)| *gid)
}

#[cfg(test)]
mod tests {
    use api::Member;
    use api::topology::Placement;
    use api::wire::peer::HelloResponse;

    use super::*;

    const OWN: ClusterId = ClusterId([1; 16]);

    #[test]
    fn data_is_kept_unless_every_group_of_the_same_cluster_has_a_majority() {
        let members = (1..=3).map(|id| (NodeId(id), Member::default())).collect();
        let mut topology = Topology::default().bootstrapped(members, 1);
        let elsewhere = Placement::bootstrapped([3, 4, 5].map(NodeId).into(), 0);
        topology.groups.insert(GroupId(1), elsewhere);
        let lacking = |cluster: ClusterId, nodes: &[u64]| {
            let responses = nodes.iter().map(|&node| {
                let cluster = cluster.0.to_vec().into();
                (node.to_string(), Some(HelloResponse { cluster, node, ..Default::default() }))
            });
            group_without_majority(OWN, &topology, &responses.collect())
        };
        assert_eq!(lacking(OWN, &[2, 3, 4]), None);
        assert_eq!(lacking(OWN, &[1, 2, 3]), Some(GroupId(1)));
        assert_eq!(lacking(OWN, &[3, 4, 5]), Some(GroupId::META));
        assert_eq!(lacking(ClusterId([2; 16]), &[1, 2, 3, 4, 5]), Some(GroupId::META));
    }
}
