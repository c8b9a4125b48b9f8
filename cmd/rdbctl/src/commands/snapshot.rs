//! `rdbctl snapshot`: requests snapshots from each node, and waits until they are complete.
//!
//! Nodes are identified by name, not by endpoint: a proxy may send the request to one node and
//! the next status query to another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use client::snapshots::Asked;
use client::status::{Seen, SnapshotStatus};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use crate::context::{Connection, POLL_INTERVAL};
use crate::error::{CommandError, all_failed, error_reason};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::size::shown;
use crate::table::{Table, escape_field};
use crate::value::duration;

/// Take a snapshot of every group on each endpoint's node, and wait for them.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl snapshot
  rdbctl snapshot -e localhost:8443                 on one node only
  rdbctl snapshot --for 10m -o ndjson

A group is skipped if its latest snapshot already covers all applied entries. The files are in
the node's data directory under state/GROUP, and can be copied while the node runs. On timeout
the exit code is 5, but the nodes keep working on the snapshots. A proxy forwards the request to
only one node, so list each node in --endpoints.")]
pub(super) struct SnapshotArgs {
    /// Maximum time to wait.
    #[arg(
        long = "for",
        value_name = "TIME",
        value_parser = duration,
        default_value = "2m"
    )]
    max_wait: Duration,
}

pub(super) async fn run(
    connection: &Connection,
    args: &SnapshotArgs,
) -> Result<Output, CommandError> {
    let format = connection.format();
    let deadline = Instant::now() + args.max_wait;
    let requests = connection.client.ask_snapshots().await;
    let errors = requests.iter().map(|request| (&*request.endpoint, request.noted.as_ref().err()));
    if let Some(failure) = all_failed(errors, "no endpoint accepted the snapshot request") {
        return Err(failure);
    }

    let mut round = Round::new(&requests);
    let mut progress = output::progress(connection.verbosity);
    while let Ok(responses) = timeout_at(deadline, connection.client.diagnose()).await {
        let seen = Vec::from_iter(responses.into_iter().map(|(seen, _)| seen));
        round.observe(&seen);
        if round.is_over() {
            break;
        }
        progress.update(&round.progress());
        if timeout_at(deadline, sleep(POLL_INTERVAL)).await.is_err() {
            break;
        }
    }
    drop(progress);

    let text = round.render(format);
    let Some((what, hint)) = round.shortfall() else {
        return Ok(Output { text, note: round.note(), ..Output::default() });
    };
    // List the finished snapshots even though others are missing.
    let _read_or_not = output::text(&text)?;
    Err(CommandError { exit: Exit::Unavailable, message: what, hint: hint.to_owned() })
}

/// The progress of one request for snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Round {
    /// The expected snapshots, by node and group.
    wanted: BTreeMap<(String, u32), Wanted>,
    /// Endpoints that did not accept the request, and why.
    failed: Vec<String>,
    /// Nodes that responded to the last poll.
    responded: BTreeSet<String>,
    /// Whether any endpoint failed to respond to the last poll.
    has_failed_poll: bool,
    /// All nodes of the cluster, according to the responses.
    known: BTreeSet<String>,
}

/// A snapshot that a node will take.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Wanted {
    /// The snapshot must cover the log up to this index.
    index: u64,
    /// The first snapshot seen that covers `index`.
    taken: Option<SnapshotStatus>,
}

impl Round {
    /// Collects the expected snapshots from the endpoints' responses to the request.
    fn new(requests: &[Asked]) -> Self {
        let mut round = Self::default();
        for Asked { endpoint, noted } in requests {
            match noted {
                Ok(accepted) => {
                    for goal in &accepted.groups {
                        let place = (accepted.node.clone(), goal.gid);
                        let wanted = round.wanted.entry(place).or_default();
                        // Two endpoints may lead to one node.
                        wanted.index = wanted.index.max(goal.index);
                    }
                }
                Err(error) => round.failed.push(format!("{endpoint}: {}", error_reason(error))),
            }
        }
        round
    }

    /// Records the snapshots that the latest statuses report.
    fn observe(&mut self, seen: &[Seen]) {
        self.responded.clear();
        self.has_failed_poll = seen.iter().any(|seen| seen.status.is_err());
        for status in seen.iter().filter_map(|seen| seen.status.as_ref().ok()) {
            self.responded.insert(status.node.clone());
            self.known.extend(status.nodes.iter().map(|node| node.name.clone()));
            // Stop waiting for a replica that has moved to another node.
            if let Some(own) =
                status.cluster.as_ref().and_then(|cluster| cluster.node(&status.node))
            {
                let holds = |gid| own.replicas.iter().any(|replica| replica.gid == gid);
                self.wanted.retain(|(node, gid), _| *node != own.name || holds(*gid));
            }
            for group in &status.groups {
                let Some(snapshot) = &group.snapshot else { continue };
                let place = (status.node.clone(), group.gid);
                if let Some(wanted) = self.wanted.get_mut(&place)
                    && wanted.taken.is_none()
                    && snapshot.index >= wanted.index
                {
                    wanted.taken = Some(snapshot.clone());
                }
            }
        }
    }

    /// Whether every snapshot that a node agreed to take is complete.
    fn is_over(&self) -> bool {
        self.left().next().is_none()
    }

    /// Summarizes the progress on one line.
    fn progress(&self) -> String {
        let of = self.wanted.len();
        let text = format!("{} of {of} snapshots are complete", of - self.left().count());
        let missing = self.by_node().into_iter().map(|(node, gids)| {
            let suffix = if self.responded.contains(node) { "" } else { ", which did not respond" };
            format!("; missing: group {} of {node}{suffix}", gids.join(", "))
        });
        escape_field(&(text + &missing.collect::<String>()))
    }

    /// Returns an error message and a hint if any snapshot is missing or any request failed.
    fn shortfall(&self) -> Option<(String, &'static str)> {
        let failed = self
            .failed
            .iter()
            .map(|failed| format!("; request failed at {}", escape_field(failed)));
        let what = self.progress() + &failed.collect::<String>();
        let has_absent_node = self.by_node().keys().any(|node| !self.responded.contains(*node));
        let hint = if has_absent_node && self.has_failed_poll {
            "`rdbctl health` shows which endpoints are down; retry when all respond"
        } else if has_absent_node {
            "a proxy reaches only one node per request; list the nodes themselves in --endpoints"
        } else if !self.is_over() {
            "the nodes are still working, and --for waits longer; a node needs free space for \
             twice its state, and logs it if there is not enough"
        } else if !self.failed.is_empty() {
            "retry when those endpoints respond; snapshots that are up to date are not taken again"
        } else {
            return None;
        };
        Some((what, hint))
    }

    /// Returns a note that lists the nodes that did not get the request, if there are any.
    fn note(&self) -> Option<String> {
        let requested: BTreeSet<_> = self.wanted.keys().map(|(node, _)| node).collect();
        let others = self.known.iter().filter(|name| !requested.contains(name));
        let others: Vec<_> = others.map(escape_field).collect();
        (!others.is_empty()).then(|| {
            format!("not requested from {}; add each node to --endpoints", others.join(", "))
        })
    }

    /// Formats the snapshots, sorted by node and group.
    fn render(&self, format: OutputFormat) -> String {
        let mut table = Table::new(["NODE", "GROUP", "INDEX", "BYTES", "FILE"]);
        for ((node, gid), Wanted { taken, .. }) in &self.wanted {
            let file = taken.as_ref().map_or(["-"; 3].map(str::to_owned), |taken| {
                [taken.index.to_string(), shown(taken.bytes, format), taken.file.clone()]
            });
            table.add([node.clone(), gid.to_string()].into_iter().chain(file));
        }
        table.render(format, || self.wanted.iter().map(object).collect())
    }

    fn left(&self) -> impl Iterator<Item = &(String, u32)> {
        self.wanted.iter().filter(|(_, wanted)| wanted.taken.is_none()).map(|(place, _)| place)
    }

    /// The groups whose snapshots are missing, by node.
    fn by_node(&self) -> BTreeMap<&str, Vec<String>> {
        let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (node, gid) in self.left() {
            groups.entry(node).or_default().push(gid.to_string());
        }
        groups
    }
}

fn object(((node, gid), Wanted { index, taken }): (&(String, u32), &Wanted)) -> Value {
    let taken = taken.as_ref();
    json!({
        "node": node,
        "group": gid,
        "wanted": index,
        "index": taken.map(|taken| taken.index),
        "bytes": taken.map(|taken| taken.bytes),
        "file": taken.map(|taken| &taken.file),
    })
}

#[cfg(test)]
mod tests {
    use client::Error;
    use client::cluster::{Node, Overview, Replica};
    use client::snapshots::{Goal, SnapshotRequested};
    use client::status::{GroupStatus, NodeStatus, Status};

    use super::*;

    fn accepted(node: &str, goals: &[(u32, u64)]) -> Asked {
        let groups = goals.iter().map(|&(gid, index)| Goal { gid, index }).collect();
        let noted = Ok(SnapshotRequested { node: node.to_owned(), groups });
        Asked { endpoint: format!("https://{node}:1"), noted }
    }

    fn failed(node: &str) -> Asked {
        let (code, message) = ("unreachable".to_owned(), "refused".to_owned());
        let noted = Err(Error::NotApplied { code, message });
        Asked { endpoint: format!("https://{node}:1"), noted }
    }

    /// The status of `node` with these snapshots, in a cluster of the nodes a and b.
    fn has(node: &str, snapshots: &[(u32, u64)]) -> Seen {
        let group = |&(gid, index): &(u32, u64)| {
            let snapshot = SnapshotStatus { index, bytes: 2048, file: format!("state_{index}.gz") };
            GroupStatus { gid, snapshot: Some(snapshot), ..GroupStatus::default() }
        };
        let known = |name: &str| NodeStatus { name: name.to_owned(), ..NodeStatus::default() };
        let status = Status {
            node: node.to_owned(),
            nodes: ["a", "b"].map(known).into(),
            groups: snapshots.iter().map(group).collect(),
            ..Status::default()
        };
        Seen { endpoint: format!("https://{node}:1"), status: Ok(status) }
    }

    #[test]
    fn it_is_over_when_every_group_of_every_node_has_one_that_holds_enough() {
        let mut round = Round::new(&[accepted("a", &[(0, 5), (1, 9)]), accepted("b", &[(1, 9)])]);
        assert!(!round.is_over());
        round.observe(&[has("a", &[(0, 5), (1, 8)]), has("b", &[(1, 12)])]);
        assert_eq!(round.progress(), "2 of 3 snapshots are complete; missing: group 1 of a");
        assert!(round.shortfall().unwrap().1.starts_with("the nodes are still working, "));
        round.observe(&[has("a", &[(0, 7), (1, 9)])]);
        assert!(round.is_over());
        assert_eq!((round.shortfall(), round.note()), (None, None));
        let expected = "\
NODE  GROUP  INDEX  BYTES    FILE
a     0      5      2.0 KiB  state_5.gz
a     1      9      2.0 KiB  state_9.gz
b     1      12     2.0 KiB  state_12.gz
";
        assert_eq!(round.render(OutputFormat::Table), expected);
    }

    #[test]
    fn a_replica_that_has_moved_away_is_not_waited_for() {
        let mut round = Round::new(&[accepted("a", &[(0, 5), (1, 9)]), accepted("b", &[(1, 9)])]);
        let replicas = vec![Replica::default()];
        let nodes = vec![Node { name: "a".to_owned(), replicas, ..Node::default() }];
        let mut drained = has("a", &[(0, 5)]);
        drained.status.as_mut().unwrap().cluster = Some(Overview { nodes, ..Overview::default() });
        round.observe(&[drained]);
        assert!(
            round.progress().starts_with("1 of 2 snapshots are complete; missing: group 1 of b")
        );
    }

    #[test]
    fn a_pending_snapshot_is_shown_as_dashes_or_nulls() {
        let mut round = Round::new(&[accepted("a", &[(1, 9)])]);
        round.observe(&[has("a", &[(1, 3)])]);
        assert_eq!(round.render(OutputFormat::Plain), "a\t1\t-\t-\t-\n");
        let object = "{\"bytes\":null,\"file\":null,\"group\":1,\"index\":null,\
                      \"node\":\"a\",\"wanted\":9}\n";
        assert_eq!(round.render(OutputFormat::Ndjson), object);
    }

    #[test]
    fn behind_a_proxy_the_status_of_another_node_proves_nothing() {
        let mut round = Round::new(&[accepted("a", &[(1, 9)])]);
        round.observe(&[has("b", &[(1, 9)])]);
        let (what, hint) = round.shortfall().unwrap();
        let expected =
            "0 of 1 snapshots are complete; missing: group 1 of a, which did not respond";
        assert_eq!(what, expected);
        assert!(hint.starts_with("a proxy reaches only one node per request; "), "{hint}");
        round.observe(&[has("a", &[(1, 9)])]);
        assert_eq!(round.shortfall(), None);
        let note = "not requested from b; add each node to --endpoints";
        assert_eq!(round.note().as_deref(), Some(note));
    }

    #[test]
    fn a_node_that_stops_responding_is_not_mistaken_for_a_proxy() {
        let mut round = Round::new(&[accepted("a", &[(1, 9)])]);
        let message = "timed out".to_owned();
        let status = Err(Error::NotApplied { code: "no_answer".to_owned(), message });
        round.observe(&[has("a", &[(1, 3)])]);
        round.observe(&[Seen { endpoint: "https://a:1".to_owned(), status }]);
        let (what, hint) = round.shortfall().unwrap();
        assert!(what.ends_with("missing: group 1 of a, which did not respond"), "{what}");
        assert!(hint.starts_with("`rdbctl health` shows which endpoints are down"), "{hint}");
    }

    #[test]
    fn an_endpoint_whose_request_failed_is_named() {
        let mut round = Round::new(&[accepted("a", &[(1, 9)]), failed("b")]);
        round.observe(&[has("a", &[(1, 9)])]);
        assert!(round.is_over());
        let (what, hint) = round.shortfall().unwrap();
        assert_eq!(what, "1 of 1 snapshots are complete; request failed at https://b:1: refused");
        assert!(hint.starts_with("retry when those endpoints respond"), "{hint}");
    }
}
