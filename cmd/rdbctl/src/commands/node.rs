//! `rdbctl node`: lists, drains, undrains and removes nodes.

mod scale;

use clap::{Args, Subcommand};
use client::cluster::{AdminOp, AdminRequest, FullOverview, Node, NodeState, Overview, Plan, Role};
use serde::Serialize;
use serde_json::json;

use crate::admin::{self, AdminCommand, ChangeFlags, Description, Work};
use crate::context::Connection;
use crate::error::CommandError;
use crate::flags::OutputFormat;
use crate::output::Output;
use crate::table::{Table, comma_list, escape_field, or_dash};

/// List, drain, undrain or remove nodes.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  rdbctl node list
  rdbctl node drain db3 && rdbctl node remove db3

Each change waits until it is done. It continues after Ctrl-C, and is safe to repeat.
To add a node, start `rdb node` on an empty directory with a current member in peer.seeds,
or run `rdb dev add-node`.")]
pub(super) enum NodeCommand {
    /// List the nodes with their ids, machines, states and groups.
    #[command(
        visible_alias = "ls",
        after_help = "Examples:
  rdbctl node list
  rdbctl node list -o json

Nodes with the same MACHINE share a kernel, and fail together. Group 0 is the meta group."
    )]
    List,
    /// Move all leaders and replicas off a node. The node keeps serving requests.
    #[command(after_help = "Examples:
  rdbctl node drain db3 --dry-run
  rdbctl node drain db3 && rdbctl node remove db3

Fails with exit code 6 if a group would fall below three voters. In that case, add a node first.")]
    Drain(DrainArgs),
    /// Let a drained node hold replicas again.
    #[command(after_help = "Examples:
  rdbctl node undrain db3

The node first gets any missing replicas, then others until the nodes' replica counts differ by
at most one.")]
    Undrain(UndrainArgs),
    /// Permanently remove a drained or dead node. Its id is never reused.
    #[command(
        visible_alias = "rm",
        after_help = "Examples:
  rdbctl node remove db3 --dry-run
  rdbctl node remove db3

The node's data directory is not deleted. With an empty one, the node can rejoin under a new id."
    )]
    Remove(RemoveNodeArgs),
    #[command(subcommand)]
    Scale(scale::ScaleCommand),
}

/// The arguments of `node drain`.
#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// Node name, as shown by `rdbctl node list`.
    name: String,
    #[command(flatten)]
    flags: ChangeFlags,
    /// Allow groups to fall below three voters. They then cannot tolerate any failure.
    #[arg(long)]
    shrink: bool,
}

/// The arguments of `node undrain`.
#[derive(Debug, Args)]
pub(super) struct UndrainArgs {
    /// Node name, as shown by `rdbctl node list`.
    name: String,
    #[command(flatten)]
    flags: ChangeFlags,
}

/// The arguments of `node remove`.
#[derive(Debug, Args)]
pub(super) struct RemoveNodeArgs {
    /// Node name, as shown by `rdbctl node list`.
    name: String,
    #[command(flatten)]
    flags: ChangeFlags,
}

pub(super) async fn run(
    connection: &Connection,
    command: &NodeCommand,
) -> Result<Output, CommandError> {
    match command {
        NodeCommand::List => admin::list(connection, render_list).await,
        NodeCommand::Scale(command) => scale::run(connection, command).await,
        NodeCommand::Drain(args) => admin::execute(connection, args, &args.flags).await,
        NodeCommand::Undrain(args) => admin::execute(connection, args, &args.flags).await,
        NodeCommand::Remove(args) => remove(connection, args).await,
    }
}

/// Removes a node, and names the files that still list it. `rdb dev` edits its own.
async fn remove(connection: &Connection, args: &RemoveNodeArgs) -> Result<Output, CommandError> {
    let mut output = admin::execute(connection, args, &args.flags).await?;
    if connection.is_dev {
        return Ok(output);
    }

    let name = escape_field(&args.name);
    let files = format!(
        "note: unless {name} joins again, delete it from these files after its removal:\n  \
         on every node, peer.seeds or peer.seeds_file, and any cluster.initial_members and \
         https.advertised (/etc/rdb/node.toml), or a restore waits for it\n  \
         on every proxy, the gateway's --nodes-file (/etc/rdb/servers), and the haproxy.cfg that \
         is generated from it"
    );
    output.note = Some(Vec::from_iter(output.note.into_iter().chain([files])).join("\n"));
    Ok(output)
}

impl AdminCommand for DrainArgs {
    const WORK: &[Work] = &[Work::Replicas];

    fn request(&self) -> AdminRequest {
        let name = self.name.clone();
        let op = if self.shrink { AdminOp::Shrink(name) } else { AdminOp::Drain(name) };
        op.into()
    }

    fn describe(&self, _plan: &Plan) -> Description {
        Description::for_node("drain", "drained", &self.name)
    }

    fn superseded(&self, full: &FullOverview, plan: &Plan) -> Option<CommandError> {
        use NodeState::{Active, Joining, Spare};
        matches!(state(&full.overview, plan), Some(Active | Joining | Spare)).then(admin::reverted)
    }
}

impl AdminCommand for UndrainArgs {
    const WORK: &[Work] = &[Work::Replicas];

    fn request(&self) -> AdminRequest {
        AdminOp::Undrain(self.name.clone()).into()
    }

    fn describe(&self, _plan: &Plan) -> Description {
        Description::for_node("undrain", "undrained", &self.name)
    }

    fn superseded(&self, full: &FullOverview, plan: &Plan) -> Option<CommandError> {
        use NodeState::{Drained, Draining, Leaving};
        matches!(state(&full.overview, plan), Some(Draining | Drained | Leaving) | None)
            .then(admin::reverted)
    }
}

impl AdminCommand for RemoveNodeArgs {
    const WORK: &[Work] = &[Work::Replicas];

    fn request(&self) -> AdminRequest {
        AdminOp::Remove(self.name.clone()).into()
    }

    fn describe(&self, _plan: &Plan) -> Description {
        Description::for_node("remove", "removed", &self.name)
    }
}

/// The state of the node that the plan is about.
fn state(overview: &Overview, plan: &Plan) -> Option<NodeState> {
    overview.nodes.iter().find(|node| Some(node.node_id) == plan.node_id).map(|node| node.state)
}

/// The length of a boot id in a table, which is enough to distinguish machines.
const MACHINE_CHARS: usize = 8;

#[derive(Serialize)]
struct Member<'o> {
    #[serde(flatten)]
    node: &'o Node,
    zone: Option<&'o String>,
    /// The groups that the node leads.
    leads: Vec<u32>,
}

/// Formats the nodes, sorted by name and id.
fn render_list(full: &FullOverview, format: OutputFormat) -> String {
    let overview = &full.overview;
    let zones = &full.placement.node_zones;
    let members = overview.nodes.iter().map(|node| Member {
        node,
        zone: zones.get(&node.name),
        leads: leads(overview, node),
    });
    let mut members: Vec<_> = members.collect();
    members.sort_by_key(|member| (&member.node.name, member.node.node_id));

    let identity = ["NODE", "ID", "MACHINE", "STATE", "REACHABLE"];
    let has_zones = !zones.is_empty();
    let columns = identity.into_iter().chain(["LEADS", "VOTER", "LEARNER", "COPYING"]);
    let mut table = Table::new(columns.chain(has_zones.then_some("ZONE")));

    for Member { node, zone, leads } in &members {
        let held = |roles: &[Role]| {
            let replicas = node.replicas.iter().filter(|replica| roles.contains(&replica.role));
            comma_list(replicas.map(|replica| replica.gid))
        };
        let machine = node.machine.as_ref().map(|id| match format {
            OutputFormat::Table => id.chars().take(MACHINE_CHARS).collect(),
            _ => id.clone(),
        });
        let cells = [
            node.name.clone(),
            node.node_id.to_string(),
            or_dash(machine),
            node.state.to_string(),
            if node.reachable { "yes" } else { "no" }.to_owned(),
            comma_list(leads.iter().copied()),
            held(&[Role::Voter]),
            held(&[Role::Learner]),
            held(&[Role::Copying, Role::Waiting]),
        ];
        table.add(cells.into_iter().chain(has_zones.then(|| or_dash(*zone))));
    }
    table.render(format, || members.iter().map(|member| json!(member)).collect())
}

fn leads(overview: &Overview, node: &Node) -> Vec<u32> {
    // Leaders are identified by name, and a wiped node has the same name under its old and new id.
    let is_newest = overview.node(&node.name) == Some(node);
    let led = overview.groups.iter().filter(|group| group.leader.as_ref() == Some(&node.name));
    led.filter(|_| is_newest).map(|group| group.gid).collect()
}
