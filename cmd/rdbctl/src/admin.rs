//! Submits a change of the cluster and follows it until it is done.
//!
//! A command implements [`AdminCommand`] and calls [`execute`], which handles `--dry-run`, waiting and
//! signals. Two changes need care here: `group add` is not safe to repeat, and a node that accepts
//! its own removal exits.

mod plan;
pub(crate) mod progress;

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use client::cluster::{AdminOp, Overview, Plan};
use client::status::Seen;
use client::{Client, Error};
use tokio::time::{Instant, sleep, timeout};

use crate::context::{Connection, POLL_INTERVAL};
use crate::dev;
use crate::error::{CommandError, RequestKind, error_reason, read_error, retry_hint};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::signals::interrupt;
use crate::table::escape_field;
use crate::value::duration;
use plan::render;
pub(crate) use plan::{Description, Work};
use progress::{obstacles, steps_left};

/// How long a wait goes on while no endpoint answers: enough for a node to restart.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long `rdb dev` may take to notice a removal.
const UNLIST_TIMEOUT: Duration = Duration::from_secs(3);

/// How long an interrupted `group add` still listens for the number of its group.
const NEW_GROUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The flags of every change.
#[derive(Debug, Args)]
pub(crate) struct ChangeFlags {
    /// Say what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Return as soon as the cluster has accepted the change.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait; then exit code 8, and the work goes on [default: until it is done].
    #[arg(long = "for", value_name = "TIME", value_parser = duration, conflicts_with = "no_wait")]
    max_wait: Option<Duration>,
}

/// A change of the cluster, as one command submits, checks and describes it.
pub(crate) trait AdminCommand {
    /// What the cluster moves to complete the change.
    const WORK: Work;

    /// The request to submit.
    fn order(&self) -> AdminOp;

    /// The words for the output.
    fn describe(&self, plan: &Plan) -> Description;

    /// Returns an error if a later change has undone this one, so that waiting is pointless.
    /// `overview` is at least as new as `plan`.
    fn superseded(&self, _overview: &Overview, _plan: &Plan) -> Option<CommandError> {
        None
    }

    /// Checks what the overview cannot show, once it says that the change is done.
    async fn verify(&self, _client: &Client, _overview: &Overview) -> Result<bool, CommandError> {
        Ok(true)
    }

    /// Tells how far the change is when the command does not wait for it.
    async fn outcome_now(&self, _client: &Client, plan: &Plan) -> Outcome {
        Outcome { is_done: Self::WORK.table(plan).is_empty(), note: None }
    }
}

/// How far a change is when its command returns.
pub(crate) struct Outcome {
    pub(crate) is_done: bool,
    pub(crate) note: Option<String>,
}

/// Submits the change and, unless the flags say otherwise, waits until it is done.
pub(crate) async fn execute(
    connection: &Connection,
    op: &impl AdminCommand,
    flags: &ChangeFlags,
) -> Result<Output, CommandError> {
    let (order, format) = (&op.order(), connection.format());
    let is_new_group = matches!(order, AdminOp::AddGroup { .. });
    let kind = if is_new_group { RequestKind::NewGroup } else { RequestKind::Admin };
    let waits = !flags.dry_run && !flags.no_wait;
    let mut interrupt = pin!(interrupt());
    let mut submit = pin!(async {
        let is_own_removal = waits && removes_only_endpoint(connection, order).await;
        match connection.client.order(order, flags.dry_run).await {
            Ok(plan) => Ok((plan, is_own_removal)),
            Err(error) => Err(CommandError::from_client(&error, kind)),
        }
    });
    let (plan, is_own_removal) = tokio::select! {
        biased;
        () = &mut interrupt, if !flags.dry_run => {
            let max_wait = if is_new_group { NEW_GROUP_TIMEOUT } else { Duration::ZERO };
            let error = unfinished("interrupted");
            return Err(match timeout(max_wait, submit).await {
                Ok(accepted) => with_new_group(error, op, &accepted?.0, format),
                Err(_) => CommandError { hint: retry_hint(kind), ..error },
            });
        }
        accepted = &mut submit => accepted?,
    };
    if let Some(gid) = plan.group.filter(|_| is_new_group && !flags.dry_run) {
        output::progress(connection.verbosity).note(&format!("made group {gid}"));
    }
    let outcome = async {
        if !waits || *order == AdminOp::BalanceLeaders && plan.handovers.is_empty() {
            return Ok(op.outcome_now(&connection.client, &plan).await);
        }
        let max_wait = flags.max_wait.unwrap_or(Duration::MAX);
        let followed = timeout(max_wait, follow(connection, op, &plan, is_own_removal)).await;
        let note = followed.map_err(|_| unfinished(&format!("not done after {max_wait:?}")))??;
        until_unlisted(connection, order).await;
        Ok(Outcome { is_done: true, note })
    };
    let outcome = tokio::select! {
        biased;
        () = interrupt, if !flags.dry_run => Err(unfinished("interrupted")),
        outcome = outcome => outcome,
    };
    let Outcome { is_done, note } =
        outcome.map_err(|error| with_new_group(error, op, &plan, format))?;
    Ok(Output { note, ..render(op, &plan, is_done && !plan.dry_run, format).into() })
}

/// Shows a part of the cluster's overview, with a note on what may hold up changes.
pub(crate) async fn list(
    connection: &Connection,
    render: fn(&Overview, OutputFormat) -> String,
) -> Result<Output, CommandError> {
    let overview = connection.client.overview().await.map_err(read_error)?;
    let note = Some(obstacles(&overview).join("\n")).filter(|note| !note.is_empty());
    Ok(Output { note, ..render(&overview, connection.format()).into() })
}

/// Or the next command would take a removed node from dev.json, and miss its answer.
async fn until_unlisted(connection: &Connection, order: &AdminOp) {
    let (AdminOp::Remove(name), true) = (order, connection.is_dev) else { return };
    let until = Instant::now() + UNLIST_TIMEOUT;
    while dev::lists(name) && Instant::now() < until {
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the order removes the only node that answers, which exits when it is removed.
async fn removes_only_endpoint(connection: &Connection, order: &AdminOp) -> bool {
    let AdminOp::Remove(name) = order else { return false };
    let seen = connection.client.statuses().await;
    let names = seen.iter().filter_map(|seen| Some(&seen.status.as_ref().ok()?.node));
    names.collect::<BTreeSet<_>>() == BTreeSet::from([name])
}

/// Shows progress until the order is carried out. Returns a note for the user, if there is one.
async fn follow<Op: AdminCommand>(
    connection: &Connection,
    op: &Op,
    plan: &Plan,
    is_own_removal: bool,
) -> Result<Option<String>, CommandError> {
    let mut progress = output::progress(connection.verbosity);
    progress.update(&escape_field(&steps_left(&plan.steps).unwrap_or_default()));
    let (client, order) = (&connection.client, &op.order());
    let mut warned = BTreeSet::new();
    let mut heard = Instant::now();
    loop {
        let overview = tokio::select! {
            overview = client.overview() => overview,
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
                if let Some(error) = op.superseded(&overview, plan) {
                    return Err(error);
                }
                for warning in obstacles(&overview) {
                    if warned.insert(warning.clone()) {
                        progress.note(&warning);
                    }
                }
                if overview.has_done(order, plan) && op.verify(client, &overview).await? {
                    return Ok(None);
                }
                let left = Op::WORK.remaining(&overview);
                let left = left.as_deref().unwrap_or("waiting for the cluster");
                progress.update(&escape_field(left));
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

/// The error of a change of nodes or settings that a later one has undone.
pub(crate) fn reverted() -> CommandError {
    CommandError {
        exit: Exit::Conflict,
        message: "the change was taken back by a later one".to_owned(),
        hint: "`rdbctl node list` and `rdbctl cluster show` say what holds".to_owned(),
    }
}

/// The error of a command that stops waiting for an accepted change.
pub(crate) fn unfinished(why: &str) -> CommandError {
    CommandError {
        exit: Exit::Unknown,
        message: format!("{why}; the cluster goes on with what it has accepted"),
        hint: "the same command waits again; `rdbctl status` shows what is left".to_owned(),
    }
}

/// Adds the number of a new group to an unfinished wait, and prints it for programs.
fn with_new_group(
    error: CommandError,
    op: &impl AdminCommand,
    plan: &Plan,
    format: OutputFormat,
) -> CommandError {
    let (AdminOp::AddGroup { .. }, Some(gid), Exit::Unknown) = (op.order(), plan.group, error.exit)
    else {
        return error;
    };
    if matches!(format, OutputFormat::Json | OutputFormat::Ndjson) {
        let _also_in_the_message = output::text(&render(op, plan, false, format));
    }
    CommandError {
        message: format!("{}: it has made group {gid}", error.message),
        hint: "`rdbctl wait` waits for its shards; the same command adds one more group".to_owned(),
        ..error
    }
}
