//! Builds a [`Stream`] from a client's settings.

use super::{BuildError, Builder};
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

        let tls = self.tls().map_err(BuildError::from_tls)?;
        let connector = Connector::new(urls, tls).map_err(|source| BuildError::Grpc { source })?;
        Ok(Stream::open(connector, self.settings))
    }
}
