//! The JSON bodies of dkv's REST routes.

use std::collections::BTreeMap;

use api::wire::dkv;
use serde::{Deserialize, Serialize};

/// Bytes in base64. Requests may use either alphabet, with or without padding.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Base64(pub(super) String);

/// A row in dkv's format.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct DkvRow {
    /// The row's key.
    #[cfg_attr(test, schemars(with = "Base64"))]
    pub(super) key: Option<Base64>,
    /// The row's value. In a request, the default is an empty value.
    pub(super) value: Option<Base64>,
}

/// dkv's response to a write.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DkvDone {
    /// Always `success`.
    pub(super) message: &'static str,
}

/// The cluster in dkv's format.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct DkvStatus {
    /// The leader of the first data group, and the other nodes.
    cluster: DkvCluster,
    /// The name of the responding node.
    node_id: String,
}

/// The nodes of the cluster in dkv's format.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DkvCluster {
    /// All nodes but the leader, by name.
    followers: BTreeMap<String, DkvNode>,
    /// The leader of the first data group, or `None` during an election.
    leader: Option<DkvNode>,
}

/// A node in dkv's format.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DkvNode {
    /// The node's advertised address, or else its peer address.
    addr: String,
    /// The node's name.
    id: String,
}

impl From<dkv::StatusReply> for DkvStatus {
    fn from(dkv::StatusReply { node_id, cluster }: dkv::StatusReply) -> Self {
        let dkv::Cluster { leader, followers } = cluster.unwrap_or_default();
        let convert = |dkv::Node { id, addr }| DkvNode { addr, id };
        let followers = followers.into_iter().map(|(id, node)| (id, convert(node))).collect();
        Self { cluster: DkvCluster { followers, leader: leader.map(convert) }, node_id }
    }
}
