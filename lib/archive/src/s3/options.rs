//! The settings for reaching S3, and the client that is built from them.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, fs};

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientOptions, RetryConfig};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Url};

use super::error::explain;
use crate::{Credentials, Error, Recipient};

/// The region that is used unless another is set. Most compatible stores accept it.
pub const DEFAULT_REGION: &str = "us-east-1";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Retries end well before the stall timeout, so that the error names the real cause.
const RETRY_TIME: Duration = Duration::from_secs(20);
const RETRIES_MAX: usize = 8;

/// How to reach S3 or a compatible store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Options {
    /// The store's URL, or `None` for Amazon's.
    pub endpoint: Option<Endpoint>,
    /// The bucket's region.
    pub region: String,
    /// A PEM file with CAs to trust in addition to the system's.
    pub ca: Option<PathBuf>,
    /// Where the credentials come from.
    pub credentials: Credentials,
}

/// The URL of an object store. It never contains credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint(Url);

/// Gives `object_store` our HTTP client, because its own always follows redirects and proxies.
#[derive(Debug)]
struct Connector(reqwest::Client);

impl Default for S3Options {
    fn default() -> Self {
        let region = DEFAULT_REGION.to_owned();
        Self { endpoint: None, region, ca: None, credentials: Credentials::default() }
    }
}

impl S3Options {
    /// Fails if a backup for these recipients would cross the network unencrypted.
    pub fn check_upload(&self, recipients: &[Recipient]) -> Result<(), Error> {
        match &self.endpoint {
            Some(url) if url.is_plain() && !url.is_loopback() && recipients.is_empty() => {
                Err(Error::invalid(format!(
                    "backups would travel to {url} unencrypted; use https://, or set recipients"
                )))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn client(&self, bucket: &str) -> Result<AmazonS3, Error> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if self.region.is_empty() || !self.region.chars().all(is_allowed) {
            return Err(Error::invalid("the S3 region must be a name like us-east-1"));
        }
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIME,
            ..RetryConfig::default()
        };
        let builder = self.credentials.configure(AmazonS3Builder::new())?;
        let mut builder = builder
            .with_bucket_name(bucket)
            .with_region(&self.region)
            .with_retry(retry)
            // Not every compatible store has the bulk request.
            .with_disable_bulk_delete(true)
            .with_http_connector(Connector(self.http_client()?));
        if let Some(endpoint) = &self.endpoint {
            builder = builder.with_endpoint(endpoint.to_string());
        }
        builder.build().map_err(explain)
    }

    fn http_client(&self) -> Result<reqwest::Client, Error> {
        #[expect(deprecated, reason = "ring lacks only post-quantum key exchange")]
        let _set_already = rustls::crypto::ring::default_provider().install_default();
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("rdb/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT);
        let endpoint = self.endpoint.as_ref();
        if endpoint.is_some_and(Endpoint::is_loopback) {
            builder = builder.no_proxy();
        }
        if let Some(ca) = &self.ca {
            let in_file = |error: Error| error.during("read the S3 CA", ca.display());
            builder = builder.tls_certs_merge(read_ca(ca).map_err(in_file)?);
        } else if endpoint.is_some_and(Endpoint::is_plain)
            && self.credentials != Credentials::Instance
        {
            // Nothing uses TLS, so the system need not have root certificates.
            builder = builder.tls_certs_only([]);
        }
        builder.build().map_err(|error| {
            let cause = std::error::Error::source(&error).unwrap_or(&error);
            Error::invalid(format!("cannot set up TLS for S3: {cause}"))
        })
    }
}

fn read_ca(file: &Path) -> Result<Vec<Certificate>, Error> {
    let pem = fs::read(file).map_err(|error| Error::invalid(error.to_string()))?;
    let found = Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| Error::invalid("the file has no PEM certificate"))
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

impl Endpoint {
    fn is_plain(&self) -> bool {
        self.0.scheme() == "http"
    }

    fn is_loopback(&self) -> bool {
        let host = self.0.host_str().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}

impl FromStr for Endpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text.contains(['@', '?', '#']) {
            return Err(Error::invalid("the S3 endpoint cannot have credentials or a query"));
        }
        let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        url.map(Self).ok_or_else(|| {
            Error::invalid("the S3 endpoint must be a URL like https://s3.example.com:9000")
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str().trim_end_matches('/'))
    }
}
