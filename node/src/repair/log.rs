//! Makes a node with a damaged log join its cluster again, as a new and empty one.
//!
//! The node may have lost votes and acknowledged entries, so it can never use its id again. It
//! keeps its data for as long as `rdb recover` may need it.

use futures::future::join_all;
use tokio::time::sleep;

use api::topology::{GroupState, Topology};
use api::{GroupId, NodeId, majority};
use disk::Fault;
use raft::group::view::Cluster;

use super::{RETRY_PAUSE, works_without_this_node};
use crate::shared::{Fatal, Node};

/// Waits until every group commits without this node, and records that the next start deletes its
/// data. No group may be open.
pub(crate) async fn run(node: &Node, cluster: &Cluster, damage: &Fault) -> Fatal {
    loop {
        let topology = cluster.topology();
        if let Some(gid) = group_that_needs(&topology, cluster.me) {
            return Fatal::Fault(format!(
                "{damage}; group {gid} has no majority without this node"
            ));
        }

        let probes = formed_groups(&topology)
            .map(async |gid| (!works_without_this_node(cluster, gid).await).then_some(gid));
        let Some(gid) = join_all(probes).await.into_iter().flatten().next() else { break };
        node.waits_for(format!(
            "its log is damaged; it keeps its data until group {gid} works without it, and then \
             joins again as a new node; if that majority is lost for good, see `rdb recover --help`"
        ));
        sleep(RETRY_PAUSE).await;
    }

    let cluster_id = cluster.id;
    match node.registry.write(move |registry| registry.begin_rejoin(cluster_id)).await {
        Ok(()) => Fatal::Restart("the log is damaged, so this node joins again".to_owned()),
        Err(why) => Fatal::Fault(why),
    }
}

fn formed_groups(topology: &Topology) -> impl Iterator<Item = GroupId> {
    let formed = topology.groups.iter().filter(|(_, group)| group.state != GroupState::Forming);
    formed.map(|(gid, _)| *gid)
}

/// Returns a group whose other voters could never form a majority.
fn group_that_needs(topology: &Topology, me: NodeId) -> Option<GroupId> {
    formed_groups(topology).find(|gid| {
        let voters = topology.groups.get(gid).map(|group| group.settled_voters.clone());
        !majority::agrees(voters.as_slice(), |id| id != me)
    })
}
