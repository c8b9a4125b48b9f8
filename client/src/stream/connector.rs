//! Connects a stream to one endpoint after another, at the best address of each.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dial::tls;
use http::Uri;
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint, Error};
use tower::service_fn;
use url::Url;

use crate::attempt::{Failed, root_cause, unreachable};
use crate::endpoint::transport::{CONNECT_TIMEOUT, PING_TIMEOUT};
use crate::endpoint::{Address, Name, Tried};

/// The HTTP/2 receive window of a stream. It fits several responses with large values.
const WINDOW_BYTES: u32 = 4 << 20;

/// Only pings reveal a silent node. With their timeout, this leaves time to resend a call.
const PING_INTERVAL: Duration = Duration::from_secs(2);

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Connector {
    /// The endpoints, each with the settings of its channels.
    names: Vec<(Name, Endpoint)>,
    tls: tls::Settings,
    /// The index of the endpoint in use.
    current: usize,
    /// The address of the last connection.
    address: Option<Arc<Address>>,
}

impl Connector {
    /// Fails if gRPC cannot use one of the URLs.
    pub(crate) fn new(urls: Vec<Url>, tls: tls::Settings) -> Result<Self, Error> {
        // Start at a random endpoint, so that clients spread over the nodes.
        let current = rand::random_range(0..urls.len());
        let configured = |url: Url| configure(&url).map(|endpoint| (Name::new(url), endpoint));
        let names = urls.into_iter().map(configured).collect::<Result<_, _>>()?;
        Ok(Self { names, tls, current, address: None })
    }

    pub(super) fn endpoints(&self) -> usize {
        self.names.len()
    }

    /// Returns the URL of the endpoint in use.
    pub(super) fn endpoint(&self) -> String {
        format!("{}/", self.current().0.origin())
    }

    /// Makes the next connection go to another endpoint or address.
    pub(super) fn move_on(&mut self) {
        if let Some(address) = self.address.take() {
            address.record_error();
        }
        self.current = (self.current + 1) % self.names.len();
    }

    pub(super) async fn connect(&mut self) -> Result<Channel, Failed> {
        let connect = |address: Arc<Address>| async {
            let channel = self.connect_to(address.socket).await;
            let channel = channel.inspect_err(|_| address.record_silence())?;
            Ok(ready(Ok((channel, address))))
        };
        let tried = &mut Tried::default();
        let reached = self.current().0.reach(tried, LOOKUP_TIMEOUT, CONNECT_TIMEOUT, connect).await;

        let (channel, address) = reached?;
        self.address = Some(address);
        Ok(channel)
    }

    async fn connect_to(&self, socket: SocketAddr) -> Result<Channel, Failed> {
        let (name, endpoint) = self.current();
        let config = name.tls(&self.tls, &["h2"])?;

        let connector = service_fn(move |uri: Uri| {
            let config = config.clone();
            dial::connect_to(socket, CONNECT_TIMEOUT, async move |tcp| {
                let host = uri.host().unwrap_or_default();
                tls::handshake(TokioIo::new(tcp), host, config.as_ref()).await
            })
        });
        let channel = endpoint.connect_with_connector(connector).await;
        channel.map_err(|error| unreachable(&root_cause(&error)))
    }

    fn current(&self) -> &(Name, Endpoint) {
        self.names.get(self.current).expect("the index stays below the length")
    }
}

/// Configures the gRPC transport to the endpoint `url`.
fn configure(url: &Url) -> Result<Endpoint, Error> {
    // With `https`, tonic would add TLS itself.
    let plain = Endpoint::from_shared(format!("http://{}", url.host_str().unwrap_or_default()))?;
    let named = Endpoint::from_shared(url.origin().ascii_serialization())?;
    Ok(plain
        .origin(named.uri().clone())
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true))
}
