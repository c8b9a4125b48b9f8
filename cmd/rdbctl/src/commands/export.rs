//! `rdbctl export`: writes the rows of collections to a file or stdout.
//!
//! Collections are written in name order and rows in key order, so the last row of a partial file
//! shows where `--resume` continues.

mod partial;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use api::limits::RANGE_ROWS_MAX;
use clap::Args;
use cli::backup::is_stream;
use cli::progress::Progress;
use client::collections::Layout;
use client::{Client, Error, Keys, Listing};
use records::{ExportRow, Format, Record, quoted_key};
use serde_json::json;

use crate::context::Connection;
use crate::entry::millis;
use crate::error::{CommandError, failed, read_error, usage};
use crate::exit::Exit;
use crate::flags::OutputFormat;
use crate::output::{self, Output};
use crate::runtime::blocking;
use crate::signals::interrupt;
use partial::PartialFile;

/// Export the rows of collections as JSON lines or CSV.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl export > all.jsonl
  rdbctl export users orders --file rows.csv
  rdbctl export users orders --file rows.csv --resume

A row that changes during the export appears once, with its old or its new value. For a
point-in-time copy, use `rdbctl backup`.")]
pub(super) struct ExportArgs {
    /// Collections to export [default: all].
    #[arg(value_name = "COLLECTION")]
    collections: Vec<String>,
    /// Output file, which is FILE.partial until it is complete. An existing one is replaced only
    /// if it is an export [default: stdout].
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// File format [default: csv if the file name ends in .csv, otherwise jsonl].
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Continue an interrupted export after the last complete row of FILE.partial.
    #[arg(long, requires = "file")]
    resume: bool,
    /// Leave out TTLs and leases, so that an import makes the rows permanent. CSV needs this if a
    /// row has either.
    #[arg(long)]
    drop_ttls: bool,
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
}

/// An output that is ready for rows.
struct Opened {
    to: Box<dyn Write + Send>,
    /// `None` for a stream.
    partial: Option<PartialFile>,
    /// The last row that an earlier run has written.
    last: Option<Record>,
}

pub(super) async fn run(
    connection: &Connection,
    args: &ExportArgs,
) -> Result<Output, CommandError> {
    if let Some(file) = &args.file {
        partial::check_replaceable(file, args.resume)?;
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
    };

    let flow = tokio::select! {
        biased;
        () = interrupt() => {
            let failure = failed("interrupted", "the export is incomplete");
            Err(resumable(CommandError { exit: Exit::Interrupted, ..failure }, args))
        }
        flow = job.run() => flow,
    };
    let ExportRun { progress, rows, .. } = job;
    drop(progress);
    if flow?.is_break() {
        return Ok(Output::default());
    }

    Ok(match (&args.file, connection.requested_format) {
        (Some(_), Some(OutputFormat::Json | OutputFormat::Ndjson)) => {
            format!("{}\n", json!({"rows": rows})).into()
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
        let has_layouts = names.values().any(|layout| *layout == Layout::Ordered);
        let header = format.header(has_layouts);
        let opened = blocking(move || open(path, format, &header, resume));
        let Opened { to, partial, last } = match opened.await {
            Err(error) => return self.write_failure(&error),
            Ok(opened) => opened,
        };
        self.to = Some(to);

        for (name, layout) in &names {
            if last.as_ref().is_some_and(|row| row.collection > *name) {
                continue;
            }

            let is_ordered = has_layouts.then_some(*layout == Layout::Ordered);
            let after = last.as_ref().filter(|row| row.collection == *name).map(|row| &row.key[..]);
            if self.collection(name, is_ordered, after).await?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }

        match blocking(move || partial.map_or(Ok(()), PartialFile::finish)).await {
            Err(error) => self.write_failure(&error),
            Ok(()) => Ok(ControlFlow::Continue(())),
        }
    }

    /// Writes the rows of one collection that follow the key `after`.
    async fn collection(
        &mut self,
        name: &str,
        is_ordered: Option<bool>,
        after: Option<&[u8]>,
    ) -> Result<ControlFlow<()>, CommandError> {
        let start =
            after.and_then(|key| key.utf8_chunks().next()).map_or("", |chunk| chunk.valid());
        let keys = if start.is_empty() { Keys::all() } else { Keys::starting_at(start) };
        let mut next = Some(None::<String>);
        while let Some(cursor) = next {
            let scan = self.client.kv(name).scan(keys.clone()).page_size(RANGE_ROWS_MAX);
            let page = scan.cursor(cursor.as_deref()).page().await;
            let Listing { rows, cursor, .. } =
                page.map_err(|error| self.read_failure(name, error))?;

            let mut text = Vec::new();
            for row in rows.iter().filter(|row| Some(&*row.key) > after) {
                let exported = ExportRow {
                    key: &row.key,
                    value: &row.value,
                    ttl_ms: row.ttl.map(millis).filter(|_| !self.args.drop_ttls),
                    lease: row.lease.filter(|_| !self.args.drop_ttls),
                    is_ordered,
                };
                self.check_lifetime(name, exported)?;
                self.format.write(&mut text, name, exported);
                self.rows += 1;
            }
            if let Err(error) = self.write(text).await {
                return self.write_failure(&error);
            }

            self.progress.count(|| format!("exported {} rows", self.rows));
            next = cursor.map(Some);
        }
        Ok(ControlFlow::Continue(()))
    }

    fn check_lifetime(&self, name: &str, row: ExportRow<'_>) -> Result<(), CommandError> {
        let expires = row.ttl_ms.is_some() || row.lease.is_some();
        if expires && self.format == Format::Csv {
            let key = quoted_key(row.key);
            return Err(usage(
                format!("CSV cannot hold the TTL or lease of row {key} in collection {name:?}"),
                "export JSON lines, or pass --drop-ttls",
            ));
        }
        Ok(())
    }

    async fn write(&mut self, text: Vec<u8>) -> io::Result<()> {
        let mut to = self.to.take().expect("the output is open, and no write has failed");
        let written = blocking(move || to.write_all(&text).and_then(|()| to.flush()).map(|()| to));
        self.to = Some(written.await?);
        Ok(())
    }

    fn read_failure(&self, name: &str, error: Error) -> CommandError {
        match &error {
            Error::Rejected { code, .. } if code == "forbidden" => {
                let hint = "name the collections that the role may read, or use another role";
                CommandError { hint: hint.to_owned(), ..read_error(error) }
            }
            Error::Rejected { code, .. } if code == "not_text" => failed(
                &format!("cannot export rows that are not UTF-8 from a collection named {name:?}"),
                "`rdbctl backup` and gRPC's Range read them; name the other collections to export",
            ),
            _ => resumable(read_error(error), self.args),
        }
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
async fn names(
    client: &Client,
    requested: &[String],
) -> Result<BTreeMap<String, Layout>, CommandError> {
    let all = client.collections().await.map_err(read_error)?;
    let mut all: BTreeMap<_, _> = all.into_iter().map(|it| (it.name, it.layout)).collect();
    if let Some(name) = requested.iter().find(|name| !all.contains_key(*name)) {
        return Err(CommandError {
            exit: Exit::NotFound,
            message: format!("there is no collection {name:?}"),
            hint: "`rdbctl collections list` shows the collections; --file sets the output file"
                .to_owned(),
        });
    }

    all.retain(|name, _| requested.is_empty() || requested.contains(name));
    Ok(all)
}

/// Opens the output, and writes its header unless an earlier run has.
fn open(path: Option<PathBuf>, format: Format, header: &str, resume: bool) -> io::Result<Opened> {
    let mut to: Box<dyn Write + Send> = match path.filter(|path| path != Path::new("-")) {
        None => Box::new(output::RawStdout),
        Some(path) if is_stream(&path) => Box::new(File::options().write(true).open(path)?),
        Some(path) => {
            let partial = PartialFile::open(&path)?;
            let last = partial.prepare(format, header, resume)?;
            return Ok(Opened { to: Box::new(partial.writer()?), partial: Some(partial), last });
        }
    };
    to.write_all(header.as_bytes())?;
    Ok(Opened { to, partial: None, last: None })
}

fn resumable(failure: CommandError, args: &ExportArgs) -> CommandError {
    let more =
        if args.file.is_some() { "; repeat the command with --resume to continue" } else { "" };
    CommandError { hint: format!("{}{more}", failure.hint), ..failure }
}
