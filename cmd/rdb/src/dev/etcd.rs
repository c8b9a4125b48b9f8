//! The etcd listener of a dev cluster: chooses its port, and tells the user about it.
//!
//! Only the first node listens. It has `etcd.optional`, so that it starts even if the port is
//! taken, whoever starts it.

use platform::descriptors::listens_on;

use crate::dev::plan::{DEFAULT, Plan};
use crate::dev::report::Report;
use crate::dev::{DevArgs, port};
use crate::output;

/// The port at which etcd's clients look by default.
const DEFAULT_PORT: u16 = 2379;
/// How `--etcd-port off` is recorded.
const OFF: u16 = 0;

/// Parses the value of `--etcd-port`.
pub(super) fn parse_port(text: &str) -> Result<u16, String> {
    let port = if text == "off" { Some(OFF) } else { text.parse().ok() };
    let port = port.filter(|port| *port < port::PORTS_END);
    port.ok_or_else(|| format!("expected a port below {}, or `off`", port::PORTS_END))
}

/// Returns the choice that the marker records, given that of the `earlier` run.
pub(super) fn recorded(args: &DevArgs, earlier: Option<u16>) -> Option<u16> {
    // Any other --https-port shows in the marker by itself.
    let names_the_default = args.https_port == Some(DEFAULT.https_port);
    args.etcd_port.or(earlier).or(names_the_default.then_some(OFF))
}

/// Returns the port of the listener, or `None` if the cluster has none.
pub(super) fn port(plan: &Plan) -> Option<u16> {
    let is_plain_run = plan.marker.https_port == DEFAULT.https_port && !plan.has_other_program;
    let default = (is_plain_run && !plan.uses(DEFAULT_PORT)).then_some(DEFAULT_PORT);
    plan.marker.etcd_port.or(default).filter(|port| *port != OFF)
}

/// Returns the URL of the listener on this port.
pub(super) fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Prints how to use the listener, or why no node has it.
pub(super) fn announce(plan: &Plan, report: &Report) {
    let Some(port) = port(plan) else { return };
    let url = url(port);
    if let Some(node) = report.nodes.iter().find(|node| listens_on(node.pid, port)) {
        let flag = if port == DEFAULT_PORT { String::new() } else { format!(" --endpoints {url}") };
        let name = &node.name;
        output::data(format_args!("\n{name} serves etcd's API on {url}:\n  etcdctl{flag} put a b"));
    } else {
        let reason = port::taken(port);
        let reason = reason.unwrap_or_else(|| format!("no node listens on port {port}"));
        output::warning(format_args!(
            "running without an etcd port: {reason}; to get one, restart with --etcd-port PORT"
        ));
    }
}
