//! Submits an admin operation and follows it until the cluster has completed it.
//!
//! A command implements [`AdminCommand`] and calls [`execute`], which handles `--dry-run`, waiting
//! and signals. Two operations need care here: `group add` is not safe to repeat, and a node that
//! accepts its own removal exits.

mod plan;
pub(crate) mod progress;

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use client::cluster::{AdminOp, AdminRequest, AdminResponse, FullOverview, Overview, Plan};
use client::status::{Diagnostics, Seen};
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

/// How long a wait continues while no endpoint responds. It is long enough for a node to restart.
pub(crate) const NO_RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long `rdb dev` may take to notice a removal.
const UNLIST_TIMEOUT: Duration = Duration::from_secs(3);

/// How long an interrupted `group add` still waits for the response with the new group's id.
const NEW_GROUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The flags that all admin operations share.
#[derive(Debug, Args)]
pub(crate) struct ChangeFlags {
    #[command(flatten)]
    pub(crate) mode: ChangeMode,
    /// Stop waiting after this long, with exit code 8; the change continues [default: no limit].
    #[arg(long = "for", value_name = "TIME", value_parser = duration, conflicts_with = "no_wait")]
    pub(crate) max_wait: Option<Duration>,
}

/// The flags that keep a command from making its change, or from waiting for it.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ChangeMode {
    /// Show what would be done, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Return as soon as the cluster has accepted the change.
    #[arg(long)]
    pub(crate) no_wait: bool,
}

/// A command that submits an admin operation. It describes the operation and checks its result.
pub(crate) trait AdminCommand {
    /// What the cluster moves to complete the change, the main kind first.
    const WORK: &[Work];

    /// The operation to submit.
    fn request(&self) -> AdminRequest;

    /// Describes the change for the command's output.
    fn describe(&self, plan: &Plan) -> Description;

    /// Returns an error if a later change has undone this one, so that waiting is pointless.
    /// The overview is at least as new as the plan.
    fn superseded(&self, _full: &FullOverview, _plan: &Plan) -> Option<CommandError> {
        None
    }

    /// Checks what the overview cannot show. Called once the overview reports the change as done.
    async fn verify(&self, _client: &Client, _overview: &Overview) -> Result<bool, CommandError> {
        Ok(true)
    }

    /// Returns the state of the change for a command that does not wait for it.
    async fn outcome_now(&self, _client: &Client, plan: &Plan) -> Outcome {
        Outcome { is_done: Self::WORK.iter().all(|work| work.table(plan).is_empty()), note: None }
    }
}

/// The state of a change when its command returns.
pub(crate) struct Outcome {
    pub(crate) is_done: bool,
    pub(crate) note: Option<String>,
}

/// Submits the change and, unless the flags say otherwise, waits until it is done.
pub(crate) async fn execute(
    connection: &Connection,
    command: &impl AdminCommand,
    flags: &ChangeFlags,
) -> Result<Output, CommandError> {
    let request = command.request();
    let op = request.op();
    let format = connection.format();
    let ChangeMode { dry_run, no_wait } = flags.mode;
    let is_new_group = adds_another_group(&request);
    let kind = if is_new_group { RequestKind::NewGroup } else { RequestKind::Admin };
    let waits = !dry_run && !no_wait;

    let mut interrupt = pin!(interrupt());
    let mut submit = pin!(async {
        let is_own_removal = waits && removes_only_endpoint(connection, op).await;
        match connection.client.administer(&request, dry_run).await {
            Ok(response) => Ok((response, is_own_removal)),
            Err(error) => Err(CommandError::from_client(&error, kind)),
        }
    });
    let (response, is_own_removal) = tokio::select! {
        biased;
        () = &mut interrupt, if !dry_run => {
            let max_wait = if is_new_group { NEW_GROUP_TIMEOUT } else { Duration::ZERO };
            let error = unfinished("interrupted");
            return Err(match timeout(max_wait, submit).await {
                Ok(accepted) => with_new_group(error, command, &accepted?.0, format),
                Err(_) => CommandError { hint: retry_hint(kind), ..error },
            });
        }
        accepted = &mut submit => accepted?,
    };

    let plan = &response.plan;
    print_warnings(connection, &response);
    if let Some(gid) = plan.group.filter(|_| is_new_group && !dry_run) {
        output::progress(connection.verbosity).note(&format!("created group {gid}"));
    }

    let outcome = async {
        if !waits || *op == AdminOp::BalanceLeaders && plan.handovers.is_empty() {
            return Ok(command.outcome_now(&connection.client, plan).await);
        }
        let max_wait = flags.max_wait.unwrap_or(Duration::MAX);
        let followed = timeout(max_wait, follow(connection, command, plan, is_own_removal)).await;
        let note = followed.map_err(|_| unfinished(&format!("not done after {max_wait:?}")))??;
        until_unlisted(connection, op).await;
        Ok(Outcome { is_done: true, note })
    };
    let outcome = tokio::select! {
        biased;
        () = interrupt, if !dry_run => Err(unfinished("interrupted")),
        outcome = outcome => outcome,
    };

    let Outcome { is_done, note } =
        outcome.map_err(|error| with_new_group(error, command, &response, format))?;
    Ok(Output { note, ..render(command, &response, is_done && !plan.dry_run, format).into() })
}

/// Whether repeating the request would add one more group.
fn adds_another_group(request: &AdminRequest) -> bool {
    matches!(request.op(), AdminOp::AddGroup { .. }) && request.collection().is_none()
}

/// Prints the side effects of a change before the wait, while the user can still reverse it.
fn print_warnings(connection: &Connection, response: &AdminResponse) {
    let mut progress = output::progress(connection.verbosity);
    for warning in &response.warnings {
        progress.note(&format!("warning: {}", escape_field(warning)));
    }
    if !response.shared_with.is_empty() {
        let names = escape_field(&response.shared_with.join(", "));
        progress.note(&format!("note: ordered collections in the same shard move along: {names}"));
    }
}

/// Shows a part of the cluster's overview, with a note on what may hold up changes.
pub(crate) async fn list(
    connection: &Connection,
    render: fn(&FullOverview, OutputFormat) -> String,
) -> Result<Output, CommandError> {
    let full = connection.client.full_overview().await.map_err(read_error)?;
    let note = Some(obstacles(&full.overview).join("\n")).filter(|note| !note.is_empty());
    Ok(Output { note, ..render(&full, connection.format()).into() })
}

/// Waits until `rdb dev` has dropped a removed node from `dev.json`. Otherwise the next command
/// would use that node as an endpoint, and report that it does not respond.
async fn until_unlisted(connection: &Connection, op: &AdminOp) {
    let (AdminOp::Remove(name), true) = (op, connection.is_dev) else { return };
    let until = Instant::now() + UNLIST_TIMEOUT;
    while dev::lists(name) && Instant::now() < until {
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the operation removes the only node that responds. That node exits when it is removed.
async fn removes_only_endpoint(connection: &Connection, op: &AdminOp) -> bool {
    let AdminOp::Remove(name) = op else { return false };
    let seen = connection.client.diagnose().await;
    let names = seen.iter().filter_map(|(seen, _)| Some(&seen.status.as_ref().ok()?.node));
    names.collect::<BTreeSet<_>>() == BTreeSet::from([name])
}

/// Shows progress until the operation is complete. Returns a note for the user, if there is one.
async fn follow<C: AdminCommand>(
    connection: &Connection,
    command: &C,
    plan: &Plan,
    is_own_removal: bool,
) -> Result<Option<String>, CommandError> {
    let mut progress = output::progress(connection.verbosity);
    progress.update(&escape_field(&steps_left(&plan.steps).unwrap_or_default()));
    let client = &connection.client;
    let request = command.request();
    let mut warned = BTreeSet::new();
    let mut last_response = Instant::now();
    let mut checked_at = Instant::now();

    loop {
        if checked_at.elapsed() > NO_RESPONSE_TIMEOUT {
            check_endpoints(client).await?;
            checked_at = Instant::now();
        }

        let overview = tokio::select! {
            overview = client.full_overview() => overview,
            () = exited(connection), if is_own_removal => {
                let note = "note: the node accepted its own removal and has exited; \
                            run `rdbctl node list` against another node to confirm";
                return Ok(Some(note.to_owned()));
            }
        };

        match overview {
            Ok(full) if !full.overview.knows(plan) => last_response = Instant::now(),
            Ok(full) => {
                let overview = &full.overview;
                last_response = Instant::now();
                if let Some(error) = command.superseded(&full, plan) {
                    return Err(error);
                }

                for warning in obstacles(overview) {
                    if warned.insert(warning.clone()) {
                        progress.note(&warning);
                    }
                }

                if full.has_done(&request, plan) && command.verify(client, overview).await? {
                    return Ok(None);
                }

                let left = C::WORK.iter().find_map(|work| work.remaining(overview));
                let left = left.as_deref().unwrap_or("waiting for the cluster");
                progress.update(&escape_field(left));
            }
            Err(error) => {
                let what = escape_field(&format!("no endpoint responds: {}", error_reason(&error)));
                if last_response.elapsed() > NO_RESPONSE_TIMEOUT {
                    return Err(unfinished(&what));
                }
                progress.update(&what);
            }
        }

        sleep(POLL_INTERVAL).await;
    }
}

/// Fails if every endpoint that responds is at fault, because its overview may never change.
pub(crate) async fn check_endpoints(client: &Client) -> Result<(), CommandError> {
    let is_at_fault = |(seen, diagnostics): (Seen, Diagnostics)| {
        let name = seen.status.ok()?.node;
        Some(diagnostics.stalls.iter().any(|stall| stall.at_fault && stall.node == name))
    };
    let faults = Vec::from_iter(client.diagnose().await.into_iter().filter_map(is_at_fault));
    if faults.contains(&true) && !faults.contains(&false) {
        return Err(unfinished("only stalled nodes respond, so add another one to --endpoints"));
    }
    Ok(())
}

/// Returns once no endpoint accepts connections.
async fn exited(connection: &Connection) {
    let is_closed = |seen: &Seen| match &seen.status {
        Err(Error::NotApplied { code, .. }) => code == "unreachable",
        _ => false,
    };
    while !connection.client.diagnose().await.iter().all(|(seen, _)| is_closed(seen)) {
        sleep(POLL_INTERVAL).await;
    }
}

/// The error for a change of nodes or settings that a later change has undone.
pub(crate) fn reverted() -> CommandError {
    CommandError {
        exit: Exit::Conflict,
        message: "the change was reverted by a later one".to_owned(),
        hint: "check the current state with `rdbctl node list` or `rdbctl cluster show`".to_owned(),
    }
}

/// The error of a command that stops waiting for an accepted change.
pub(crate) fn unfinished(why: &str) -> CommandError {
    CommandError {
        exit: Exit::Unknown,
        message: format!("{why}; an accepted change continues in the background"),
        hint: "repeat the command to wait again; `rdbctl status` shows what is left".to_owned(),
    }
}

/// Adds the id of a new group to the error of an unfinished wait. In the JSON formats, it also
/// prints the plan, so that programs get the id.
fn with_new_group(
    error: CommandError,
    command: &impl AdminCommand,
    response: &AdminResponse,
    format: OutputFormat,
) -> CommandError {
    let (true, Some(gid), Exit::Unknown) =
        (adds_another_group(&command.request()), response.plan.group, error.exit)
    else {
        return error;
    };
    if matches!(format, OutputFormat::Json | OutputFormat::Ndjson) {
        let _also_in_the_message = output::text(&render(command, response, false, format));
    }
    CommandError {
        message: format!("{}; group {gid} was created", error.message),
        hint: "`rdbctl wait` waits for its shards; repeating `group add` adds another".to_owned(),
        ..error
    }
}
