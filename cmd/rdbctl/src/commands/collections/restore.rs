//! `rdbctl collections restore`: copies one collection from a backup into a running cluster.
//!
//! A first pass verifies the whole backup. A new ordered collection is then filled by a bulk load,
//! and everything else by puts. A load takes no TTLs, so those rows follow in a third pass.

mod saved;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use api::collection::{self, Settings};
use api::limits::ETCD_REQUEST_BYTES_MAX;
use clap::Args;
use cli::backup::{BumpFlag, SourceArgs};
use cli::progress::Progress;
use client::collections::{History, Layout};
use client::stream::Stream;
use client::{Client, Error};
use futures::{StreamExt, TryStreamExt};
use records::Record;

use crate::bulk_load::BulkLoad;
use crate::confirm::confirm_warning;
use crate::connect::{connect, stream};
use crate::counts::render_counts;
use crate::entry::millis;
use crate::error::{CommandError, RequestKind, nothing_written, read_error, with_state};
use crate::exit::Exit;
use crate::flags::GlobalFlags;
use crate::input::EscapeFlag;
use crate::output::{self, Output};
use crate::protection::AllowOpenFlag;
use crate::row_writer::{RowWriter, WINDOW_ROWS_MAX};
use crate::signals::until_interrupted;
use crate::table::escape_field;
use crate::value_limit;
use saved::{SavedCollection, SavedRow, Survey};

/// How many keys are looked up at once. Each response has a value.
const LOOKUPS_MAX: usize = 32;

/// Copy a collection or a prefix from a backup into the running cluster.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl collections restore users --from night.backup
  rdbctl collections restore users --from night.backup --into users-old
  rdbctl collections restore users --from /var/backups/rdb --prefix eu/ --missing --dry-run
  rdbctl collections restore users --from s3://bucket/prod --at 2027-01-05T10:00:00Z --overwrite

The whole backup is verified before the first write. By default the collection must not exist, and
gets the layout and history setting from the backup. No row is ever deleted. TTLs keep their
deadlines, and rows that have expired or have a lease are left out.")]
pub(in crate::commands) struct RestoreArgs {
    /// Name of the collection in the backup.
    name: String,
    /// A backup file or object, or a directory or s3://BUCKET/PREFIX with backups.
    #[arg(long, value_name = "SOURCE")]
    from: PathBuf,
    /// Write to this collection [default: the name in the backup].
    #[arg(long, value_name = "COLLECTION")]
    into: Option<String>,
    /// Restore only the keys with this prefix.
    #[arg(long)]
    prefix: Option<OsString>,
    #[command(flatten)]
    escape: EscapeFlag,
    /// Allow an existing collection, and write only the keys that it lacks.
    #[arg(long, conflicts_with = "overwrite")]
    missing: bool,
    /// Allow an existing collection, and replace its rows with those of the backup.
    #[arg(long)]
    overwrite: bool,
    /// Do not prompt before --overwrite replaces rows. Without a terminal, it never prompts.
    #[arg(long)]
    yes: bool,
    /// Only verify the backup, and count what would be restored.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    bump: BumpFlag,
    #[command(flatten)]
    allow_open: AllowOpenFlag,
    #[command(flatten)]
    source: SourceArgs,
}

/// The state of the target before the restore, which decides how rows are written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TargetKind {
    NewOrdered,
    NewHashed,
    Existing,
}

/// One run of the command, with a verified backup.
struct CollectionRestore<'a> {
    args: &'a RestoreArgs,
    client: Client,
    stream: Stream,
    target: &'a str,
    kind: TargetKind,
    value_bytes_max: usize,
    saved: SavedCollection,
    survey: Survey,
    progress: Progress,
    restored: u64,
    existing: u64,
    expired: u64,
    /// How many of the restored keys had a row before the first write.
    replaced: u64,
}

pub(super) async fn run(global: &GlobalFlags, args: &RestoreArgs) -> Result<Output, CommandError> {
    let preparing = Box::pin(async {
        let mut restore = CollectionRestore::prepare(global, args).await?;
        if args.overwrite && restore.kind == TargetKind::Existing {
            restore.confirm_overwrite().await?;
        }
        Ok(restore)
    });
    let prepared = until_interrupted(Exit::Interrupted, preparing).await;
    let mut restore = prepared.map_err(nothing_written)?;
    if args.dry_run {
        let counted = until_interrupted(Exit::Interrupted, Box::pin(restore.put_rows())).await;
        counted.map_err(nothing_written)?;
    } else {
        Box::pin(restore.write()).await?;
    }
    let counts = [
        ("restored", restore.restored),
        ("existing", restore.existing),
        ("expired", restore.expired),
        ("leased", restore.survey.leased),
        ("replaced", restore.replaced),
    ];
    Ok(render_counts(&counts, args.dry_run, global.output))
}

impl<'a> CollectionRestore<'a> {
    /// Checks the target, and then the whole backup.
    async fn prepare(global: &GlobalFlags, args: &'a RestoreArgs) -> Result<Self, CommandError> {
        let prefix = args.escape.decode(args.prefix.as_deref().unwrap_or_default())?;
        let client = connect(global)?.wait_when_throttled();
        let stream = stream(global)?;
        let target = args.into.as_deref().unwrap_or(&args.name);
        let saved = SavedCollection::find(args, prefix, global.verbosity()).await?;

        let existing = check_target(&client, target, args).await?;
        if saved.was_protected() {
            args.allow_open.check(global, &client, target).await?;
        }
        if let Some(layout) = existing {
            warn_of_other_layout(target, layout, saved.settings.layout);
        }
        let kind = match saved.settings.layout {
            _ if existing.is_some() => TargetKind::Existing,
            collection::Layout::Ordered => TargetKind::NewOrdered,
            collection::Layout::Hashed => TargetKind::NewHashed,
        };

        if kind != TargetKind::NewOrdered && args.bump.bump_revision.is_some() {
            output::note(
                "warning: --bump-revision has no effect; only a new ordered collection jumps",
            );
        }

        let value_bytes_max = client.limits().await.map_err(read_error)?.value_bytes_max;
        let check = |saved: &SavedRow| {
            let has_ttl = saved.expiry_ms.is_some();
            let limit = if existing == Some(Layout::Ordered) {
                value_limit::in_ordered(&saved.row.key, has_ttl, value_bytes_max)
            } else if kind == TargetKind::NewOrdered && !has_ttl {
                value_bytes_max.max(ETCD_REQUEST_BYTES_MAX)
            } else {
                value_bytes_max
            };
            check_size(saved, limit)
        };
        let mut progress = output::progress(global.verbosity());
        let survey = saved.survey(check, &mut progress).await?;

        Ok(Self {
            args,
            client,
            stream,
            target,
            kind,
            value_bytes_max,
            saved,
            survey,
            progress,
            restored: 0,
            existing: 0,
            expired: 0,
            replaced: 0,
        })
    }

    /// Counts the rows that would be replaced, and asks for confirmation at a terminal.
    async fn confirm_overwrite(&mut self) -> Result<(), CommandError> {
        let mut pass = self.saved.pass();
        while let Some(rows) = pass.next_rows().await? {
            let records: Vec<_> = rows.iter().filter_map(|saved| self.record(saved)).collect();
            self.replaced += match self.count_existing(&records).await {
                // A role that may only write must assume the worst.
                Err(Error::Rejected { status: 401 | 403, .. }) => records.len() as u64,
                counted => counted.map_err(read_error)?,
            };
            self.progress.count(|| format!("found {} rows to replace", self.replaced));
        }
        if self.replaced == 0 || self.args.dry_run {
            return Ok(());
        }

        let name = escape_field(self.target);
        self.progress.note(&format!("plan: replace {} rows of {name}", self.replaced));
        if self.args.yes || !io::stdin().is_terminal() {
            return Ok(());
        }
        confirm_warning(format!("the restore overwrites rows of collection `{name}`"), self.target)
            .await
    }

    async fn write(&mut self) -> Result<(), CommandError> {
        match self.kind {
            TargetKind::NewOrdered => self.load().await?,
            TargetKind::NewHashed => {
                let history = history(self.saved.settings);
                let created =
                    self.client.create_collection_with(self.target, Layout::Hashed, history);
                created.await.map_err(|error| self.unfinished(write_error(error)))?;
            }
            TargetKind::Existing => {}
        }
        if self.restored == self.survey.rows {
            return Ok(());
        }
        let result = until_interrupted(Exit::Unknown, Box::pin(self.put_rows())).await;
        result.map_err(|failure| self.unfinished(failure))
    }

    /// Runs the bulk load. A signal does not cancel its first or last step, because their outcomes
    /// decide whether the collection is this command's to remove.
    async fn load(&mut self) -> Result<(), CommandError> {
        let client = self.client.clone();
        let load = BulkLoad::new(&client, self.target, "restore");
        let bump = self.args.bump.bump_revision;
        load.begin(self.survey.first_revision(now_ms(), bump)).await?;
        let loaded = until_interrupted(Exit::Interrupted, Box::pin(self.load_rows(&load))).await;
        if let Err(failure) = loaded {
            return Err(load.abandon(failure).await);
        }

        load.finish(self.restored, 0).await?;
        if bump.is_some() {
            load.check_bump().await;
        }
        Ok(())
    }

    async fn load_rows(&mut self, load: &BulkLoad<'_>) -> Result<(), CommandError> {
        if let Some(history) = history(self.saved.settings) {
            self.client.set_history(self.target, history).await.map_err(write_error)?;
        }
        let mut pass = self.saved.pass();
        while let Some(rows) = pass.next_rows().await? {
            let lasting = rows.into_iter().filter(|saved| saved.expiry_ms.is_none());
            let rows: Vec<_> = lasting.map(|saved| saved.row).collect();
            load.add_rows(&rows).await?;
            self.restored += rows.len() as u64;
            self.show_progress();
        }
        Ok(())
    }

    /// Writes the rows that no load has stored. A dry run only counts them.
    async fn put_rows(&mut self) -> Result<(), CommandError> {
        let has_loaded = self.kind == TargetKind::NewOrdered && !self.args.dry_run;
        let mut writer = RowWriter::new(&self.stream, &self.client, None);
        // Clients may already write to a new collection, so their rows are kept too (Y8).
        writer.keeps_existing = !self.args.overwrite;
        writer.native_bytes_max = self.value_bytes_max;
        let mut pass = self.saved.pass();
        while let Some(mut rows) = pass.next_rows().await? {
            rows.retain(|saved| !has_loaded || saved.expiry_ms.is_some());
            for window in rows.chunks(WINDOW_ROWS_MAX) {
                let records: Vec<_> =
                    window.iter().filter_map(|saved| self.record(saved)).collect();
                let existing = if !self.args.dry_run {
                    writer.put(&records, |_, _| {}).await?
                } else if self.kind == TargetKind::Existing && self.args.missing {
                    self.count_existing(&records).await.map_err(read_error)?
                } else {
                    0
                };
                self.expired += (window.len() - records.len()) as u64;
                self.existing += existing;
                self.restored += records.len() as u64 - existing;
                self.show_progress();
            }
        }
        Ok(())
    }

    /// Returns the put for a row, or `None` if the row has expired.
    fn record(&self, saved: &SavedRow) -> Option<Record> {
        let ttl_ms = self.survey.ttl_ms(saved, now_ms());
        (ttl_ms != Some(0)).then(|| Record {
            is_ordered: false,
            collection: self.target.to_owned(),
            key: saved.row.key.clone(),
            value: saved.row.value.clone(),
            ttl_ms,
            line: 0,
            names_collection: false,
            revisions: None,
        })
    }

    /// Counts the keys that the target has.
    async fn count_existing(&self, records: &[Record]) -> Result<u64, Error> {
        let lookups = records.iter().map(|record| self.stream.get(self.target, record.key.clone()));
        let mut found = futures::stream::iter(lookups).buffer_unordered(LOOKUPS_MAX);
        let mut existing = 0;
        while let Some(row) = found.try_next().await? {
            existing += u64::from(row.is_some());
        }
        Ok(existing)
    }

    fn show_progress(&mut self) {
        let verb = if self.args.dry_run { "counted" } else { "restored" };
        let done = self.restored + self.existing + self.expired;
        self.progress.count(|| format!("{verb} {done} of {} rows", self.survey.rows));
    }

    /// Adds how to continue. A destination may have a newer backup by then, so this one is named.
    fn unfinished(&self, failure: CommandError) -> CommandError {
        let flag = if self.args.overwrite { "--overwrite" } else { "--missing" };
        let state = format!(
            "at least {} rows are restored; continue with {flag} from the same backup, {}",
            self.restored, self.saved.source,
        );
        with_state(failure, &state)
    }
}

/// Returns the target's layout if it exists, and fails if the flags do not allow that.
async fn check_target(
    client: &Client,
    name: &str,
    args: &RestoreArgs,
) -> Result<Option<Layout>, CommandError> {
    // A role that is limited to a prefix may list collections, but not describe one.
    let all = client.collections().await.map_err(read_error)?;
    let Some(listed) = all.iter().find(|listed| listed.name == name) else { return Ok(None) };
    if let Err(error) = client.kv(name).get("-").await
        && error.code() == Some("loading")
    {
        return Err(BulkLoad::new(client, name, "restore").failure(error));
    }
    if args.missing || args.overwrite {
        return Ok(Some(listed.layout));
    }
    Err(CommandError {
        exit: Exit::Conflict,
        message: format!("the collection {} already exists", escape_field(name)),
        hint: "use --into for a new collection, --missing to write only absent keys, or \
               --overwrite to replace rows"
            .to_owned(),
    })
}

/// A put recreates a dropped collection as hashed, so this is likely after an accidental drop.
fn warn_of_other_layout(name: &str, existing: Layout, saved: collection::Layout) {
    let saved = match saved {
        collection::Layout::Ordered => Layout::Ordered,
        collection::Layout::Hashed => Layout::Hashed,
    };
    if existing != saved {
        output::note(format_args!(
            "warning: the collection {} stays {}, but is {} in the backup; to get that layout \
             back, use --into, or stop its clients, drop it and restore it",
            escape_field(name),
            existing.name(),
            saved.name(),
        ));
    }
}

fn check_size(saved: &SavedRow, limit: usize) -> Result<(), CommandError> {
    let size = saved.row.value.len();
    if size <= limit {
        return Ok(());
    }
    let key = escape_field(&saved.row.key);
    Err(CommandError {
        exit: Exit::Limit,
        message: format!("the value of `{key}` has {size} bytes, and the cluster allows {limit}"),
        hint: "raise limits.value_bytes_max on every node, or narrow --prefix".to_owned(),
    })
}

/// Returns the history setting to request, or `None` for the default.
fn history(settings: Settings) -> Option<History> {
    match settings.history {
        collection::History::Unset => None,
        collection::History::Disabled => Some(History::disabled()),
        collection::History::Kept(retention) => {
            let max_age = retention.max_age_ms.map(Duration::from_millis);
            Some(History::kept().max_bytes(retention.max_bytes).max_age(max_age))
        }
    }
}

fn write_error(error: Error) -> CommandError {
    CommandError::from_client(&error, RequestKind::Admin)
}

fn now_ms() -> u64 {
    millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}
