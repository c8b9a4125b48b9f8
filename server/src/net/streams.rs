//! Limits the long-lived streams of one connection.
//!
//! An HTTP/2 client queues its calls once [`STREAMS_MAX`] are open, and would wait forever behind
//! streams that do not end. So those are rejected earlier, and watches before the others, because
//! leases depend on a keepalive stream. `deploy/haproxy.cfg` has the same limits.

use std::sync::Arc;

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::slots::Slot;
use crate::http::error::HttpError;
use crate::options::STREAMS_MAX;

/// The most watches on one connection, including calls that wait for a lock without a timeout.
const WATCHES_MAX: usize = 3500;

/// The most other long-lived streams on one connection.
const OTHERS_MAX: usize = 300;

const _: () = assert!(WATCHES_MAX + OTHERS_MAX + 256 <= STREAMS_MAX as usize, "short calls fit");

/// The long-lived streams that are not watches.
const OTHERS: [&str; 6] = [
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Maintenance/Snapshot",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
    "/rdb.v1.Kv/Stream",
];

/// The limits of one connection.
pub(super) struct StreamLimits {
    /// Only the connection's task takes this lock. hyper's service has no mutable access.
    slot: Mutex<Slot>,
    is_proxy: bool,
    watches: Arc<Semaphore>,
    others: Arc<Semaphore>,
}

impl StreamLimits {
    pub(super) fn new(slot: Slot, is_proxy: bool) -> Self {
        Self {
            slot: Mutex::new(slot),
            is_proxy,
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
            others: Arc::new(Semaphore::new(OTHERS_MAX)),
        }
    }

    /// Admits a request. A long-lived one must hold its permit until it ends.
    pub(super) fn admit(
        &self,
        path: &str,
        is_endless: bool,
    ) -> Result<Option<OwnedSemaphorePermit>, HttpError> {
        let permits = if OTHERS.contains(&path) {
            &self.others
        } else if !is_endless {
            return Ok(None);
        } else if !self.is_proxy || self.slot.lock().admit_proxy_watch() {
            &self.watches
        } else {
            let busy = HttpError::busy(
                "busy: the node has no connection left for a watch through the proxy; try again, \
                 or raise limits.connections_max",
            );
            // etcd's clients retry only this status, and the proxy then picks another node.
            return Err(HttpError { status: StatusCode::SERVICE_UNAVAILABLE, ..busy });
        };
        Arc::clone(permits).try_acquire_owned().map(Some).map_err(|_| {
            HttpError::busy("busy: too many open streams on this connection; open another one")
        })
    }
}
