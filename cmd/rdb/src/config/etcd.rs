//! Parses and validates the entries of `etcd.listen`.

use std::net::SocketAddr;

use api::limits::COLLECTION_NAME_BYTES_MAX;
use api::wire::etcd::DEFAULT_STORE;

use crate::config::setting::{HTTPS_ALSO_LISTEN, HTTPS_LISTEN, PEER_LISTEN};
use crate::config::{Https, Peer, value};

/// The listeners that serve only etcd's API.
#[derive(Clone, Debug)]
pub struct Etcd {
    /// The listeners, in the order of `etcd.listen`.
    pub listeners: Vec<Listener>,
    /// Whether the node starts without a listener whose address it cannot bind.
    pub optional: bool,
}

/// One entry of `etcd.listen`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The collection that holds the keys of this listener's clients.
    pub collection: String,
    /// The address to listen on.
    pub address: SocketAddr,
    /// Whether the listener uses the client port's TLS. Otherwise it is plaintext.
    pub is_tls: bool,
}

/// Returns the listeners of the valid entries, and an error message for each other entry.
pub(super) fn listeners(
    entries: &[String],
    https: &Https,
    peer: &Peer,
    allows_plaintext: bool,
) -> (Vec<Listener>, Vec<String>) {
    let mut listeners = Vec::new();
    let mut errors = Vec::new();
    for entry in entries {
        let checked = parse(entry, https.tls.is_some(), allows_plaintext)
            .and_then(|new| clash(&new, &listeners, https, peer).map_or(Ok(new), Err));
        match checked {
            Ok(listener) => listeners.push(listener),
            Err(reason) => errors.push(format!("`{entry}`: {reason}")),
        }
    }
    (listeners, errors)
}

/// Parses `[COLLECTION=][http://]ADDRESS:PORT`. `has_tls` says whether the client port has TLS.
fn parse(entry: &str, has_tls: bool, allows_plaintext: bool) -> Result<Listener, String> {
    // A collection's name may contain `=`, but an address cannot.
    let (collection, url) = entry.rsplit_once('=').unwrap_or((DEFAULT_STORE, entry));
    if !(1..=COLLECTION_NAME_BYTES_MAX).contains(&collection.len())
        || collection.trim() != collection
    {
        return Err(format!(
            "the collection's name must have 1 to {COLLECTION_NAME_BYTES_MAX} bytes, and no \
             spaces around it; omit `COLLECTION=` to use the collection `{DEFAULT_STORE}`"
        ));
    }

    if url.starts_with("https://") {
        return Err("omit https://; a listener without http:// uses the client port's TLS".into());
    }
    let plain = url.strip_prefix("http://");
    let address = value::address(plain.unwrap_or(url)).filter(|address| address.port() != 0);
    let address = address.ok_or(
        "expected [COLLECTION=][http://]IP:PORT with a port from 1 to 65535, such as \
         0.0.0.0:2379 or events=http://127.0.0.1:2381",
    )?;

    let is_tls = has_tls && plain.is_none();
    if !is_tls && !allows_plaintext && !address.ip().to_canonical().is_loopback() {
        let remedy = if has_tls { "omit http://" } else { "turn off https.plain and omit http://" };
        return Err(format!(
            "plaintext beyond loopback needs etcd.plaintext = true, and a private network; \
             otherwise listen on 127.0.0.1, or {remedy} to use TLS"
        ));
    }
    Ok(Listener { collection: collection.to_owned(), address, is_tls })
}

/// Returns why `new` cannot run beside the `earlier` entries and the node's other listeners.
fn clash(new: &Listener, earlier: &[Listener], https: &Https, peer: &Peer) -> Option<String> {
    let port = new.address.port();
    let others = [
        (HTTPS_LISTEN, Some(https.listen)),
        (HTTPS_ALSO_LISTEN, https.also_listen),
        (PEER_LISTEN, Some(peer.listen)),
    ];
    for (setting, address) in others {
        if address.is_some_and(|address| overlap(address, new.address)) {
            return Some(format!("{} uses port {port} too; choose another port", setting.name()));
        }
    }

    // A port identifies its store in the node's status and in the member list.
    let repeats = |other: &Listener| {
        overlap(other.address, new.address)
            || (other.address.port() == port && other.collection != new.collection)
    };
    let is_repeated = earlier.iter().any(repeats);
    is_repeated.then(|| format!("an earlier entry uses port {port} too; give each its own port"))
}

/// Whether binding one address keeps the other from being bound. `[::]` also covers IPv4.
fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let covers = |a: SocketAddr, b: SocketAddr| {
        a.ip() == b.ip() || (a.ip().is_unspecified() && (a.is_ipv6() || b.is_ipv4()))
    };
    a.port() == b.port() && (covers(a, b) || covers(b, a))
}
