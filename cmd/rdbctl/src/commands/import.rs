//! `rdbctl import`: validates an input against the cluster's limits, and stores its rows.
//!
//! A file is validated completely before the first write. A pipe is stored up to its first invalid
//! row. A failure says how many leading rows are stored, which is where `--skip` continues.
//! For `--from-etcd` or an etcd snapshot, the command runs the bulk load in [`etcd`] instead.

mod etcd;
mod seen_keys;
mod source;

use std::path::{Path, PathBuf};

use api::limits::VALUE_BYTES_HARD_MAX;
use clap::{Args, ValueEnum};
use cli::progress::Progress;
use client::Client;
use client::collections::Layout;
use records::{InputFormat, Options};
use serde_json::json;

use crate::connect::{self, connect};
use crate::error::{CommandError, read_error, usage, with_state};
use crate::exit::Exit;
use crate::flags::{GlobalFlags, OutputFormat};
use crate::output::{self, Output};
use crate::row_writer::RowWriter;
use crate::signals::until_interrupted;
use source::{Source, Summary};

/// Import rows from JSON, CSV, an etcd snapshot, or an etcd or Consul dump. The input may be
/// gzip-compressed.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl import all.jsonl.gz
  rdbctl import users.jsonl --into users-copy
  rdbctl import jobs.jsonl --layout ordered
  rdbctl import settings.json --collection settings
  rdbctl import prices.csv --collection prices
  rdbctl import items.csv --collection prices --key-column sku --value-column price
  rdbctl import items.csv --collection items --key-column sku
  rdbctl import titles.tsv --collection books --no-quotes
  etcdctl get --prefix '' -w json | rdbctl import -
  consul kv export | rdbctl import - --collection settings
  rdbctl import snapshot.db
  rdbctl import /var/lib/etcd/member/snap/db --into events --skip-hash-check
  rdbctl import --from-etcd http://127.0.0.1:2379 --follow
  rdbctl import --from-etcd https://etcd1:2379 events --etcd-cacert ca.crt --etcd-user root
  rdbctl import --from-etcd dump.json --lease-ttl 1h

A file is fully validated before the first write, including against the cluster's value size
limit. A pipe is imported up to its first invalid line. Existing rows are replaced.
A JSON row with the field ttl_ms expires that long after it is imported.
CSV needs a header with the columns key and value; collection and encoding are optional.
If the input matches two formats, the import fails, and you must choose one with --format.

With --from-etcd and --follow, etcd keeps serving until you switch. Without --follow, stop its
writers first: the import validates all keys before it writes, and fails if the source changes.
A failed import removes the collection again. An etcd snapshot or a member's db file is verified,
and loaded likewise.")]
pub(super) struct ImportArgs {
    /// Input file, or `-` for stdin. With --from-etcd, the collection instead, by default `etcd`.
    #[arg(default_value = "-")]
    file: PathBuf,
    #[command(flatten)]
    options: Options,
    /// Skip this many rows, to resume after the rows that an earlier run reported as stored.
    #[arg(long, value_name = "ROWS", default_value_t = 0)]
    skip: u64,
    /// Allow a key to occur several times, and store its last row.
    #[arg(long)]
    last_wins: bool,
    /// Create the collections with this layout, and fail if one exists with the other [default: the
    /// layout in an export, otherwise hashed].
    #[arg(long, value_enum)]
    layout: Option<LayoutFlag>,
    /// Only validate the input. Works without a cluster.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    etcd: etcd::EtcdFlags,
}

/// The layout of the collections that an import creates.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum LayoutFlag {
    /// Spread the rows over all shards.
    Hashed,
    /// Keep all rows in one shard, which transactions, leases, locks and revisions need.
    Ordered,
}

/// One run of the command.
struct ImportRun<'j> {
    global: &'j GlobalFlags,
    args: &'j ImportArgs,
    progress: Progress,
    /// The number of leading rows that are stored or skipped.
    stored: u64,
    /// Whether later rows were sent, and may be stored too.
    has_sent_more: bool,
}

pub(super) async fn run(global: &GlobalFlags, args: &ImportArgs) -> Result<Output, CommandError> {
    if let Some(source) = &args.etcd.from_etcd {
        return Box::pin(etcd::run(global, args, source)).await;
    }
    let progress = output::progress(global.verbosity());
    let mut job = ImportRun { global, args, progress, stored: args.skip, has_sent_more: false };
    let opened = until_interrupted(Exit::Unknown, Source::open(&args.file, args)).await;
    let source = opened.map_err(|failure| job.explain(failure))?;
    reject_empty_snapshot(&args.file)?;
    if source.is_etcd_snapshot() {
        return Box::pin(etcd::run_snapshot(global, args, source)).await;
    }
    if args.etcd.bump.bump_revision.is_some() {
        let hint = "remove it; rows of other formats get new versions";
        return Err(usage(
            "--bump-revision needs an etcd snapshot or --from-etcd".to_owned(),
            hint,
        ));
    }

    let result = until_interrupted(Exit::Unknown, job.run(source)).await;
    let Summary { name, rows, format, notes, .. } =
        result.map_err(|failure| job.explain(failure))?;
    if let Some(format) = format {
        job.progress.note(&format!("read {name} as {}", format.description()));
    }
    notes.iter().for_each(|note| job.progress.note(&format!("note: {note}")));
    Ok(Output::from(match global.output {
        Some(OutputFormat::Json | OutputFormat::Ndjson) => {
            let format = format.map(InputFormat::name);
            format!("{}\n", json!({"rows": rows, "dry_run": args.dry_run, "format": format}))
        }
        _ if args.dry_run => format!("dry run: would import {rows} rows\n"),
        _ => format!("imported {rows} rows\n"),
    }))
}

/// An empty export has no rows, but an empty snapshot is what a failed copy leaves.
fn reject_empty_snapshot(file: &Path) -> Result<(), CommandError> {
    let ending = file.extension().or(file.file_name()).and_then(|ending| ending.to_str());
    let is_empty = file.metadata().is_ok_and(|found| found.is_file() && found.len() == 0);
    if is_empty && matches!(ending, Some("db" | "snap" | "snapshot" | "backup")) {
        let hint = "use another copy, or take a new one with `etcdctl snapshot save`";
        return Err(usage(format!("the snapshot {} is empty", file.display()), hint));
    }
    Ok(())
}

impl ImportRun<'_> {
    async fn run(&mut self, source: Source) -> Result<Summary, CommandError> {
        // An invalid file is reported, and a dry run works, even if there is no cluster.
        let client = connect(self.global).map(|client| client.wait_when_throttled());
        let known = match &client {
            Ok(client) => client.try_limits().await,
            Err(_) => None,
        };
        let assumed = known.map_or(VALUE_BYTES_HARD_MAX, |limits| limits.value_bytes_max);

        if self.args.dry_run {
            let mut summary = self.validate(&source, assumed).await?;
            if known.is_none() {
                let limit = format!("values were checked against {assumed} bytes");
                summary.notes.push(format!("no node reported its value limit, so {limit}"));
            }
            return Ok(summary);
        }

        // A file can be read twice, so all of it is validated before the first write.
        let mut total = None;
        if source.is_file() {
            total = Some(self.args.skip + self.validate(&source, assumed).await?.rows);
        }

        let client = client?;
        let limit = match known {
            Some(limits) => limits.value_bytes_max,
            None => client.limits().await.map_err(read_error)?.value_bytes_max,
        };
        if source.is_file() && limit < assumed {
            self.validate(&source, limit).await?;
        }

        self.store(&client, &source, limit, total).await
    }

    async fn validate(&mut self, source: &Source, limit: usize) -> Result<Summary, CommandError> {
        let mut scan = source.scan(limit);
        let mut rows = 0;
        while let Some(batch) = scan.next().await {
            rows += batch.len();
            self.progress.count(|| format!("checked {rows} rows"));
        }
        scan.finish()
    }

    /// Writes all rows. A batch starts only when the previous one is acknowledged, so the last row
    /// of a key wins under `--last-wins`.
    async fn store(
        &mut self,
        client: &Client,
        source: &Source,
        limit: usize,
        total: Option<u64>,
    ) -> Result<Summary, CommandError> {
        let layout = self.args.layout.map(|layout| match layout {
            LayoutFlag::Hashed => Layout::Hashed,
            LayoutFlag::Ordered => Layout::Ordered,
        });
        let mut writer = RowWriter::new(&connect::stream(self.global)?, client, layout);
        let of = total.map(|total| format!(" of {total}")).unwrap_or_default();
        let mut scan = source.scan(limit);
        while let Some(batch) = scan.next().await {
            let before = self.stored;
            writer.create_collections(&batch).await?;
            self.has_sent_more = true;
            let report = |rows: usize, is_throttled: bool| {
                self.stored = before + rows as u64;
                let pace = if is_throttled { ", throttled by the role's limits" } else { "" };
                self.progress.count(|| format!("imported {}{of} rows{pace}", self.stored));
            };
            writer.put(&batch, report).await?;
            self.has_sent_more = false;
        }
        scan.finish()
    }

    /// Adds a hint that says how many rows are stored, and how to continue.
    fn explain(&self, failure: CommandError) -> CommandError {
        let stored = self.stored;
        let next = if failure.hint.is_empty() { "" } else { "fix the cause and " };
        let next = format!("{next}continue with --skip {stored}");
        let rows = if stored == 1 { "1 row is".to_owned() } else { format!("{stored} rows are") };
        let state = match (stored - self.args.skip, self.has_sent_more) {
            _ if self.args.dry_run => "nothing was written".to_owned(),
            (_, true) => format!("{rows} stored, and perhaps some more; {next}"),
            (0, false) if stored == 0 => "0 rows are stored".to_owned(),
            (0, false) => format!("this run stored 0 rows; {next}"),
            (_, false) => format!("{rows} stored; {next}"),
        };
        with_state(failure, &state)
    }
}
