//! Change: asks the cluster to change nodes or settings, and follows the work.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Error;
use client::cluster::{Order, Plan};
use client::status::Seen;
use tokio::time::{Instant, sleep, timeout};

use crate::change::{is_taken_back, obstacles, render, steps_left};
use crate::cli::{ChangeFlags, Form, NodeVerb, SettingsVerb};
use crate::exit::Exit;
use crate::failure::{Asked, Failure, silence};
use crate::output::Progress;
use crate::run::cluster::WAIT_PAUSE;
use crate::run::{Contact, Done, read_failure};
use crate::sheet::visible;
use crate::{dev, overview};

/// How long a wait goes on while no endpoint answers: enough for a node to restart.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long `rdb dev` may take to notice a removal.
const UNLISTED_WITHIN: Duration = Duration::from_secs(3);

pub(super) async fn node(contact: &Contact, verb: &NodeVerb, form: Form) -> Result<Done, Failure> {
    let (order, args) = match verb {
        NodeVerb::List => {
            let overview = contact.client.overview().await.map_err(read_failure)?;
            let note = Some(obstacles(&overview).join("\n")).filter(|note| !note.is_empty());
            return Ok(Done { note, ..overview::nodes(&overview, form).into() });
        }
        NodeVerb::Drain(args) => (Order::Drain(args.name.clone()), args),
        NodeVerb::Undrain(args) => (Order::Undrain(args.name.clone()), args),
        NodeVerb::Remove(args) => (Order::Remove(args.name.clone()), args),
    };
    until_interrupted(contact, &order, &args.flags, form).await
}

pub(super) async fn settings(
    contact: &Contact,
    verb: &SettingsVerb,
    form: Form,
) -> Result<Done, Failure> {
    let SettingsVerb::Set(args) = verb else {
        let overview = contact.client.overview().await.map_err(read_failure)?;
        return Ok(overview::settings(overview.settings, form).into());
    };
    let settings = args.settings().map_err(|message| Failure {
        exit: Exit::Usage,
        message,
        hint: "there are two settings: `rdbctl cluster set replicas=5 replace_after=10m`".into(),
    })?;
    until_interrupted(contact, &Order::Set(settings), &args.flags, form).await
}

async fn until_interrupted(
    contact: &Contact,
    order: &Order,
    flags: &ChangeFlags,
    form: Form,
) -> Result<Done, Failure> {
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c(), if !flags.dry_run => Err(unfinished("interrupted")),
        done = carry_out(contact, order, flags, form) => done,
    }
}

async fn carry_out(
    contact: &Contact,
    order: &Order,
    flags: &ChangeFlags,
    form: Form,
) -> Result<Done, Failure> {
    let waits = !flags.dry_run && !flags.no_wait;
    let is_own_removal = waits && removes_only_contact(contact, order).await;
    let taken = contact.client.order(order, flags.dry_run).await;
    let plan = taken.map_err(|error| Failure::of(&error, Asked::Order))?;
    if !waits {
        return Ok(render(order, &plan, !plan.dry_run && plan.steps.is_empty(), form).into());
    }
    let patience = flags.patience.unwrap_or(Duration::MAX);
    let followed = timeout(patience, follow(contact, order, &plan, is_own_removal)).await;
    let note = followed.map_err(|_| unfinished(&format!("not done after {patience:?}")))??;
    if let (Order::Remove(name), true) = (order, contact.is_dev) {
        // Or the next command would take the node from dev.json, and miss its answer.
        let until = Instant::now() + UNLISTED_WITHIN;
        while dev::lists(name) && Instant::now() < until {
            sleep(WAIT_PAUSE).await;
        }
    }
    Ok(Done { note, ..render(order, &plan, true, form).into() })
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
    let mut progress = Progress::new(contact.verbosity);
    progress.tell(&visible(&steps_left(&plan.steps).unwrap_or_default()));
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
            Ok(overview) if overview.version < plan.version => heard = Instant::now(),
            Ok(overview) if is_taken_back(&overview, order, plan) => return Err(taken_back()),
            Ok(overview) => {
                heard = Instant::now();
                for warning in obstacles(&overview) {
                    if warned.insert(warning.clone()) {
                        progress.note(&warning);
                    }
                }
                if overview.has_done(order, plan) {
                    return Ok(None);
                }
                let left = steps_left(&overview.steps);
                progress.tell(&visible(left.as_deref().unwrap_or("waiting for the cluster")));
            }
            Err(error) => {
                let what = visible(&format!("no endpoint answers: {}", silence(&error)));
                if heard.elapsed() > SILENCE_MAX {
                    return Err(unfinished(&what));
                }
                progress.tell(&what);
            }
        }
        sleep(WAIT_PAUSE).await;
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

fn taken_back() -> Failure {
    Failure {
        exit: Exit::Conflict,
        message: "the change was taken back by a later one".to_owned(),
        hint: "`rdbctl node list` and `rdbctl cluster show` say what holds".to_owned(),
    }
}
