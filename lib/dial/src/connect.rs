//! Connects to the first of a host's addresses that works, or says why each has failed.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::{Host, STAGGER, race};

/// The age of the addresses from which a new connection looks the name up again.
pub const AGE_MAX: Duration = Duration::from_secs(1);

/// Why one address has not worked.
struct Failure {
    address: SocketAddr,
    stage: Stage,
    error: io::Error,
}

/// The step at which an address has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The TCP connection.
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
        let attempts: Vec<_> =
            addresses.iter().map(|address| attempt(*address, timeout, &handshake)).collect();

        let mut failures = Vec::new();
        let winner = race(attempts, STAGGER, &mut failures).await;
        let (address, connection) = winner.ok_or_else(|| self.error(&failures))?;
        self.prefer(address);
        Ok(connection)
    }

    fn error(&self, failures: &[Failure]) -> io::Error {
        let describe =
            |Failure { address, stage, error }: &Failure| stage.describe(*address, error);
        let causes: Vec<_> = failures.iter().map(describe).collect();

        // `localhost` often has an address without a listener, whose failure explains nothing.
        let progress = |it: &&Failure| (it.stage, it.error.kind() == ErrorKind::TimedOut);
        let furthest = failures.iter().max_by_key(progress);
        let kind = furthest.map_or(ErrorKind::NotFound, |failure| failure.error.kind());
        io::Error::new(kind, format!("cannot reach {}: {}", self.name, causes.join("; ")))
    }
}

async fn attempt<T, F: Future<Output = io::Result<T>>>(
    address: SocketAddr,
    timeout: Duration,
    handshake: &impl Fn(TcpStream) -> F,
) -> Result<(SocketAddr, T), Failure> {
    let deadline = Instant::now() + timeout;
    let failed_at = |stage| move |error| Failure { address, stage, error };

    let connect = async {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true).map(|()| tcp)
    };
    let tcp = within(deadline, connect).await.map_err(failed_at(Stage::Connection))?;
    let connection = within(deadline, handshake(tcp)).await.map_err(failed_at(Stage::Handshake))?;
    Ok((address, connection))
}

async fn within<T>(deadline: Instant, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout_at(deadline, step).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}
