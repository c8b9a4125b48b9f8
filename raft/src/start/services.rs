//! The gRPC services that other nodes call, with the size limits of their messages.

use std::sync::Arc;

use tonic::service::Routes;

use api::wire::peer::campaign_server::CampaignServer;
use api::wire::peer::comparison_server::ComparisonServer;
use api::wire::peer::lookup_server::LookupServer;
use api::wire::peer::replication_server::ReplicationServer;
use api::wire::peer::request_server::RequestServer;
use api::wire::peer::snapshot_server::SnapshotServer;

use crate::campaign::CampaignService;
use crate::comparison::ComparisonService;
use crate::replication::ReplicationService;
use crate::request::LocalNode;
use crate::request::RequestService;
use crate::request::lookup::LookupService;
use crate::snapshot::{CHUNK_BYTES, SnapshotService};
use crate::transport::peers::{MESSAGE_BYTES_MAX, READ_BYTES_MAX};

/// Adds this crate's services to `routes`.
pub fn add_services(routes: Routes, node: &Arc<impl LocalNode>) -> Routes {
    let groups = || Arc::clone(node.groups());
    let replication = ReplicationServer::new(ReplicationService(groups()))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let request = RequestServer::new(RequestService(Arc::clone(node)))
        .max_decoding_message_size(READ_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let lookup = LookupServer::new(LookupService(Arc::clone(node)))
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
}
