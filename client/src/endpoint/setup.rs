//! Limits the setup of one connection, and says at which step it has failed.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use dial::Stage;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::attempt::{cause, root_cause};

/// The timeout for establishing a connection to one address.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Describes an error of reqwest or tonic while they connect to `socket`.
pub(crate) fn describe(socket: SocketAddr, error: &dyn Error) -> String {
    // hyper's error for this has no public type.
    let is_tcp = cause(error).contains("tcp connect error");
    let stage = if is_tcp { Stage::Connection } else { Stage::Handshake };
    stage.describe(socket, root_cause(error))
}

/// Ends after [`CONNECT_TIMEOUT`], and describes a connection to `socket` that has taken so long.
pub(super) async fn time_out(socket: SocketAddr) -> String {
    let deadline = Instant::now() + CONNECT_TIMEOUT;

    // reqwest does not say whether a firewall or a hung server is in the way. A second connection
    // without a handshake does.
    sleep(CONNECT_TIMEOUT / 2).await;
    let is_accepted = matches!(timeout_at(deadline, TcpStream::connect(socket)).await, Ok(Ok(_)));
    sleep_until(deadline).await;

    let stage = if is_accepted { Stage::Handshake } else { Stage::Connection };
    stage.describe(socket, "timed out")
}
