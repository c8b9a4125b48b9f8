//! `rdbctl backup`: downloads a consistent backup into a file or S3.

mod destination;
mod reserve;
mod s3;
mod safety;

use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use api::backup::{Backup, BackupId};
use archive::{Encryptor, Location, Recipient, S3Options};
use backup::{Download, DownloadError, Summary, Writer};
use bytes::Bytes;
use clap::Args;
use cli::backup::{S3Args, is_stream};
use client::Client;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::backups::verify::shown;
use super::backups::{self, BackupsCommand};
use crate::context::{Connection, Context};
use crate::error::{CommandError, failed, read_error};
use crate::exit::Exit;
use crate::output::{self, Output};
use crate::runtime::block_on;
use crate::signals::interrupt;
use reserve::GuardedFile;
use safety::{Choices, SafetyArgs};

/// How long to wait for a cut to be released, and after a signal for the id of the cut to release.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// Take a consistent backup of the whole cluster while it keeps serving requests.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl backup night.backup
  rdbctl backup /var/backups/rdb/
  rdbctl backup - | ssh vault 'cat > night.backup'
  rdbctl backup s3://bucket/prod --recipient age1...
  rdbctl backup verify night.backup

A backup contains every row and the access control data, so encrypt it or keep it private.
`rdb restore` bootstraps a cluster from it. For a name without a dot, write ./NAME.")]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub(super) struct BackupArgs {
    /// Output file, a directory for a file named after the current time, `s3://BUCKET/PREFIX`, or
    /// `-` for stdout.
    #[arg(value_name = "FILE", required = true)]
    to: Option<PathBuf>,
    #[command(flatten)]
    safety: SafetyArgs,
    #[command(flatten)]
    s3: S3Args,
    /// The subcommand to run instead of taking a backup.
    #[command(subcommand)]
    command: Option<BackupsCommand>,
}

pub(super) fn run(context: Context, args: BackupArgs) -> Result<Output, CommandError> {
    if let Some(command) = args.command {
        return backups::run(context, &command.with_s3(args.s3));
    }

    let to = args.to.unwrap_or_default();
    destination::reject_bare_word(&to)?;
    let choices = args.safety.resolve()?;
    let location = Location::from_path(&to)?;
    let connection = context.connect()?;
    block_on(async {
        match location {
            Location::Path(_) => Box::pin(take(&connection, &to, &choices)).await,
            Location::S3 { .. } => {
                let options = args.s3.apply_to(S3Options::default())?;
                Box::pin(s3::take(&connection, &location, &options, &choices)).await
            }
        }
    })
}

async fn take(
    connection: &Connection,
    to: &Path,
    choices: &Choices,
) -> Result<Output, CommandError> {
    let check_replaceable = |file: &Path, replicas_differ| match (choices.force, replicas_differ) {
        (true, false) => Ok(()),
        (true, true) => destination::check_absent(file, "replicas differ, so choose a new file"),
        (false, _) => {
            destination::check_absent(file, "choose a new file or a directory, or pass --force")
        }
    };
    if !is_stream(to) {
        check_replaceable(to, false)?;
    }

    let format = connection.format();
    let (stream, draft) = interruptible(destination::open(to)).await?;
    let stream = if draft.is_some() {
        let guarding = Box::pin(GuardedFile::beside_nodes(stream, &connection.client));
        interruptible(async { Ok(guarding.await) }).await?
    } else {
        GuardedFile::unlimited(stream)
    };

    let save = async |cut: Backup| {
        let approval = choices.approve(&connection.client, &cut).await?;
        let summary = fetch(connection, cut, stream, to, approval.recipients.clone()).await?;
        Ok((summary, approval))
    };
    let (summary, approval) = with_cut(&connection.client, save).await?;
    let Some(draft) = draft else {
        let note = shown(&summary, to.display(), format).trim_end().to_owned();
        return Ok(Output { note: Some(note), ..Output::default() });
    };

    let extension = if approval.recipients.is_empty() { "backup" } else { "backup.age" };
    let file = destination::final_path(to, summary.taken_ms, extension);
    check_replaceable(&file, approval.replicas_differ)?;
    interruptible(destination::keep(draft, &file)).await?;
    Ok(Output::raw_if_plain(shown(&summary, file.display(), format), format))
}

/// Takes a cut and passes it to `save`. Releases the cut afterwards, also on an error or a signal.
async fn with_cut<T>(
    client: &Client,
    save: impl AsyncFnOnce(Backup) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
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
    let saved = interruptible(Box::pin(save(cut))).await;
    release(client, id).await;
    saved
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
    recipients: Vec<Recipient>,
) -> Result<Summary, CommandError> {
    let id = backup.manifest.id;
    let download =
        Download::new(&backup.spools, |spool, offset| connection.client.frames(id, spool, offset));
    let (chunks, received) = mpsc::channel(1);
    let (written, rows) = watch::channel(0);
    let writer = spawn_blocking(move || write(to, &recipients, &backup, received, &written));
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
    download.keep_alive_during(copy).await.map_err(download_error)?;
    drop(chunks);
    writer.await.expect("writing does not panic").map_err(|error| write_error(error, name))
}

fn download_error(error: DownloadError<client::Error>) -> CommandError {
    match error {
        DownloadError::Fetch(error) => read_error(error),
        DownloadError::Stalled { .. } => CommandError {
            exit: Exit::Unavailable,
            message: format!("{error}: no backup was saved"),
            hint: "take another backup; `rdbctl status` names a node that is stalled".to_owned(),
        },
    }
}

/// Writes the file. It runs on its own thread, because a pipe may stall.
fn write(
    to: impl Write,
    recipients: &[Recipient],
    backup: &Backup,
    mut chunks: mpsc::Receiver<Bytes>,
    rows: &watch::Sender<u64>,
) -> Result<Summary, backup::Error> {
    let mut encryptor =
        Encryptor::new(BufWriter::new(to), recipients).map_err(backup::Error::Io)?;
    let extension = backup.extension.as_ref();
    let mut file = Writer::begin(&mut encryptor, &backup.manifest, extension)?.on_several_cores();
    while let Some(frames) = chunks.blocking_recv() {
        file.add(frames)?;
        rows.send_replace(file.rows());
    }
    let summary = file.finish()?;
    encryptor.finish().map_err(backup::Error::Io)?;
    Ok(summary)
}

fn write_error(error: backup::Error, to: &Path) -> CommandError {
    match error {
        backup::Error::Io(error) => {
            let hint = match error.kind() {
                ErrorKind::BrokenPipe => "check why the program that reads the backup has exited",
                _ => "check that the directory exists and has free space",
            };
            failed(&format!("backup failed: cannot write {}: {error}", to.display()), hint)
        }
        backup::Error::Damaged(_) => failed(
            &format!("backup failed: {error}"),
            "a node has sent damaged data; check the nodes' logs, and try again once its replica \
             is repaired",
        ),
        other => failed(&format!("backup failed: {other}"), "take another backup"),
    }
}
