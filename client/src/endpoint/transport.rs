//! Configures the HTTP connections of a client.

use std::sync::Arc;
use std::time::Duration;

use api::timeline::NewestTimeline;
use dial::tls;
use http::HeaderValue;
use hyper_util::client::legacy::Builder;
use hyper_util::rt::{TokioExecutor, TokioTimer};

use super::pool::Lane;

/// The timeout for establishing a connection to one address.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Shorter than the nodes' idle timeout, so that no request is sent on a closing connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval and timeout of HTTP/2 keep-alive pings, which detect an unresponsive node.
const PING_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of a ping that waits behind an upload, in buffers that a slow link has to empty.
const UPLOAD_PING_TIMEOUT: Duration = Duration::from_secs(30);

/// What all connections share: TLS settings, credentials, and the newest cluster that responded.
#[derive(Debug, Default)]
pub(crate) struct Transport {
    pub(crate) tls: tls::Settings,
    pub(crate) bearer: Option<HeaderValue>,
    pub(crate) timeline: Arc<NewestTimeline>,
}

impl Lane {
    pub(super) fn http(self) -> Builder {
        let ping_timeout = if self == Self::Transfers { UPLOAD_PING_TIMEOUT } else { PING_TIMEOUT };

        let mut http = Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(ping_timeout)
            .http2_keep_alive_while_idle(true);
        http
    }

    /// A probe's handshake shares the link with an upload, so only silence ends it.
    pub(super) fn connect_timeout(self) -> Duration {
        if self == Self::Probes { Duration::MAX } else { CONNECT_TIMEOUT }
    }

    /// Probes cannot reveal that only an upload's connection has died, but the kernel can.
    pub(super) fn unacknowledged_max(self) -> Duration {
        if self == Self::Transfers { PING_TIMEOUT } else { dial::UNACKNOWLEDGED_MAX }
    }
}
