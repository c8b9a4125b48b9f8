//! Overview: the cluster's nodes with their replicas, and its settings, as text. Pure.

use client::cluster::{Node, Overview, Role, Setting, Settings};
use serde::Serialize;
use serde_json::json;

use crate::cli::Form;
use crate::cli::value::millis_text;
use crate::sheet::{Sheet, or_dash};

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
pub fn nodes(overview: &Overview, form: Form) -> String {
    let members = overview.nodes.iter().map(|node| Member { node, leads: leads(overview, node) });
    let mut members: Vec<_> = members.collect();
    members.sort_by_key(|member| (&member.node.name, member.node.node_id));
    let identity = ["NODE", "ID", "MACHINE", "STATE", "REACHABLE"];
    let mut sheet =
        Sheet::new(identity.into_iter().chain(["LEADS", "VOTER", "LEARNER", "COPYING"]));
    for Member { node, leads } in &members {
        let held = |roles: &[Role]| {
            groups(node.replicas.iter().filter(|it| roles.contains(&it.role)).map(|it| it.gid))
        };
        let machine = node.machine.as_ref().map(|id| match form {
            Form::Table => id.chars().take(MACHINE_CHARS).collect(),
            _ => id.clone(),
        });
        sheet.add([
            node.name.clone(),
            node.node_id.to_string(),
            or_dash(machine),
            node.state.to_string(),
            if node.reachable { "yes" } else { "no" }.to_owned(),
            groups(leads.iter().copied()),
            held(&[Role::Voter]),
            held(&[Role::Learner]),
            held(&[Role::Copying, Role::Waiting]),
        ]);
    }
    sheet.render(form, || members.iter().map(|member| json!(member)).collect())
}

fn leads(overview: &Overview, node: &Node) -> Vec<u32> {
    // Leaders go by name, which a wiped node shares with its old id.
    let is_newest = overview.node(&node.name) == Some(node);
    let led = overview.groups.iter().filter(|group| group.leader.as_ref() == Some(&node.name));
    led.filter(|_| is_newest).map(|group| group.gid).collect()
}

fn groups(gids: impl Iterator<Item = u32>) -> String {
    or_dash(gids.map(|gid| gid.to_string()).reduce(|all, gid| format!("{all},{gid}")))
}

/// The settings.
#[must_use]
pub fn settings(settings: Settings, form: Form) -> String {
    let mut sheet = Sheet::new(["SETTING", "VALUE"]);
    sheet.add(["cluster.replicas".to_owned(), or_dash(settings.replicas)]);
    sheet.add(setting(Setting::ReplaceAfterMs(settings.replace_after_ms)));
    match form {
        Form::Table => sheet.table(),
        Form::Plain => sheet.plain(),
        Form::Json | Form::Ndjson => format!("{}\n", json!(settings)),
    }
}

/// A setting's key and value, as `cluster set` takes them.
pub(crate) fn setting(setting: Setting) -> [String; 2] {
    let (key, value) = match setting {
        Setting::Replicas(replicas) => ("replicas", replicas.to_string()),
        Setting::ReplaceAfterMs(None) => ("replace_after", "never".to_owned()),
        Setting::ReplaceAfterMs(Some(ms)) => ("replace_after", millis_text(ms)),
    };
    [format!("cluster.{key}"), value]
}
