//! Formats the plan of `rdbctl apply`.

use api::collection::History;
use client::auth::{Role, Rule};
use serde::Serialize;
use serde_json::json;

use super::file;
use super::plan::{Plan, Step};
use crate::flags::OutputFormat;
use crate::table::escape_field;

/// What one step does.
#[derive(Serialize)]
struct Difference<'a> {
    action: &'static str,
    kind: &'static str,
    name: &'a str,
    removed: Vec<String>,
    added: Vec<String>,
}

pub(super) fn render(plan: &Plan<'_>, format: OutputFormat) -> String {
    let all = plan.steps.iter().map(Difference::new);
    match format {
        OutputFormat::Table | OutputFormat::Plain => all.map(|it| it.text()).collect(),
        OutputFormat::Json => format!("{}\n", json!(Vec::from_iter(all))),
        OutputFormat::Ndjson => all.map(|it| format!("{}\n", json!(it))).collect(),
    }
}

/// Returns a note for each role or certificate that stays although the file does not list it.
pub(super) fn unlisted(plan: &Plan<'_>) -> Vec<String> {
    let note = |Difference { kind, name, .. }| {
        format!("note: the file does not list {kind} {}; --prune removes it", escape_field(name))
    };
    plan.skipped.iter().map(Difference::new).map(note).collect()
}

impl<'a> Difference<'a> {
    fn new(step: &Step<'a>) -> Self {
        let binding = |role: &str| vec![format!("role {role}")];
        let (kind, name, old, new) = match *step {
            Step::PutRole { name, old, ref new } => {
                ("role", name, old.map(role_lines), Some(role_lines(new)))
            }
            Step::DeleteRole { name, old } => ("role", name, Some(role_lines(old)), None),
            Step::PutCertificate { name, old, new } => {
                ("certificate", name, old.map(binding), Some(binding(new)))
            }
            Step::DeleteCertificate { name, old } => {
                ("certificate", name, Some(binding(old)), None)
            }
            Step::PutCollection { name, old, new } => {
                let old_lines = old.map(file::collection_lines);
                let mut new_lines = file::collection_lines(new);
                // Without this line, the plan would not say that a history is discarded.
                let had_history = old.is_some_and(|old| old.settings.retention().is_some());
                let is_unset = new.settings.history == History::Unset;
                if had_history && is_unset && new.settings.retention().is_none() {
                    new_lines.push("history = false".to_owned());
                }
                ("collection", name, old_lines, Some(new_lines))
            }
        };

        let action = match (&old, &new) {
            (None, _) => "create",
            (_, None) => "delete",
            _ => "change",
        };
        let old = old.unwrap_or_default();
        let new = new.unwrap_or_default();
        Self { action, kind, name, removed: without(&old, &new), added: without(&new, &old) }
    }

    fn text(&self) -> String {
        let removed = self.removed.iter().map(|line| format!("  - {line}\n"));
        let added = self.added.iter().map(|line| format!("  + {line}\n"));
        let lines: String = removed.chain(added).collect();
        format!("{} {} {}\n{lines}", self.action, self.kind, escape_field(self.name))
    }
}

fn without(lines: &[String], others: &[String]) -> Vec<String> {
    lines.iter().filter(|line| !others.contains(line)).cloned().collect()
}

fn role_lines(role: &Role) -> Vec<String> {
    let rules = role.rules.iter().map(|Rule { collection, prefix, allow }| {
        let allow = Vec::from_iter(allow.iter().map(|permission| permission.name())).join(",");
        let under = if prefix.is_empty() { String::new() } else { format!(" under {prefix:?}") };
        format!("{allow} on {collection:?}{under}")
    });
    rules.chain(role.limits.iter().map(|(limit, max)| format!("{limit} = {max}"))).collect()
}
