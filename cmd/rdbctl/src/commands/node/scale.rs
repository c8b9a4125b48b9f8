//! `rdbctl node scale`: changes the members when an orchestrator resizes a set of numbered nodes.
//!
//! A node is removed only after it has stopped, because with `node.rejoin` it would join again.

mod restart;
mod zones;

use std::time::Duration;

use clap::{Args, Subcommand};
use client::Client;
use client::cluster::{AdminOp, Node, NodeState, Overview, Plan};
use tokio::time::{Instant, sleep};

use crate::admin::progress::steps_left;
use crate::admin::{NO_RESPONSE_TIMEOUT, check_endpoints, unfinished};
use crate::commands::status::report;
use crate::context::Connection;
use crate::error::{CommandError, RequestKind, read_error, usage};
use crate::exit::Exit;
use crate::output::{self, Output};
use crate::table::escape_field;
use crate::value::duration;

/// The pause between two rounds, each of which may submit operations.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// A cluster does not drain its last nodes.
const NODES_MIN: u32 = 3;

/// Resize a set of nodes that are numbered from 0, such as the pods of a StatefulSet.
#[derive(Debug, Subcommand)]
#[command(after_help = "Example, which stops rdb-3 and rdb-4 between the commands:
  rdbctl node scale prepare --prefix rdb- --from 5 --to 3
  rdbctl node scale finish --prefix rdb- --to 3

Both commands undrain the nodes that stay, ignore nodes with other names, and are safe to repeat.")]
pub(crate) enum ScaleCommand {
    /// Drain the surplus nodes, so that they can be stopped.
    #[command(after_help = "Example:
  rdbctl node scale prepare --prefix rdb- --from 5 --to 3")]
    Prepare {
        /// Current number of nodes. Unless it is above --to, nothing is drained. Without it, an
        /// unreachable cluster counts as not created yet.
        #[arg(long, env = "RDBCTL_SCALE_FROM", value_name = "NODES")]
        from: Option<u32>,
        /// Exit with code 5 if a node that stays is down, unless it has the highest number and so
        /// restarts first. A full disk counts as down only below its floor.
        #[arg(long, env = "RDBCTL_SCALE_CHECK_RESTART")]
        check_restart: bool,
        #[command(flatten)]
        args: ScaleArgs,
    },
    /// Wait until the cluster responds and the surplus nodes have stopped, and remove them.
    #[command(after_help = "Example:
  rdbctl node scale finish --prefix rdb- --to 3")]
    Finish(ScaleArgs),
}

/// The arguments of both phases.
#[derive(Debug, Args)]
pub(crate) struct ScaleArgs {
    /// The part of a node's name before its number.
    #[arg(long)]
    prefix: String,
    /// New number of nodes.
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u32).range(1..))]
    to: u32,
    /// Stop waiting after this long, with exit code 8 [default: no limit].
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    max_wait: Option<Duration>,
}

impl ScaleArgs {
    /// Returns the number in a node's name, if the node belongs to the set.
    fn number(&self, name: &str) -> Option<u32> {
        name.strip_prefix(&self.prefix)?.parse().ok()
    }

    fn is_surplus(&self, name: &str) -> bool {
        self.number(name).is_some_and(|number| number >= self.to)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Prepare,
    Finish,
}

/// What one node still needs.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Submit(AdminOp),
    Wait(String),
}

pub(super) async fn run(
    connection: &Connection,
    command: &ScaleCommand,
) -> Result<Output, CommandError> {
    let note = match command {
        ScaleCommand::Prepare { from, check_restart, args } => {
            if *check_restart {
                Box::pin(restart::check(connection, args)).await?;
            }
            Box::pin(prepare(connection, *from, args)).await?
        }
        ScaleCommand::Finish(args) => {
            converge(connection, args, Phase::Finish).await?;
            "the cluster has no surplus nodes"
        }
    };
    Ok(Output { note: Some(note.to_owned()), ..Output::default() })
}

/// Drains the surplus nodes, and returns the closing note.
async fn prepare(
    connection: &Connection,
    from: Option<u32>,
    args: &ScaleArgs,
) -> Result<&'static str, CommandError> {
    // This must not need the cluster, or it would block the upgrade that repairs it.
    if from.is_some_and(|from| from <= args.to) {
        return Ok("no node is surplus");
    }
    let client = &connection.client;
    match client.full_overview().await.map_err(read_error) {
        Err(CommandError { exit: Exit::Unreachable | Exit::Unavailable, .. }) if from.is_none() => {
            return Ok("warning: no cluster responds, so nothing was drained");
        }
        Err(error) => return Err(error),
        Ok(_) => {}
    }

    let before = report::fetch(client, client.diagnose().await).await;
    converge(connection, args, Phase::Prepare).await?;
    let after = report::fetch(client, client.diagnose().await).await;
    for warning in zones::warnings(&before, &after, args) {
        output::note(format_args!("warning: {}", escape_field(&warning)));
    }
    Ok("the surplus nodes are drained, and can be stopped")
}

/// Runs rounds until no node needs anything.
async fn converge(
    connection: &Connection,
    args: &ScaleArgs,
    phase: Phase,
) -> Result<(), CommandError> {
    let started = Instant::now();
    let mut progress = output::progress(connection.verbosity);
    let mut last_plan = Plan::default();
    let mut checked_at = Instant::now();
    loop {
        if checked_at.elapsed() > NO_RESPONSE_TIMEOUT {
            check_hung_nodes(&connection.client, args, phase).await?;
            checked_at = Instant::now();
        }

        let reason = match round(&connection.client, args, phase, &mut last_plan).await {
            Ok(None) => return Ok(()),
            Ok(Some(reason)) => escape_field(&reason),
            // Nodes may be starting or restarting, and an outdated overview lists removed ones.
            Err(CommandError {
                exit: Exit::Unreachable | Exit::Unavailable | Exit::Unknown | Exit::NotFound,
                message,
                ..
            }) => escape_field(&message),
            Err(error) => return Err(error),
        };
        if let Some(max_wait) = args.max_wait.filter(|max_wait| started.elapsed() >= *max_wait) {
            return Err(unfinished(&format!("not done after {max_wait:?}: {reason}")));
        }
        progress.update(&reason);
        sleep(ROUND_INTERVAL).await;
    }
}

/// Fails if the command waits for a node that is at fault, which may never act or stop.
async fn check_hung_nodes(
    client: &Client,
    args: &ScaleArgs,
    phase: Phase,
) -> Result<(), CommandError> {
    check_endpoints(client).await?;
    if phase == Phase::Prepare {
        return Ok(());
    }

    let report = report::fetch(client, client.diagnose().await).await;
    let hung = report.stalls.iter().find(|stall| stall.at_fault && args.is_surplus(&stall.node));
    hung.map_or(Ok(()), |stall| {
        let name = escape_field(&stall.node);
        Err(unfinished(&format!("{name} is stalled and does not stop, so kill its process")))
    })
}

/// Submits the operations that are due, and returns what is left to wait for. It submits all drains
/// together, so that replicas do not move from one surplus node to the next.
async fn round(
    client: &Client,
    args: &ScaleArgs,
    phase: Phase,
    last_plan: &mut Plan,
) -> Result<Option<String>, CommandError> {
    let overview = client.full_overview().await.map_err(read_error)?.overview;
    if args.to < NODES_MIN && overview.nodes.iter().any(|node| args.is_surplus(&node.name)) {
        let message = format!("a cluster cannot shrink below {NODES_MIN} nodes");
        return Err(usage(message, "restore a backup into a smaller cluster instead"));
    }

    let pending = "waiting for the cluster to apply a change";
    if !overview.knows(last_plan) {
        return Ok(Some(pending.to_owned()));
    }
    let mut reason = None;
    for step in steps(&overview, args, phase) {
        reason = Some(match step {
            Step::Wait(reason) => reason,
            Step::Submit(op) => {
                let response = client.administer(&op.into(), false).await;
                *last_plan = response
                    .map_err(|error| CommandError::from_client(&error, RequestKind::Admin))?
                    .plan;
                pending.to_owned()
            }
        });
    }
    Ok(match (reason, steps_left(&overview.steps)) {
        (Some(reason), Some(left)) => Some(format!("{reason}; {left}")),
        (reason, _) => reason,
    })
}

/// Lists what the nodes need. Those that stay come first, because they take over the replicas.
fn steps(overview: &Overview, args: &ScaleArgs, phase: Phase) -> Vec<Step> {
    let mut staying = Vec::new();
    let mut surplus = Vec::new();
    for node in &overview.nodes {
        let Some(number) = args.number(&node.name) else {
            continue;
        };
        if number >= args.to {
            surplus.extend(surplus_step(node, phase));
        } else if matches!(node.state, NodeState::Draining | NodeState::Drained) {
            staying.push(Step::Submit(AdminOp::Undrain(node.name.clone())));
        }
    }
    staying.extend(surplus);
    staying
}

fn surplus_step(node: &Node, phase: Phase) -> Option<Step> {
    let name = node.name.clone();
    Some(match (phase, node.state) {
        (_, NodeState::Leaving) => Step::Wait(format!("{name} is leaving")),
        (Phase::Prepare, NodeState::Drained) => return None,
        (Phase::Prepare, NodeState::Draining) => Step::Wait(format!("{name} is draining")),
        (Phase::Prepare, _) => Step::Submit(AdminOp::Drain(name)),
        (Phase::Finish, _) if node.reachable => Step::Wait(format!("{name} is still running")),
        (Phase::Finish, _) => Step::Submit(AdminOp::Remove(name)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undrains_come_before_drains_and_other_names_are_ignored() {
        let node = |name: &str, state| Node { name: name.to_owned(), state, ..Node::default() };
        let nodes = vec![
            node("rdb-10", NodeState::Dead),
            node("rdb-2", NodeState::Draining),
            node("rdb-3", NodeState::Drained),
            node("rdb-east-7", NodeState::Active),
            node("db-1", NodeState::Drained),
        ];
        let overview = Overview { nodes, ..Overview::default() };
        let args = ScaleArgs { prefix: "rdb-".to_owned(), to: 3, max_wait: None };
        let expected = [AdminOp::Undrain("rdb-2".to_owned()), AdminOp::Drain("rdb-10".to_owned())];
        assert_eq!(steps(&overview, &args, Phase::Prepare), expected.map(Step::Submit));
    }
}
