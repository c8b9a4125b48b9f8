//! `rdb restore`: verifies a backup or an etcd snapshot, then runs a node that bootstraps a cluster
//! from it. The node stops when the restore is complete.

mod contents;
mod etcd;
pub(crate) mod if_needed;
pub(crate) mod selected;
pub(crate) mod stdin;

use std::path::Path;

use api::RowKind;
use api::auth::{ADMIN, Token, TokenHash};
use api::moves::{MovedRow, Part};
use archive::{ErrorKind, Source};
use clap::Args;
use control::Control;
use raft::host::clock::{Clock, SystemClock};
use tokio::sync::{mpsc, oneshot};

use self::contents::{Contents, Opened, PartError};
use self::etcd::Target;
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
    contents: Contents,
    options: Options,
}

/// How the new cluster differs from its backup.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    /// Whether the backup's tokens become invalid.
    pub(crate) drops_tokens: bool,
    /// Whether an administrator token is created and printed, if the backup has auth.
    pub(crate) creates_admin: bool,
    /// The value of `--bump-revision`.
    pub(crate) bump: Option<u64>,
    /// Whether the new cluster runs beside the old one, instead of replacing it.
    pub(crate) is_copy: bool,
    /// The collection for an etcd snapshot, if it is not the default.
    pub(crate) into: Option<String>,
    /// Whether an etcd snapshot may lack its checksum.
    pub(crate) skips_hash_check: bool,
}

/// The flags that choose what a restore does with tokens.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct TokenFlags {
    /// Keep the backup's tokens valid, including those that were revoked later. This is the
    /// default.
    #[arg(long)]
    keep_tokens: bool,
    /// Make the backup's tokens invalid.
    #[arg(long, conflicts_with = "keep_tokens")]
    pub(crate) drop_tokens: bool,
}

/// The flag that keeps a restore from replacing the backup's cluster.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct CopyFlag {
    /// Create a copy, as for a drill. Clients that use it can still use the original, and it stores
    /// no backups beside another cluster's.
    #[arg(long)]
    pub(crate) copy: bool,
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

    let into = options.into.as_deref();
    let target = Target { data: &config.node.data, stores: &config.node.etcd_stores, into };
    let contents = Contents::verify(source, target)?;
    match &contents {
        Contents::Snapshot { source, conversion } => {
            if !options.skips_hash_check {
                conversion.snapshot.require_digest(&source.to_string()).map_err(Failure::usage)?;
            }
        }
        Contents::Backup { .. } if into.is_some() => {
            return Err(Failure::usage("--into is only for an etcd snapshot"));
        }
        Contents::Backup { .. } => {}
    }
    contents.warnings().iter().for_each(output::warning);

    output::progress(format_args!("restoring {contents}"));
    config.node.restoring = Some(contents.id());
    config.stay_down = false;
    Ok(node::run(config, Some(Restore { contents, options })))
}

/// Fails unless the whole source can be restored. It may take space on the volume of `data`.
pub(crate) fn verify(source: &Source, data: &Path) -> Result<(), Failure> {
    Contents::verify(source.clone(), Target { data, stores: &[], into: None }).map(drop)
}

impl From<archive::Error> for Failure {
    fn from(error: archive::Error) -> Self {
        let exit = match error.kind() {
            ErrorKind::Invalid | ErrorKind::NotFound | ErrorKind::Ambiguous | ErrorKind::Denied => {
                Exit::Usage
            }
            ErrorKind::Identity | ErrorKind::Damaged | ErrorKind::Gap => Exit::Refused,
            ErrorKind::Full | ErrorKind::Stalled | ErrorKind::Io => Exit::Failure,
        };
        Self::new(exit, format!("{error}\nhint: {}", error.advice()))
    }
}

impl Restore {
    /// Streams the backup into this node's cluster.
    pub(crate) async fn execute(self, control: &Control) -> Result<(), Failure> {
        let Self { contents, options } = self;
        let rows = contents.rows();
        // Unlike a blocking task, a thread that waits for a stalled store does not delay the exit.
        let (sender, opened) = oneshot::channel();
        std::thread::spawn(move || {
            let _cancelled = sender.send(contents.open());
        });
        let opened = opened.await.map_err(Failure::cannot("open the backup"))??;

        let (mut manifest, extension) = opened.header();
        let secret = manifest
            .switch
            .filter(|_| options.creates_admin)
            .map(|_| Token::secret(rand::random()));
        let saved_tokens = manifest.tokens.len();
        manifest.tokens.retain(|_| !options.drops_tokens);
        manifest.tokens.extend(secret.as_deref().map(admin_token));

        let (sender, parts) = mpsc::channel(1);
        std::thread::spawn(move || read_parts(opened, rows, &sender));
        let Options { bump, is_copy, .. } = options;
        let restored = control.restore(&manifest, extension.as_ref(), parts, bump, is_copy).await;
        restored.map_err(Failure::cannot("restore"))?;

        let cluster = api::service::Monitor::status(control).cluster_id;
        output::progress(format_args!("restored {rows} rows into the new cluster {cluster}"));
        if saved_tokens > 0 {
            let verb = if options.drops_tokens { "dropped" } else { "kept" };
            output::progress(format_args!("{verb} the backup's {saved_tokens} tokens"));
        }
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

fn read_parts(mut from: Opened, all: u64, to: &mpsc::Sender<Result<Vec<Part>, String>>) {
    let is_of_user = |row: &&MovedRow| {
        row.place().is_some_and(|(_, collection, _)| collection.kind() == Some(RowKind::User))
    };
    let mut progress = output::progress_lines();
    let mut batch = Vec::new();
    let mut bytes = 0;
    let mut rows = 0;
    let last = loop {
        let part = match from.part() {
            Ok(Some(part)) => part,
            Ok(None) => break Ok(batch),
            Err(PartError::Changed(error)) => break Err(format!("{error}; {START_OVER}")),
            Err(PartError::Unreadable(error)) => break Err(format!("{error}; {UNFINISHED}")),
        };
        rows += part.rows.iter().filter(is_of_user).count();
        bytes += part.rows.iter().map(|row| row.value.len()).sum::<usize>();
        batch.push(part);
        if batch.len() < BATCH_PARTS && bytes < BATCH_BYTES {
            continue;
        }

        if to.blocking_send(Ok(std::mem::take(&mut batch))).is_err() {
            return;
        }
        bytes = 0;
        progress.count(|| format!("restored {rows} of {all} rows"));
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
