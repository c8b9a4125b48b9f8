//! The gRPC calls to a source etcd, with its TLS settings and its password.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{env, iter};

use api::wire::etcd::auth_client::AuthClient;
use api::wire::etcd::kv_client::KvClient;
use api::wire::etcd::lease_client::LeaseClient;
use api::wire::etcd::watch_client::WatchClient;
use api::wire::etcd::watch_request::RequestUnion;
use api::wire::etcd::{
    AuthenticateRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest,
    RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use client::LeaseId;
use dial::Host;
use dial::tls::{self, ClientConfig};
use futures::{StreamExt, stream};
use hyper_util::rt::TokioIo;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Response, Status, Streaming};
use tower::service_fn;

use super::ZERO;
use crate::commands::import::etcd::EtcdFlags;
use crate::connect::{read_pem, read_text};
use crate::error::{CommandError, usage};
use crate::exit::Exit;

/// The environment variable with the password. There is no flag for it, because every user of the
/// machine can read command lines.
const PASSWORD_VARIABLE: &str = "RDBCTL_ETCD_PASSWORD";

/// The largest page that is read. It bounds the memory of the import.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// The number of leases that one stream renews, so that it ends within the timeout.
const RENEWALS_MAX: usize = 1_000;

/// How long a connection may be silent before it is probed. etcd forbids less than 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);

const CONNECTION_HINT: &str = "check the URL and its scheme (https or http); an etcd with TLS \
                               needs --etcd-cacert, and usually --etcd-cert and --etcd-key";

/// A connection to one member.
pub(super) struct EtcdConnection {
    url: String,
    channel: Channel,
    timeout: Duration,
    credentials: Option<AuthenticateRequest>,
    /// The token from the last authentication.
    token: watch::Sender<Option<AsciiMetadataValue>>,
}

/// Whether a response was rejected for its size, by this client or by the server.
pub(super) fn is_too_large(status: &Status) -> bool {
    ["length too large", "larger than max"].iter().any(|words| status.message().contains(words))
}

/// Whether the token has expired, or is a JWT from before a change of the users or roles.
fn is_token_stale(status: &Status) -> bool {
    status.code() == Code::Unauthenticated || status.message().contains("auth store is old")
}

impl EtcdConnection {
    pub(super) async fn open(
        url: &str,
        flags: &EtcdFlags,
        timeout: Duration,
    ) -> Result<Self, CommandError> {
        let connection = Self {
            url: url.to_owned(),
            channel: channel(url, flags, timeout)?,
            timeout,
            credentials: credentials(flags)?,
            token: watch::Sender::new(None),
        };
        connection.authenticate().await.map_err(|status| connection.failure(&status))?;
        Ok(connection)
    }

    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let kv = KvClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let send = |request| {
            let mut kv = kv.clone();
            async move { kv.range(request).await }
        };
        self.call(request, send).await
    }

    /// Watches all keys from a revision on. etcd ends the watch if its member loses the leader.
    ///
    /// Responses may have any size, because etcd needs minutes to split one with many small events.
    pub(super) async fn watch(
        &self,
        start_revision: i64,
    ) -> Result<Streaming<WatchResponse>, Status> {
        let all = WatchCreateRequest {
            key: ZERO,
            range_end: ZERO,
            start_revision,
            ..WatchCreateRequest::default()
        };
        let send = |mut request: Request<WatchRequest>| async move {
            request.metadata_mut().insert("hasleader", AsciiMetadataValue::from_static("true"));
            let request = request.map(|create| stream::iter([create]).chain(stream::pending()));
            let client = WatchClient::new(self.channel.clone());
            client.max_decoding_message_size(usize::MAX).watch(request).await
        };
        self.call(WatchRequest { request_union: Some(RequestUnion::CreateRequest(all)) }, send)
            .await
    }

    pub(super) async fn lease_ids(&self) -> Result<Vec<LeaseId>, Status> {
        let send = |request| async move { self.leases().lease_leases(request).await };
        let listed = self.call(LeaseLeasesRequest {}, send).await?.leases;
        Ok(listed.iter().filter_map(|lease| LeaseId::new(lease.id.cast_unsigned())).collect())
    }

    /// Returns the TTL that a lease was granted, or zero if it has just ended.
    pub(super) async fn granted_ttl(&self, id: LeaseId) -> Result<Duration, Status> {
        let request = LeaseTimeToLiveRequest { id: id.get().cast_signed(), keys: false };
        let send = |request| async move { self.leases().lease_time_to_live(request).await };
        Ok(seconds(self.call(request, send).await?.granted_ttl))
    }

    /// Renews leases, and returns the TTLs of those that still exist.
    pub(super) async fn renew(
        &self,
        ids: &[LeaseId],
    ) -> Result<BTreeMap<LeaseId, Duration>, Status> {
        let send = |request: Request<Vec<LeaseKeepAliveRequest>>| async move {
            let opened = self.leases().lease_keep_alive(request.map(stream::iter)).await?;
            let mut responses = opened.into_inner();
            let mut alive = Vec::new();
            while let Some(renewed) = responses.message().await? {
                let id = LeaseId::new(renewed.id.cast_unsigned()).filter(|_| renewed.ttl > 0);
                alive.extend(id.map(|id| (id, seconds(renewed.ttl))));
            }
            Ok(Response::new(alive))
        };
        let mut all = BTreeMap::new();
        for ids in ids.chunks(RENEWALS_MAX) {
            let request = |id: &LeaseId| LeaseKeepAliveRequest { id: id.get().cast_signed() };
            let requests: Vec<_> = ids.iter().map(request).collect();
            all.extend(self.call(requests, send).await?);
        }
        Ok(all)
    }

    fn leases(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// Sends a request. If the token has expired, which takes five minutes by default, it
    /// authenticates and sends the request once more.
    async fn call<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: M,
        send: impl Fn(Request<M>) -> F,
    ) -> Result<R, Status> {
        match self.within_timeout(send(self.request(message.clone()))).await {
            Err(status) if is_token_stale(&status) => {
                self.authenticate().await?;
                self.within_timeout(send(self.request(message))).await
            }
            result => result,
        }
    }

    fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = self.token.borrow().clone() {
            request.metadata_mut().insert("token", token);
        }
        request
    }

    async fn within_timeout<R>(
        &self,
        call: impl Future<Output = Result<Response<R>, Status>>,
    ) -> Result<R, Status> {
        let late = |_| Status::deadline_exceeded("no response in time");
        timeout(self.timeout, Box::pin(call)).await.map_err(late)?.map(Response::into_inner)
    }

    async fn authenticate(&self) -> Result<(), Status> {
        let Some(credentials) = self.credentials.clone() else { return Ok(()) };
        let mut auth = AuthClient::new(self.channel.clone());
        let token = match self.within_timeout(auth.authenticate(credentials)).await {
            Ok(response) => response.token.parse().ok(),
            Err(status) if status.message().contains("authentication is not enabled") => None,
            Err(status) => return Err(status),
        };
        self.token.send_replace(token);
        Ok(())
    }

    /// Converts the error of a call.
    pub(super) fn failure(&self, status: &Status) -> CommandError {
        let cause = iter::successors(status.source(), |&error| error.source()).last();
        let text = cause.map_or_else(|| status.message().to_owned(), ToString::to_string);
        let is_denied = matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
            || ["user name is empty", "authentication failed"]
                .iter()
                .any(|phrase| text.contains(phrase));
        let (exit, hint) = match status.code() {
            _ if is_denied => (
                Exit::Denied,
                "give a user with etcd's role root: --etcd-user with RDBCTL_ETCD_PASSWORD or \
                 --etcd-password-file, or --etcd-cert with --etcd-key",
            ),
            Code::DeadlineExceeded => {
                (Exit::Unavailable, "check `etcdctl endpoint health`, or raise --timeout")
            }
            _ if text.starts_with("etcdserver:") => {
                (Exit::Unavailable, "check `etcdctl endpoint health`")
            }
            _ => (Exit::Unreachable, CONNECTION_HINT),
        };
        let message = format!("cannot read from etcd at {}: {text}", self.url);
        CommandError { exit, message, hint: hint.to_owned() }
    }
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.try_into().unwrap_or(0))
}

/// Returns a channel that connects when it is used.
fn channel(url: &str, flags: &EtcdFlags, timeout: Duration) -> Result<Channel, CommandError> {
    let endpoint = endpoint(url).ok_or_else(|| {
        let hint = "give the URL of one member without a user, such as https://etcd1:2379";
        usage("the URL of --from-etcd is invalid".to_owned(), hint)
    })?;
    let endpoint = endpoint.http2_keep_alive_interval(PING_INTERVAL).keep_alive_timeout(timeout);
    let config = tls_config(url, flags)?;

    let name = endpoint.uri().host().unwrap_or_default().to_owned();
    let port = endpoint.uri().port_u16().unwrap_or(if config.is_some() { 443 } else { 80 });
    let host = Arc::new(Host::new(&format!("{name}:{port}")));

    // The dial ends before its request does, so that its error is the one that is shown.
    let timeout = timeout.mul_f64(0.8);
    Ok(endpoint.connect_with_connector_lazy(service_fn(move |_: Uri| {
        let host = Arc::clone(&host);
        let name = name.clone();
        let config = config.clone();
        async move {
            let handshake = |tcp| tls::handshake(TokioIo::new(tcp), &name, config.as_ref());
            host.connect(timeout, handshake).await
        }
    })))
}

/// Returns `None` unless `url` names one member.
fn endpoint(url: &str) -> Option<Endpoint> {
    let address = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
    if address.contains([',', '@']) {
        return None;
    }

    // With `https`, tonic would add TLS itself.
    let plain = Endpoint::from_shared(format!("http://{address}")).ok()?;
    Some(plain.origin(url.parse().ok()?))
}

/// Returns the configuration of TLS, unless the URL is plain.
fn tls_config(url: &str, flags: &EtcdFlags) -> Result<Option<Arc<ClientConfig>>, CommandError> {
    if !url.starts_with("https://") {
        if flags.etcd_cacert.is_some() || flags.etcd_cert.is_some() {
            let message = format!("{url} has no TLS, so it cannot use certificates");
            return Err(usage(message, "use https://, or remove --etcd-cacert and --etcd-cert"));
        }
        return Ok(None);
    }

    let hint = "--etcd-cacert, --etcd-cert and --etcd-key take the PEM files that etcdctl takes";
    let unusable = |error: &dyn Error| usage(format!("cannot set up TLS for {url}: {error}"), hint);
    let mut settings = tls::Settings::default();
    if let Some(ca) = &flags.etcd_cacert {
        settings.trust_only(read_pem(ca, hint)?.as_bytes()).map_err(|error| unusable(&error))?;
    }
    if let (Some(cert), Some(key)) = (&flags.etcd_cert, &flags.etcd_key) {
        let pem = format!("{}\n{}", read_pem(cert, hint)?, read_pem(key, hint)?);
        settings.present(pem.as_bytes()).map_err(|error| unusable(&error))?;
    }
    settings.config(&["h2"]).map(Some).map_err(|error| unusable(&error))
}

fn credentials(flags: &EtcdFlags) -> Result<Option<AuthenticateRequest>, CommandError> {
    let Some(name) = flags.etcd_user.clone() else { return Ok(None) };
    let hint = "put the password in RDBCTL_ETCD_PASSWORD, or in a file for --etcd-password-file";
    let password = match &flags.etcd_password_file {
        Some(path) => first_line(path, hint)?,
        None => env::var(PASSWORD_VARIABLE)
            .map_err(|_| usage("--etcd-user needs a password".to_owned(), hint))?,
    };
    crate::input::warn_of_trailing_spaces(&password);
    Ok(Some(AuthenticateRequest { name, password }))
}

fn first_line(path: &Path, hint: &str) -> Result<String, CommandError> {
    Ok(read_text(path, hint)?.lines().next().unwrap_or_default().to_owned())
}
