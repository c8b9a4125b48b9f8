//! `rdbctl debug`: writes all that the cluster reports about itself to one file.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use client::Error;
use client::diagnostics::{EndpointResult, Topic};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::join_all;
use serde_json::{Map, Value, json};
use tempfile::NamedTempFile;

use super::du::overview;
use crate::context::Connection;
use crate::error::{CommandError, error_reason, failed, nothing_written, read_error, usage};
use crate::flags::OutputFormat;
use crate::output::{self, Output};

const TOPICS: [Topic; 9] = [
    Topic::Health,
    Topic::Statuses,
    Topic::Stats,
    Topic::Cluster,
    Topic::Moves,
    Topic::Limits,
    Topic::Top,
    Topic::Slow,
    Topic::Log,
];

/// Save the cluster's state, load, warnings and metrics for a bug report.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl debug rdb-debug.json.gz
  rdbctl debug --keys incident.json.gz

The file is gzipped JSON that only you can read. It has the names of nodes, collections and
principals, and the addresses of clients, but no values or credentials. Whatever is unavailable is
listed under `errors`, so the command also works in an outage.")]
pub(super) struct DebugArgs {
    /// File to create.
    file: PathBuf,
    /// Include hot keys and those of slow requests, which may be secrets.
    #[arg(long)]
    keys: bool,
}

/// What was collected, and what was not.
#[derive(Default)]
struct Bundle {
    parts: Map<String, Value>,
    failures: Vec<(String, Error)>,
}

pub(super) async fn run(connection: &Connection, args: &DebugArgs) -> Result<Output, CommandError> {
    let file = args.file.to_string_lossy();
    if file == "-" {
        return Err(usage("debug cannot write to stdout".to_owned(), "give the name of a file"));
    }

    let cannot_write =
        |error: io::Error| failed(&format!("cannot write {file}: {error}"), "choose another file");
    // In an outage, collecting takes a whole timeout, so a wrong path fails before that.
    drop(temporary_file(&args.file).map_err(cannot_write)?);

    let Bundle { mut parts, failures } = collect(connection, args).await;
    if parts.is_empty()
        && let Some((_, error)) = failures.first()
    {
        return Err(nothing_written(read_error(error.clone())));
    }

    let mut errors = Map::new();
    for (part, error) in failures {
        let reason = error_reason(&error);
        output::note(format!("warning: cannot read {part}: {reason}"));
        errors.insert(part, reason.into());
    }
    parts.insert("version".to_owned(), env!("CARGO_PKG_VERSION").into());
    parts.insert("errors".to_owned(), errors.clone().into());
    write(&args.file, &parts).map_err(cannot_write)?;

    let text = match connection.format() {
        OutputFormat::Table => format!("wrote {file}\n"),
        OutputFormat::Plain => format!("{file}\n"),
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"file": file, "errors": errors}))
        }
    };
    Ok(Output::raw_if_plain(text, connection.format()))
}

/// Requests all parts at once, so that they describe the same moment.
async fn collect(connection: &Connection, args: &DebugArgs) -> Bundle {
    let mut progress = output::progress(connection.verbosity);
    progress.update("collecting reports");
    let client = &connection.client;
    let reports = join_all(TOPICS.map(|topic| client.report::<Value>(topic)));
    let (reports, sizes, scrapes) =
        tokio::join!(reports, Box::pin(overview::fetch(connection)), client.metrics());

    let mut bundle = Bundle::default();
    for (topic, mut report) in TOPICS.into_iter().zip(reports) {
        if !args.keys && matches!(topic, Topic::Top | Topic::Slow) {
            report.iter_mut().for_each(remove_keys);
        }
        bundle.add(topic.name(), report);
    }

    if let Some(error) = sizes.as_ref().ok().and_then(|sizes| sizes.failures.first()) {
        bundle.add("du", Err(error.clone()));
    }
    bundle.add("du", sizes.map(|sizes| json!(sizes)));

    let mut metrics = Map::new();
    for EndpointResult { endpoint, result, .. } in scrapes {
        match result {
            Ok(text) => metrics.extend([(endpoint, text.into())]),
            Err(error) => bundle.add(&format!("metrics of {endpoint}"), Err(error)),
        }
    }
    if !metrics.is_empty() {
        bundle.add("metrics", Ok(metrics.into()));
    }
    bundle
}

impl Bundle {
    fn add(&mut self, name: &str, part: Result<Value, Error>) {
        match part {
            Ok(part) => self.parts.extend([(name.to_owned(), part)]),
            Err(error) => self.failures.push((name.to_owned(), error)),
        }
    }
}

fn remove_keys(report: &mut Value) {
    match report {
        Value::Array(items) => items.iter_mut().for_each(remove_keys),
        Value::Object(fields) => {
            fields.retain(|name, _| !matches!(name.as_str(), "key" | "end" | "encoding"));
            fields.values_mut().for_each(remove_keys);
        }
        _ => {}
    }
}

/// Creates a file with mode 0600 beside `path`, unless `path` exists.
fn temporary_file(path: &Path) -> io::Result<NamedTempFile> {
    if path.symlink_metadata().is_ok() {
        return Err(io::Error::new(ErrorKind::AlreadyExists, "it already exists"));
    }
    NamedTempFile::new_in(path.parent().unwrap_or(path))
}

/// Writes the whole file or, as on a full disk, none of it.
fn write(path: &Path, parts: &Map<String, Value>) -> io::Result<()> {
    let mut gzip = GzEncoder::new(temporary_file(path)?, Compression::default());
    gzip.write_all(&serde_json::to_vec(parts)?)?;

    let file = gzip.finish()?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path)?;
    Ok(())
}
