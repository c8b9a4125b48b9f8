//! `rdb restore`: verifies a backup, then runs a node that bootstraps a cluster from it. The node
//! stops when the restore is complete.

pub(crate) mod if_needed;
pub(crate) mod stdin;

use std::path::Path;

use api::auth::audit::time_text;
use api::auth::{ADMIN, Token, TokenHash};
use api::moves::Part;
use archive::{ErrorKind, Input, S3Options, Source};
use backup::{Reader, Summary, Verified};
use cli::backup::SourceArgs;
use control::Control;
use raft::host::clock::{Clock, SystemClock};
use tokio::sync::{mpsc, oneshot};

use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::{node, output};

/// The error message of an interrupted restore.
pub(crate) const UNFINISHED: &str = "the restore is incomplete; rerun the command to resume it";

/// The advice after a backup has changed between the two passes.
const START_OVER: &str = "damaged rows may be imported already, so empty the data directories of \
                          all nodes, and restore again";

/// Parts are imported in batches, which share round trips and log syncs. A batch is full with this
/// many parts, or bytes of values.
const BATCH_PARTS: usize = 8;
const BATCH_BYTES: usize = 4 << 20;

/// A verified backup that is ready to be restored.
#[derive(Debug)]
pub(crate) struct Restore {
    source: Source,
    verified: Verified,
    options: Options,
}

/// How the new cluster differs from its backup.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    /// Whether the backup's tokens stay valid.
    pub(crate) keeps_tokens: bool,
    /// Whether an administrator token is created and printed, if the backup has auth.
    pub(crate) creates_admin: bool,
    /// The value of `--bump-revision`.
    pub(crate) bump: Option<u64>,
}

/// Finds the backup that `source` and `args` select, and prints its choice within a destination.
/// `s3` has the defaults of the S3 flags.
pub(crate) fn resolve(source: &Path, args: &SourceArgs, s3: S3Options) -> Result<Source, Failure> {
    let source = args.resolve(source, s3)?;
    if source.is_chosen() {
        output::progress(format_args!("using {source}"));
    }
    source.newer_clusters().iter().for_each(output::warning);
    Ok(source)
}

/// Bootstraps a cluster from the backup, using the node that `config` describes.
pub(crate) fn run(mut config: Config, source: Source, options: Options) -> Result<Exit, Failure> {
    if config.node.groups == 0 {
        return Err(Failure::usage("cluster.groups is 0, but a restore needs at least one group"));
    }
    let initial = &config.node.initial_members;
    if !initial.is_empty() && !initial.contains(&config.node.name) {
        return Err(Failure::usage("run the restore on a node in cluster.initial_members"));
    }
    let verified = verify(&source)?;
    let Summary { id, cluster, taken_ms, rows, .. } = verified.summary;
    let taken = time_text(taken_ms);
    output::progress(format_args!("restoring {rows} rows of cluster {cluster} as of {taken}"));
    config.node.restoring = Some(id);
    config.stay_down = false;
    Ok(node::run(config, Some(Restore { source, verified, options })))
}

/// Reads and verifies the whole backup. Call this before writing anything.
pub(crate) fn verify(source: &Source) -> Result<Verified, Failure> {
    let mut progress = output::progress_lines();
    let report = |rows| progress.count(|| format!("verified {rows} rows"));
    Verified::read(source.open()?, report).map_err(|error| unusable(source, &error))
}

fn unusable(source: &Source, error: &backup::Error) -> Failure {
    let advice = match error {
        backup::Error::Io(_) => "the backup may be intact, so try again",
        backup::Error::Related { advice, .. } => advice,
        _ if source.is_chosen() => "choose an older backup with --at",
        _ => "use another backup",
    };
    Failure::refused(format!("cannot restore {source}: {error}; {advice}"))
}

impl From<archive::Error> for Failure {
    fn from(error: archive::Error) -> Self {
        let exit = match error.kind() {
            ErrorKind::Invalid | ErrorKind::NotFound | ErrorKind::Ambiguous | ErrorKind::Denied => {
                Exit::Usage
            }
            ErrorKind::Identity | ErrorKind::Damaged => Exit::Refused,
            ErrorKind::Full | ErrorKind::Stalled | ErrorKind::Io => Exit::Failure,
        };
        Self::new(exit, format!("{error}\nhint: {}", error.advice()))
    }
}

/// Opens a verified backup for its second pass.
fn reopen(source: &Source, verified: &Verified) -> Result<Reader<Input>, Failure> {
    let reader = verified.reopen(source.open()?).map_err(|error| unusable(source, &error))?;
    if reader.manifest.id != verified.summary.id {
        return Err(Failure::refused(format!("{source} changed after it was verified")));
    }
    Ok(reader)
}

impl Restore {
    /// Streams the backup into this node's cluster.
    pub(crate) async fn execute(self, control: &Control) -> Result<(), Failure> {
        let Self { source, verified, options } = self;
        let rows = verified.summary.rows;
        // Unlike a blocking task, a thread that waits for a stalled store does not delay the exit.
        let (opened, reader) = oneshot::channel();
        std::thread::spawn(move || {
            let _cancelled = opened.send(reopen(&source, &verified));
        });
        let reader = reader.await.map_err(Failure::cannot("open the backup"))??;

        let mut manifest = reader.manifest.clone();
        let extension = reader.extension.clone();
        let secret = manifest
            .switch
            .filter(|_| options.creates_admin)
            .map(|_| Token::secret(rand::random()));
        manifest.tokens.retain(|_| options.keeps_tokens);
        manifest.tokens.extend(secret.as_deref().map(admin_token));

        let (sender, parts) = mpsc::channel(1);
        std::thread::spawn(move || read_parts(reader, rows, &sender));
        let restored = control.restore(&manifest, extension.as_ref(), parts, options.bump).await;
        restored.map_err(Failure::cannot("restore"))?;

        let cluster = api::service::Monitor::status(control).cluster_id;
        output::progress(format_args!("restored {rows} rows into the new cluster {cluster}"));
        if let Some(secret) = secret {
            output::progress("auth is enabled; this administrator token is shown only once:");
            // The restore is complete and cannot be repeated, so this does not fail the command.
            if let Err(error) = output::try_data(secret) {
                output::warning(format_args!(
                    "cannot print the token: {error}; create another with the operator's \
                     certificate and `rdbctl auth token create --role {ADMIN}`"
                ));
            }
        }
        Ok(())
    }
}

fn read_parts(mut reader: Reader<Input>, all: u64, to: &mpsc::Sender<Result<Vec<Part>, String>>) {
    let mut progress = output::progress_lines();
    let mut batch = Vec::new();
    let mut bytes = 0;
    let last = loop {
        let part = match reader.part() {
            Ok(Some(part)) => part,
            Ok(None) => break Ok(batch),
            Err(error @ backup::Error::Damaged(_)) => break Err(format!("{error}; {START_OVER}")),
            Err(error) => break Err(format!("{error}; {UNFINISHED}")),
        };
        bytes += part.rows.iter().map(|row| row.value.len()).sum::<usize>();
        batch.push(part);
        if batch.len() < BATCH_PARTS && bytes < BATCH_BYTES {
            continue;
        }

        if to.blocking_send(Ok(std::mem::take(&mut batch))).is_err() {
            return;
        }
        bytes = 0;
        progress.count(|| format!("restored {} of {all} rows", reader.rows()));
    };
    let _restore_has_ended = to.blocking_send(last);
}

fn admin_token(secret: &str) -> Token {
    Token {
        hash: TokenHash::of(secret),
        name: ADMIN.to_owned(),
        role: ADMIN.to_owned(),
        created_ms: SystemClock.wall_ms(),
        expires_ms: None,
        last_used_ms: None,
    }
}
