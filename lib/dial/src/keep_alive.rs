//! Lets the system end a connection whose other side is gone.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// The usual time after which data without an acknowledgment ends a connection.
pub const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(30);

const PROBE_INTERVAL: Duration = Duration::from_secs(15);
const PROBES_MAX: u32 = 3;

/// Probes the connection while it is idle. On Linux, it also ends when sent data has had no
/// acknowledgment for `unacknowledged_max`.
///
/// # Errors
///
/// Fails if the system rejects an option.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has the limit"))]
pub fn keep_alive(tcp: &TcpStream, unacknowledged_max: Duration) -> io::Result<()> {
    let socket = SockRef::from(tcp);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(unacknowledged_max))?;

    let probes = TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL);
    socket.set_tcp_keepalive(&probes.with_retries(PROBES_MAX))
}
