//! `rdbctl group`: lists, adds, removes and keeps data groups.

use std::time::Duration;

use api::limits::REPLICAS_MAX;
use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand};
use client::Client;
use client::cluster::{
    AdminOp, AdminRequest, FullOverview, Group, GroupState, Node, Overview, Plan,
};
use serde::Serialize;
use serde_json::json;

use crate::admin::{self, AdminCommand, ChangeFlags, ChangeMode, Description, Outcome, Work};
use crate::context::Connection;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::{Table, comma_list, or_dash};
use crate::value::duration;

/// List, add, remove or keep data groups.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  rdbctl group list
  rdbctl group add && rdbctl group remove 1

Each change waits until it is done, and continues after Ctrl-C. All but `add` are safe to repeat.")]
pub(super) enum GroupCommand {
    /// List the groups with their states, shards, leaders and nodes.
    #[command(
        visible_alias = "ls",
        after_help = "Examples:
  rdbctl group list
  rdbctl group list -o json

Group 0 is the meta group, which has no shards and cannot be removed."
    )]
    List,
    /// Add a data group. Shards move to it until the groups' shard counts differ by at most one.
    #[command(after_help = "Examples:
  rdbctl group add --dry-run
  rdbctl group add --replicas 3
  rdbctl group add --for events            give this ordered collection a group of its own
  rdbctl group add --no-wait -o json       the field \"group\" has the new id

Every run adds another shared group. If the command is interrupted, it prints the new id
and the shards keep moving. `rdbctl wait` waits for them.

A group for a collection gets only that collection's shard, and repeating the command returns the
same group. `rdbctl group remove` reverses it.")]
    Add(AddArgs),
    /// Move a group's shards to the other groups, then remove it. Its id is never reused.
    #[command(
        visible_alias = "rm",
        after_help = "Examples:
  rdbctl group remove 3 --dry-run
  rdbctl group remove 3
  rdbctl group remove 1 --last --confirm CLUSTER_ID       delete every row

Until the group is empty, `rdbctl group keep` cancels the removal. Removing the last group that
is not already leaving fails with exit code 6, unless --last is given."
    )]
    Remove(RemoveGroupArgs),
    /// Cancel the removal of a group that still has shards.
    #[command(after_help = "Examples:
  rdbctl group keep 3

The group gets its share of the shards again, but its pins are not restored.")]
    Keep(KeepArgs),
}

/// The arguments of `group add`.
#[derive(Debug, Args)]
pub(super) struct AddArgs {
    /// Number of replicas, if there are enough nodes [default: cluster.replicas].
    #[arg(long, value_name = "NUMBER", value_parser = replicas())]
    replicas: Option<usize>,
    #[command(flatten)]
    mode: ChangeMode,
    /// Dedicate the group to this ordered collection. A duration such as 30s instead limits the
    /// wait, with exit code 8. Repeat the flag to give both.
    #[arg(long = "for", value_name = "COLLECTION|TIME", value_parser = for_value)]
    for_values: Vec<ForValue>,
    /// Like --for, for a collection whose name looks like a duration.
    #[arg(long, value_name = "COLLECTION")]
    for_collection: Option<String>,
}

/// A value of `group add --for`. All admin commands take a time limit under that name.
#[derive(Clone, Debug)]
enum ForValue {
    Collection(String),
    MaxWait(Duration),
}

/// The addition of a shared or a dedicated group.
struct Addition(AdminRequest);

/// The arguments of `group remove`.
#[derive(Debug, Args)]
pub(super) struct RemoveGroupArgs {
    /// Group id, as shown by `rdbctl group list`.
    group: u32,
    #[command(flatten)]
    flags: ChangeFlags,
    /// Allow removing the last group, which deletes every row in the cluster.
    #[arg(long, requires = "confirm")]
    last: bool,
    /// Confirm --last with the cluster id, as shown by `rdbctl status`.
    #[arg(long, value_name = "CLUSTER_ID", requires = "last")]
    confirm: Option<String>,
}

/// The arguments of `group keep`.
#[derive(Debug, Args)]
pub(super) struct KeepArgs {
    /// Group id, as shown by `rdbctl group list`.
    group: u32,
    #[command(flatten)]
    flags: ChangeFlags,
}

pub(super) async fn run(
    connection: &Connection,
    command: &GroupCommand,
) -> Result<Output, CommandError> {
    match command {
        GroupCommand::List => admin::list(connection, render_list).await,
        GroupCommand::Add(args) => add(connection, args).await,
        GroupCommand::Remove(args) => admin::execute(connection, args, &args.flags).await,
        GroupCommand::Keep(args) => admin::execute(connection, args, &args.flags).await,
    }
}

async fn add(connection: &Connection, args: &AddArgs) -> Result<Output, CommandError> {
    let usage = |message: &str| CommandError {
        exit: Exit::Usage,
        message: message.to_owned(),
        hint: "for example: `rdbctl group add --for events --for 5m`".to_owned(),
    };
    let mut collection = args.for_collection.as_ref();
    let mut flags = ChangeFlags { mode: args.mode, max_wait: None };
    for value in &args.for_values {
        let is_repeated = match value {
            ForValue::Collection(name) => collection.replace(name).is_some(),
            ForValue::MaxWait(time) => flags.max_wait.replace(*time).is_some(),
        };
        if is_repeated {
            return Err(usage("--for takes at most one collection and one duration"));
        }
    }
    if flags.mode.no_wait && flags.max_wait.is_some() {
        return Err(usage("--for with a duration cannot be used with --no-wait"));
    }
    let request = match collection {
        Some(name) => AdminRequest::dedicate(name, args.replicas),
        None => AdminOp::AddGroup { replicas: args.replicas }.into(),
    };
    admin::execute(connection, &Addition(request), &flags).await
}

fn for_value(text: &str) -> Result<ForValue, String> {
    match cli::duration::parse(text) {
        Some(_) => duration(text).map(ForValue::MaxWait),
        None => Ok(ForValue::Collection(text.to_owned())),
    }
}

impl AdminCommand for Addition {
    const WORK: &[Work] = &[Work::Shards];

    fn request(&self) -> AdminRequest {
        self.0.clone()
    }

    fn describe(&self, plan: &Plan) -> Description {
        match self.0.collection() {
            Some(name) => {
                Description::new("dedicate", "dedicated", format!("{} to {name:?}", subject(plan)))
            }
            None => Description::new("add", "added", subject(plan)),
        }
    }

    fn superseded(&self, full: &FullOverview, plan: &Plan) -> Option<CommandError> {
        removed(&full.overview, plan.group?)
    }

    /// A new group has to form even if no shard moves.
    async fn outcome_now(&self, _client: &Client, _plan: &Plan) -> Outcome {
        Outcome { is_done: false, note: None }
    }
}

impl AdminCommand for RemoveGroupArgs {
    const WORK: &[Work] = &[Work::Shards];

    fn request(&self) -> AdminRequest {
        AdminOp::RemoveGroup { gid: self.group, last: self.confirm.clone().filter(|_| self.last) }
            .into()
    }

    fn describe(&self, plan: &Plan) -> Description {
        let warning = if self.last { ", and delete every row if it is the last one" } else { "" };
        Description::new("remove", "removed", subject(plan)).with_warning(warning)
    }

    fn superseded(&self, full: &FullOverview, plan: &Plan) -> Option<CommandError> {
        let gid = plan.group?;
        let is_kept = state(&full.overview, gid) == Some(GroupState::Active);
        is_kept.then(|| conflict(gid, "was not removed: a later operation cancelled the removal"))
    }

    /// A group may still exist although it has no shards to move, so this queries the cluster.
    async fn outcome_now(&self, client: &Client, plan: &Plan) -> Outcome {
        let is_gone = |full: FullOverview| full.overview.has_done(self.request().op(), plan);
        let is_done = !plan.dry_run && client.full_overview().await.is_ok_and(is_gone);
        Outcome { is_done, note: None }
    }
}

impl AdminCommand for KeepArgs {
    const WORK: &[Work] = &[Work::Shards];

    fn request(&self) -> AdminRequest {
        AdminOp::KeepGroup(self.group).into()
    }

    fn describe(&self, plan: &Plan) -> Description {
        Description::new("keep", "kept", subject(plan))
    }

    fn superseded(&self, full: &FullOverview, plan: &Plan) -> Option<CommandError> {
        removed(&full.overview, plan.group?)
    }
}

/// Names the group that the plan is about.
pub(super) fn subject(plan: &Plan) -> String {
    format!("group {}", or_dash(plan.group))
}

/// Returns an error if the group is gone or being removed.
pub(super) fn removed(overview: &Overview, gid: u32) -> Option<CommandError> {
    let reason = match state(overview, gid) {
        Some(GroupState::Leaving | GroupState::Closing) => "is being removed by a later operation",
        None => "is gone: it was removed, or replaced by another because it could not form",
        Some(_) => return None,
    };
    Some(conflict(gid, reason))
}

fn state(overview: &Overview, gid: u32) -> Option<GroupState> {
    overview.groups.iter().find(|group| group.gid == gid).map(|group| group.state)
}

fn conflict(gid: u32, reason: &str) -> CommandError {
    CommandError {
        exit: Exit::Conflict,
        message: format!("group {gid} {reason}"),
        hint: "`rdbctl group list` shows the current state".to_owned(),
    }
}

fn replicas() -> RangedU64ValueParser<usize> {
    (1..=REPLICAS_MAX as u64).into()
}

#[derive(Serialize)]
struct Placed<'o> {
    #[serde(flatten)]
    group: &'o Group,
    dedicated: bool,
    /// The nodes that have a replica, or are getting one.
    nodes: Vec<&'o str>,
}

/// Formats the groups, sorted by id.
fn render_list(full: &FullOverview, format: OutputFormat) -> String {
    let overview = &full.overview;
    let mut table = Table::new(["GROUP", "STATE", "SHARDS", "LEADER", "NODES"]);
    let mut objects = Vec::new();
    for group in &overview.groups {
        let holds = |node: &&Node| node.replicas.iter().any(|replica| replica.gid == group.gid);
        let nodes: Vec<_> = overview.nodes.iter().filter(holds).map(|node| &*node.name).collect();
        let dedicated = full.placement.dedicated_groups.contains(&group.gid);
        table.add([
            match (group.gid, format) {
                (0, OutputFormat::Table) => "0 (meta)".to_owned(),
                (gid, OutputFormat::Table) if dedicated => format!("{gid} (dedicated)"),
                (gid, _) => gid.to_string(),
            },
            group.state.to_string(),
            group.shards.to_string(),
            or_dash(group.leader.as_ref()),
            comma_list(nodes.iter()),
        ]);
        objects.push(json!(Placed { group, dedicated, nodes }));
    }
    table.render(format, || objects)
}
