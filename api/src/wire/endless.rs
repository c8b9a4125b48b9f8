//! Recognizes the requests that have no time limit, in all APIs.

use tonic::codegen::http::{Method, Uri};

use super::etcd;

/// Whether the response to a request may be quiet for any time, and may never end. The gateway
/// cannot buffer it, so `deploy/haproxy.cfg` sends these requests directly to the nodes.
pub fn is_endless(method: &Method, uri: &Uri) -> bool {
    let path = uri.path();
    let has_query = uri.query().is_some_and(|query| !query.is_empty());
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    let is_lock = path.strip_prefix("/v1/locks/").is_some_and(|rest| rest.contains('/'));
    path.starts_with("/v1/watch/")
        || (is_lock && is_read && has_query)
        || matches!(path, "/rdb.v1.Watch/Watch" | "/rdb.v1.Lock/Observe")
        || etcd::is_endless(path)
}
