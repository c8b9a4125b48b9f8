//! Reserves loopback ports that are free now, and that no test cluster uses.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

/// Above the ports of the clusters' slots, and below those on which proxies serve etcd's API.
const PORTS: Range<u16> = 26_000..28_000;

/// Reserves `count` consecutive free ports until this process exits, and returns the first. They
/// are chosen at random, so that a run does not receive late packets meant for the previous run.
pub fn free(count: u16) -> Result<u16, String> {
    let mut starts = PORTS.map(|_| rand::random_range(PORTS.start..=PORTS.end - count));
    let found = starts.find(|&start| reserve(start..start + count));
    found.ok_or_else(|| format!("no {count} ports in a row are free in {PORTS:?}"))
}

/// A TCP port looks free until its server starts, and while it restarts. So the UDP port of the
/// same number serves as a lock, which all test processes see.
fn reserve(ports: Range<u16>) -> bool {
    let lock = |port| UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok().filter(|_| is_free(port));
    let locks: Option<Vec<_>> = ports.map(lock).collect();
    locks.map(Vec::leak).is_some()
}

pub(crate) fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}
