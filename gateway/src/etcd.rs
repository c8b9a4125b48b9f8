//! Recognizes the routes of etcd's API.

use api::wire::etcd::{GRPC_PATHS, JSON_PATH};

/// Whether the path belongs to etcd's API, in gRPC or in JSON.
pub(crate) fn is_route(path: &str) -> bool {
    is_grpc(path) || path.starts_with(JSON_PATH) || matches!(path, "/version" | "/health")
}

/// Whether the path is that of one of etcd's gRPC calls.
pub(crate) fn is_grpc(path: &str) -> bool {
    GRPC_PATHS.iter().any(|start| path.starts_with(start))
}

/// Whether the response may never end. A keepalive in JSON ends with its request.
pub(crate) fn is_endless(path: &str) -> bool {
    matches!(path, "/etcdserverpb.Watch/Watch" | "/etcdserverpb.Lease/LeaseKeepAlive" | "/v3/watch")
}
