//! Checks at every tick what no script may break. The scripts' output shows HEAL-4 to HEAL-6.

use api::{GroupId, NodeId, majority};
use fitness::Cause;

use crate::world::World;

impl World {
    /// Checks a costly remedy that closes these replicas of a node, before it begins.
    pub(crate) fn check_repair(&self, id: NodeId, repaired: GroupId, closed: &[GroupId]) {
        let mut others = self.nodes.iter().filter(|(other, node)| **other != id && node.is_up());
        let is_alone = others.all(|(_, node)| node.replacing.is_empty());
        assert!(is_alone, "HEAL-2: n{id} repairs while another node does");

        let works = |gid: &GroupId, without| {
            let counts = |voter| Some(voter) != without && self.counts(voter, *gid);
            majority::agrees(&self.groups[gid].voters, counts)
        };
        let is_contradicted = self.nodes[&id].findings.get(&repaired) == Some(&Cause::Contradicted);
        let revives = is_contradicted && !works(&repaired, None);
        for gid in closed.iter().filter(|gid| works(gid, None) && !revives) {
            let is_only_voter = majority::ids(&self.groups[gid].voters) == [id].into();
            assert!(is_only_voter || works(gid, Some(id)), "HEAL-1: n{id} stops group {gid}");
        }
    }

    pub(crate) fn check_readiness(&self) {
        let failing = self.nodes.values().filter(|node| node.standing.failing.is_some()).count();
        assert!(2 * failing <= self.nodes.len(), "HEAL-3: most nodes are not ready");
    }
}
