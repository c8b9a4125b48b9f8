//! Replaces a damaged log or state with a good copy, and a state that its disk cannot bring up to
//! date.
//!
//! Only a start decides what is damaged, because it verifies everything. A running node that finds
//! damage records it, and restarts.
//!
//! * `state` keeps one replica closed, and rebuilds it from its own snapshot or from a peer.
//! * `overgrown` closes a replica for that, if its state leaves no space to catch up.
//! * `log` keeps all replicas closed, and makes the node join again under a new id.
//!
//! # Invariants
//!
//! * S3: data is deleted before its replacement is verified only if its groups have just worked
//!   without this node.

pub(crate) mod log;
pub(crate) mod overgrown;
pub mod state;

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use api::GroupId;

use crate::group::reader::ROUND_TRIPS;
use crate::group::view::Cluster;
use crate::request::forward;

/// The pause before a repair that found no source or no majority tries again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// How long a read round may take, plus its round trips.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the group's leader completes a read round, while this node's replica is closed (S3).
///
/// Hellos would not do, because two damaged nodes would count each other.
async fn works_without_this_node(cluster: &Cluster, gid: GroupId) -> bool {
    assert!(cluster.group(gid).is_err(), "S3: an open replica could confirm the round");
    let limit = ROUND_TIMEOUT + ROUND_TRIPS * cluster.round_trip();
    let holders = cluster.view().holders(gid).into_iter();
    let rounds = holders.map(|node| timeout(limit, forward::join_round(cluster, gid, node, limit)));
    join_all(rounds).await.iter().any(|round| matches!(round, Ok(Ok(_))))
}
