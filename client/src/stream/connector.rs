//! Connects a stream to one endpoint after another, at the best address of each.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dial::Stage;
use reqwest::Url;
use tokio::time::timeout;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Error};

use crate::attempt::{Failed, unreachable};
use crate::endpoint::setup::{self, CONNECT_TIMEOUT};
use crate::endpoint::transport::PING_TIMEOUT;
use crate::endpoint::{Address, Name, Tried};

/// The HTTP/2 receive window of a stream. It fits several responses with large values.
const WINDOW_BYTES: u32 = 4 << 20;

/// Only pings reveal a silent node. With their timeout, this leaves time to resend a call.
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// The timeout of a lookup, and of a connection with its handshakes.
const SETUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Connector {
    names: Vec<Name>,
    tls: ClientTlsConfig,
    /// The index of the endpoint in use.
    current: usize,
    /// The address of the last connection.
    address: Option<Arc<Address>>,
}

impl Connector {
    /// Fails if an endpoint cannot be used with `tls`.
    pub(crate) fn new(urls: Vec<Url>, tls: ClientTlsConfig) -> Result<Self, Error> {
        for url in &urls {
            configure(url, SocketAddr::from(([0, 0, 0, 0], 0)), &tls)?;
        }

        // Start at a random endpoint, so that clients spread over the nodes.
        let current = rand::random_range(0..urls.len());
        let names = urls.into_iter().map(Name::new).collect();
        Ok(Self { names, tls, current, address: None })
    }

    pub(super) fn endpoints(&self) -> usize {
        self.names.len()
    }

    /// Returns the URL of the endpoint in use.
    pub(super) fn endpoint(&self) -> String {
        format!("{}/", self.name().origin())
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
        let reached = self.name().reach(tried, SETUP_TIMEOUT, SETUP_TIMEOUT, connect).await;

        let (channel, address) = reached?;
        self.address = Some(address);
        Ok(channel)
    }

    async fn connect_to(&self, socket: SocketAddr) -> Result<Channel, Failed> {
        let connect = async { configure(&self.name().url, socket, &self.tls)?.connect().await };
        let failure = match timeout(SETUP_TIMEOUT, connect).await {
            Ok(Ok(channel)) => return Ok(channel),
            Ok(Err(error)) => setup::describe(socket, &error),
            // TCP has a shorter timeout of its own.
            Err(_) => Stage::Handshake.describe(socket, "timed out"),
        };
        Err(unreachable(&failure))
    }

    fn name(&self) -> &Name {
        self.names.get(self.current).expect("the index stays below the length")
    }
}

/// Configures the gRPC transport to the endpoint `url` at one of its addresses.
fn configure(url: &Url, socket: SocketAddr, tls: &ClientTlsConfig) -> Result<Endpoint, Error> {
    let named = Endpoint::from_shared(url.origin().ascii_serialization())?;
    let endpoint = Endpoint::from_shared(format!("{}://{socket}", url.scheme()))?
        .origin(named.uri().clone())
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true);
    if url.scheme() != "https" {
        return Ok(endpoint);
    }

    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    endpoint.tls_config(tls.clone().domain_name(host))
}
