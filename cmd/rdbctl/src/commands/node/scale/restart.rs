//! Checks that a rolling restart would not stop a second node while one is down.
//!
//! A StatefulSet restarts its highest number first, and waits only for the pods that it restarted.

use std::time::Duration;

use api::health::{NodeHealth, Report};
use api::status::BELOW_FLOOR;
use tokio::time::{Instant, sleep};

use super::{ROUND_INTERVAL, ScaleArgs};
use crate::commands::status::{NO_STATUS, report};
use crate::context::Connection;
use crate::error::{CommandError, all_failed};
use crate::exit::Exit;
use crate::output;
use crate::table::escape_field;

/// How long a node that is just restarting may take to return, unless `--for` is shorter.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// Fails if a node stays down. A cluster that is wholly down has nothing to lose, so it passes.
pub(super) async fn check(connection: &Connection, args: &ScaleArgs) -> Result<(), CommandError> {
    let client = &connection.client;
    let deadline = Instant::now() + args.max_wait.unwrap_or(WAIT_MAX).min(WAIT_MAX);
    let mut last_reason = None;
    while Instant::now() < deadline {
        let seen = client.diagnose().await;
        let errors = seen.iter().map(|(seen, _)| (&*seen.endpoint, seen.status.as_ref().err()));
        match all_failed(errors, NO_STATUS) {
            Some(error) if let Some(hint) = certificate_hint(&error.message) => {
                return Err(CommandError { hint: hint.to_owned(), ..error });
            }
            Some(CommandError { exit: Exit::Unreachable | Exit::Unavailable, .. }) => {}
            Some(error) => return Err(error),
            None => match obstacle(&report::fetch(client, seen).await, args) {
                None => return Ok(()),
                reason => last_reason = reason,
            },
        }
        sleep(ROUND_INTERVAL).await;
    }

    let Some(reason) = last_reason else {
        output::note("warning: no node responds, so the restart was not checked");
        return Ok(());
    };
    Err(CommandError {
        exit: Exit::Unavailable,
        message: format!("a restart would stop a second node: {}", escape_field(&reason)),
        hint: "repair that node first; if this change is the repair, leave out --check-restart \
               (the chart's upgrade.requireAllPods=false)"
            .to_owned(),
    })
}

/// Explains a TLS error that would also keep a restarted node from the others.
fn certificate_hint(error: &str) -> Option<&'static str> {
    if error.contains("UnknownIssuer") || error.contains("BadSignature") {
        return Some("the nodes have another CA; put that one back, and change it in steps");
    }
    let has_expired = error.contains("certificate expired");
    has_expired.then_some("renew the certificates or their CA, and restart all nodes at once")
}

/// Describes a node that is down, and would still be when the first running one stops.
fn obstacle(report: &Report, args: &ScaleArgs) -> Option<String> {
    if report.cluster_id.is_empty() {
        return None;
    }

    let stays = |node: &&NodeHealth| args.number(&node.name).is_some_and(|number| number < args.to);
    let mut staying: Vec<_> = report.nodes.iter().filter(stays).collect();
    staying.sort_by_key(|node| args.number(&node.name));
    let (_restarts_first, others) = staying.split_last()?;
    others.iter().find_map(|node| why_down(node, others, report))
}

fn why_down(node: &NodeHealth, peers: &[&NodeHealth], report: &Report) -> Option<String> {
    let name = &node.name;
    if !node.reachable {
        return Some(format!("{name} is not reachable"));
    }

    // A node that waits for space may not have opened its data, and then greets no peer.
    let is_full = node.storage.is_some_and(|disk| disk.free_bytes < disk.reserve_bytes);
    let mut replicas = report.groups.iter().flat_map(|group| &group.replicas);
    let is_idle = !replicas.any(|replica| replica.node == *name && replica.up);
    if is_full && is_idle && report.spare().is_none() {
        return None;
    }

    // Below its reserve a node still replicates, but below its floor it does not.
    let reason = node.reason.as_deref().unwrap_or_default();
    let replicates = !is_idle && !reason.contains(BELOW_FLOOR);
    if node.ready == Some(false) && !(is_full && replicates) {
        return Some(format!("{name} is not ready: {reason}"));
    }
    let is_stalled = report.stalls.iter().any(|stall| stall.node == *name && stall.at_fault);
    if is_stalled || report.waiting_for_space.contains(name) {
        return Some(format!("{name} does not keep up with its groups"));
    }
    let peer = peers.iter().find(|peer| node.unreachable_from.contains(&peer.name))?;
    Some(format!("{name} is not reachable from {}", peer.name))
}

#[cfg(test)]
mod tests {
    use api::health::{GroupHealth, ReplicaHealth};
    use api::status::StorageStatus;

    use super::*;

    /// Builds a cluster from one state for each node. A `waiting` node is too full to start.
    fn cluster(states: &str) -> Report {
        let mut report = Report { cluster_id: "c".to_owned(), ..Report::default() };
        let mut group = GroupHealth::default();
        for (number, state) in states.split(' ').enumerate() {
            let name = format!("rdb-{number}");
            let free_bytes = if matches!(state, "full" | "floor" | "waiting") { 1 } else { 9 };
            let up = !matches!(state, "down" | "waiting");
            group.replicas.push(ReplicaHealth { node: name.clone(), up, ..Default::default() });
            report.nodes.push(NodeHealth {
                name,
                reachable: state != "down",
                ready: Some(matches!(state, "up" | "cut")),
                reason: (state == "floor").then(|| BELOW_FLOOR.to_owned()),
                storage: Some(StorageStatus { log_bytes: None, free_bytes, reserve_bytes: 5 }),
                unreachable_from: Vec::from_iter((state == "cut").then(|| "rdb-1".to_owned())),
                ..NodeHealth::default()
            });
        }
        group.spare = group.replicas.iter().filter(|replica| replica.up).count().checked_sub(2);
        Report { groups: vec![group], ..report }
    }

    #[test]
    fn a_restart_needs_every_node_that_stays_except_the_first_to_restart() {
        let args = ScaleArgs { prefix: "rdb-".to_owned(), to: 3, max_wait: None };
        for (states, is_safe) in [
            ("up up up", true),
            ("down up up", false),
            ("up starting up", false),
            ("cut up up", false),
            ("up up down", true),
            ("up up up down up", true),
            ("full full full", true),
            ("floor up up", false),
            ("floor floor floor", false),
            ("full down full", false),
            ("waiting waiting waiting", true),
            ("waiting full full", false),
        ] {
            assert_eq!(obstacle(&cluster(states), &args).is_none(), is_safe, "{states}");
        }
    }
}
