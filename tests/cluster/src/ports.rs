//! Finds loopback ports that are free now, and that no test cluster uses.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

/// Above the ports of the clusters' slots, and below those of outgoing connections.
const PORTS: Range<u16> = 26_000..32_000;

/// Finds `count` consecutive free ports and returns the first. They are chosen at random, so that
/// a run does not receive late packets meant for the previous run.
pub fn free(count: u16) -> Result<u16, String> {
    let mut starts = PORTS.map(|_| rand::random_range(PORTS.start..=PORTS.end - count));
    let found = starts.find(|&start| (start..start + count).all(is_free));
    found.ok_or_else(|| format!("no {count} ports in a row are free in {PORTS:?}"))
}

pub(crate) fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}
