//! Connects to a host's addresses in parallel, a moment apart.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};

use crate::Host;

/// The age of the addresses from which a new connection looks the name up again.
const AGE_MAX: Duration = Duration::from_secs(1);

/// How long an address may take before the next one is tried beside it.
const STAGGER: Duration = Duration::from_millis(250);

/// Why one address has not worked.
struct Failure {
    address: SocketAddr,
    stage: Stage,
    error: io::Error,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Connection,
    Handshake,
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
        let mut untried = self.addresses(AGE_MAX, timeout).await?.to_vec().into_iter();
        let mut attempts = FuturesUnordered::new();
        let mut failures = Vec::new();
        loop {
            if let Some(address) = untried.next() {
                attempts.push(attempt(address, timeout, &handshake));
            }

            let ended = tokio::select! {
                biased;
                ended = attempts.next() => ended,
                () = sleep(STAGGER), if untried.len() > 0 => continue,
            };
            match ended {
                Some(Ok((address, connection))) => {
                    self.prefer(address);
                    return Ok(connection);
                }
                Some(Err(failure)) => failures.push(failure),
                None => return Err(self.error(&failures)),
            }
        }
    }

    fn error(&self, failures: &[Failure]) -> io::Error {
        let describe = |Failure { address, stage, error }: &Failure| match stage {
            Stage::Connection => format!("the connection to {address} failed: {error}"),
            Stage::Handshake => format!("the handshake with {address} failed: {error}"),
        };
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
