//! Order: gives the cluster an order, and follows the work.

pub mod plan;

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use client::Error;
use client::cluster::{Order, Overview, Plan};
use client::status::Seen;
use tokio::time::{Instant, sleep, timeout};

use crate::admin::plan::{self as change, obstacles, render, steps_left};
use crate::cli::{ChangeFlags, OutputFormat};
use crate::dev;
use crate::error::{CommandError, RequestKind, error_reason, retry_hint};
use crate::exit::Exit;
use crate::output;
use crate::run::cluster::POLL_INTERVAL;
use crate::run::{Connection, Output, deliver};
use crate::signals::interrupt;
use crate::table::escape_field;

/// How long a wait goes on while no endpoint answers: enough for a node to restart.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long `rdb dev` may take to notice a removal.
const UNLIST_TIMEOUT: Duration = Duration::from_secs(3);

/// How long an interrupted `group add` still listens for the number of its group.
const NEW_GROUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn execute(
    connection: &Connection,
    order: &Order,
    flags: &ChangeFlags,
    format: OutputFormat,
) -> Result<Output, CommandError> {
    let kind = if matches!(order, Order::AddGroup { .. }) {
        RequestKind::NewGroup
    } else {
        RequestKind::Admin
    };
    let waits = !flags.dry_run && !flags.no_wait;
    let mut interrupt = pin!(interrupt());
    let mut give = pin!(async {
        let is_own_removal = waits && removes_only_endpoint(connection, order).await;
        let taken = connection.client.order(order, flags.dry_run).await;
        taken
            .map(|plan| (plan, is_own_removal))
            .map_err(|error| CommandError::from_client(&error, kind))
    });
    let (plan, is_own_removal) = tokio::select! {
        biased;
        () = &mut interrupt, if !flags.dry_run => {
            let max_wait = if kind == RequestKind::NewGroup { NEW_GROUP_TIMEOUT } else { Duration::ZERO };
            let failure = unfinished("interrupted");
            return Err(match timeout(max_wait, give).await {
                Ok(given) => with_new_group(failure, order, &given?.0, format),
                Err(_) => CommandError { hint: retry_hint(kind), ..failure },
            });
        }
        given = &mut give => given?,
    };
    if let (RequestKind::NewGroup, Some(gid), false) = (kind, plan.group, flags.dry_run) {
        output::progress(connection.verbosity).note(&format!("made group {gid}"));
    }
    let done = async {
        if !waits || *order == Order::BalanceLeaders && plan.handovers.is_empty() {
            return Ok(at_once(connection, order, &plan, format).await);
        }
        let max_wait = flags.max_wait.unwrap_or(Duration::MAX);
        let followed = timeout(max_wait, follow(connection, order, &plan, is_own_removal)).await;
        let note = followed.map_err(|_| unfinished(&format!("not done after {max_wait:?}")))??;
        until_unlisted(connection, order).await;
        Ok(Output { note, ..render(order, &plan, true, format).into() })
    };
    let done = tokio::select! {
        biased;
        () = interrupt, if !flags.dry_run => Err(unfinished("interrupted")),
        done = done => done,
    };
    done.map_err(|failure| with_new_group(failure, order, &plan, format))
}

/// The answer without waiting for any work.
async fn at_once(
    connection: &Connection,
    order: &Order,
    plan: &Plan,
    format: OutputFormat,
) -> Output {
    let (mut done, mut note) = (change::moves_nothing(order, plan), None);
    let overview = async { connection.client.overview().await.ok() };
    match order {
        Order::AddGroup { .. } => done = false,
        Order::RemoveGroup { .. } if !plan.dry_run => {
            done = overview.await.is_some_and(|it| it.has_done(order, plan));
        }
        Order::BalanceLeaders if done => {
            note = overview.await.map(|it| format!("note: {}", change::why_leaders_stay(&it)));
        }
        _ => {}
    }
    Output { note, ..render(order, plan, done && !plan.dry_run, format).into() }
}

/// Or the next command would take a removed node from dev.json, and miss its answer.
async fn until_unlisted(connection: &Connection, order: &Order) {
    let (Order::Remove(name), true) = (order, connection.is_dev) else { return };
    let until = Instant::now() + UNLIST_TIMEOUT;
    while dev::lists(name) && Instant::now() < until {
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the order removes the only node that answers, which exits when it is removed.
async fn removes_only_endpoint(connection: &Connection, order: &Order) -> bool {
    let Order::Remove(name) = order else { return false };
    let seen = connection.client.statuses().await;
    let names = seen.iter().filter_map(|seen| Some(&seen.status.as_ref().ok()?.node));
    names.collect::<BTreeSet<_>>() == BTreeSet::from([name])
}

/// Shows progress until the order is carried out. Returns a note for the user, if there is one.
async fn follow(
    connection: &Connection,
    order: &Order,
    plan: &Plan,
    is_own_removal: bool,
) -> Result<Option<String>, CommandError> {
    let mut progress = output::progress(connection.verbosity);
    progress.update(&escape_field(&steps_left(&plan.steps).unwrap_or_default()));
    let mut warned = BTreeSet::new();
    let mut heard = Instant::now();
    loop {
        let overview = tokio::select! {
            overview = connection.client.overview() => overview,
            () = exited(connection), if is_own_removal => {
                let note = "note: the node accepted its own removal and has exited; \
                            `rdbctl node list` at another node confirms it";
                return Ok(Some(note.to_owned()));
            }
        };
        match overview {
            Ok(overview) if !overview.knows(plan) => heard = Instant::now(),
            Ok(overview) => {
                heard = Instant::now();
                if let Some(failure) = change::overtaken(&overview, order, plan) {
                    return Err(failure);
                }
                for warning in obstacles(&overview) {
                    if warned.insert(warning.clone()) {
                        progress.note(&warning);
                    }
                }
                if overview.has_done(order, plan)
                    && map_agrees(connection, &overview, order).await?
                {
                    return Ok(None);
                }
                let left = change::left(&overview, order);
                progress
                    .update(&escape_field(left.as_deref().unwrap_or("waiting for the cluster")));
            }
            Err(error) => {
                let what = escape_field(&format!("no endpoint answers: {}", error_reason(&error)));
                if heard.elapsed() > SILENCE_MAX {
                    return Err(unfinished(&what));
                }
                progress.update(&what);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Shards at rest may have been pinned anew meanwhile, which only the map tells.
async fn map_agrees(
    connection: &Connection,
    overview: &Overview,
    order: &Order,
) -> Result<bool, CommandError> {
    let (shards, to) = match *order {
        Order::Pin { shards, to } => (shards, Some(to)),
        Order::Unpin(shards) => (shards, None),
        _ => return Ok(true),
    };
    match connection.client.map(Some(overview.config)).await {
        Ok(map) => change::have_arrived(&map, shards, to),
        Err(Error::NotApplied { .. }) => Ok(false),
        Err(error) => Err(unfinished(&escape_field(&format!("cannot read the map: {error}")))),
    }
}

/// Returns when no endpoint takes a connection.
async fn exited(connection: &Connection) {
    let is_closed = |seen: &Seen| match &seen.status {
        Err(Error::NotApplied { code, .. }) => code == "unreachable",
        _ => false,
    };
    while !connection.client.statuses().await.iter().all(is_closed) {
        sleep(POLL_INTERVAL).await;
    }
}

fn unfinished(why: &str) -> CommandError {
    CommandError {
        exit: Exit::Unknown,
        message: format!("{why}; the cluster goes on with what it has accepted"),
        hint: "the same command waits again; `rdbctl status` shows what is left".to_owned(),
    }
}

/// Adds the number of a new group to an unfinished wait, and prints it for programs.
fn with_new_group(
    failure: CommandError,
    order: &Order,
    plan: &Plan,
    format: OutputFormat,
) -> CommandError {
    let (Order::AddGroup { .. }, Some(gid), Exit::Unknown) = (order, plan.group, failure.exit)
    else {
        return failure;
    };
    if matches!(format, OutputFormat::Json | OutputFormat::Ndjson) {
        let _also_in_the_message = deliver(&render(order, plan, false, format));
    }
    CommandError {
        message: format!("{}: it has made group {gid}", failure.message),
        hint: "`rdbctl wait` waits for its shards; the same command adds one more group".to_owned(),
        ..failure
    }
}
