//! The settings for reaching S3, and the client that is built from them.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use dial::tls::Settings;
use hyper_util::client::proxy::matcher::Matcher;
use object_store::RetryConfig;
use object_store::aws::AmazonS3Builder;
use url::Url;

use super::connector::Connector;
use super::tls;
use crate::{Credentials, Error, Recipient};

/// The values of the header that asks a store to encrypt an object.
pub const SERVER_ENCRYPTIONS: &[&str] = &["AES256", "aws:kms", "aws:kms:dsse"];

/// The region that is used unless another is set. Most compatible stores accept it.
pub const DEFAULT_REGION: &str = "us-east-1";

/// Retries end well before the stall timeout, so that the error names the real cause.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(20);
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
    /// Whether URLs have the bucket in their host name instead of their path.
    pub virtual_hosted: bool,
    /// The server-side encryption to request, which is one of [`SERVER_ENCRYPTIONS`].
    pub encryption: Option<String>,
    /// The KMS key of the server-side encryption.
    pub kms_key: Option<String>,
}

/// The URL of an object store. It never contains credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint(Url);

impl Default for S3Options {
    fn default() -> Self {
        Self {
            endpoint: None,
            region: DEFAULT_REGION.to_owned(),
            ca: None,
            credentials: Credentials::default(),
            virtual_hosted: false,
            encryption: None,
            kms_key: None,
        }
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

    pub(super) fn builder(&self, bucket: &str) -> Result<AmazonS3Builder, Error> {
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
            .with_virtual_hosted_style_request(self.virtual_hosted);
        if let Some(endpoint) = self.endpoint_of(bucket)? {
            builder = builder.with_endpoint(endpoint.to_string());
        }
        self.request_encryption(builder)
    }

    /// Returns the endpoint, with the bucket in its host name if the store wants it there.
    fn endpoint_of(&self, bucket: &str) -> Result<Option<Endpoint>, Error> {
        let mut endpoint = self.endpoint.clone();
        if let Some(Endpoint(url)) = endpoint.as_mut().filter(|_| self.virtual_hosted) {
            let host = url.domain().map(|domain| format!("{bucket}.{domain}"));
            host.and_then(|host| url.set_host(Some(&host)).ok()).ok_or_else(|| {
                Error::invalid("virtual-hosted URLs need an S3 endpoint with a host name")
            })?;
        }
        Ok(endpoint)
    }

    fn request_encryption(&self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, Error> {
        let header = "aws_server_side_encryption".parse().expect("object_store has this setting");
        match (self.encryption.as_deref(), &self.kms_key) {
            (None, None) => Ok(builder),
            (None | Some("aws:kms"), Some(key)) => Ok(builder.with_sse_kms_encryption(key)),
            (Some("aws:kms:dsse"), Some(key)) => Ok(builder.with_dsse_kms_encryption(key)),
            (Some(kind), None) if SERVER_ENCRYPTIONS.contains(&kind) => {
                Ok(builder.with_config(header, kind))
            }
            _ => Err(Error::invalid(
                "the S3 encryption must be aws:kms, aws:kms:dsse, or AES256 without a KMS key",
            )),
        }
    }

    pub(super) fn connector(&self) -> Result<Connector, Error> {
        let mut trust = Settings::default();
        if let Some(ca) = &self.ca {
            let in_file = |error: Error| error.during("read the S3 CA", ca.display());
            trust.verify_with(tls::trusting(ca).map_err(in_file)?);
        }

        // If nothing uses TLS, the system need not have root certificates.
        let endpoint = self.endpoint.as_ref();
        let needs_tls = !endpoint.is_some_and(Endpoint::is_plain)
            || self.credentials == Credentials::Instance
            || self.ca.is_some();
        let tls = needs_tls.then(|| trust.config(&["http/1.1"])).transpose();
        let tls =
            tls.map_err(|error| Error::invalid(format!("cannot set up TLS for S3: {error}")))?;

        let is_loopback = endpoint.is_some_and(Endpoint::is_loopback);
        let proxies =
            if is_loopback { Matcher::builder().build_lossy() } else { Matcher::from_env() };
        Ok(Connector::new(tls, proxies))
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
