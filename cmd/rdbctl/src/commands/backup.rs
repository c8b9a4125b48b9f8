//! `rdbctl backup`: downloads a consistent backup into one file, and verifies such a file.

mod destination;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::io::{self, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::{Duration, Instant};

use api::auth::audit::time_text;
use api::backup::{Backup, BackupId, Spool};
use api::limits::BACKUP_IDLE_MAX;
use backup::{Summary, Writer};
use bytes::Bytes;
use clap::{Args, Subcommand};
use cli::progress::Progress;
use client::Client;
use futures::future::join_all;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::context::{Connection, Context};
use crate::error::{CommandError, failed, read_error};
use crate::flags::OutputFormat;
use crate::input;
use crate::output::{self, Output};
use crate::runtime::block_on;
use crate::signals::interrupt;

/// How long to wait for a cut to be released, and after a signal for the id of the cut to release.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time between keepalives. It is well below [`api::backup::ABANDONED_AFTER`].
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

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

/// Frames for the writer, and a channel for its reply: whether the frames end their spool, and the
/// total number of rows written.
type Chunk = (Bytes, oneshot::Sender<(bool, u64)>);

/// The state of downloading the spools of one backup.
struct Download<'a> {
    client: &'a Client,
    id: BackupId,
    /// The unfinished spools with their offsets. The first is read next.
    open: RefCell<VecDeque<(Spool, u64)>>,
    written_at: Cell<Instant>,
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
    let download = Download {
        client: &connection.client,
        id: backup.manifest.id,
        open: RefCell::new(backup.spools.iter().map(|spool| (*spool, 0)).collect()),
        written_at: Cell::new(Instant::now()),
    };
    let (chunks, received) = mpsc::channel(1);
    let writer = spawn_blocking(move || write(to, &backup, received));
    tokio::select! {
        read = download.read(chunks, output::progress(connection.verbosity)) => read?,
        never = download.keep_alive() => match never {},
    }
    writer.await.expect("writing does not panic").map_err(|error| write_error(error, name))
}

/// Writes the file. It runs on its own thread, because a pipe may stall.
fn write(
    to: impl Write,
    backup: &Backup,
    mut chunks: mpsc::Receiver<Chunk>,
) -> Result<Summary, backup::Error> {
    let mut file = Writer::begin(BufWriter::new(to), &backup.manifest, backup.extension.as_ref())?;
    let mut spools = backup.spools.len();
    while spools > 0 {
        let cancelled = || backup::Error::Io(io::ErrorKind::Interrupted.into());
        let (frames, reply) = chunks.blocking_recv().ok_or_else(cancelled)?;
        let is_last = file.add(frames)?;
        spools -= usize::from(is_last);
        let _cancelled = reply.send((is_last, file.rows()));
    }
    file.finish()
}

impl Download<'_> {
    /// Reads the spools in turn, until all are written or the writer has failed.
    async fn read(
        &self,
        to: mpsc::Sender<Chunk>,
        mut progress: Progress,
    ) -> Result<(), CommandError> {
        let next = || self.open.borrow().front().copied();
        while let Some((spool, offset)) = next() {
            let frames = self.client.frames(self.id, spool, offset).await.map_err(read_error)?;
            let (offset, (reply, replied)) = (offset + frames.len() as u64, oneshot::channel());
            drop(to.send((frames, reply)).await);
            let Ok((is_last, rows)) = replied.await else { break };
            self.written_at.set(Instant::now());
            self.open.borrow_mut().pop_front();
            self.open.borrow_mut().extend((!is_last).then_some((spool, offset)));
            progress.count(|| format!("saved {rows} rows"));
        }
        Ok(())
    }

    /// Keeps the backup's slot while its output is slow, by reading past the end of one spool on
    /// each node. It stops doing so while the output has been stalled for [`BACKUP_IDLE_MAX`].
    async fn keep_alive(&self) -> Infallible {
        loop {
            sleep(KEEPALIVE_INTERVAL).await;
            if self.written_at.get().elapsed() < BACKUP_IDLE_MAX {
                let nodes =
                    BTreeMap::from_iter(self.open.borrow().iter().map(|it| (it.0.node, it.0)));
                let reads = nodes.into_values().map(|it| self.client.frames(self.id, it, u64::MAX));
                let _read_reports_errors = timeout(2 * KEEPALIVE_INTERVAL, join_all(reads)).await;
            }
        }
    }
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
