//! Keeps an upgrade from locking out the clients of a cluster without auth.
//!
//! Releases up to 0.6.0 served every client. A node that may have had such clients does not start
//! until the operator has set `node.open_access`, so a rolling upgrade stops at its first node.

use std::net::SocketAddr;
use std::path::Path;

use api::status::BeforeAuth;
use raft::identity::Identity;

use crate::config::{Config, setting};
use crate::dev::marker;

/// An empty file in a data directory that has been run by a release that is closed by default.
const MARKER_FILE: &str = "closed-by-default";

/// Fails if this start could reject clients that the last one served.
pub(crate) fn check(config: &Config) -> Result<(), String> {
    let has_chosen = config.settings.value(&setting::NODE_OPEN_ACCESS).is_some()
        || config.server.before_auth != BeforeAuth::Trusted;
    if has_chosen || !served_everyone(&config.node.data, &config.node.name) {
        return Ok(());
    }
    let Some(exposure) = exposure(config) else { return Ok(()) };

    Err(format!(
        "auth is not enabled, and this node {exposure}. Unlike the release that ran it last, this \
         one rejects other machines that have no certificate. Set the variable \
         RDB_NODE_OPEN_ACCESS on every node: to true, to keep serving everybody, or to false, to \
         reject them. Under systemd, run `systemctl edit rdb`, and add \
         Environment=RDB_NODE_OPEN_ACCESS=true under [Service]"
    ))
}

/// Records that this release runs a claimed data directory.
pub(super) fn mark(data: &Path) {
    let marker = data.join(MARKER_FILE);
    // A node on a full disk must still start.
    if !marker.exists()
        && let Err(error) = disk::file::write_durably(&marker, b"")
    {
        tracing::warn!(%error, "the next start may need node.open_access");
    }
}

/// Whether an earlier release ran the directory last, in a cluster without auth.
fn served_everyone(data: &Path, name: &str) -> bool {
    let adopted = Identity::load(data, name).ok().flatten().and_then(|identity| identity.adopted);
    let lacks_auth = adopted.is_some_and(|adopted| !adopted.topology().auth_enabled);
    // The marker outlasts a way back to the earlier release.
    lacks_auth && (!data.join(MARKER_FILE).exists() || node::shared::is_of_other_release(data))
}

/// Says how other machines may reach the node, if they can.
fn exposure(config: &Config) -> Option<String> {
    let stores = config.etcd.listeners.iter().map(|store| store.address);
    let mut addresses = stores.chain([config.https.listen]).chain(config.https.also_listen);
    let is_exposed = |address: &SocketAddr| !address.ip().to_canonical().is_loopback();
    if let Some(address) = addresses.find(is_exposed) {
        return Some(format!("listens on {address}"));
    }

    // `rdb dev` sets the CA for its operator's certificate.
    let accepts_proxy = config.https.tls.as_ref().is_some_and(|tls| tls.ca_bundle.is_some());
    let is_dev = marker::root_of(&config.node.data).is_some();
    (accepts_proxy && !is_dev).then(|| "may be behind a proxy (https.client_ca)".to_owned())
}
