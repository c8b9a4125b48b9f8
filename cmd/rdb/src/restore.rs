//! `rdb restore`: verifies a backup, then runs a node that bootstraps a cluster from it. The node
//! stops when the restore is complete.

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use api::auth::audit::time_text;
use api::auth::{ADMIN, Token, TokenHash};
use api::moves::Part;
use backup::{Reader, Summary};
use control::Control;
use raft::host::clock::{Clock, SystemClock};
use tokio::sync::mpsc;

use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::{node, output};

/// The error message of an interrupted restore.
pub(crate) const UNFINISHED: &str = "the restore is incomplete; rerun the command to resume it";

/// A verified backup that is ready to be restored.
#[derive(Debug)]
pub(crate) struct Restore {
    file: PathBuf,
    summary: Summary,
    keep_tokens: bool,
}

/// Bootstraps a cluster from the backup file, using the node that `config` describes.
pub(crate) fn run(mut config: Config, file: &Path, keep_tokens: bool) -> Result<Exit, Failure> {
    if config.node.groups == 0 {
        return Err(Failure::usage("cluster.groups is 0, but a restore needs at least one group"));
    }
    let summary = verify(file)?;
    let Summary { id, cluster, taken_ms, rows, .. } = summary;
    let taken = time_text(taken_ms);
    output::progress(format_args!("restoring {rows} rows of cluster {cluster} as of {taken}"));
    (config.node.restoring, config.stay_down) = (Some(id), false);
    Ok(node::run(config, Some(Restore { file: file.to_owned(), summary, keep_tokens })))
}

/// Reads and verifies the whole backup file. Call this before writing anything.
pub(crate) fn verify(file: &Path) -> Result<Summary, Failure> {
    let mut progress = output::progress_lines();
    let report = |rows| progress.count(|| format!("verified {rows} rows"));
    backup::verify(open(file)?, report).map_err(|error| invalid_backup(file, &error))
}

fn open(file: &Path) -> Result<BufReader<File>, Failure> {
    let shown = file.display();
    if file.exists() && !file.is_file() || file == Path::new("-") {
        return Err(Failure::usage(format!(
            "{shown} must be a regular file, because it is read twice"
        )));
    }
    let opened = File::open(file).map(BufReader::new);
    opened.map_err(|error| Failure::usage(format!("cannot open {shown}: {error}")))
}

fn invalid_backup(file: &Path, error: &backup::Error) -> Failure {
    Failure::refused(format!("cannot restore {}: {error}; use another backup", file.display()))
}

impl Restore {
    /// Streams the backup into this node's cluster.
    pub(crate) async fn execute(self, control: &Control) -> Result<(), Failure> {
        let Self { file, summary: Summary { id, rows, .. }, keep_tokens } = self;
        let reader = Reader::open(open(&file)?).map_err(|error| invalid_backup(&file, &error))?;
        let (mut manifest, extension) = (reader.manifest.clone(), reader.extension.clone());
        if manifest.id != id {
            return Err(Failure::refused(format!(
                "{} changed after it was verified",
                file.display()
            )));
        }
        let secret = manifest.switch.map(|_| Token::secret(rand::random()));
        manifest.tokens.retain(|_| keep_tokens);
        manifest.tokens.extend(secret.as_deref().map(admin_token));
        let (sender, parts) = mpsc::channel(2);
        std::thread::spawn(move || read_parts(reader, rows, &sender));
        let restored = control.restore(&manifest, extension.as_ref(), parts).await;
        restored.map_err(Failure::cannot("restore"))?;
        let cluster = api::service::Monitor::status(control).cluster_id;
        output::progress(format_args!("restored {rows} rows into the new cluster {cluster}"));
        if let Some(secret) = secret {
            output::progress("auth is enabled; this administrator token is shown only once:");
            output::data(secret);
        }
        Ok(())
    }
}

fn read_parts(
    mut reader: Reader<BufReader<File>>,
    all: u64,
    to: &mpsc::Sender<Result<Part, String>>,
) {
    let mut progress = output::progress_lines();
    while let Some(part) = reader.part().transpose() {
        let has_failed = part.is_err();
        if to.blocking_send(part.map_err(|error| error.to_string())).is_err() || has_failed {
            return;
        }
        progress.count(|| format!("restored {} of {all} rows", reader.rows()));
    }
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
