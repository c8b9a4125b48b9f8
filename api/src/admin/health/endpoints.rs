//! The endpoints that were asked for their statuses, and the cluster that they belong to.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::status::{Diagnostics, Status};

/// The result of asking one endpoint for its status.
#[derive(Clone, Debug)]
pub struct EndpointResponse {
    /// How problems refer to the endpoint, usually by its URL.
    pub endpoint: String,
    /// The node's status, or the reason why there is none.
    pub status: Result<Status, String>,
    /// The node's diagnostics. They are empty without a status.
    pub diagnostics: Diagnostics,
}

/// An endpoint that was queried.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Endpoint {
    /// The endpoint's URL.
    pub address: String,
    /// The name of the node that responded.
    pub node: Option<String>,
    /// The id of that node's cluster.
    pub cluster_id: String,
    /// The error, if the endpoint returned no status.
    pub silence: Option<String>,
    /// Whether the node was removed from the cluster.
    pub removed: bool,
}

pub(super) fn endpoint(seen: &EndpointResponse, is_gone: impl Fn(&Status) -> bool) -> Endpoint {
    let address = seen.endpoint.clone();
    match &seen.status {
        Ok(status) => Endpoint {
            address,
            node: Some(status.node.clone()),
            cluster_id: status.cluster_id.clone(),
            silence: None,
            removed: is_gone(status),
        },
        Err(why) => Endpoint { address, silence: Some(why.clone()), ..Endpoint::default() },
    }
}

pub(super) fn cluster_of_most(seen: &[EndpointResponse]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for status in seen.iter().filter_map(|seen| seen.status.as_ref().ok()) {
        if !status.cluster_id.is_empty() {
            *counts.entry(&status.cluster_id).or_default() += 1;
        }
    }
    let most = counts.into_iter().max_by_key(|(_, count)| *count);
    most.map_or_else(String::new, |(id, _)| id.to_owned())
}
