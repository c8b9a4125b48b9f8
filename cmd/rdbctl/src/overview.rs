//! Overview: the cluster's nodes, groups and settings as text. Pure.

use std::time::Duration;

use client::cluster::{Group, Node, Overview, Role, Setting, Settings};
use serde::Serialize;
use serde_json::json;

use crate::cli::OutputFormat;
use crate::table::{Table, or_dash};

/// Enough of a boot id to tell machines apart.
const MACHINE_CHARS: usize = 8;

#[derive(Serialize)]
struct Member<'o> {
    #[serde(flatten)]
    node: &'o Node,
    /// The groups that it leads.
    leads: Vec<u32>,
}

/// The nodes, by name and id.
#[must_use]
pub fn nodes(overview: &Overview, format: OutputFormat) -> String {
    let members = overview.nodes.iter().map(|node| Member { node, leads: leads(overview, node) });
    let mut members: Vec<_> = members.collect();
    members.sort_by_key(|member| (&member.node.name, member.node.node_id));
    let identity = ["NODE", "ID", "MACHINE", "STATE", "REACHABLE"];
    let mut table =
        Table::new(identity.into_iter().chain(["LEADS", "VOTER", "LEARNER", "COPYING"]));
    for Member { node, leads } in &members {
        let held = |roles: &[Role]| {
            list(node.replicas.iter().filter(|it| roles.contains(&it.role)).map(|it| it.gid))
        };
        let machine = node.machine.as_ref().map(|id| match format {
            OutputFormat::Table => id.chars().take(MACHINE_CHARS).collect(),
            _ => id.clone(),
        });
        table.add([
            node.name.clone(),
            node.node_id.to_string(),
            or_dash(machine),
            node.state.to_string(),
            if node.reachable { "yes" } else { "no" }.to_owned(),
            list(leads.iter().copied()),
            held(&[Role::Voter]),
            held(&[Role::Learner]),
            held(&[Role::Copying, Role::Waiting]),
        ]);
    }
    table.render(format, || members.iter().map(|member| json!(member)).collect())
}

fn leads(overview: &Overview, node: &Node) -> Vec<u32> {
    // Leaders go by name, which a wiped node shares with its old id.
    let is_newest = overview.node(&node.name) == Some(node);
    let led = overview.groups.iter().filter(|group| group.leader.as_ref() == Some(&node.name));
    led.filter(|_| is_newest).map(|group| group.gid).collect()
}

fn list(items: impl Iterator<Item = impl ToString>) -> String {
    or_dash(items.map(|item| item.to_string()).reduce(|all, item| format!("{all},{item}")))
}

#[derive(Serialize)]
struct Placed<'o> {
    #[serde(flatten)]
    group: &'o Group,
    /// The nodes that have a replica, or are getting one.
    nodes: Vec<&'o str>,
}

/// The groups, by id.
#[must_use]
pub fn groups(overview: &Overview, format: OutputFormat) -> String {
    let mut table = Table::new(["GROUP", "STATE", "SHARDS", "LEADER", "NODES"]);
    let mut objects = Vec::new();
    for group in &overview.groups {
        let holds = |node: &&Node| node.replicas.iter().any(|it| it.gid == group.gid);
        let nodes = Vec::from_iter(overview.nodes.iter().filter(holds).map(|it| &*it.name));
        table.add([
            match (group.gid, format) {
                (0, OutputFormat::Table) => "0 (meta)".to_owned(),
                (gid, _) => gid.to_string(),
            },
            group.state.to_string(),
            group.shards.to_string(),
            or_dash(group.leader.as_ref()),
            list(nodes.iter()),
        ]);
        objects.push(json!(Placed { group, nodes }));
    }
    table.render(format, || objects)
}

/// The settings.
#[must_use]
pub fn settings(settings: Settings, format: OutputFormat) -> String {
    let mut table = Table::new(["SETTING", "VALUE"]);
    table.add(["cluster.replicas".to_owned(), or_dash(settings.replicas)]);
    table.add(setting(Setting::ReplaceAfterMs(settings.replace_after_ms)));
    match format {
        OutputFormat::Table => table.aligned(),
        OutputFormat::Plain => table.plain(),
        OutputFormat::Json | OutputFormat::Ndjson => format!("{}\n", json!(settings)),
    }
}

/// A setting's key and value, as `cluster set` takes them.
pub(crate) fn setting(setting: Setting) -> [String; 2] {
    let (key, value) = match setting {
        Setting::Replicas(replicas) => ("replicas", replicas.to_string()),
        Setting::ReplaceAfterMs(None) => ("replace_after", "never".to_owned()),
        Setting::ReplaceAfterMs(Some(ms)) => {
            ("replace_after", cli::duration::format(Duration::from_millis(ms)))
        }
    };
    [format!("cluster.{key}"), value]
}
