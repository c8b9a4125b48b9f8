//! Opens the connections of a pool, and records how far they have got.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use dial::tls::{self, ClientConfig, Stream};
use dial::{Failure, Stage};
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::time::Instant;
use tower::Service;

use super::pool::Lane;

#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) socket: SocketAddr,
    pub(super) lane: Lane,
    /// `None` for plain HTTP.
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) setup: Arc<Setup>,
}

/// The progress of a pool's connections.
#[derive(Debug, Default)]
pub(super) struct Setup {
    /// When the first one was established.
    pub(super) connected_at: OnceLock<Instant>,
    /// The stage of the latest one. Locked for one read or write.
    pub(super) stage: Mutex<Stage>,
}

impl Connector {
    async fn connect(self, uri: Uri) -> Result<Stream, Failure> {
        let handshake = async |tcp| {
            *self.setup.stage.lock() = Stage::Handshake;
            dial::keep_alive(&tcp, self.lane.unacknowledged_max())?;
            let host = uri.host().unwrap_or_default();
            tls::handshake(TokioIo::new(tcp), host, self.tls.as_ref()).await
        };

        *self.setup.stage.lock() = Stage::Connection;
        let stream = dial::connect_to(self.socket, self.lane.connect_timeout(), handshake).await?;
        self.setup.connected_at.get_or_init(Instant::now);
        Ok(stream)
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = Failure;
    type Future = BoxFuture<'static, Result<Stream, Failure>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}
