//! The few numbers of each node that show how busy the cluster is: the body of `/v1/stats`.

use api::service::PeerReport;
use runtime::meter::DurationHistogram;
use serde::{Deserialize, Serialize};

use crate::metrics::requests::is_row_op;
use crate::state::ServerState;

/// The request counters and disk usage of every node.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ClusterStats {
    /// The upper bounds of the latency buckets.
    latency_bounds_ms: Vec<f64>,
    /// All nodes, sorted by name.
    nodes: Vec<NodeStats>,
}

/// The numbers of one node.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct NodeStats {
    /// The node's name.
    name: String,
    /// Its numbers. `None` if the node did not respond.
    stats: Option<Stats>,
}

/// A node's request counters since its start, and its disk usage.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Stats {
    /// When the node started, in Unix time. The counters restart from 0 when it changes.
    started_ms: u64,
    /// The time since then, by a monotonic clock.
    uptime_ms: u64,
    /// The reads and writes of rows that clients sent to this node, through any API.
    requests: u64,
    /// The requests that failed with status 429 or 5xx, or its equivalent in gRPC.
    errors: u64,
    /// For each latency bound, the number of requests that took at most that long.
    latency_buckets: Vec<u64>,
    /// The size of the log and of the groups' states.
    used_bytes: u64,
    /// The free disk space.
    free_bytes: u64,
    /// The free space below which writes are rejected.
    reserve_bytes: u64,
}

impl ClusterStats {
    pub(super) fn new(state: &ServerState, peers: Vec<PeerReport>) -> Self {
        let own =
            NodeStats { name: state.options.node.clone(), stats: Some(Stats::from_state(state)) };
        let peers = peers.into_iter().map(|PeerReport { node, body }| NodeStats {
            name: node,
            stats: body.and_then(|json| serde_json::from_slice(&json).ok()),
        });
        let mut nodes: Vec<_> = peers.chain([own]).collect();
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let buckets = DurationHistogram::default().read().buckets;
        Self { latency_bounds_ms: buckets.iter().map(|(bound, _)| bound * 1e3).collect(), nodes }
    }
}

impl Stats {
    pub(super) fn from_state(state: &ServerState) -> Self {
        // A request is counted before its error, so this order never gives more errors.
        let errors = state.failed_row_requests.get();

        let mut requests = 0;
        let mut latency_buckets = Vec::new();
        let apis =
            [&state.requests, &state.rest_requests, &state.grpc_requests, &state.etcd_requests];
        for api in apis {
            api.read(|op, _, took| {
                if is_row_op(op) {
                    requests += took.count;
                    latency_buckets.resize(took.buckets.len(), 0);
                    for (sum, (_, count)) in latency_buckets.iter_mut().zip(took.buckets) {
                        *sum += count;
                    }
                }
            });
        }

        let status = state.service.status();
        let storage = status.storage.unwrap_or_default();
        let states = status.groups.iter().filter_map(|group| group.state_bytes);
        Self {
            started_ms: state.started_ms,
            uptime_ms: u64::try_from(state.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            requests,
            errors,
            latency_buckets,
            used_bytes: states.chain(storage.log_bytes).sum(),
            free_bytes: storage.free_bytes,
            reserve_bytes: storage.reserve_bytes,
        }
    }
}
