//! Limits the streams of one connection.
//!
//! An HTTP/2 client queues its calls once [`STREAMS_MAX`] are open, and would wait forever behind
//! streams that do not end. So those are rejected earlier, and watches before the others, because
//! leases depend on a keepalive stream. `deploy/haproxy.cfg` has the same limits.
//!
//! A request takes memory before it is admitted and until its response is read. So each connection
//! has a few calls of its own, and shares the further ones with all others.

use std::sync::Arc;

use axum::http::{Request, StatusCode};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::slots::Slot;
use crate::http::context::{Rationed, Rejected};
use crate::http::error::HttpError;
use crate::options::{Options, STREAMS_MAX};

/// The most watches on one connection, including calls that wait for a lock without a timeout.
const WATCHES_MAX: usize = 3500;

/// The most other long-lived streams on one connection.
const OTHERS_MAX: usize = 300;

const _: () = assert!(WATCHES_MAX + OTHERS_MAX + 256 <= STREAMS_MAX as usize, "short calls fit");

/// The short calls that a connection may have open, whatever other connections do.
const OWN_CALLS: usize = 4;

/// The most calls that one connection takes from the reserve.
const RESERVE_CALLS_MAX: usize = 28;

/// The node's memory for each shared call, which takes about a quarter of that.
const BYTES_PER_CALL: usize = 64 << 10;

/// The header with which the proxy says that it is close to its limit on all watches.
const PROXY_NEARLY_FULL: &str = "x-forwarded-nearly-full";

/// The long-lived streams that are not watches.
const OTHERS: [&str; 6] = [
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Maintenance/Snapshot",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
    "/rdb.v1.Kv/Stream",
];

/// The permits that all connections of a node share.
#[derive(Clone, Debug)]
pub(crate) struct SharedStreams {
    calls: Arc<Semaphore>,
    /// For when a few connections have used up `calls`.
    reserve: Arc<Semaphore>,
    /// For errors that their clients have yet to read.
    rejections: Arc<Semaphore>,
    /// The rationed connections for health and reflection, whose callers have no role.
    public: Arc<Semaphore>,
}

/// The limits of one connection.
pub(super) struct StreamLimits {
    /// Only the connection's task takes this lock. hyper's service has no mutable access.
    slot: Mutex<Slot>,
    is_proxy: bool,
    watches: Arc<Semaphore>,
    others: Arc<Semaphore>,
    own_calls: Arc<Semaphore>,
    reserve_calls: Arc<Semaphore>,
    shared: SharedStreams,
}

/// What a request holds until it ends.
#[derive(Debug, Default)]
pub(super) struct Permits {
    _own: Option<OwnedSemaphorePermit>,
    _shared: Option<OwnedSemaphorePermit>,
    _rationed: Option<Rationed>,
}

impl SharedStreams {
    pub(crate) fn new(options: &Options) -> Self {
        let calls = (options.memory.limit_bytes / BYTES_PER_CALL).max(options.requests_max);
        Self::with_sizes(calls, options.connections_rationed().div_ceil(8))
    }

    fn with_sizes(calls: usize, public: usize) -> Self {
        Self {
            calls: semaphore(calls),
            reserve: semaphore(calls / 4),
            rejections: semaphore(calls / 2),
            public: semaphore(public),
        }
    }
}

impl StreamLimits {
    pub(super) fn new(slot: Slot, is_proxy: bool, shared: SharedStreams) -> Self {
        Self {
            slot: Mutex::new(slot),
            is_proxy,
            watches: semaphore(WATCHES_MAX),
            others: semaphore(OTHERS_MAX),
            // The gateway has one connection for all of its clients, and for its health checks.
            own_calls: semaphore(if is_proxy { usize::MAX } else { OWN_CALLS }),
            reserve_calls: semaphore(RESERVE_CALLS_MAX),
            shared,
        }
    }

    /// Admits a request, or marks it as [`Rejected`]. Without permits, its stream must be reset.
    pub(super) fn admit<B>(&self, request: &mut Request<B>, is_endless: bool) -> Option<Permits> {
        let mut admitted = self.try_admit(request.uri().path(), is_endless);
        if self.is_rationed(request, is_endless) {
            admitted = admitted.and_then(|permits| self.ration(request, permits));
        }
        match admitted {
            Ok(permits) => Some(permits),
            Err(error) => {
                request.extensions_mut().insert(Rejected(error));
                self.admit_rejection()
            }
        }
    }

    fn is_rationed<B>(&self, request: &Request<B>, is_endless: bool) -> bool {
        self.is_proxy
            && (is_endless || OTHERS.contains(&request.uri().path()))
            && (request.headers().contains_key(PROXY_NEARLY_FULL)
                || self.slot.lock().is_node_nearly_full())
    }

    fn ration<B>(&self, request: &mut Request<B>, permits: Permits) -> Result<Permits, HttpError> {
        let rationed = Rationed::default();
        if request.uri().path().starts_with("/grpc.") {
            let busy = || HttpError::busy("busy: too many streams without credentials; try again");
            rationed.hold(take(&self.shared.public).ok_or_else(busy)?);
        }
        request.extensions_mut().insert(rationed.clone());
        Ok(Permits { _rationed: Some(rationed), ..permits })
    }

    fn try_admit(&self, path: &str, is_endless: bool) -> Result<Permits, HttpError> {
        let permits = if OTHERS.contains(&path) {
            take_own(&self.others)
        } else if !is_endless {
            self.admit_call()
        } else if !self.is_proxy || self.slot.lock().admit_proxy_watch() {
            take_own(&self.watches)
        } else {
            let busy = HttpError::busy(
                "busy: the node has no connection left for a watch through the proxy; try again, \
                 or raise limits.connections_max",
            );
            // etcd's clients retry only this status, and the proxy then picks another node.
            return Err(HttpError { status: StatusCode::SERVICE_UNAVAILABLE, ..busy });
        };
        permits.ok_or_else(|| {
            HttpError::busy("busy: too many open streams on this connection; open another one")
        })
    }

    fn admit_call(&self) -> Option<Permits> {
        take_own(&self.own_calls).or_else(|| take_shared(&self.shared.calls)).or_else(|| {
            Some(Permits {
                _own: Some(take(&self.reserve_calls)?),
                ..take_shared(&self.shared.reserve)?
            })
        })
    }

    fn admit_rejection(&self) -> Option<Permits> {
        take_shared(&self.shared.rejections).or_else(|| take_own(&self.own_calls))
    }
}

fn semaphore(permits: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS)))
}

fn take(semaphore: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    Arc::clone(semaphore).try_acquire_owned().ok()
}

fn take_own(semaphore: &Arc<Semaphore>) -> Option<Permits> {
    Some(Permits { _own: Some(take(semaphore)?), ..Permits::default() })
}

fn take_shared(semaphore: &Arc<Semaphore>) -> Option<Permits> {
    Some(Permits { _shared: Some(take(semaphore)?), ..Permits::default() })
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;
    use crate::net::slots::ConnectionSlots;

    #[test]
    fn calls_and_rejections_are_bounded_but_every_connection_keeps_some() {
        let slots = ConnectionSlots::new(&Options::new("n1"));
        let shared = SharedStreams::with_sizes(8 * RESERVE_CALLS_MAX, 1);
        let connections = [(); 3].map(|()| {
            StreamLimits::new(slots.take([127, 0, 0, 1].into()).unwrap(), false, shared.clone())
        });
        let fill = |limits: &StreamLimits| Vec::from_iter(from_fn(|| limits.admit_call()));
        let calls = connections.each_ref().map(fill);
        assert_eq!(calls.each_ref().map(Vec::len), [256, 32, OWN_CALLS]);
        let rejections = Vec::from_iter(from_fn(|| connections[0].admit_rejection()));
        assert_eq!(rejections.len(), 4 * RESERVE_CALLS_MAX);
        drop(calls);
        assert_eq!(fill(&connections[2]).len(), 256);
    }

    #[test]
    fn health_watches_leave_rationed_connections_to_the_roles() {
        let options = Options { connections_max: 64, ..Options::new("n1") };
        let slots = ConnectionSlots::new(&options);
        let shared = SharedStreams::new(&options);
        let open = || {
            let slot = slots.take([127, 0, 0, 1].into()).unwrap();
            let limits = StreamLimits::new(slot, true, shared.clone());
            let mut request = Request::post("/grpc.health.v1.Health/Watch").body(()).unwrap();
            let permits = limits.admit(&mut request, false);
            request.extensions().get::<Rejected>().is_none().then_some((limits, permits))
        };
        let mut streams = Vec::from_iter(from_fn(open));
        assert_eq!(streams.len(), 57);
        streams.pop();
        assert!(open().is_some());
    }
}
