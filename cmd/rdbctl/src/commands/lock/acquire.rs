//! Acquires the lock of `rdbctl lock`, and tells the user who is in the way.

use std::future::pending;
use std::process;

use client::lock::{Holder, Lock};
use job::Signals;
use nix::sys::utsname::uname;
use tokio::time::sleep;

use super::LockArgs;
use crate::context::{Connection, POLL_INTERVAL};
use crate::error::{CommandError, RequestKind};
use crate::exit::Exit;
use crate::flags::Verbosity;
use crate::table::escape_field;
use crate::{missing, output};

/// Waits for the lock as long as the flags allow. Returns `None` if a signal ends the wait.
pub(super) async fn acquire(
    connection: &Connection,
    args: &LockArgs,
    signals: &mut Signals,
) -> Result<Option<Lock>, CommandError> {
    let client = &connection.client;
    let LockArgs { collection, name, ttl, .. } = args;
    let creation_note = missing::creation_note(connection, collection).await;
    let identity = identity();
    let value = identity.as_bytes();

    let mut is_interrupted = false;
    let acquired = if args.no_wait {
        client.try_campaign(collection, name, value, *ttl).await
    } else {
        let give_up = async {
            tokio::select! {
                () = signals.interrupt() => is_interrupted = true,
                () = sleep(args.wait.unwrap_or_default()), if args.wait.is_some() => {}
                () = announce_holder(connection, args, value) => {}
            }
        };
        client.campaign_until(collection, name, value, *ttl, Box::pin(give_up)).await
    };
    let lock = acquired.map_err(|error| CommandError::from_client(&error, RequestKind::Admin))?;

    if let Some(note) = creation_note {
        output::note(note);
    }

    if lock.is_some() || is_interrupted {
        return Ok(lock);
    }
    let holder = client.holder(collection, name).await.ok().flatten();
    Err(not_acquired(args, holder.as_ref()))
}

/// Returns the lock's value, which tells others where its holder runs.
fn identity() -> String {
    let pid = process::id();
    match uname() {
        Ok(system) => format!("{} pid {pid}", system.nodename().display()),
        Err(_) => format!("pid {pid}"),
    }
}

/// Names the holder once, unless the wait is very short. It never returns.
async fn announce_holder(connection: &Connection, args: &LockArgs, own_value: &[u8]) {
    sleep(POLL_INTERVAL).await;
    if connection.verbosity != Verbosity::Quiet
        && let Ok(Some(holder)) = connection.client.holder(&args.collection, &args.name).await
        && holder.value != own_value
    {
        output::note(format!("waiting: {}", describe(&holder)));
    }
    pending().await
}

fn describe(holder: &Holder) -> String {
    let Some(lease) = holder.lease else {
        let key = escape_field(&holder.key);
        return format!("the row \"{key}\" blocks the lock, and has no lease");
    };
    let who = if holder.value.is_empty() {
        "another client".to_owned()
    } else {
        format!("\"{}\"", escape_field(&holder.value))
    };
    format!("{who} holds the lock (lease {lease}, token {})", holder.token)
}

/// Builds the error for a lock that was not free in time. Its holder may have left since.
fn not_acquired(args: &LockArgs, holder: Option<&Holder>) -> CommandError {
    let cause = holder.map_or("the lock was not acquired".to_owned(), describe);
    let message = match args.wait {
        Some(wait) => format!("timed out after {}: {cause}", cli::duration::format(wait)),
        None => cause,
    };
    let hint = if holder.is_some_and(|holder| holder.lease.is_none()) {
        "every row directly under NAME/ contends for the lock NAME; use another name or collection"
    } else if args.no_wait {
        "omit --no-wait to wait for it"
    } else {
        "raise --wait; `rdbctl locks COLLECTION` shows how many clients are waiting"
    };
    CommandError { exit: Exit::Conflict, message, hint: hint.to_owned() }
}
