//! `rdbctl lock`: runs a command while it holds a lock.

mod acquire;

use std::ffi::OsString;
use std::pin::pin;
use std::time::{Duration, Instant};
use std::{future, io};

use clap::Args;
use client::Client;
use client::lease::Loss;
use client::lock::Lock;
use futures::TryStreamExt;
use job::{Job, JobOutcome, Signals};
use tokio::time::sleep;

use crate::context::Connection;
use crate::error::{CommandError, failed, lost, usage};
use crate::exit::Exit;
use crate::flags::Verbosity;
use crate::output::{self, Output};
use crate::runtime::block_on;
use crate::value;

/// The command is killed a tenth of the TTL before the lease can expire, but at most this early.
const KILL_MARGIN_MAX: Duration = Duration::from_secs(1);

const KILLED: &str = "the command was killed, and may have done only a part";

/// Run a command while holding a lock.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl lock locks migration -- ./migrate.sh
  rdbctl lock locks deploy --wait 30s -- ./deploy.sh
  rdbctl lock locks nightly --no-wait --ttl 30s -- sh -c 'report --fence $RDB_LOCK_TOKEN'

Waiters get the lock in the order of their arrival. The command gets the fencing token in
RDB_LOCK_TOKEN; every later holder gets a higher one. rdbctl forwards signals, releases the lock
when the command and its children have ended, and exits with the command's exit code.
The lock's value is rdbctl's host name and process id, which waiters and `rdbctl locks` show.

If the lock is lost, rdbctl kills the command and its children with SIGKILL, and exits with code 6.
They are also killed if rdbctl dies, or is suspended until the lock expires.")]
pub(super) struct LockArgs {
    /// Collection name; created as ordered if it does not exist.
    collection: String,
    /// Name of the lock.
    name: String,
    /// How long the lock outlives a holder that has crashed; at least 2s.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = value::duration)]
    ttl: Duration,
    /// Exit with code 6 if the lock is held, instead of waiting.
    #[arg(long)]
    no_wait: bool,
    /// Exit with code 6 if the lock is still held after this time. The default is no limit.
    #[arg(long, value_name = "DURATION", conflicts_with = "no_wait")]
    #[arg(value_parser = value::duration)]
    wait: Option<Duration>,
    /// Command to run, and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(super) fn run(connection: &Connection, args: &LockArgs) -> Result<Output, CommandError> {
    let signals = Signals::block().map_err(cannot_supervise)?;
    block_on(lock_and_run(connection, args, signals))
}

async fn lock_and_run(
    connection: &Connection,
    args: &LockArgs,
    mut signals: Signals,
) -> Result<Output, CommandError> {
    let Some(lock) = acquire::acquire(connection, args, &mut signals).await? else {
        return Ok(Output { exit: Exit::Interrupted, ..Output::default() });
    };
    let code = run_command(connection, args, &lock, signals).await;
    release(lock).await;
    // `Exit` has only rdbctl's own codes.
    std::process::exit(code?)
}

/// Releases a lock, or warns that it stays until its lease expires.
pub(super) async fn release(lock: Lock) {
    let was_lost = lock.loss().is_some();
    if let Err(error) = lock.release().await
        && !was_lost
    {
        output::note(format!("warning: cannot release the lock, so it will expire: {error}"));
    }
}

/// Runs the command to its end, or kills it if the lock is lost. Returns the exit code that a shell
/// would report.
async fn run_command(
    connection: &Connection,
    args: &LockArgs,
    lock: &Lock,
    signals: Signals,
) -> Result<i32, CommandError> {
    let margin = KILL_MARGIN_MAX.min(args.ttl / 10);
    let deadline = || lock.valid_until().map(|expiry: Instant| expiry - margin);
    let first = deadline().map_err(|loss| lost(&loss, "the command was not started"))?;
    let on_linger = (connection.verbosity != Verbosity::Quiet).then_some(note_lingering as fn());
    let job = Job::start(args.command.clone(), lock.token(), first, signals, on_linger);
    let mut job = job.await.map_err(cannot_supervise)?;

    let mut replaced = pin!(replaced(&connection.client, args, lock));
    let loss = loop {
        tokio::select! {
            biased;
            loss = lock.lost() => break loss,
            () = &mut replaced => break Loss::Released,
            event = job.next() => {
                if let Some(outcome) = job.handle(event).await {
                    return exit_code(outcome, args);
                }
            }
            () = sleep(margin / 2) => {}
        }
        match deadline() {
            Ok(deadline) => job.extend(deadline).await,
            Err(loss) => break loss,
        }
    };

    // The caller releases the lock next, so every process must be gone first.
    job.kill().await;
    Err(lost(&loss, KILLED))
}

fn note_lingering() {
    output::note("note: the command has ended; holding the lock for its children");
}

/// Returns as soon as another client has forcibly released the lock. If the lock cannot be watched,
/// [`Lock::lost`] reports that later.
async fn replaced(client: &Client, args: &LockArgs, lock: &Lock) {
    if let Ok(mut holders) = client.observe(&args.collection, &args.name).await {
        while let Ok(Some(holder)) = holders.try_next().await {
            if holder.is_none_or(|holder| holder.token != lock.token()) {
                return;
            }
        }
    }
    future::pending().await
}

fn exit_code(outcome: JobOutcome, args: &LockArgs) -> Result<i32, CommandError> {
    match outcome {
        JobOutcome::Exited(code) => Ok(code),
        JobOutcome::Signaled(signal) => Ok(128 + signal),
        JobOutcome::NotStarted(reason) => {
            let program = args.command.first().expect("clap requires a command").display();
            Err(usage(format!("cannot run {program}: {reason}"), "check the command after --"))
        }
        JobOutcome::Expired => Err(lost(&Loss::Unconfirmed, KILLED)),
        JobOutcome::Unsupervised => Err(failed("the command's supervisor has died", KILLED)),
    }
}

fn cannot_supervise(error: io::Error) -> CommandError {
    let hint = "the system may be out of processes or file descriptors";
    failed(&format!("cannot supervise the command: {error}"), hint)
}
