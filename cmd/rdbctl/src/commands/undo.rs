//! `rdbctl undo`: reverts revisions of an ordered collection, and keeps later writes.
//!
//! The command reads all changes since the first chosen revision into a [`plan`], and saves the old
//! rows in a [`spool`]. Only then does it write, because its writes may push those rows out of the
//! history. It keeps reading changes between its transactions: a comparison cannot see that a
//! missing key was written and deleted again.
//!
//! # Invariants
//!
//! * Y8: `undo` and `collections restore --missing` never replace a row that was written after the
//!   mistake.

mod batch;
mod plan;
mod spool;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::RangeInclusive;

use clap::Args;
use cli::progress::Progress;
use client::txn::OpResult;
use client::watch::Options;
use client::{Client, Keys};

use crate::changes::{Changes, current_revision, history_error, require_ordered};
use crate::confirm::confirm_warning;
use crate::connect::connect;
use crate::counts::render_counts;
use crate::error::{
    CommandError, RequestKind, failed, nothing_written, read_error, usage, with_state,
};
use crate::exit::Exit;
use crate::flags::GlobalFlags;
use crate::output::{self, Output};
use crate::runtime::blocking;
use crate::selection::PrefixArgs;
use crate::signals::until_interrupted;
use crate::table::escape_field;
use batch::Reverts;
use plan::{Fate, UndoPlan};
use spool::RowSpool;

/// Revert revisions of an ordered collection, and keep later writes.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl undo jobs --revision 812 --dry-run
  rdbctl undo jobs --revision 812-815
  rdbctl undo etcd --revision 90417 --prefix /registry/configmaps/ --yes

`rdbctl history` lists the revisions. Each key that they changed gets its earlier value back, or is
deleted if they created it. A key that was changed again later stays as it is, and the command then
exits with 6. Expired rows and rows with a lease are skipped.

A large undo takes several transactions, and keeps the old rows in a temporary file in TMPDIR. If it
is interrupted, run it again.")]
pub(super) struct UndoArgs {
    /// Collection name.
    collection: String,
    /// The revision to revert, or an inclusive range of them.
    #[arg(long, alias = "rev", value_name = "FIRST[-LAST]", value_parser = parse_revisions)]
    revision: RangeInclusive<u64>,
    #[command(flatten)]
    prefix: PrefixArgs,
    /// Only count what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation.
    #[arg(long)]
    yes: bool,
}

/// One run of the command.
struct Undo<'a> {
    client: Client,
    args: &'a UndoArgs,
    keys: Keys,
    changes: Changes,
    plan: UndoPlan,
    progress: Progress,
}

pub(super) async fn run(global: &GlobalFlags, args: &UndoArgs) -> Result<Output, CommandError> {
    let mut spool = RowSpool::new();
    let preparing = Box::pin(Undo::prepare(global, args, &mut spool));
    let mut undo =
        until_interrupted(Exit::Interrupted, preparing).await.map_err(nothing_written)?;
    if !args.dry_run && undo.plan.writes() > 0 {
        let written = until_interrupted(Exit::Unknown, Box::pin(undo.write(spool))).await;
        written.map_err(|failure| {
            let done = undo.plan.reverted();
            with_state(failure, &format!("at least {done} keys are reverted; run it again"))
        })?;
    }
    let counts = Fate::NAMES.map(|(fate, name)| (name, undo.plan.count(fate)));
    let output = render_counts(&counts, args.dry_run, global.output);
    Ok(Output { exit: undo.explain_leftovers(), ..output })
}

impl<'a> Undo<'a> {
    /// Reads the history, and asks for confirmation if there is something to write.
    async fn prepare(
        global: &GlobalFlags,
        args: &'a UndoArgs,
        spool: &mut RowSpool,
    ) -> Result<Self, CommandError> {
        let name = &args.collection;
        let keys = Keys::prefix(args.prefix.decode()?);
        let client = connect(global)?.wait_when_throttled();
        require_ordered(&client, name).await?;
        let limit = client.limits().await.map_err(read_error)?.value_bytes_max;
        let current = current_revision(&client, name, &keys).await.map_err(history_error)?;
        let last = *args.revision.end();
        if last > current {
            let message = format!("revision {last} does not exist; the newest is {current}");
            return Err(usage(message, "`rdbctl history COLLECTION` lists the revisions"));
        }
        let options = Options::new(keys.clone()).previous();
        let before = args.revision.start() - 1;
        let opened = Changes::open(&client, name, options, before, global.timeout).await;
        let mut changes = opened.map_err(history_error)?;
        let mut plan = UndoPlan::new(last, limit);
        let mut progress = output::progress(global.verbosity());
        while let Some(events) = changes.next_until(current).await.map_err(history_error)? {
            for event in &events {
                if let Some(old) = plan.record(event) {
                    spool.push(&old).map_err(spool_error)?;
                }
                progress.count(|| format!("reading revision {} of {current}", event.row.version));
            }
        }
        let mut undo = Self { client, args, keys, changes, plan, progress };
        if !args.dry_run && !args.yes && undo.plan.writes() > 0 {
            undo.confirm().await?;
        }
        Ok(undo)
    }

    async fn confirm(&mut self) -> Result<(), CommandError> {
        let counts = Fate::NAMES.map(|(fate, name)| format!("{name} {}", self.plan.count(fate)));
        self.progress.note(&format!("plan: {}", counts.join(", ")));
        let name = self.args.collection.clone();
        let warning =
            format!("the undo changes {} rows of collection `{name}`", self.plan.writes());
        let answer = blocking(move || Ok(confirm_warning(&warning, &name))).await;
        answer.map_err(|error| failed(&error.to_string(), "--yes skips the confirmation"))?
    }

    async fn write(&mut self, spool: RowSpool) -> Result<(), CommandError> {
        let name = &self.args.collection;
        let mut rows = spool.into_rows().map_err(spool_error)?.peekable();
        let mut revision =
            current_revision(&self.client, name, &self.keys).await.map_err(history_error)?;
        loop {
            self.catch_up(revision).await?;
            let batch = Reverts::take(&mut rows, &mut self.plan).map_err(spool_error)?;
            let Some(batch) = batch else { return Ok(()) };
            revision = self.send(batch).await?;
            let plan = &self.plan;
            self.progress
                .count(|| format!("reverted {} of {} keys", plan.reverted(), plan.writes()));
        }
    }

    /// Returns a revision that includes the batch. The changes up to it show what became of the
    /// keys that the response does not report as written.
    async fn send(&mut self, batch: Reverts) -> Result<u64, CommandError> {
        let name = &self.args.collection;
        let write_error = |error| CommandError::from_client(&error, RequestKind::Admin);
        match batch {
            Reverts::Txn { txn, keys } => {
                let outcome = self.client.txn(name, &txn).await.map_err(write_error)?;
                for (key, result) in keys.iter().zip(outcome.results.unwrap_or_default()) {
                    if matches!(result, OpResult::Txn { succeeded: true, .. }) {
                        self.plan.mark_reverted(key);
                    }
                }
                Ok(outcome.revision)
            }
            Reverts::Large { key, value, version } => {
                let put = self.client.put_through_etcd(name, &key, &value, Some(version));
                if put.await.map_err(write_error)? {
                    self.plan.mark_reverted(&key);
                }
                current_revision(&self.client, name, &self.keys).await.map_err(history_error)
            }
        }
    }

    async fn catch_up(&mut self, revision: u64) -> Result<(), CommandError> {
        while let Some(events) = self.changes.next_until(revision).await.map_err(history_error)? {
            for event in &events {
                self.plan.record(event);
            }
        }
        Ok(())
    }

    /// Names some of the keys that could not be reverted, and returns the exit code.
    fn explain_leftovers(&mut self) -> Exit {
        let changed = "keys that were changed later stay as they are";
        let large = "old values above limits.value_bytes_max cannot be written; save them with \
                     `rdbctl get --revision`, or raise the limit and run the command again";
        let mut result = Exit::Success;
        for (fate, exit, reason) in
            [(Fate::ChangedSince, Exit::Conflict, changed), (Fate::TooLarge, Exit::Limit, large)]
        {
            let mut unnamed = self.plan.count(fate);
            if unnamed == 0 {
                continue;
            }
            result = exit;
            self.progress.note(&format!("warning: {reason}:"));
            for key in self.plan.examples(fate) {
                self.progress.note(&format!("  {}", escape_field(key)));
                unnamed -= 1;
            }
            if unnamed > 0 {
                self.progress.note(&format!("  and {unnamed} more"));
            }
        }
        result
    }
}

fn spool_error(error: io::Error) -> CommandError {
    let message = format!("cannot keep the old rows in a temporary file: {error}");
    failed(&message, "set TMPDIR to a directory with enough free space")
}

fn parse_revisions(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<u64>(), last.parse::<u64>()) {
        (Ok(first), Ok(last)) if (1..=last).contains(&first) => Ok(first..=last),
        _ => Err("expected a revision such as 812, or a rising range such as 812-815".to_owned()),
    }
}
