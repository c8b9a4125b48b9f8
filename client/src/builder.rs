//! Validates a client's settings, and builds a [`Client`] from them.

#[cfg(feature = "grpc")]
mod grpc;

use std::error::Error;
use std::fmt;
use std::time::Duration;

use dial::tls::{self, SettingsError};
use http::HeaderValue;
use url::Url;

use crate::endpoint::transport::Transport;
use crate::handle::Client;
use crate::retry::Policy;
use crate::settings::Settings;
use crate::shared::Shared;
use crate::trace::{Step, Trace};

/// Configures and builds a [`Client`] or a [`Stream`](crate::stream::Stream).
///
/// Only [`endpoints`](Self::endpoints) is required. Invalid settings are reported by
/// [`build`](Self::build) and [`stream`](Self::stream).
///
/// # Example
///
/// ```no_run
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = client::Client::builder()
///     .endpoints(["https://db1:8443", "https://db2:8443", "https://db3:8443"])
///     .ca_pem(std::fs::read("ca.crt")?)
///     .token(&std::fs::read_to_string("app.token")?)
///     .timeout(std::time::Duration::from_secs(5))
///     .build()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Builder {
    endpoints: Vec<String>,
    ca_pem: Option<Vec<u8>>,
    identity: Option<Pem>,
    skip_verify: bool,
    settings: Settings,
}

/// A certificate and its private key in one PEM bundle. The `Debug` output hides the key.
#[derive(Clone)]
struct Pem(Vec<u8>);

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pem({} bytes)", self.0.len())
    }
}

/// The reason why a [`Builder`] could not build a client or a stream.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// No endpoint was set.
    #[error("no endpoints: give the address of at least one node")]
    NoEndpoints,
    /// An endpoint is not an `http` or `https` URL with a host.
    #[error("endpoint {endpoint:?} is not an http or https URL")]
    BadEndpoint {
        /// The endpoint, as it was passed to the builder.
        endpoint: String,
    },
    /// The CA certificates are not valid PEM.
    #[error("cannot parse the CA certificates: {source}")]
    BadCa {
        /// The underlying error.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The PEM passed to [`Builder::ca_pem`] contains no certificate.
    #[error("the CA file contains no certificate")]
    NoCa,
    /// The client certificate or its private key is missing or is not valid PEM.
    #[error("the client's certificate and key cannot be read as PEM")]
    BadIdentity {
        /// The underlying error.
        source: Box<dyn Error + Send + Sync>,
    },
    /// A timeout is zero.
    #[error("{name} must be greater than zero")]
    ZeroTimeout {
        /// The name of the setting: `timeout` or `attempt_timeout`.
        name: &'static str,
    },
    /// [`Builder::insecure_skip_verify`] was set, which streams do not support.
    #[error("a stream cannot skip certificate verification: give the CA certificate instead")]
    Unverified,
    /// The gRPC transport of a stream could not be configured.
    #[cfg(feature = "grpc")]
    #[error("cannot set up gRPC: {source}")]
    Grpc {
        /// The underlying error.
        source: tonic::transport::Error,
    },
    /// The client's certificate or key is of an unknown kind, or they do not belong together.
    #[error("the client's certificate and key cannot be used: {source}")]
    Http {
        /// The underlying error.
        source: Box<dyn Error + Send + Sync>,
    },
}

impl BuildError {
    fn from_tls(error: SettingsError) -> Self {
        match error {
            SettingsError::BadCa(source) => Self::BadCa { source: source.into() },
            SettingsError::NoCa => Self::NoCa,
            SettingsError::BadIdentity(source) => Self::BadIdentity { source: source.into() },
            SettingsError::WrongKey(source) => Self::Http { source: source.into() },
        }
    }
}

impl Client {
    /// Returns a builder with the default settings.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }
}

impl Builder {
    /// Sets the URLs of the nodes or the proxy, each as `https://host:port`.
    ///
    /// One endpoint is enough, because any node serves any request. A call fails over between all
    /// addresses of all endpoints. Use `http://` for a node that serves plain HTTP. A path in the
    /// URL is ignored.
    #[must_use]
    pub fn endpoints(mut self, endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.endpoints = endpoints.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the CA certificates, in PEM format, that verify the endpoints.
    ///
    /// They replace the system's root certificates, which are used by default.
    #[must_use]
    pub fn ca_pem(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.ca_pem = Some(pem.as_ref().to_vec());
        self
    }

    /// Sets the client certificate and its private key for mutual TLS, both in PEM format.
    ///
    /// By default, the client presents no certificate.
    #[must_use]
    pub fn identity_pem(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.identity = Some(Pem([certificate.as_ref(), key.as_ref()].join(&b'\n')));
        self
    }

    /// Sets the bearer token that authenticates every request. Surrounding whitespace is removed.
    ///
    /// A client with neither a token nor a certificate has the role `anonymous`.
    #[must_use]
    pub fn token(mut self, token: &str) -> Self {
        self.settings.bearer = Some(secret(&format!("Bearer {}", token.trim())));
        self
    }

    /// Disables the verification of the endpoints' certificates.
    ///
    /// **This is insecure.** Anyone on the network path can then read and change all traffic,
    /// including tokens. Prefer [`Self::ca_pem`]. Streams do not support this setting.
    #[must_use]
    pub fn insecure_skip_verify(mut self) -> Self {
        self.skip_verify = true;
        self
    }

    /// Sets the timeout of a call, including all its attempts and the pauses between them.
    ///
    /// The default is 10 seconds. It must not be zero.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// Sets how long an address may be silent before the client tries the next.
    ///
    /// The default is 3 seconds. It must not be zero. A transfer that makes progress may take
    /// longer. Streams ignore this setting.
    #[must_use]
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.settings.attempt_timeout = timeout;
        self
    }

    /// Sets the number of attempts per call and the backoff between them.
    ///
    /// To disable retries, set [`Policy::attempts_max`] to 1. A stream still resends calls after a
    /// lost connection.
    #[must_use]
    pub fn retries(mut self, policy: Policy) -> Self {
        self.settings.policy = policy;
        self
    }

    /// Sets a callback that receives a [`Step`] whenever an attempt starts or fails.
    ///
    /// It is meant for logging and debugging. It runs on an async runtime, so it must not block.
    #[must_use]
    pub fn trace(mut self, callback: impl Fn(Step<'_>) + Send + Sync + 'static) -> Self {
        self.settings.trace = Trace::new(callback);
        self
    }

    /// Builds the client.
    ///
    /// This does not connect, so an unreachable endpoint is reported only by a later call.
    ///
    /// # Errors
    ///
    /// Fails if there is no endpoint, or if an endpoint, a certificate or a timeout is invalid.
    pub fn build(self) -> Result<Client, BuildError> {
        let urls = self.urls()?;
        let tls = self.tls().map_err(BuildError::from_tls)?;
        let transport =
            Transport { tls, bearer: self.settings.bearer.clone(), ..Transport::default() };
        Ok(Client::new(Shared::new(urls, transport, self.settings)))
    }

    /// Validates the timeouts and endpoints, and returns each endpoint's `/command` URL.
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

    fn tls(&self) -> Result<tls::Settings, SettingsError> {
        let mut tls = tls::Settings::default();
        if self.skip_verify {
            tls.trust_anyone();
        } else if let Some(pem) = &self.ca_pem {
            tls.trust_only(pem)?;
        }
        if let Some(Pem(pem)) = &self.identity {
            tls.present(pem)?;
        }
        Ok(tls)
    }
}

/// Returns a header value that `Debug` output hides. Bytes that a header cannot contain are
/// escaped, so the node rejects the secret as wrong.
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
    fn builder_rejects_invalid_endpoints_and_certificates() {
        let build = |endpoint: &str| Client::builder().endpoints([endpoint]).build();
        assert!(build("https://localhost:8443").is_ok());
        for bad in ["", "localhost:8443", "ftp://localhost", "https://", "/command"] {
            assert!(matches!(build(bad), Err(BuildError::BadEndpoint { .. })), "{bad:?}");
        }
        assert!(matches!(Client::builder().build(), Err(BuildError::NoEndpoints)));
        let no_ca = Client::builder().endpoints(["https://a"]).ca_pem("nothing").build();
        assert!(matches!(no_ca, Err(BuildError::NoCa)));
        let bad_identity =
            Client::builder().endpoints(["https://a"]).identity_pem("nothing", "nothing");
        assert!(matches!(bad_identity.build(), Err(BuildError::BadIdentity { .. })));
        let zero = Client::builder().endpoints(["https://a"]).timeout(Duration::ZERO).build();
        assert!(matches!(zero, Err(BuildError::ZeroTimeout { name: "timeout" })));
    }

    #[test]
    fn the_key_that_belongs_to_the_certificate_is_used_wherever_it_stands() {
        let [own, old] = ["own", "old"].map(|name| {
            let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
            (made.cert.pem(), made.signing_key.serialize_pem())
        });
        let builds = |keys: &[&str]| {
            let builder = Client::builder().endpoints(["https://a"]);
            builder.identity_pem(&own.0, keys.concat()).build().is_ok()
        };

        assert!(builds(&[&old.1, &own.1]) && builds(&[&own.1, &old.1]));
        assert!(!builds(&[&old.1]));
    }

    #[test]
    fn a_key_is_never_shown() {
        let builder = Client::builder().identity_pem("certificate", "secret");
        let shown = format!("{builder:?}");
        assert!(shown.contains("Pem(18 bytes)") && !shown.contains("secret"), "{shown}");
    }
}
