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
//! * Y10: without `--partial`, `undo` starts to revert a revision with a put only if it can revert
//!   all of it, and does so atomically if that fits into one transaction.

mod batch;
mod keys;
mod leftovers;
mod period;
mod plan;
mod size;
mod spool;
#[cfg(test)]
mod tests;
mod units;

use std::io;

use clap::Args;
use cli::progress::Progress;
use client::txn::{Op, OpResult, Txn};
use client::watch::Options;
use client::{Client, Error, Keys};

use crate::changes::{Changes, current_revision, history_error, require_ordered};
use crate::confirm::confirm_warning;
use crate::connect::connect;
use crate::counts::render_counts;
use crate::error::{CommandError, RequestKind, failed, nothing_written, read_error, with_state};
use crate::exit::Exit;
use crate::flags::GlobalFlags;
use crate::output::{self, Output};
use crate::selection::PrefixArgs;
use crate::signals::until_interrupted;
use batch::{Batch, Step};
use keys::{KeyId, UndoOutcome};
use period::{PeriodArgs, Timeline};
use plan::{Scope, UndoPlan};

const HIDDEN_KEYS: &str = "warning: your role cannot see whether these revisions also changed keys \
                           outside the prefix, so reverting a put needs --partial";

/// Revert revisions of an ordered collection, and keep later writes.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl undo jobs --revision 812 --dry-run
  rdbctl undo jobs --revision 812-815
  rdbctl undo jobs --since 10m
  rdbctl undo etcd --revision 90417 --prefix /registry/configmaps/ --yes

`rdbctl history` lists the revisions. Each key that they changed gets its earlier value back, or is
deleted if they created it. A key that was changed again later stays as it is, and the command then
exits with 6. Expired rows and rows with a lease are skipped.

A revision with only deletes is undone key by key. Any other is reverted whole or not at all.

A large undo takes several transactions, and keeps the old rows in a temporary file in TMPDIR. If it
is interrupted, run it again.")]
pub(super) struct UndoArgs {
    /// Collection name.
    collection: String,
    #[command(flatten)]
    period: PeriodArgs,
    #[command(flatten)]
    prefix: PrefixArgs,
    /// Revert the keys of a transaction even if some of its other keys cannot be reverted.
    #[arg(long)]
    partial: bool,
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
    first_revision: u64,
    changes: Changes,
    plan: UndoPlan,
    progress: Progress,
}

pub(super) async fn run(global: &GlobalFlags, args: &UndoArgs) -> Result<Output, CommandError> {
    let preparing = Box::pin(async {
        let mut undo = Undo::read_history(global, args).await?;
        let phases = undo.plan.schedule();
        undo.confirm().await?;
        Ok((undo, phases))
    });
    let (mut undo, phases) =
        until_interrupted(Exit::Interrupted, preparing).await.map_err(nothing_written)?;

    if !args.dry_run && undo.plan.writes() > 0 {
        let written = until_interrupted(Exit::Unknown, Box::pin(undo.write(&phases))).await;
        written.map_err(|failure| {
            let done = undo.plan.reverted;
            with_state(failure, &format!("at least {done} keys are reverted; run it again"))
        })?;
    }

    let counts = UndoOutcome::NAMES.map(|(outcome, name)| (name, undo.plan.count(outcome)));
    let exit = leftovers::explain(&mut undo.plan, undo.first_revision, &mut undo.progress);
    Ok(Output { exit, ..render_counts(&counts, args.dry_run, global.output) })
}

impl<'a> Undo<'a> {
    async fn read_history(global: &GlobalFlags, args: &'a UndoArgs) -> Result<Self, CommandError> {
        let name = &args.collection;
        let prefix = args.prefix.decode()?;
        let keys = Keys::prefix(&prefix);
        let client = connect(global)?.wait_when_throttled();
        require_ordered(&client, name).await?;
        let value_bytes_max = client.limits().await.map_err(read_error)?.value_bytes_max;

        let current = current_revision(&client, name, &keys).await.map_err(history_error)?;
        let timeline = Timeline { client: &client, name, keys: &keys, timeout: global.timeout };
        let (first_revision, last_revision) = args.period.resolve(timeline, current).await?;

        // Only the other keys show whether the prefix cuts through a transaction.
        let before = first_revision - 1;
        let open = |keys| {
            Changes::open(&client, name, Options::new(keys).previous(), before, global.timeout)
        };
        let mut opened = open(if args.partial { keys.clone() } else { Keys::all() }).await;
        let has_hidden_keys = matches!(opened, Err(Error::Rejected { status: 401 | 403, .. }));
        if has_hidden_keys {
            opened = open(keys.clone()).await.inspect(|_| output::note(HIDDEN_KEYS));
        }
        let mut changes = opened.map_err(history_error)?;

        let mut plan = UndoPlan::new(Scope {
            last_revision,
            prefix,
            has_hidden_keys,
            is_partial: args.partial,
            value_bytes_max,
        });
        let mut progress = output::progress(global.verbosity());
        while let Some(events) = changes.next_until(current).await.map_err(history_error)? {
            plan.record(&events).map_err(spool_error)?;
            if let Some(event) = events.last() {
                progress.count(|| format!("reading revision {} of {current}", event.row.version));
            }
        }
        Ok(Self { client, args, keys, first_revision, changes, plan, progress })
    }

    /// Says what is not atomic, and asks for confirmation if there is something to write.
    async fn confirm(&mut self) -> Result<(), CommandError> {
        if let keys @ 1.. = self.plan.split_writes() {
            output::note(format_args!(
                "warning: the undo is not atomic: {keys} keys belong together, but do not fit into \
                 one transaction, so clients can see them half reverted"
            ));
        }
        let writes = self.plan.writes();
        if self.args.dry_run || self.args.yes || writes == 0 {
            return Ok(());
        }

        let counts = UndoOutcome::NAMES
            .map(|(outcome, name)| format!("{name} {}", self.plan.count(outcome)));
        self.progress.note(&format!("plan: {}", counts.join(", ")));
        let name = &self.args.collection;
        confirm_warning(format!("the undo changes {writes} rows of collection `{name}`"), name)
            .await
    }

    async fn write(&mut self, phases: &[Vec<KeyId>]) -> Result<(), CommandError> {
        let writes = self.plan.writes();
        self.catch_up(self.current_revision().await?).await?;

        for mut phase in phases.iter().map(Vec::as_slice) {
            while let Some(batch) = Batch::take(&mut phase, &mut self.plan).map_err(spool_error)? {
                let revision = self.send(batch).await?;
                self.catch_up(revision).await?;
                self.progress.count(|| format!("reverted {} of {writes} keys", self.plan.reverted));
            }
        }
        Ok(())
    }

    /// Returns a revision that includes the batch. The changes up to it show what became of the
    /// keys that the response does not report as written.
    async fn send(&mut self, batch: Batch) -> Result<u64, CommandError> {
        let write_error = |error| CommandError::from_client(&error, RequestKind::Admin);
        match batch {
            Batch::Steps(steps) => self.send_steps(&steps).await.map_err(write_error),
            Batch::Large { id, key, value, version } => {
                let name = &self.args.collection;
                let put = self.client.put_through_etcd(name, &key, &value, Some(version));
                if put.await.map_err(write_error)? {
                    self.plan.mark_reverted(id);
                }
                self.current_revision().await
            }
        }
    }

    async fn send_steps(&mut self, steps: &[Step]) -> Result<u64, Error> {
        let name = &self.args.collection;
        let mut mark =
            |step: &Step| step.written.iter().for_each(|id| self.plan.mark_reverted(*id));

        // A single step is not nested, because it may need all operations of a transaction.
        if let [step] = steps {
            let outcome = self.client.txn(name, &step.txn).await?;
            if outcome.succeeded {
                mark(step);
            }
            return Ok(outcome.revision);
        }

        let txn = steps.iter().map(|step| Op::txn(&step.txn)).fold(Txn::new(), Txn::then);
        let outcome = self.client.txn(name, &txn).await?;
        for (step, result) in steps.iter().zip(outcome.results.unwrap_or_default()) {
            if matches!(result, OpResult::Txn { succeeded: true, .. }) {
                mark(step);
            }
        }
        Ok(outcome.revision)
    }

    async fn current_revision(&self) -> Result<u64, CommandError> {
        current_revision(&self.client, &self.args.collection, &self.keys)
            .await
            .map_err(history_error)
    }

    async fn catch_up(&mut self, revision: u64) -> Result<(), CommandError> {
        while let Some(events) = self.changes.next_until(revision).await.map_err(history_error)? {
            self.plan.update(&events);
        }
        Ok(())
    }
}

fn spool_error(error: io::Error) -> CommandError {
    let message = format!("cannot keep the old rows in a temporary file: {error}");
    failed(&message, "set TMPDIR to a directory with enough free space")
}
