//! Parses `host:port` addresses, and accepts only those on the loopback interface.

use std::net::{Ipv4Addr, SocketAddr};

const OTHER_HOSTS: &str = "this command serves plain HTTP, so it accepts only localhost, 127.0.0.1 \
    and [::1]. For several machines, run `rdb node` with certificates on each \
    (docs/operations/cluster.md); it serves the same routes";

pub(crate) fn loopback(text: &str) -> Result<SocketAddr, String> {
    let split = text.trim().rsplit_once(':');
    let split =
        split.and_then(|(host, port)| Some((host, port.parse().ok().filter(|port| *port > 0)?)));
    let (host, port) = split.ok_or_else(|| format!("`{text}` is not host:port"))?;
    if host.eq_ignore_ascii_case("localhost") {
        return Ok((Ipv4Addr::LOCALHOST, port).into());
    }
    let address =
        text.trim().parse().ok().filter(|address: &SocketAddr| address.ip().is_loopback());
    address.ok_or_else(|| format!("`{text}` is not on loopback; {OTHER_HOSTS}"))
}
