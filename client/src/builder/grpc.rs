//! Builds a [`Stream`] from a client's settings.

use reqwest::Url;
use tonic::transport::{self as tls, ClientTlsConfig, Endpoint};

use super::{BuildError, Builder, CONNECT_TIMEOUT, PING_INTERVAL, Pem};
use crate::stream::Stream;

/// The HTTP/2 receive window of a stream. It fits several responses with large values.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;

impl Builder {
    /// Builds a [`Stream`], which sends many concurrent calls over one connection.
    ///
    /// The stream connects on its first call, and uses one endpoint at a time. It ignores
    /// [`Self::attempt_timeout`]: while the connection is alive, a call waits for its response
    /// until [`Self::timeout`] expires.
    ///
    /// # Errors
    ///
    /// Fails if there is no endpoint, if an endpoint, a timeout or the TLS configuration is
    /// invalid, or if [`Self::insecure_skip_verify`] is set.
    ///
    /// # Panics
    ///
    /// Panics outside a tokio runtime, because it spawns the task that owns the connection.
    pub fn stream(self) -> Result<Stream, BuildError> {
        let urls = self.urls()?;
        if self.skip_verify {
            return Err(BuildError::Unverified);
        }
        let endpoints = urls.iter().map(|url| self.endpoint(url)).collect::<Result<_, _>>()?;
        Ok(Stream::open(endpoints, self.settings))
    }

    /// Configures the gRPC transport to one endpoint.
    fn endpoint(&self, url: &Url) -> Result<Endpoint, BuildError> {
        let bad = |source| BuildError::Grpc { source };
        let endpoint = Endpoint::from_shared(url.origin().ascii_serialization()).map_err(bad)?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(STREAM_WINDOW_BYTES)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_INTERVAL)
            .keep_alive_while_idle(true);
        if url.scheme() != "https" {
            return Ok(endpoint);
        }
        let mut tls = match &self.ca_pem {
            Some(pem) => ClientTlsConfig::new().ca_certificate(tls::Certificate::from_pem(pem)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        if let Some(Pem(pem)) = &self.identity {
            tls = tls.identity(tls::Identity::from_pem(pem, pem));
        }
        endpoint.tls_config(tls).map_err(bad)
    }
}
