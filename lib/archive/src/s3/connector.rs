//! Connects to S3, directly or through the proxy that the environment names.

use std::future::ready;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use dial::Hosts;
use dial::tls::{self, ClientConfig, Stream};
use futures::future::BoxFuture;
use http::{HeaderValue, Uri};
use hyper::rt::{Read, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::{Service, service_fn};

use super::route::Route;

/// The timeout of a lookup, and of the connection to each address with its handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    hosts: Arc<Hosts>,
    /// `None` if no URL needs TLS.
    tls: Option<Arc<ClientConfig>>,
    proxies: Arc<Matcher>,
}

impl Connector {
    pub(crate) fn new(tls: Option<Arc<ClientConfig>>, proxies: Matcher) -> Self {
        Self { hosts: Arc::default(), tls, proxies: Arc::new(proxies) }
    }

    /// Returns the credentials that a request needs if a proxy reads it.
    pub(super) fn proxy_authorization(&self, target: &Uri) -> Option<HeaderValue> {
        let proxy = self.proxies.intercept(target).filter(|_| !is_https(target))?;
        proxy.basic_auth().cloned()
    }

    async fn connect(self, target: Uri) -> io::Result<Route> {
        let proxy = self.proxies.intercept(&target);
        let first_hop = proxy.as_ref().map_or(&target, Intercept::uri);
        if first_hop.scheme_str().is_some_and(|scheme| scheme.starts_with("socks")) {
            return Err(io::Error::other("the environment names a SOCKS proxy; use an HTTP proxy"));
        }

        let handshake = |tcp| self.handshake(tcp, proxy.as_ref(), &target);
        let host = self.hosts.get(&host_and_port(first_hop));
        let route = host.connect(CONNECT_TIMEOUT, handshake).await;
        route.map_err(|error| match proxy {
            Some(_) => io::Error::other(format!("{} via a proxy: {error}", host_and_port(&target))),
            None => error,
        })
    }

    async fn handshake(
        &self,
        tcp: TcpStream,
        proxy: Option<&Intercept>,
        target: &Uri,
    ) -> io::Result<Route> {
        dial::keep_alive(&tcp, dial::UNACKNOWLEDGED_MAX)?;
        let tcp = TokioIo::new(tcp);

        let hop = match proxy {
            None => Stream::Http(tcp),
            Some(proxy) if is_https(target) => {
                tunnel(self.secure(tcp, proxy.uri()).await?, proxy, target).await?
            }
            Some(proxy) => self.secure(tcp, proxy.uri()).await?,
        };
        let stream = self.secure(hop, target).await?;
        Ok(Route { stream, is_forwarded: proxy.is_some() && !is_https(target) })
    }

    /// Adds TLS if `uri` asks for it.
    async fn secure<T: Read + Write + Unpin>(&self, hop: T, uri: &Uri) -> io::Result<Stream<T>> {
        let missing = || io::Error::other("TLS needs an S3 endpoint with https://, or an S3 CA");
        let config = is_https(uri).then(|| self.tls.as_ref().ok_or_else(missing)).transpose()?;
        tls::handshake(hop, uri.host().unwrap_or_default(), config).await
    }
}

impl Service<Uri> for Connector {
    type Response = Route;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Route>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().connect(target))
    }
}

/// Asks the proxy at the other end of `hop` to connect to `target`.
async fn tunnel(hop: Stream, proxy: &Intercept, target: &Uri) -> io::Result<Stream> {
    let mut hop = Some(hop);
    let connected = service_fn(move |_: Uri| {
        ready(hop.take().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
    });

    let mut tunnel = Tunnel::new(proxy.uri().clone(), connected);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    tunnel.call(target.clone()).await.map_err(io::Error::other)
}

fn host_and_port(uri: &Uri) -> String {
    let port = uri.port_u16().unwrap_or(if is_https(uri) { 443 } else { 80 });
    match uri.host().unwrap_or_default() {
        // Not every resolver knows that the names below `localhost` are loopback too.
        host if host.ends_with(".localhost") => format!("localhost:{port}"),
        host => format!("{host}:{port}"),
    }
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}
