//! Configures the HTTP connections of a client.

use std::net::SocketAddr;
use std::time::Duration;

use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::redirect::Policy as Redirects;
use reqwest::{Certificate, ClientBuilder, Identity, Url};

use super::pool::Lane;

/// Shorter than the nodes' idle timeout, so that no request is sent on a closing connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval and timeout of HTTP/2 keep-alive pings, which detect an unresponsive node.
const PING_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of a ping that waits behind an upload, in buffers that a slow link has to empty.
const UPLOAD_PING_TIMEOUT: Duration = Duration::from_secs(30);

/// The credentials and TLS settings of all connections.
#[derive(Debug, Default)]
pub(crate) struct Transport {
    /// Replaces the system's root certificates.
    pub(crate) ca: Option<Vec<Certificate>>,
    pub(crate) identity: Option<Identity>,
    pub(crate) skip_verify: bool,
    pub(crate) bearer: Option<HeaderValue>,
}

impl Transport {
    /// Configures an HTTP client that sends a lane's requests for `url` to `socket`.
    pub(super) fn pinned(&self, url: &Url, socket: SocketAddr, lane: Lane) -> ClientBuilder {
        let mut http = self.builder().resolve(url.host_str().unwrap_or_default(), socket);
        if url.scheme() == "http" {
            // This saves reading the system's root certificates.
            http = http.tls_certs_only([]);
        }

        if lane != Lane::Uploads {
            return http;
        }

        // Probes cannot reveal that only this connection has died, but the kernel can.
        #[cfg(target_os = "linux")]
        let http = http.tcp_user_timeout(PING_TIMEOUT);
        http.http2_keep_alive_timeout(UPLOAD_PING_TIMEOUT)
    }

    pub(crate) fn builder(&self) -> ClientBuilder {
        #[cfg(rdb_ring)]
        install_ring();

        let authorization = self.bearer.iter().map(|bearer| (AUTHORIZATION, bearer.clone()));
        let mut http = reqwest::Client::builder()
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .http2_keep_alive_while_idle(true)
            .tcp_nodelay(true)
            .redirect(Redirects::none())
            .default_headers(authorization.collect())
            .tls_danger_accept_invalid_certs(self.skip_verify)
            .no_proxy();

        if let Some(ca) = &self.ca {
            http = http.tls_certs_only(ca.clone());
        }
        if let Some(identity) = &self.identity {
            http = http.identity(identity.clone());
        }
        http
    }
}

/// Makes ring the process-wide provider unless there is one, because reqwest looks only there.
#[cfg(rdb_ring)]
fn install_ring() {
    #[expect(deprecated, reason = "rdb uses ring; the root Cargo.toml says why")]
    let _set_already = rustls::crypto::ring::default_provider().install_default();
}
