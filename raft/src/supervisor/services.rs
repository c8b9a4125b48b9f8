//! The gRPC services that other nodes call, with the size limits of their messages.

use std::sync::Arc;

use tonic::service::Routes;

use api::wire::peer::campaign_server::CampaignServer;
use api::wire::peer::comparison_server::ComparisonServer;
use api::wire::peer::founding_server::FoundingServer;
use api::wire::peer::lookup_server::LookupServer;
use api::wire::peer::replication_server::ReplicationServer;
use api::wire::peer::request_server::RequestServer;
use api::wire::peer::snapshot_server::SnapshotServer;
use runtime::throttle::Throttle;

use crate::campaign::CampaignService;
use crate::comparison::ComparisonService;
use crate::membership::hello::MembershipService;
use crate::replication::ReplicationService;
use crate::request::RequestService;
use crate::request::lookup::LookupService;
use crate::request::router::Router;
use crate::snapshot::{CHUNK_BYTES, SnapshotService};
use crate::transport::peers::{MESSAGE_BYTES_MAX, READ_BYTES_MAX};

/// Adds this crate's services to `routes`.
pub(super) fn add_to(routes: Routes, router: Arc<Router>) -> Routes {
    let groups = || Arc::clone(&router.node.groups);
    let replication = ReplicationServer::new(ReplicationService(groups()))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let request = RequestServer::new(RequestService(Arc::clone(&router.node)))
        .max_decoding_message_size(READ_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let lookup = LookupServer::new(LookupService(Arc::clone(&router.node)))
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let snapshot = SnapshotServer::new(SnapshotService(groups()))
        .max_decoding_message_size(4 * CHUNK_BYTES)
        .max_encoding_message_size(4 * CHUNK_BYTES);

    routes
        .add_service(CampaignServer::new(CampaignService(groups())))
        .add_service(replication)
        .add_service(request)
        .add_service(lookup)
        .add_service(snapshot)
        .add_service(ComparisonServer::new(ComparisonService(groups())))
        .add_service(FoundingServer::new(MembershipService { router, log: Throttle::default() }))
}
