//! Connects to the first of a host's addresses that works, or says why each has failed.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures::TryFutureExt;
use tokio::net::TcpStream;

use crate::{Host, STAGGER, race};

/// The age of the addresses from which a new connection looks the name up again.
pub const AGE_MAX: Duration = Duration::from_secs(1);

/// Why one address has not worked.
#[derive(Debug, thiserror::Error)]
#[error("{}", stage.describe(*address, error))]
pub struct Failure {
    address: SocketAddr,
    stage: Stage,
    error: io::Error,
}

/// The step at which an address has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The TCP connection.
    #[default]
    Connection,
    /// What follows before the first request, such as the handshake of TLS.
    Handshake,
}

impl Stage {
    /// Describes a failure at this step, for an error message.
    pub fn describe(self, address: SocketAddr, cause: impl Display) -> String {
        match self {
            Self::Connection => format!("the connection to {address} failed: {cause}"),
            Self::Handshake => format!("the handshake with {address} failed: {cause}"),
        }
    }
}

impl Host {
    /// Returns the result of the first `handshake` that succeeds. The lookup may take `timeout`,
    /// and so may the connection and the handshake at each address together.
    ///
    /// # Errors
    ///
    /// The message says what failed at each address. The kind is `NotFound` for a failed lookup,
    /// and otherwise that of the attempt that got furthest.
    pub async fn connect<T, F: Future<Output = io::Result<T>>>(
        &self,
        timeout: Duration,
        handshake: impl Fn(TcpStream) -> F,
    ) -> io::Result<T> {
        let addresses = self.addresses(AGE_MAX, timeout).await?;
        let attempt = |address| {
            connect_to(address, timeout, &handshake).map_ok(move |connection| (address, connection))
        };
        let attempts: Vec<_> = addresses.iter().copied().map(attempt).collect();

        let mut failures = Vec::new();
        let winner = race(attempts, STAGGER, &mut failures).await;
        let (address, connection) = winner.ok_or_else(|| self.error(&failures))?;
        self.prefer(address);
        Ok(connection)
    }

    fn error(&self, failures: &[Failure]) -> io::Error {
        let causes: Vec<_> = failures.iter().map(Failure::to_string).collect();

        // `localhost` often has an address without a listener, whose failure explains nothing.
        let progress = |it: &&Failure| (it.stage, it.error.kind() == ErrorKind::TimedOut);
        let furthest = failures.iter().max_by_key(progress);
        let kind = furthest.map_or(ErrorKind::NotFound, |failure| failure.error.kind());
        io::Error::new(kind, format!("cannot reach {}: {}", self.name, causes.join("; ")))
    }
}

/// Connects to one address, and returns the result of `handshake`, both within `timeout`.
///
/// # Errors
///
/// The failure names the address and the stage.
pub async fn connect_to<T, F: Future<Output = io::Result<T>>>(
    address: SocketAddr,
    timeout: Duration,
    handshake: impl FnOnce(TcpStream) -> F,
) -> Result<T, Failure> {
    let mut stage = Stage::Connection;
    let steps = async {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;

        stage = Stage::Handshake;
        handshake(tcp).await
    };

    let result = tokio::time::timeout(timeout, steps).await;
    let result = result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));
    result.map_err(|error| Failure { address, stage, error })
}
