//! `rdbctl lock`: runs a command while it holds a lock.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;
use client::lock::Lock;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::Command;

use crate::context::Connection;
use crate::error::{CommandError, RequestKind, failed, lost, usage};
use crate::exit::Exit;
use crate::output::{self, Output};
use crate::signals::Forwarded;
use crate::value;

/// Run a command while holding a lock.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl lock locks migration -- ./migrate.sh
  rdbctl lock locks nightly --no-wait --ttl 30s -- sh -c 'report --fence $RDB_LOCK_TOKEN'

Waiters get the lock in the order of their arrival. The command gets the fencing token in
RDB_LOCK_TOKEN; every later holder gets a higher one. rdbctl forwards SIGINT, SIGTERM, SIGHUP
and SIGQUIT, releases the lock when the command ends, and exits with the command's exit code.

If the lock is lost, rdbctl kills the command with SIGKILL and exits with code 6. Unless stdin is
a terminal, the command runs in its own process group, and signals go to that whole group.")]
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
    /// Command to run, and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(super) async fn run(connection: &Connection, args: &LockArgs) -> Result<Output, CommandError> {
    let (client, LockArgs { collection, name, ttl, .. }) = (&connection.client, args);
    let mut signals = Forwarded::catch()?;
    let acquired = match args.no_wait {
        true => client.try_lock(collection, name, *ttl).await,
        false => client.campaign_until(collection, name, b"", *ttl, signals.next()).await,
    };
    let lock = match acquired.map_err(|it| CommandError::from_client(&it, RequestKind::Admin))? {
        Some(lock) => lock,
        None if args.no_wait => {
            let error = failed("another client holds the lock", "omit --no-wait to wait for it");
            return Err(CommandError { exit: Exit::Conflict, ..error });
        }
        None => return Ok(Output { exit: Exit::Interrupted, ..Output::default() }),
    };
    let status = supervise(&lock, &args.command, &mut signals).await;
    release(lock).await;
    // `Exit` has only rdbctl's own codes.
    std::process::exit(exit_code(status?))
}

/// Releases a lock, or warns that it stays until its lease expires.
pub(super) async fn release(lock: Lock) {
    let was_lost = lock.loss().is_some();
    if let (Err(error), false) = (lock.release().await, was_lost) {
        output::note(format!("warning: cannot release the lock, so it will expire: {error}"));
    }
}

/// Runs the command to its end, or kills it if the lock is lost.
async fn supervise(
    lock: &Lock,
    words: &[OsString],
    signals: &mut Forwarded,
) -> Result<ExitStatus, CommandError> {
    let (program, arguments) = words.split_first().expect("clap requires a command");
    if let Some(loss) = lock.loss() {
        return Err(lost(&loss, "the command was not started"));
    }
    let mut command = Command::new(program);
    command.args(arguments).env("RDB_LOCK_TOKEN", lock.token().to_string()).kill_on_drop(true);
    // Only the foreground process group may read from a terminal.
    let has_group = !io::stdin().is_terminal();
    if has_group {
        command.process_group(0);
    }
    let mut child = command.spawn().map_err(|error| {
        usage(format!("cannot run {}: {error}", program.display()), "check the command after --")
    })?;
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok()).expect("a new child has a pid");
    let target = Pid::from_raw(if has_group { -pid } else { pid });
    loop {
        tokio::select! {
            biased;
            loss = lock.lost() => {
                let _already_ended = kill(target, Signal::SIGKILL);
                let _killed = child.wait().await;
                return Err(lost(&loss, "the command was killed, and may have done only a part"));
            }
            status = child.wait() => {
                return status.map_err(|error| {
                    failed(&format!("cannot wait for the command: {error}"), "it may still run")
                });
            }
            signal = signals.next() => {
                let _already_ended = kill(target, signal);
            }
        }
    }
}

/// Returns the exit code that a shell would report.
fn exit_code(status: ExitStatus) -> i32 {
    status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1)
}
