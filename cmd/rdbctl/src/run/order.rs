//! Order: gives the cluster an order, and follows the work.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use client::Error;
use client::cluster::{Order, Overview, Plan};
use client::status::Seen;
use tokio::time::{Instant, sleep, timeout};

use crate::change::{self, obstacles, render, steps_left};
use crate::cli::{ChangeFlags, Form};
use crate::dev;
use crate::exit::Exit;
use crate::failure::{Asked, Failure, again_hint, silence};
use crate::output;
use crate::run::cluster::WAIT_PAUSE;
use crate::run::{Contact, Done, deliver};
use crate::sheet::visible;
use crate::signals::interrupt;

/// How long a wait goes on while no endpoint answers: enough for a node to restart.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long `rdb dev` may take to notice a removal.
const UNLISTED_WITHIN: Duration = Duration::from_secs(3);

/// How long an interrupted `group add` still listens for the number of its group.
const NUMBER_PATIENCE: Duration = Duration::from_secs(2);

pub(super) async fn carry_out(
    contact: &Contact,
    order: &Order,
    flags: &ChangeFlags,
    form: Form,
) -> Result<Done, Failure> {
    let asked =
        if matches!(order, Order::AddGroup { .. }) { Asked::NewGroup } else { Asked::Order };
    let waits = !flags.dry_run && !flags.no_wait;
    let mut interrupt = pin!(interrupt());
    let mut give = pin!(async {
        let is_own_removal = waits && removes_only_contact(contact, order).await;
        let taken = contact.client.order(order, flags.dry_run).await;
        taken.map(|plan| (plan, is_own_removal)).map_err(|error| Failure::of(&error, asked))
    });
    let (plan, is_own_removal) = tokio::select! {
        biased;
        () = &mut interrupt, if !flags.dry_run => {
            let patience = if asked == Asked::NewGroup { NUMBER_PATIENCE } else { Duration::ZERO };
            let failure = unfinished("interrupted");
            return Err(match timeout(patience, give).await {
                Ok(given) => broken_off(failure, order, &given?.0, form),
                Err(_) => Failure { hint: again_hint(asked), ..failure },
            });
        }
        given = &mut give => given?,
    };
    if let (Asked::NewGroup, Some(gid), false) = (asked, plan.group, flags.dry_run) {
        output::progress(contact.verbosity).note(&format!("made group {gid}"));
    }
    let done = async {
        if !waits || *order == Order::BalanceLeaders && plan.handovers.is_empty() {
            return Ok(at_once(contact, order, &plan, form).await);
        }
        let patience = flags.patience.unwrap_or(Duration::MAX);
        let followed = timeout(patience, follow(contact, order, &plan, is_own_removal)).await;
        let note = followed.map_err(|_| unfinished(&format!("not done after {patience:?}")))??;
        until_unlisted(contact, order).await;
        Ok(Done { note, ..render(order, &plan, true, form).into() })
    };
    let done = tokio::select! {
        biased;
        () = interrupt, if !flags.dry_run => Err(unfinished("interrupted")),
        done = done => done,
    };
    done.map_err(|failure| broken_off(failure, order, &plan, form))
}

/// The answer without waiting for any work.
async fn at_once(contact: &Contact, order: &Order, plan: &Plan, form: Form) -> Done {
    let (mut done, mut note) = (change::moves_nothing(order, plan), None);
    let overview = async { contact.client.overview().await.ok() };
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
    Done { note, ..render(order, plan, done && !plan.dry_run, form).into() }
}

/// Or the next command would take a removed node from dev.json, and miss its answer.
async fn until_unlisted(contact: &Contact, order: &Order) {
    let (Order::Remove(name), true) = (order, contact.is_dev) else { return };
    let until = Instant::now() + UNLISTED_WITHIN;
    while dev::lists(name) && Instant::now() < until {
        sleep(WAIT_PAUSE).await;
    }
}

/// Whether the order removes the only node that answers, which exits when it is removed.
async fn removes_only_contact(contact: &Contact, order: &Order) -> bool {
    let Order::Remove(name) = order else { return false };
    let seen = contact.client.statuses().await;
    let names = seen.iter().filter_map(|seen| Some(&seen.status.as_ref().ok()?.node));
    names.collect::<BTreeSet<_>>() == BTreeSet::from([name])
}

/// Shows progress until the order is carried out. Returns a note for the user, if there is one.
async fn follow(
    contact: &Contact,
    order: &Order,
    plan: &Plan,
    is_own_removal: bool,
) -> Result<Option<String>, Failure> {
    let mut progress = output::progress(contact.verbosity);
    progress.update(&visible(&steps_left(&plan.steps).unwrap_or_default()));
    let mut warned = BTreeSet::new();
    let mut heard = Instant::now();
    loop {
        let overview = tokio::select! {
            overview = contact.client.overview() => overview,
            () = exited(contact), if is_own_removal => {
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
                if overview.has_done(order, plan) && map_agrees(contact, &overview, order).await? {
                    return Ok(None);
                }
                let left = change::left(&overview, order);
                progress.update(&visible(left.as_deref().unwrap_or("waiting for the cluster")));
            }
            Err(error) => {
                let what = visible(&format!("no endpoint answers: {}", silence(&error)));
                if heard.elapsed() > SILENCE_MAX {
                    return Err(unfinished(&what));
                }
                progress.update(&what);
            }
        }
        sleep(WAIT_PAUSE).await;
    }
}

/// Shards at rest may have been pinned anew meanwhile, which only the map tells.
async fn map_agrees(
    contact: &Contact,
    overview: &Overview,
    order: &Order,
) -> Result<bool, Failure> {
    let (shards, to) = match *order {
        Order::Pin { shards, to } => (shards, Some(to)),
        Order::Unpin(shards) => (shards, None),
        _ => return Ok(true),
    };
    match contact.client.map(Some(overview.config)).await {
        Ok(map) => change::have_arrived(&map, shards, to),
        Err(Error::NotApplied { .. }) => Ok(false),
        Err(error) => Err(unfinished(&visible(&format!("cannot read the map: {error}")))),
    }
}

/// Returns when no endpoint takes a connection.
async fn exited(contact: &Contact) {
    let is_closed = |seen: &Seen| match &seen.status {
        Err(Error::NotApplied { code, .. }) => code == "unreachable",
        _ => false,
    };
    while !contact.client.statuses().await.iter().all(is_closed) {
        sleep(WAIT_PAUSE).await;
    }
}

fn unfinished(why: &str) -> Failure {
    Failure {
        exit: Exit::Unknown,
        message: format!("{why}; the cluster goes on with what it has accepted"),
        hint: "the same command waits again; `rdbctl status` shows what is left".to_owned(),
    }
}

/// Adds the number of a new group to an unfinished wait, and prints it for programs.
fn broken_off(failure: Failure, order: &Order, plan: &Plan, form: Form) -> Failure {
    let (Order::AddGroup { .. }, Some(gid), Exit::Unknown) = (order, plan.group, failure.exit)
    else {
        return failure;
    };
    if matches!(form, Form::Json | Form::Ndjson) {
        let _also_in_the_message = deliver(&render(order, plan, false, form));
    }
    Failure {
        message: format!("{}: it has made group {gid}", failure.message),
        hint: "`rdbctl wait` waits for its shards; the same command adds one more group".to_owned(),
        ..failure
    }
}
