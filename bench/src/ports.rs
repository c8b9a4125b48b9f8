//! Ports: which ones are free?

use std::net::{Ipv4Addr, TcpListener};

/// Below those that the system gives to clients, and no cluster's of the tests.
const PORTS: std::ops::Range<u16> = 29_000..32_000;

/// So many ports in a row that nobody listens on.
///
/// # Errors
///
/// If there are none.
pub(crate) fn free(count: u16) -> Result<u16, String> {
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    // A run after another one must not meet the last packets that were meant for it.
    let starts = PORTS.step_by(usize::from(count)).filter(|start| start + count <= PORTS.end);
    let mut starts: Vec<_> = starts.collect();
    let turn = std::process::id() as usize % starts.len().max(1);
    starts.rotate_left(turn);
    let found = starts.into_iter().find(|start| (*start..start + count).all(is_free));
    found.ok_or_else(|| format!("no {count} ports in a row are free in {PORTS:?}"))
}
