//! Change: how far is a change of the cluster, and what came of it? Pure.

use std::collections::BTreeSet;

use client::cluster::{
    Action, GroupState, Handover, Map, NodeState, Order, Overview, Plan, Replica, Role, Setting,
    ShardSet, Stage, Step, Transfer,
};
use serde::Serialize;
use serde_json::json;

use crate::cli::OutputFormat;
use crate::error::CommandError;
use crate::exit::Exit;
use crate::overview::setting;
use crate::sharding;
use crate::table::{Table, escape_field, or_dash};

/// Why waiting for the order is in vain, by an overview that knows of it.
#[must_use]
pub fn overtaken(overview: &Overview, order: &Order, plan: &Plan) -> Option<CommandError> {
    use NodeState::{Active, Drained, Draining, Joining, Leaving, Spare};
    let node = overview.nodes.iter().find(|node| Some(node.node_id) == plan.node_id);
    let state = node.map(|node| node.state);
    let is_taken_back = match order {
        Order::Drain(_) | Order::Shrink(_) => matches!(state, Some(Active | Joining | Spare)),
        Order::Undrain(_) => matches!(state, Some(Draining | Drained | Leaving) | None),
        Order::Set(settings) => settings.iter().any(|setting| match *setting {
            Setting::Replicas(replicas) => overview.settings.replicas != Some(replicas),
            Setting::ReplaceAfterMs(millis) => overview.settings.replace_after_ms != millis,
        }),
        Order::Remove(_) | Order::Unpin(_) | Order::BalanceLeaders => false,
        Order::AddGroup { .. }
        | Order::RemoveGroup { .. }
        | Order::KeepGroup(_)
        | Order::Pin { .. } => {
            return group_overtaken(overview, order, plan.group?);
        }
    };
    is_taken_back.then(|| CommandError {
        exit: Exit::Conflict,
        message: "the change was taken back by a later one".to_owned(),
        hint: "`rdbctl node list` and `rdbctl cluster show` say what holds".to_owned(),
    })
}

fn group_overtaken(overview: &Overview, order: &Order, gid: u32) -> Option<CommandError> {
    let state = overview.groups.iter().find(|group| group.gid == gid).map(|group| group.state);
    let fate = match (order, state) {
        (Order::RemoveGroup { .. }, Some(GroupState::Active)) => "stays: a later order has kept it",
        (Order::RemoveGroup { .. }, _) => return None,
        (_, Some(GroupState::Leaving | GroupState::Closing)) => "is being removed by a later order",
        (_, None) => "is gone: it was removed, or replaced by another because it could not form",
        (Order::Pin { shards, .. }, _) => {
            let open = overview.transfers.iter().filter(|it| it.stage != Stage::Clearing);
            return open.filter(|it| it.to != gid).find_map(|it| repinned(it.shards & *shards));
        }
        _ => return None,
    };
    Some(CommandError {
        exit: Exit::Conflict,
        message: format!("group {gid} {fate}"),
        hint: "`rdbctl group list` says what holds".to_owned(),
    })
}

/// Whether the shards have reached the group that they are pinned `to`, if any. Fails if their
/// pins are others.
pub fn have_arrived(map: &Map, shards: ShardSet, to: Option<u32>) -> Result<bool, CommandError> {
    let target = map.groups.iter().find(|group| Some(group.gid) == to);
    let strays = match to {
        Some(_) => target.map_or(shards, |group| shards - group.pinned),
        None => shards & map.groups.iter().fold(ShardSet::default(), |all, it| all | it.pinned),
    };
    repinned(strays).map_or(Ok(target.is_none_or(|it| (shards - it.shards).is_empty())), Err)
}

fn repinned(shards: ShardSet) -> Option<CommandError> {
    (!shards.is_empty()).then(|| CommandError {
        exit: Exit::Conflict,
        message: format!("a later order has changed the pins of shards {shards}"),
        hint: "`rdbctl map` says what holds".to_owned(),
    })
}

/// What the order waits for, on one line.
#[must_use]
pub fn left(overview: &Overview, order: &Order) -> Option<String> {
    let groups = overview.groups.iter().map(|group| (group.gid, group.state));
    match order {
        Order::Drain(_)
        | Order::Shrink(_)
        | Order::Undrain(_)
        | Order::Remove(_)
        | Order::Set(_) => steps_left(&overview.steps),
        Order::BalanceLeaders => {
            let Handover { gid, from, to } = overview.handovers.first()?;
            Some(format!("waiting for {from} to hand group {gid} to {to}"))
        }
        _ => sharding::left(groups, &overview.transfers),
    }
}

/// Why `leaders balance` changes no leader.
#[must_use]
pub fn why_leaders_stay(overview: &Overview) -> &'static str {
    let machines = BTreeSet::from_iter(overview.nodes.iter().map(|node| &node.machine));
    if overview.level < api::reshard::LEVEL {
        "leaders are spread once every node is upgraded"
    } else if machines.len() == 1 && !machines.contains(&None) {
        "all nodes run on one machine, where spreading the leaders gains nothing"
    } else {
        "no voter that is fit to lead would make the machines more even"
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
    all.map(|message| format!("warning: {}", escape_field(&message))).collect()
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
pub fn render(order: &Order, plan: &Plan, done: bool, format: OutputFormat) -> String {
    let (action, participle, subject) = words(order, plan);
    let (mover, table) = work(order, plan);
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => {
            let is_node = matches!(
                order,
                Order::Drain(_) | Order::Shrink(_) | Order::Undrain(_) | Order::Remove(_)
            );
            let node = is_node.then_some(&*subject);
            format!("{}\n", json!(Outcome { action, node, done, plan }))
        }
        OutputFormat::Plain => table.plain(),
        OutputFormat::Table if *order == Order::BalanceLeaders && table.is_empty() => {
            "no leader moves\n".to_owned()
        }
        OutputFormat::Table if done => format!("{participle} {subject}\n"),
        OutputFormat::Table => {
            let when = if plan.dry_run { "dry run: would" } else { "the cluster will" };
            let loss = match order {
                Order::RemoveGroup { last: Some(_), .. } => ", and delete every row if it is last",
                _ => "",
            };
            match table.is_empty() {
                true => format!("{when} {action} {subject}{loss}; no {mover} moves\n"),
                false => format!("{when} {action} {subject}{loss}\n\n{}", table.aligned()),
            }
        }
    }
}

/// The order's verb, its participle and its object.
fn words(order: &Order, plan: &Plan) -> (&'static str, &'static str, String) {
    let group = format!("group {}", or_dash(plan.group));
    match order {
        Order::Drain(name) | Order::Shrink(name) => ("drain", "drained", name.clone()),
        Order::Undrain(name) => ("undrain", "undrained", name.clone()),
        Order::Remove(name) => ("remove", "removed", name.clone()),
        Order::Set(all) => {
            ("set", "set", Vec::from_iter(all.iter().map(|it| setting(*it).join("="))).join(" "))
        }
        Order::AddGroup { .. } => ("add", "added", group),
        Order::RemoveGroup { .. } => ("remove", "removed", group),
        Order::KeepGroup(_) => ("keep", "kept", group),
        Order::Pin { shards, .. } => ("pin", "pinned", format!("shards {shards} to {group}")),
        Order::Unpin(shards) => ("unpin", "unpinned", format!("shards {shards}")),
        Order::BalanceLeaders => ("balance", "balanced", "the leaders".to_owned()),
    }
}

/// Whether the plan moves none of what the order is about.
#[must_use]
pub fn moves_nothing(order: &Order, plan: &Plan) -> bool {
    work(order, plan).1.is_empty()
}

/// What kind of thing the order moves, and which.
fn work(order: &Order, plan: &Plan) -> (&'static str, Table) {
    match order {
        Order::Drain(_)
        | Order::Shrink(_)
        | Order::Undrain(_)
        | Order::Remove(_)
        | Order::Set(_) => {
            let mut table = Table::new(["GROUP", "ACTION", "NODE", "ID"]);
            for Step { gid, node, node_id, action } in &plan.steps {
                table.add([gid.to_string(), action.to_string(), node.clone(), node_id.to_string()]);
            }
            ("replica", table)
        }
        Order::BalanceLeaders => {
            let mut table = Table::new(["GROUP", "FROM", "TO"]);
            for Handover { gid, from, to } in &plan.handovers {
                table.add([gid.to_string(), from.clone(), to.clone()]);
            }
            ("leader", table)
        }
        _ => {
            let mut table = Table::new(["FROM", "TO", "COUNT", "SHARDS"]);
            for Transfer { from, to, shards, .. } in &plan.transfers {
                let count = shards.len().to_string();
                table.add([from.to_string(), to.to_string(), count, shards.to_string()]);
            }
            ("shard", table)
        }
    }
}
