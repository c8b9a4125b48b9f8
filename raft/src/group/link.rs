//! The route from a group's replica to one other member of the group.

use std::sync::Arc;

use openraft::errors::{RPCError, Unreachable};

use api::wire::peer;
use api::{GroupId, NodeId};
use space::Space;

use super::LogReader;
use super::commit_demand::CommitDemand;
use super::pacing::Pacing;
use super::view::Cluster;
use crate::consensus::election_hold::ElectionHold;
use crate::consensus::{Timers, Types};
use crate::transport::exchange::Exchange;
use crate::transport::peers::Peer;

/// Creates the links of one group.
#[derive(Clone)]
pub struct Network {
    pub(crate) group: GroupId,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) log: LogReader,
    pub(crate) space: Arc<Space>,
    pub(crate) timers: Timers,
    pub(crate) election_hold: Arc<ElectionHold>,
    pub(crate) commit_demand: CommitDemand,
    pub(crate) pacing: Arc<Pacing>,
}

/// The route to one other member of one group.
pub struct Link {
    pub(crate) network: Network,
    pub(crate) to: NodeId,
    pub(crate) heartbeat: bool,
    /// The stream of the last heartbeat, which the next one reuses.
    pub(crate) heartbeats: Option<Exchange<peer::AppendRequest, peer::AppendResponse>>,
    pub(crate) transfers: TransferAttempts,
}

/// What a link remembers between its attempts to send a state.
#[derive(Default)]
pub(crate) struct TransferAttempts {
    /// How many copies of the state it has started to send.
    pub(crate) copies: u32,
    /// Whether the data was verified since the last success. If the member still rejects it, the
    /// fault is the member's, and must not cost this node one good snapshot after another.
    pub(crate) has_verified: bool,
}

impl Link {
    /// Returns the member's connections. Fails if the cluster has none to it, or if this replica is
    /// at fault and must stay silent.
    pub fn peer(&self) -> Result<Arc<Peer>, Unreachable<Types>> {
        let cluster = &self.network.cluster;
        if cluster.view().standing.is_silent(self.network.group) {
            return Err(Unreachable::from_string("this node is stalled"));
        }

        let absent = || format!("node {} is not a member, or its release is too old", self.to);
        cluster.peer(self.to).ok_or_else(|| Unreachable::from_string(absent()))
    }

    /// Returns a check of whether this node is still the leader, according to the last vote in its
    /// log, and has not gone silent.
    pub fn still_leads(&self) -> impl Fn() -> bool + Send + use<> {
        let Network { group, cluster, log, .. } = self.network.clone();
        move || {
            log.vote().is_some_and(|vote| vote.leader_id.node_id == cluster.me)
                && !cluster.view().standing.is_silent(group)
        }
    }

    /// The index of the last entry that the member has acknowledged to this node as its leader.
    pub(crate) fn acknowledged(&self) -> Option<u64> {
        let metrics = self.network.cluster.group(self.network.group).ok()?.handle.metrics();
        Some((*metrics.replication.as_ref()?.get(&self.to)?)?.index)
    }

    /// The route of a message on this link.
    pub fn route(&self) -> peer::Route {
        self.network.cluster.route(self.network.group, self.to)
    }
}

/// Builds the error for an unreachable member, after which openraft backs off before it retries.
pub fn unreachable(why: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(why))
}
