//! `rdbctl backup`: downloads a consistent backup into one file, and verifies such a file.

mod destination;

use std::io::{BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use api::auth::audit::time_text;
use api::backup::{Backup, BackupId};
use backup::{Download, Summary, Writer};
use bytes::Bytes;
use clap::{Args, Subcommand};
use client::Client;
use serde_json::json;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::context::{Connection, Context};
use crate::error::{CommandError, failed, read_error};
use crate::flags::OutputFormat;
use crate::input;
use crate::output::{self, Output};
use crate::runtime::block_on;
use crate::signals::interrupt;

/// How long to wait for a cut to be released, and after a signal for the id of the cut to release.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// Take a consistent backup of the whole cluster while it keeps serving requests.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl backup night.backup
  rdbctl backup /var/backups/rdb/
  rdbctl backup - | ssh vault 'cat > night.backup'
  rdbctl backup verify night.backup

A backup contains every row and the access control data, so keep it private. `rdb restore`
bootstraps a cluster from it.")]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub(super) struct BackupArgs {
    /// Output file, a directory for a file named after the current time, or `-` for stdout.
    #[arg(value_name = "FILE", required = true)]
    to: Option<PathBuf>,
    /// The subcommand to run instead of taking a backup.
    #[command(subcommand)]
    command: Option<BackupCommand>,
}

/// The subcommands of `backup`.
#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Check a whole backup file, and print a summary of it or the error.
    #[command(after_help = "Examples:\n  rdbctl backup verify night.backup -o json")]
    Verify {
        /// Backup file, or `-` for stdin.
        file: PathBuf,
    },
}

pub(super) fn run(context: Context, args: BackupArgs) -> Result<Output, CommandError> {
    match args.command {
        Some(BackupCommand::Verify { file }) => verify(&context, &file),
        None => block_on(take(&context.connect()?, &args.to.unwrap_or_default())),
    }
}

async fn take(connection: &Connection, to: &Path) -> Result<Output, CommandError> {
    let (client, format) = (&connection.client, connection.format());
    let (stream, draft) = interruptible(destination::open(to)).await?;
    let mut cutting = pin!(async { client.start_backup().await.map_err(read_error) });
    let cut = match interruptible(async { Ok(cutting.as_mut().await) }).await {
        Ok(cut) => cut?,
        Err(interrupted) => {
            if let Ok(Ok(cut)) = timeout(RELEASE_TIMEOUT, cutting).await {
                release(client, cut.manifest.id).await;
            }
            return Err(interrupted);
        }
    };
    let id = cut.manifest.id;
    let summary = interruptible(fetch(connection, cut, stream, to)).await;
    release(client, id).await;
    let summary = summary?;
    let Some(draft) = draft else {
        let note = shown(&summary, to, format).trim_end().to_owned();
        return Ok(Output { note: Some(note), ..Output::default() });
    };
    let file = interruptible(draft.keep(to, summary.taken_ms)).await?;
    Ok(Output::raw_if_plain(shown(&summary, &file, format), format))
}

async fn interruptible<T>(
    work: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    tokio::select! {
        biased;
        () = interrupt() => Err(failed("interrupted: no backup was saved", "take another backup")),
        done = work => done,
    }
}

async fn release(client: &Client, id: BackupId) {
    let _else_it_expires = timeout(RELEASE_TIMEOUT, client.release(id)).await;
}

async fn fetch(
    connection: &Connection,
    backup: Backup,
    to: impl Write + Send + 'static,
    name: &Path,
) -> Result<Summary, CommandError> {
    let id = backup.manifest.id;
    let download =
        Download::new(&backup.spools, |spool, offset| connection.client.frames(id, spool, offset));
    let (chunks, received) = mpsc::channel(1);
    let (written, rows) = watch::channel(0);
    let writer = spawn_blocking(move || write(to, &backup, received, &written));
    let mut progress = output::progress(connection.verbosity);
    let copy = async {
        while let Some(frames) = download.next().await? {
            if chunks.send(frames).await.is_err() {
                break;
            }
            progress.count(|| format!("saved {} rows", *rows.borrow()));
        }
        Ok(())
    };
    download.keep_alive_during(copy).await.map_err(read_error)?;
    drop(chunks);
    writer.await.expect("writing does not panic").map_err(|error| write_error(error, name))
}

/// Writes the file. It runs on its own thread, because a pipe may stall.
fn write(
    to: impl Write,
    backup: &Backup,
    mut chunks: mpsc::Receiver<Bytes>,
    rows: &watch::Sender<u64>,
) -> Result<Summary, backup::Error> {
    let mut file = Writer::begin(BufWriter::new(to), &backup.manifest, backup.extension.as_ref())?;
    while let Some(frames) = chunks.blocking_recv() {
        file.add(frames)?;
        rows.send_replace(file.rows());
    }
    file.finish()
}

fn verify(context: &Context, file: &Path) -> Result<Output, CommandError> {
    let mut progress = output::progress(context.global.verbosity());
    let report = |rows| progress.count(|| format!("checked {rows} rows"));
    let summary = backup::verify(BufReader::new(input::open(file)?), report).map_err(|error| {
        failed(&format!("{} cannot be restored: {error}", file.display()), "take another backup")
    })?;
    let format = context.format();
    Ok(Output::raw_if_plain(shown(&summary, file, format), format))
}

fn shown(summary: &Summary, file: &Path, format: OutputFormat) -> String {
    let Summary { cluster, taken_ms, collections, rows, bytes, auth_enabled, .. } = summary;
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"file": file.to_string_lossy(), "backup": summary}))
        }
        OutputFormat::Plain => format!("{}\n", file.display()),
        OutputFormat::Table => format!(
            "{}: {rows} rows ({}) in {collections} collections, auth {}\n\
             cluster {cluster} as of {}\n",
            file.display(),
            cli::size::approximate(*bytes),
            if *auth_enabled { "on" } else { "off" },
            time_text(*taken_ms),
        ),
    }
}

fn write_error(error: backup::Error, to: &Path) -> CommandError {
    match error {
        backup::Error::Io(error) => failed(
            &format!("backup failed: cannot write {}: {error}", to.display()),
            "check that the directory exists and has free space",
        ),
        other => {
            failed(&format!("backup failed: {other}"), "check the nodes' logs, then try again")
        }
    }
}
