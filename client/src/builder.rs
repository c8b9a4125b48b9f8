//! Builder: what a client is made of, judged once.

use std::fmt;
use std::time::Duration;

use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::redirect::Policy as Redirects;
use reqwest::{Certificate, Identity, Url};
use tonic::transport::{self as tls, ClientTlsConfig, Endpoint};

use crate::calls::Client;
use crate::retry::Policy;
use crate::stream::Stream;
use crate::trace::{Step, Trace};

/// How long a call may take by default, all its attempts together.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// How long one attempt may take by default: a node that is gone without a word
/// costs this once, and an election takes less.
const ATTEMPT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(3);

/// How long a connection may take to come about.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Shorter than the nodes' own, so that no request meets a closing connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a quiet HTTP/2 connection is asked whether its node is there.
const PING_INTERVAL: Duration = Duration::from_secs(5);

/// What may be on its way to a stream's client: some answers with large values.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;

/// Makes a [`Client`], or a [`Stream`].
#[derive(Clone, Debug, Default)]
pub struct Builder {
    endpoints: Vec<String>,
    ca_pem: Option<Vec<u8>>,
    identity: Option<Pem>,
    skip_verify: bool,
    settings: Settings,
}

/// How calls are signed, timed, retried and traced.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) timeout: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) policy: Policy,
    pub(crate) trace: Trace,
    /// The header `Authorization`.
    pub(crate) bearer: Option<HeaderValue>,
}

/// Certificate and key in one PEM. Its debug form shows no key.
#[derive(Clone)]
struct Pem(Vec<u8>);

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pem({} bytes)", self.0.len())
    }
}

/// Why a client cannot be made; the caller corrects what it set.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// There is nobody to ask.
    #[error("no endpoints: give the address of at least one node")]
    NoEndpoints,
    /// An endpoint is no address.
    #[error("endpoint {endpoint:?} is no http or https address")]
    BadEndpoint {
        /// As it was given.
        endpoint: String,
    },
    /// The certificates are no PEM.
    #[error("the CA certificates cannot be read: {source}")]
    BadCa {
        /// What is wrong with them.
        source: reqwest::Error,
    },
    /// There is no certificate in the PEM.
    #[error("the CA file holds no certificate")]
    NoCa,
    /// The client's own certificate or its key is no PEM, or is missing.
    #[error("the client's certificate and key cannot be read as PEM")]
    BadIdentity {
        /// What is wrong with them.
        source: reqwest::Error,
    },
    /// A time is zero.
    #[error("{name} is zero: give how long to wait")]
    ZeroTimeout {
        /// Which.
        name: &'static str,
    },
    /// A stream does not skip verification.
    #[error("a stream always verifies who answers: give the CA's certificate")]
    Unverified,
    /// The connection of a stream cannot be set up.
    #[error("cannot set up gRPC: {source}")]
    Grpc {
        /// Why.
        source: tonic::transport::Error,
    },
    /// The HTTP client cannot be made.
    #[error("cannot set up HTTP: {source}")]
    Http {
        /// Why.
        source: reqwest::Error,
    },
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            timeout: TIMEOUT_DEFAULT,
            attempt_timeout: ATTEMPT_TIMEOUT_DEFAULT,
            policy: Policy::default(),
            trace: Trace::default(),
            bearer: None,
        }
    }
}

impl Builder {
    /// The nodes, or the proxy, to ask: `https://host:port`. Any one will do; with
    /// several, a call survives the loss of one.
    #[must_use]
    pub fn endpoints(mut self, endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.endpoints = endpoints.into_iter().map(Into::into).collect();
        self
    }

    /// The certificates to trust, as PEM. Without: those of the system.
    #[must_use]
    pub fn ca_pem(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.ca_pem = Some(pem.as_ref().to_vec());
        self
    }

    /// The certificate with which the client introduces itself, and its private
    /// key, both as PEM. Without: it stays anonymous.
    #[must_use]
    pub fn identity_pem(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.identity = Some(Pem([certificate.as_ref(), key.as_ref()].join(&b'\n')));
        self
    }

    /// The token that every request shows. Without: it stays anonymous.
    #[must_use]
    pub fn token(mut self, token: &str) -> Self {
        self.settings.bearer = Some(secret(&format!("Bearer {}", token.trim())));
        self
    }

    /// Trusts whoever answers. Anybody on the way can read and change everything.
    #[must_use]
    pub fn insecure_skip_verify(mut self) -> Self {
        self.skip_verify = true;
        self
    }

    /// How long a call may take, all its attempts together.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// How long one attempt may take before another node is asked.
    #[must_use]
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.settings.attempt_timeout = timeout;
        self
    }

    /// How patient the client is.
    #[must_use]
    pub fn retries(mut self, policy: Policy) -> Self {
        self.settings.policy = policy;
        self
    }

    /// Tells `tell` every step of every call. It must not block.
    #[must_use]
    pub fn trace(mut self, tell: impl Fn(Step<'_>) + Send + Sync + 'static) -> Self {
        self.settings.trace = Trace::new(tell);
        self
    }

    /// The client.
    pub fn build(self) -> Result<Client, BuildError> {
        let urls = self.urls()?;
        let http = self.http()?;
        Ok(Client::new(http, urls, self.settings))
    }

    /// A connection that carries many calls at once, to one of the endpoints after the
    /// other. `attempt_timeout` is of no use to it: it waits for answers while its
    /// connection lives.
    ///
    /// # Panics
    ///
    /// Outside a tokio runtime, which runs the task that owns the connection.
    pub fn stream(self) -> Result<Stream, BuildError> {
        let urls = self.urls()?;
        if self.skip_verify {
            return Err(BuildError::Unverified);
        }
        let endpoints = urls.iter().map(|url| self.endpoint(url)).collect::<Result<_, _>>()?;
        Ok(Stream::open(endpoints, self.settings))
    }

    /// Where the endpoints answer, if all that was set makes sense.
    fn urls(&self) -> Result<Vec<Url>, BuildError> {
        let Settings { timeout, attempt_timeout, .. } = self.settings;
        for (name, time) in [("timeout", timeout), ("attempt_timeout", attempt_timeout)] {
            if time.is_zero() {
                return Err(BuildError::ZeroTimeout { name });
            }
        }
        if self.endpoints.is_empty() {
            return Err(BuildError::NoEndpoints);
        }
        self.endpoints.iter().map(|text| command_url(text)).collect()
    }

    /// How a stream gets to an endpoint.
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
        let _set_already = rustls::crypto::ring::default_provider().install_default();
        let mut tls = match &self.ca_pem {
            Some(pem) => ClientTlsConfig::new().ca_certificate(tls::Certificate::from_pem(pem)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        if let Some(Pem(pem)) = &self.identity {
            tls = tls.identity(tls::Identity::from_pem(pem, pem));
        }
        endpoint.tls_config(tls).map_err(bad)
    }

    fn http(&self) -> Result<reqwest::Client, BuildError> {
        // reqwest takes the process's provider. Whoever set one already keeps it.
        let _set_already = rustls::crypto::ring::default_provider().install_default();
        let mut http = reqwest::Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_INTERVAL)
            .http2_keep_alive_while_idle(true)
            .tcp_nodelay(true)
            .redirect(Redirects::none())
            .default_headers(
                self.settings.bearer.iter().map(|it| (AUTHORIZATION, it.clone())).collect(),
            )
            .no_proxy();
        if let Some(pem) = &self.ca_pem {
            let certificates =
                Certificate::from_pem_bundle(pem).map_err(|source| BuildError::BadCa { source })?;
            if certificates.is_empty() {
                return Err(BuildError::NoCa);
            }
            http = http.tls_certs_only(certificates);
        }
        if let Some(Pem(pem)) = &self.identity {
            let identity =
                Identity::from_pem(pem).map_err(|source| BuildError::BadIdentity { source })?;
            http = http.identity(identity);
        }
        if self.skip_verify {
            http = http.tls_danger_accept_invalid_certs(true);
        }
        http.build().map_err(|source| BuildError::Http { source })
    }
}

/// A header's value that no debug form shows. What cannot stand there is escaped, and so refused.
pub(crate) fn secret(text: &str) -> HeaderValue {
    let escaped = text.as_bytes().escape_ascii().to_string();
    let mut value = HeaderValue::try_from(escaped).expect("escaped text is visible ASCII");
    value.set_sensitive(true);
    value
}

fn command_url(endpoint: &str) -> Result<Url, BuildError> {
    let bad = || BuildError::BadEndpoint { endpoint: endpoint.to_owned() };
    let mut url = Url::parse(endpoint).map_err(|_| bad())?;
    if !matches!(url.scheme(), "http" | "https") || !url.has_host() {
        return Err(bad());
    }
    url.set_path("/command");
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_is_said_before_the_first_call() {
        let build = |endpoint: &str| Client::builder().endpoints([endpoint]).build();
        assert!(build("https://localhost:8443").is_ok());
        for bad in ["", "localhost:8443", "ftp://localhost", "https://", "/command"] {
            assert!(matches!(build(bad), Err(BuildError::BadEndpoint { .. })), "{bad:?}");
        }
        assert!(matches!(Client::builder().build(), Err(BuildError::NoEndpoints)));
        let no_ca = Client::builder().endpoints(["https://a"]).ca_pem("nothing").build();
        assert!(matches!(no_ca, Err(BuildError::NoCa)));
        let nobody = Client::builder().endpoints(["https://a"]).identity_pem("nothing", "nothing");
        assert!(matches!(nobody.build(), Err(BuildError::BadIdentity { .. })));
        let zero = Client::builder().endpoints(["https://a"]).timeout(Duration::ZERO).build();
        assert!(matches!(zero, Err(BuildError::ZeroTimeout { name: "timeout" })));
    }

    #[test]
    fn a_key_is_never_shown() {
        let builder = Client::builder().identity_pem("certificate", "secret");
        let shown = format!("{builder:?}");
        assert!(shown.contains("Pem(18 bytes)") && !shown.contains("secret"), "{shown}");
    }
}
