//! Finds free ports.

use std::net::{Ipv4Addr, TcpListener};

/// Below the ephemeral range, and outside the ports of test clusters.
const PORTS: std::ops::Range<u16> = 29_000..32_000;

/// Finds `count` consecutive free ports and returns the first.
///
/// # Errors
///
/// If no such range is free.
pub(crate) fn free(count: u16) -> Result<u16, String> {
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    // Vary the start, so that a run does not receive late packets meant for the previous run.
    let starts = PORTS.step_by(usize::from(count)).filter(|start| start + count <= PORTS.end);
    let mut starts: Vec<_> = starts.collect();
    let turn = std::process::id() as usize % starts.len().max(1);
    starts.rotate_left(turn);
    let found = starts.into_iter().find(|start| (*start..start + count).all(is_free));
    found.ok_or_else(|| format!("no {count} ports in a row are free in {PORTS:?}"))
}
