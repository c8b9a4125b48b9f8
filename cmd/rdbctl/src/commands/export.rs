//! `rdbctl export`: writes the rows of collections to a file or stdout.
//!
//! Collections are written in name order and rows in key order, so the last row of a file shows
//! where `--resume` continues.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use api::limits::RANGE_ROWS_MAX;
use clap::Args;
use cli::progress::Progress;
use client::{Client, Error, Keys, Listing};
use records::{ExportRow, Format, Record};
use serde_json::json;

use crate::context::Connection;
use crate::entry::millis;
use crate::error::{CommandError, failed, read_error};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::overwrite;
use crate::runtime::blocking;
use crate::signals::interrupt;

/// Export the rows of collections as JSON lines or CSV.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl export > all.jsonl
  rdbctl export users orders --file rows.csv
  rdbctl export users orders --file rows.csv --resume

A row that changes during the export appears once, with its old or its new value. For a
point-in-time copy, use `rdbctl backup`. If no collections are given, those that the role may
not read are skipped with a warning. JSON lines include the remaining TTL of a row; CSV does not.")]
pub(super) struct ExportArgs {
    /// Collections to export [default: all].
    #[arg(value_name = "COLLECTION")]
    collections: Vec<String>,
    /// Output file. An existing one is replaced only if it is an export [default: stdout].
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// File format [default: csv if the file name ends in .csv, otherwise jsonl].
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Continue an interrupted export after the last complete row of the file.
    #[arg(long, requires = "file")]
    resume: bool,
}

/// One run of the command.
struct ExportRun<'j> {
    args: &'j ExportArgs,
    client: Client,
    format: Format,
    /// `None` while a write is in progress.
    to: Option<Box<dyn Write + Send>>,
    progress: Progress,
    rows: u64,
    /// The number of rows whose TTL or lease the format cannot hold.
    lost_lifetimes: u64,
    /// The collections that were left out because the role may not read them.
    forbidden: Vec<String>,
    /// The collections that could be read only in part.
    incomplete: Vec<String>,
}

pub(super) async fn run(
    connection: &Connection,
    args: &ExportArgs,
) -> Result<Output, CommandError> {
    // `--resume` makes its own, stricter check.
    if let Some(file) = args.file.as_deref().filter(|_| !args.resume) {
        overwrite::check(file, "an export", Format::is_export)?;
    }

    let ending = args.file.as_deref().and_then(Path::extension);
    let is_csv = ending.is_some_and(|ending| ending.eq_ignore_ascii_case("csv"));
    let mut job = ExportRun {
        args,
        client: connection.client.wait_when_throttled(),
        format: args.format.unwrap_or(if is_csv { Format::Csv } else { Format::Jsonl }),
        to: None,
        progress: output::progress(connection.verbosity),
        rows: 0,
        lost_lifetimes: 0,
        forbidden: Vec::new(),
        incomplete: Vec::new(),
    };

    let flow = tokio::select! {
        biased;
        () = interrupt() => {
            let failure = failed("interrupted", "the export is incomplete");
            Err(resumable(CommandError { exit: Exit::Interrupted, ..failure }, args))
        }
        flow = job.run() => flow,
    };
    let ExportRun { progress, rows, lost_lifetimes, forbidden, incomplete, .. } = job;
    drop(progress);

    // Missing data is reported even with --quiet.
    for name in &forbidden {
        output::note(format!("warning: left out collection {name:?}: the role may not read it"));
    }
    if lost_lifetimes > 0 {
        output::note(format!("warning: CSV omits the TTL or lease of {lost_lifetimes} rows"));
    }

    if flow?.is_break() {
        return Ok(Output::default());
    }
    if !incomplete.is_empty() {
        let message = format!(
            "exported {rows} rows, but not all of {incomplete:?}: \
             rows that are not UTF-8 cannot be exported from a collection named . or .."
        );
        return Err(failed(&message, "`rdbctl backup` and gRPC's Range read them"));
    }

    Ok(match (&args.file, connection.requested_format) {
        (Some(_), Some(OutputFormat::Json | OutputFormat::Ndjson)) => {
            format!("{}\n", json!({"rows": rows, "left_out": forbidden})).into()
        }
        _ => Output { note: Some(format!("exported {rows} rows")), ..Output::default() },
    })
}

impl ExportRun<'_> {
    /// Exports the collections. Returns `Break` if the reader has closed the pipe.
    async fn run(&mut self) -> Result<ControlFlow<()>, CommandError> {
        let names = names(&self.client, &self.args.collections).await?;
        let path = self.args.file.clone();
        let format = self.format;
        let resume = self.args.resume;
        let opened = blocking(move || open(path, format, resume)).await;
        let (to, last) = match opened {
            Err(error) => return self.write_failure(&error),
            Ok(opened) => opened,
        };
        self.to = Some(to);
        for name in
            names.iter().filter(|name| last.as_ref().is_none_or(|row| row.collection <= **name))
        {
            let after = last.as_ref().filter(|row| row.collection == *name).map(|row| &row.key[..]);
            if self.collection(name, after).await?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Writes the rows of one collection that follow the key `after`.
    async fn collection(
        &mut self,
        name: &str,
        after: Option<&[u8]>,
    ) -> Result<ControlFlow<()>, CommandError> {
        let start =
            after.and_then(|key| key.utf8_chunks().next()).map_or("", |chunk| chunk.valid());
        let keys = if start.is_empty() { Keys::all() } else { Keys::starting_at(start) };
        let mut next = Some(None::<String>);
        while let Some(cursor) = next {
            let cursor = cursor.as_deref();
            let scan = self.client.kv(name).scan(keys.clone()).page_size(RANGE_ROWS_MAX);
            let Listing { rows, cursor, .. } = match scan.cursor(cursor).page().await {
                Ok(page) => page,
                Err(error) => return self.read_failure(name, cursor.is_none(), error),
            };

            let mut text = Vec::new();
            for row in rows.iter().filter(|row| Some(&*row.key) > after) {
                let exported = ExportRow {
                    key: &row.key,
                    value: &row.value,
                    ttl_ms: row.ttl.map(millis),
                    lease: row.lease,
                };
                self.format.write(&mut text, name, exported);
                self.rows += 1;
                let expires = row.ttl.is_some() || row.lease.is_some();
                self.lost_lifetimes += u64::from(expires && self.format == Format::Csv);
            }
            if let Err(error) = self.write(text).await {
                return self.write_failure(&error);
            }

            self.progress.count(|| format!("exported {} rows", self.rows));
            next = cursor.map(Some);
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn write(&mut self, text: Vec<u8>) -> io::Result<()> {
        let mut to = self.to.take().expect("the output is open, and no write has failed");
        let written = blocking(move || to.write_all(&text).and_then(|()| to.flush()).map(|()| to));
        self.to = Some(written.await?);
        Ok(())
    }

    /// Handles a failed read: either records it and continues with the next collection, or fails.
    fn read_failure(
        &mut self,
        name: &str,
        is_first_page: bool,
        error: Error,
    ) -> Result<ControlFlow<()>, CommandError> {
        let may_skip = self.args.collections.is_empty() && is_first_page;
        match &error {
            Error::Rejected { code, .. } if code == "forbidden" && may_skip => {
                self.forbidden.push(name.to_owned());
            }
            Error::Rejected { code, .. } if code == "not_text" => {
                self.incomplete.push(name.to_owned())
            }
            _ => return Err(resumable(read_error(error), self.args)),
        }
        Ok(ControlFlow::Continue(()))
    }

    fn write_failure(&self, error: &io::Error) -> Result<ControlFlow<()>, CommandError> {
        if error.kind() == ErrorKind::BrokenPipe {
            return Ok(ControlFlow::Break(()));
        }
        let name = self.args.file.as_deref().map_or("stdout".into(), Path::to_string_lossy);
        Err(failed(&format!("cannot write {name}: {error}"), "choose another --file"))
    }
}

/// Returns the requested collections, or all if none was requested. Fails if one does not exist.
async fn names(client: &Client, requested: &[String]) -> Result<BTreeSet<String>, CommandError> {
    let all: BTreeSet<_> =
        client.list_collections().await.map_err(read_error)?.into_iter().collect();
    if let Some(name) = requested.iter().find(|name| !all.contains(*name)) {
        return Err(CommandError {
            exit: Exit::NotFound,
            message: format!("there is no collection {name:?}"),
            hint: "`rdbctl collections list` shows the collections; --file sets the output file"
                .to_owned(),
        });
    }
    Ok(if requested.is_empty() { all } else { requested.iter().cloned().collect() })
}

/// Opens the output and writes its header. When resuming, also returns the file's last row.
fn open(
    path: Option<PathBuf>,
    format: Format,
    resume: bool,
) -> io::Result<(Box<dyn Write + Send>, Option<Record>)> {
    let (mut to, (length, last)): (Box<dyn Write + Send>, _) = match path {
        None => (Box::new(output::RawStdout), (0, None)),
        Some(path) if !resume => (Box::new(File::create(path)?), (0, None)),
        Some(path) => {
            let file = File::options().read(true).append(true).create(true).open(path)?;
            let end = format.last(BufReader::new(&file))?;
            file.set_len(end.0)?;
            (Box::new(file), end)
        }
    };
    if length == 0 {
        to.write_all(format.header().as_bytes())?;
    }
    Ok((to, last))
}

fn resumable(failure: CommandError, args: &ExportArgs) -> CommandError {
    let more =
        if args.file.is_some() { "; repeat the command with --resume to continue" } else { "" };
    CommandError { hint: format!("{}{more}", failure.hint), ..failure }
}
