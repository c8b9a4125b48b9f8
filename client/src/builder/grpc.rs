//! Builds a [`Stream`] from a client's settings.

use tonic::transport::{self as tls, ClientTlsConfig};

use super::{BuildError, Builder, Pem};
use crate::stream::Stream;
use crate::stream::connector::Connector;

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

        let mut tls = match &self.ca_pem {
            Some(pem) => ClientTlsConfig::new().ca_certificate(tls::Certificate::from_pem(pem)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        if let Some(Pem(pem)) = &self.identity {
            tls = tls.identity(tls::Identity::from_pem(pem, pem));
        }

        let connector = Connector::new(urls, tls).map_err(|source| BuildError::Grpc { source })?;
        Ok(Stream::open(connector, self.settings))
    }
}
