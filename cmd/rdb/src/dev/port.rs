//! Checks whether ports are free, and finds the process that listens on a port.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use platform::descriptors::listener;
use platform::process;

/// The start of the ephemeral port range. A node must listen below it, or an outgoing connection
/// could take its port during a restart.
pub const PORTS_END: u16 = 32_768;
const UNPRIVILEGED_START: u16 = 1024;

// A node that was just killed keeps its sockets until its last thread exits, and that thread may
// be blocked on disk I/O.
const FREE_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits briefly for all ports to be free. The error describes the ports that are still in use.
pub async fn wait_until_free(ports: &[u16]) -> Result<(), String> {
    let start = Instant::now();
    loop {
        let taken: Vec<_> = ports.iter().copied().filter_map(taken).collect();
        if taken.is_empty() {
            return Ok(());
        }
        if start.elapsed() > FREE_TIMEOUT {
            return Err(taken.join(", "));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the first free port at or above `wanted`, or else the nearest one below it. Skips the
/// `reserved` ports.
pub fn free_from(wanted: u16, reserved: &[u16]) -> Option<u16> {
    let below = (UNPRIVILEGED_START..wanted.min(PORTS_END)).rev();
    let mut ports = (wanted..PORTS_END).chain(below).filter(|port| !reserved.contains(port));
    ports.find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
}

/// Returns why the port cannot be bound, or `None` if it is free.
pub(super) fn taken(port: u16) -> Option<String> {
    match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
        Ok(_) => None,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Some(match listener(port) {
            Some(pid) => format!("port {port} is in use by {} (pid {pid})", process::name(pid)),
            None => format!("port {port} is in use by another process"),
        }),
        Err(error) => Some(format!("cannot listen on port {port}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_of_a_taken_port_is_named() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let reason = taken(port).unwrap();
        assert!(reason.contains(&format!("pid {}", std::process::id())), "{reason}");
    }
    #[tokio::test(start_paused = true)]
    async fn a_port_that_is_freed_soon_counts_as_free() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let ports = [listener.local_addr().unwrap().port()];
        let freed = async {
            tokio::time::sleep(2 * POLL_INTERVAL).await;
            drop(listener);
        };
        let (free, ()) = tokio::join!(wait_until_free(&ports), freed);
        assert_eq!(free, Ok(()));
    }
}
