//! Collects the other nodes' reports on themselves, and gives them this node's.
//!
//! A report is opaque here: the server writes and reads it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use api::service::{PeerReport, Reporter, Topic};
use api::wire::peer::monitoring_client::MonitoringClient;
use api::wire::peer::monitoring_server::Monitoring;
use api::wire::peer::{ReportRequest, ReportResponse, report_request};
use api::{GroupId, NodeId};
use node::Node;
use raft::group::registry::{check_route, peer_name};
use raft::group::view::Cluster;

/// How long a node may take to report, plus the round trips to connect and call.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks all other nodes at once, except those that are known to be down.
pub(crate) async fn collect(node: &Node, topic: Topic) -> Vec<PeerReport> {
    let Some(cluster) = node.member.get() else { return Vec::new() };
    let view = cluster.view();
    let limit = REPORT_TIMEOUT + 3 * cluster.round_trip();
    // A wiped node has two ids for a while, and the later one counts.
    let ids: BTreeMap<_, _> = view.nodes.iter().map(|(id, member)| (&member.name, *id)).collect();
    let others = ids.into_iter().filter(|(name, _)| **name != cluster.name(cluster.me));
    let reports: Vec<_> = others
        .map(|(name, id)| async move {
            let body = timeout(limit, ask(cluster, id, topic)).await.ok().flatten();
            PeerReport { node: name.clone(), body }
        })
        .collect();
    join_all(reports).await
}

async fn ask(cluster: &Cluster, id: NodeId, topic: Topic) -> Option<Bytes> {
    let peer = cluster.peer(id).filter(|_| cluster.is_reachable(id))?;
    let topic = match topic {
        Topic::Status => report_request::Topic::Status,
        Topic::Stats => report_request::Topic::Stats,
        Topic::Top => report_request::Topic::Top,
        Topic::Slow => report_request::Topic::Slow,
        Topic::Log => report_request::Topic::Log,
    };
    let route = Some(cluster.route(GroupId::META, id));
    let mut client = MonitoringClient::new(peer.read.clone());
    let response = client.report(ReportRequest { route, topic: topic.into() }).await.ok()?;
    Some(response.into_inner().json)
}

/// Serves this node's reports to the members of its cluster.
pub(crate) struct MonitoringService {
    pub(crate) node: Arc<Node>,
    pub(crate) reporter: Arc<OnceLock<Reporter>>,
}

#[tonic::async_trait]
impl Monitoring for MonitoringService {
    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        // A node that waits for a quorum or for space must report too, or it would count as up.
        let cluster = self.node.member.get().cloned().or_else(|| self.node.stored_cluster());
        let cluster =
            cluster.ok_or_else(|| Status::failed_precondition("node has no cluster yet"))?;
        let name = peer_name(&request)?;
        let route = request.get_ref().route.as_ref();
        check_route(&cluster, route, &name.0).map_err(Status::permission_denied)?;

        let topic = match request.get_ref().topic() {
            report_request::Topic::Status => Topic::Status,
            report_request::Topic::Stats => Topic::Stats,
            report_request::Topic::Top => Topic::Top,
            report_request::Topic::Slow => Topic::Slow,
            report_request::Topic::Log => Topic::Log,
            report_request::Topic::Unspecified => {
                return Err(Status::invalid_argument("the topic is unknown"));
            }
        };

        let json = self.reporter.get().and_then(|report| report(topic));
        let json = json.ok_or_else(|| Status::unavailable("this node serves no clients"))?;
        Ok(Response::new(ReportResponse { json }))
    }
}
