//! Reads the message that gives an empty node its place in a new cluster.

use tonic::Status;

use api::backup::BackupId;
use api::topology::Topology;
use api::wire::peer;
use api::{ClusterId, NodeId};

use super::{Adopted, InitialMember};

/// Returns the identity that an invitation offers.
pub fn read(message: peer::AdoptRequest) -> Result<Adopted, Status> {
    let bad = |what: &str| Status::invalid_argument(format!("invitation has no valid {what}"));
    let cluster_id = ClusterId::try_from(&*message.cluster).map_err(|_| bad("cluster id"))?;
    let members = message.members.into_iter().map(|member| {
        let (node_id, member) = member.try_into().map_err(|_| bad("member"))?;
        Ok(InitialMember { node_id, member })
    });
    let adopted = Adopted {
        cluster_id,
        node_id: NodeId(message.node),
        groups: message.groups,
        members: members.collect::<Result<_, Status>>()?,
        started: false,
        founded: false,
        topology: None,
    };
    Ok(restoring(adopted, BackupId::try_from(&*message.restoring).ok()))
}

/// Records a pending restore in the topology, so that every initial member knows of it from the
/// start (Y3).
pub fn restoring(adopted: Adopted, restoring: Option<BackupId>) -> Adopted {
    let topology = restoring.map(|_| Topology { restoring, ..adopted.topology() });
    Adopted { topology, ..adopted }
}
