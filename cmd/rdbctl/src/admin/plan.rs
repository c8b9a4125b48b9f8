//! Formats the plan of a cluster change: what was done, is being done, or would be done.

use client::cluster::{AdminResponse, Handover, Overview, Plan, Step, Transfer};
use serde::Serialize;
use serde_json::json;

use crate::admin::AdminCommand;
use crate::admin::progress::{resharding_left, steps_left};
use crate::flags::OutputFormat;
use crate::table::Table;

/// What the cluster moves to complete a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Replicas,
    Shards,
    Leaders,
}

/// The words for a change, as in "would drain db3" and "drained db3".
pub(crate) struct Description {
    verb: &'static str,
    participle: &'static str,
    subject: String,
    /// The field `node` of the JSON output.
    node: Option<String>,
    warning: &'static str,
}

#[derive(Serialize)]
struct PlanReport<'p> {
    action: &'static str,
    node: Option<String>,
    done: bool,
    #[serde(flatten)]
    response: &'p AdminResponse,
}

impl Description {
    pub(crate) fn new(verb: &'static str, participle: &'static str, subject: String) -> Self {
        Self { verb, participle, subject, node: None, warning: "" }
    }

    /// Describes a change of the node with this name.
    pub(crate) fn for_node(verb: &'static str, participle: &'static str, name: &str) -> Self {
        Self { node: Some(name.to_owned()), ..Self::new(verb, participle, name.to_owned()) }
    }

    /// Adds a warning, which follows the subject as long as the change is not done.
    pub(crate) fn with_warning(self, warning: &'static str) -> Self {
        Self { warning, ..self }
    }
}

impl Work {
    /// Lists the planned moves of this kind.
    pub(super) fn table(self, plan: &Plan) -> Table {
        match self {
            Self::Replicas => {
                let mut table = Table::new(["GROUP", "ACTION", "NODE", "ID"]);
                for Step { gid, node, node_id, action } in &plan.steps {
                    let node_id = node_id.to_string();
                    table.add([gid.to_string(), action.to_string(), node.clone(), node_id]);
                }
                table
            }
            Self::Shards => {
                let mut table = Table::new(["FROM", "TO", "COUNT", "SHARDS"]);
                for Transfer { from, to, shards, .. } in &plan.transfers {
                    let count = shards.len().to_string();
                    table.add([from.to_string(), to.to_string(), count, shards.to_string()]);
                }
                table
            }
            Self::Leaders => {
                let mut table = Table::new(["GROUP", "FROM", "TO"]);
                for Handover { gid, from, to } in &plan.handovers {
                    table.add([gid.to_string(), from.clone(), to.clone()]);
                }
                table
            }
        }
    }

    /// Describes on one line the work of this kind that the cluster has left.
    pub(super) fn remaining(self, overview: &Overview) -> Option<String> {
        match self {
            Self::Replicas => steps_left(&overview.steps),
            Self::Shards => {
                let groups = overview.groups.iter().map(|group| (group.gid, group.state));
                resharding_left(groups, &overview.transfers)
            }
            Self::Leaders => {
                let Handover { gid, from, to } = overview.handovers.first()?;
                Some(format!("waiting for {from} to transfer leadership of group {gid} to {to}"))
            }
        }
    }

    fn noun(self) -> &'static str {
        match self {
            Self::Replicas => "replica",
            Self::Shards => "shard",
            Self::Leaders => "leader",
        }
    }
}

/// Formats what was done, is being done, or would be done.
pub(super) fn render<C: AdminCommand>(
    command: &C,
    response: &AdminResponse,
    done: bool,
    format: OutputFormat,
) -> String {
    let plan = &response.plan;
    let Description { verb, participle, subject, node, warning } = command.describe(plan);
    let noun = C::WORK.first().map_or("", |work| work.noun());
    let tables = C::WORK.iter().map(|work| work.table(plan));
    let tables: Vec<_> = tables.filter(|table| !table.is_empty()).collect();

    match format {
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!(PlanReport { action: verb, node, done, response }))
        }
        // Every line must have the same fields.
        OutputFormat::Plain => {
            C::WORK.iter().take(1).map(|work| work.table(plan).plain()).collect()
        }
        OutputFormat::Table if C::WORK == [Work::Leaders] && tables.is_empty() => {
            "no leader moves\n".to_owned()
        }
        OutputFormat::Table if done => format!("{participle} {subject}\n"),
        OutputFormat::Table => {
            let when = if plan.dry_run { "dry run: would" } else { "the cluster will" };
            let tables = tables.iter().map(Table::aligned).collect::<Vec<_>>().join("\n");
            if tables.is_empty() {
                format!("{when} {verb} {subject}{warning}; no {noun} moves\n")
            } else {
                format!("{when} {verb} {subject}{warning}\n\n{tables}")
            }
        }
    }
}
