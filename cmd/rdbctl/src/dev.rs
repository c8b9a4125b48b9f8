//! Discovers the cluster of `rdb dev` in the working directory.
//!
//! Anyone may have left an `rdb-dev` folder there, so its file is used only if all its nodes are on
//! localhost, and its CA is trusted only for those nodes. An unusable file is ignored, so that it
//! never breaks a command for another cluster.

use std::fs;
use std::path::PathBuf;

use serde::Deserialize;

use crate::flags::{ENDPOINT_DEFAULT, GlobalFlags};
use crate::output;

/// Where `rdb dev` describes its cluster while it runs.
pub(crate) const FILE: &str = "rdb-dev/dev.json";
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Deserialize)]
struct Cluster {
    ca: PathBuf,
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    name: Option<String>,
    https: String,
}

/// Fills in the dev cluster's CA, and its endpoints unless `endpoints_given`. Does nothing if the
/// user configured certificate verification, or gave an endpoint outside that cluster.
pub(crate) fn discover(global: &mut GlobalFlags, endpoints_given: bool) {
    if global.cacert.is_some() || global.insecure_skip_verify {
        return;
    }
    let Some(Cluster { ca, nodes }) = read() else { return };
    let is_node = |url: &str| nodes.iter().any(|node| local_port(&node.https) == local_port(url));
    if !endpoints_given {
        if !is_node(ENDPOINT_DEFAULT) && !global.quiet {
            output::note(format_args!("note: using the nodes in {FILE}, not {ENDPOINT_DEFAULT}"));
        }
        global.endpoints = nodes.iter().map(|node| node.https.clone()).collect();
    }
    if global.endpoints.iter().all(|url| is_node(url)) {
        global.cacert = Some(ca);
        global.is_dev = true;
    }
}

/// Whether [`FILE`] lists a node with this name.
pub(crate) fn lists(name: &str) -> bool {
    read()
        .is_some_and(|cluster| cluster.nodes.iter().any(|node| node.name.as_deref() == Some(name)))
}

fn read() -> Option<Cluster> {
    fs::metadata(FILE).ok().filter(|file| file.is_file() && file.len() <= FILE_BYTES_MAX)?;
    let cluster: Cluster = serde_json::from_slice(&fs::read(FILE).ok()?).ok()?;
    let is_local = cluster.nodes.iter().all(|node| local_port(&node.https).is_some());
    (is_local && !cluster.nodes.is_empty() && cluster.ca.is_file()).then_some(cluster)
}

/// Returns the port if `url` is exactly an HTTPS URL of a port on localhost.
fn local_port(url: &str) -> Option<u16> {
    let (host, port) = url.strip_prefix("https://")?.trim_end_matches('/').rsplit_once(':')?;
    port.parse().ok().filter(|_| matches!(host, "localhost" | "127.0.0.1"))
}
