//! The state that all routes of a server share.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use api::status::ConfigEdits;
use axum::http::HeaderValue;
use certificates::handshake::SUPPORTED_KEYS;
use parking_lot::Mutex;
use runtime::meter::Counter;
use runtime::throttle::Throttle;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::activity::Activity;
use crate::auth::code::AdminCode;
use crate::auth::password::Passwords;
use crate::auth::pool::PerPool;
use crate::auth::quota::Quotas;
use crate::auth::reserve::Reserves;
use crate::auth::revocation::Revocations;
use crate::auth::throttle::AuthThrottle;
use crate::backend::Backend;
use crate::clock;
use crate::http::auth_codes::AUTH_ERRORS;
use crate::http::timeline::OwnTimeline;
use crate::metrics::counters::Counters;
use crate::metrics::expiry::Expiries;
use crate::metrics::plaintext::PlaintextListeners;
use crate::metrics::requests::{ETCD_OPS, OPS, Requests};
use crate::metrics::store::StoreMeters;
use crate::options::{
    GRPC_STREAMS_MAX, HEALTH_READS_MAX, Options, SCRAPES_MAX, SLOW_PUBLIC_REQUESTS_MAX,
};

/// The service, options, limits and counters of one server.
#[derive(Debug)]
pub(crate) struct ServerState {
    pub(crate) service: Arc<dyn Backend>,
    pub(crate) options: Options,
    pub(crate) counters: Arc<Counters>,
    pub(crate) activity: Arc<Activity>,
    /// The request metrics of `/command`.
    pub(crate) requests: Arc<Requests>,
    /// The request metrics of gRPC, streamed or not.
    pub(crate) grpc_requests: Arc<Requests>,
    /// The request metrics of the REST API, and of the routes of Ravel and dkv.
    pub(crate) rest_requests: Arc<Requests>,
    /// The request metrics of etcd's API.
    pub(crate) etcd_requests: Arc<Requests>,
    /// The collection of each etcd listener, by port. Held for a copy only.
    pub(crate) etcd_ports: Mutex<BTreeMap<u16, String>>,
    /// The meters of those collections, by name. Held for a lookup only.
    pub(crate) etcd_meters: Mutex<BTreeMap<String, Arc<StoreMeters>>>,
    pub(crate) plaintext: PlaintextListeners,
    /// The ids of the cluster and the node in etcd's responses, once the node has joined.
    pub(crate) etcd_ids: OnceLock<(u64, u64)>,
    /// One counter for each code in [`AUTH_ERRORS`].
    pub(crate) auth_errors: [Counter; AUTH_ERRORS.len()],
    pub(crate) quotas: Quotas,
    pub(crate) revocations: Revocations,
    /// Permits for slow requests without credentials.
    pub(crate) slow_public_requests: Semaphore,
    pub(crate) reserves: Reserves,
    pub(crate) auth_throttle: AuthThrottle,
    pub(crate) passwords: Arc<Passwords>,
    pub(crate) admin_code: Option<AdminCode>,
    /// Whether the server listens on an address other than loopback.
    pub(crate) is_exposed: AtomicBool,
    pub(crate) expiries: Arc<Expiries>,
    pub(crate) config_edits: watch::Sender<ConfigEdits>,
    /// Permits for scrapes of `/metrics`.
    pub(crate) scrapes: Arc<Semaphore>,
    /// Permits for the reads of etcd's `/health`.
    pub(crate) health_reads: Semaphore,
    /// When the server was created, in Unix time.
    pub(crate) started_ms: u64,
    pub(crate) started: Instant,
    /// The requests for rows that failed through no fault of their client.
    pub(crate) failed_row_requests: Counter,
    pub(crate) failures_log: Throttle,
    pub(crate) overrides_log: Throttle,
    missing_certificates_log: Throttle,
    /// Permits for calls to the service.
    pub(crate) permits: PerPool<Arc<Semaphore>>,
    /// Permits for gRPC streams.
    pub(crate) grpc_streams: Arc<Semaphore>,
    /// Permits for etcd's streams of watches or renewals.
    pub(crate) watch_streams: PerPool<Arc<Semaphore>>,
    /// Permits for watches.
    pub(crate) watches: PerPool<Arc<Semaphore>>,
    /// The tasks of writes and gRPC streams. They outlive their connections, but not the node.
    pub(crate) calls: TaskTracker,
    /// Cancelled as soon as shutdown begins.
    pub(crate) draining: CancellationToken,
    pub(crate) served_by: HeaderValue,
    pub(crate) timeline: OwnTimeline,
}

impl ServerState {
    /// Creates the state from validated options, and the `op` labels of `/command`.
    pub(crate) fn new(
        service: Arc<dyn Backend>,
        options: Options,
        command_ops: Vec<&'static str>,
    ) -> Self {
        let served_by =
            HeaderValue::from_str(&options.node).expect("a validated node name is visible ASCII");
        Self {
            activity: Arc::new(Activity::new(Arc::clone(&service), &options.log)),
            service,
            counters: Arc::default(),
            requests: Arc::new(Requests::new(command_ops)),
            grpc_requests: Arc::new(Requests::new(OPS)),
            rest_requests: Arc::new(Requests::new(OPS)),
            etcd_requests: Arc::new(Requests::new(ETCD_OPS)),
            etcd_ports: Mutex::default(),
            etcd_meters: Mutex::default(),
            plaintext: PlaintextListeners::default(),
            etcd_ids: OnceLock::new(),
            auth_errors: Default::default(),
            quotas: Quotas::new(&options),
            revocations: Revocations::default(),
            slow_public_requests: Semaphore::new(SLOW_PUBLIC_REQUESTS_MAX),
            reserves: Reserves::new(),
            auth_throttle: AuthThrottle::default(),
            passwords: Arc::default(),
            admin_code: options.admin_code_file.clone().map(AdminCode::new),
            is_exposed: AtomicBool::new(false),
            expiries: Arc::default(),
            config_edits: watch::Sender::default(),
            scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)),
            health_reads: Semaphore::new(HEALTH_READS_MAX),
            started_ms: clock::now_ms(),
            started: Instant::now(),
            failed_row_requests: Counter::default(),
            failures_log: Throttle::default(),
            overrides_log: Throttle::default(),
            missing_certificates_log: Throttle::default(),
            permits: permits_per_pool(options.requests_max),
            grpc_streams: Arc::new(Semaphore::new(GRPC_STREAMS_MAX)),
            watch_streams: permits_per_pool(options.watches_max),
            watches: permits_per_pool(options.watches_max),
            calls: TaskTracker::new(),
            draining: CancellationToken::new(),
            served_by,
            timeline: OwnTimeline::default(),
            options,
        }
    }

    /// Explains a denied client of a cluster with a client-only CA. OpenSSL silently leaves out a
    /// certificate whose key the server does not support, so no handshake fails.
    pub(crate) fn log_missing_certificate(&self, address: IpAddr) {
        if self.options.has_client_only_ca
            && let Some(left_out) = self.missing_certificates_log.pass(std::time::Instant::now())
        {
            let advice = format!("if it has one, its key may be unsupported: {SUPPORTED_KEYS}");
            tracing::info!(%address, advice, left_out, "a client sent no certificate or token");
        }
    }
}

fn permits_per_pool(count: usize) -> PerPool<Arc<Semaphore>> {
    PerPool::new(|_| Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS))))
}
