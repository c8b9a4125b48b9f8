//! Change: how far is a change of nodes or settings, and what came of it? Pure.

use client::cluster::{Action, NodeState, Order, Overview, Plan, Replica, Role, Setting, Step};
use serde::Serialize;
use serde_json::json;

use crate::cli::Form;
use crate::overview::setting;
use crate::sheet::{Sheet, visible};

/// Whether a later order has undone this one, so that waiting for it is in vain.
#[must_use]
pub fn is_taken_back(overview: &Overview, order: &Order, plan: &Plan) -> bool {
    use NodeState::{Active, Drained, Draining, Joining, Leaving, Spare};
    let node = overview.nodes.iter().find(|node| Some(node.node_id) == plan.node_id);
    let state = node.map(|node| node.state);
    overview.version >= plan.version
        && match order {
            Order::Drain(_) => matches!(state, Some(Active | Joining | Spare)),
            Order::Undrain(_) => matches!(state, Some(Draining | Drained | Leaving) | None),
            Order::Remove(_) => false,
            Order::Set(settings) => settings.iter().any(|setting| match *setting {
                Setting::Replicas(replicas) => overview.settings.replicas != Some(replicas),
                Setting::ReplaceAfterMs(millis) => overview.settings.replace_after_ms != millis,
            }),
        }
}

/// The steps that are left, on one line; `None` if there are none.
#[must_use]
pub fn steps_left(steps: &[Step]) -> Option<String> {
    // The other steps of a group wait for its copies.
    let copy = steps.iter().find(|step| step.action == Action::Copy);
    let Step { gid, node, action, .. } = copy.or(steps.first())?;
    let what = match action {
        Action::Copy => format!("copy group {gid} to {node}"),
        Action::Drop => format!("drop {node} from group {gid}"),
        _ => format!("{action} {node} in group {gid}"),
    };
    Some(match steps.len() {
        1 => format!("1 step left: {what}"),
        many => format!("{many} steps left: {what}, ..."),
    })
}

/// What may hold the work up: the cluster's warnings, and silent nodes that are to take data.
#[must_use]
pub fn obstacles(overview: &Overview) -> Vec<String> {
    let is_coming = |replica: &Replica| matches!(replica.role, Role::Waiting | Role::Copying);
    let silent = overview
        .nodes
        .iter()
        .filter(|node| !node.reachable && node.replicas.iter().any(is_coming))
        .map(|node| format!("{} is to take replicas and does not answer: start it", node.name));
    let all = overview.warnings.iter().map(|warning| warning.message.clone()).chain(silent);
    all.map(|message| format!("warning: {}", visible(&message))).collect()
}

#[derive(Serialize)]
struct Outcome<'p> {
    action: &'static str,
    node: Option<&'p str>,
    done: bool,
    #[serde(flatten)]
    plan: &'p Plan,
}

/// What was done, is being done or would be done.
#[must_use]
pub fn render(order: &Order, plan: &Plan, done: bool, form: Form) -> String {
    let (action, participle, subject) = match order {
        Order::Drain(name) => ("drain", "drained", name.clone()),
        Order::Undrain(name) => ("undrain", "undrained", name.clone()),
        Order::Remove(name) => ("remove", "removed", name.clone()),
        Order::Set(all) => {
            ("set", "set", Vec::from_iter(all.iter().map(|it| setting(*it).join("="))).join(" "))
        }
    };
    let mut sheet = Sheet::new(["GROUP", "ACTION", "NODE", "ID"]);
    for Step { gid, node, node_id, action } in &plan.steps {
        sheet.add([gid.to_string(), action.to_string(), node.clone(), node_id.to_string()]);
    }
    match form {
        Form::Json | Form::Ndjson => {
            let node = (!matches!(order, Order::Set(_))).then_some(&*subject);
            format!("{}\n", json!(Outcome { action, node, done, plan }))
        }
        Form::Plain => sheet.plain(),
        Form::Table if done => format!("{participle} {subject}\n"),
        Form::Table => {
            let when = if plan.dry_run { "dry run: would" } else { "the cluster will" };
            match plan.steps.is_empty() {
                true => format!("{when} {action} {subject}; no replica moves\n"),
                false => format!("{when} {action} {subject}\n\n{}", sheet.table()),
            }
        }
    }
}
