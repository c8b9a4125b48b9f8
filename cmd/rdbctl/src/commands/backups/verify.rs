//! `rdbctl backups verify`: reads a whole backup, and prints its summary.

mod continuous;

use std::fmt::Display;
use std::path::{Path, PathBuf};

use api::auth::audit::time_text;
use archive::{Choice, Identities, Input, S3Options};
use backup::Summary;
use clap::Args;
use cli::backup::{SourceArgs, is_stream};
use serde_json::json;

use crate::backup_source::{BackupSource, unusable, warn_of_newer_clusters};
use crate::context::Context;
use crate::error::{CommandError, usage};
use crate::flags::OutputFormat;
use crate::input;
use crate::output::{self, Output};

/// Check a whole backup, and print a summary of it or the error.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  rdbctl backup verify night.backup -o json
  rdbctl backup verify s3://bucket/prod --at 2027-01-05T10:00:00Z --identity key.txt

In a destination, it checks what `rdb restore` would use. If that is the continuous backup, it
downloads those files to the temporary directory, a few at a time, and the plain format has the word
`continuous`, the cluster and the instant. `rdb recover DESTINATION --dry-run` also replays them.")]
pub(crate) struct VerifyArgs {
    /// A backup file or S3 object, a directory or `s3://BUCKET/PREFIX`, or `-` for stdin.
    source: PathBuf,
    #[command(flatten)]
    pub(super) flags: SourceArgs,
}

pub(super) fn run(context: &Context, args: &VerifyArgs) -> Result<Output, CommandError> {
    let VerifyArgs { source, flags } = args;
    let verbosity = context.global.verbosity();
    let (name, bytes) = if is_stream(source) {
        (source.display().to_string(), open_stream(source, flags)?)
    } else {
        let source = match flags.choose(source, S3Options::default())? {
            Choice::Backup(backup) => BackupSource::announce(backup, verbosity),
            Choice::Log(replay, backup) => {
                if let Some(backup) = backup {
                    warn_of_newer_clusters(&backup);
                    let note = format!("checking the continuous backup, and not {backup}");
                    output::progress(verbosity).note(&note);
                }
                return continuous::run(context, *replay);
            }
        };
        (source.to_string(), source.input()?)
    };
    let mut progress = output::progress(verbosity);
    let report = |rows| progress.count(|| format!("checked {rows} rows"));
    let summary = backup::verify(bytes, report).map_err(|error| unusable(&name, &error))?;
    let format = context.format();
    Ok(Output::raw_if_plain(shown(&summary, name, format), format))
}

fn open_stream(stream: &Path, args: &SourceArgs) -> Result<Input, CommandError> {
    if args.has_selection() {
        let message = "--at and --cluster choose among the backups of a destination".to_owned();
        return Err(usage(message, "leave them out when the backup comes from a pipe"));
    }
    Ok(Identities::load(&args.identity)?.decrypt(input::open(stream)?)?)
}

/// Formats the summary of a backup that was read or written.
pub(crate) fn shown(summary: &Summary, file: impl Display, format: OutputFormat) -> String {
    let Summary { cluster, taken_ms, collections, rows, bytes, auth_enabled, .. } = summary;
    match format {
        OutputFormat::Json | OutputFormat::Ndjson => {
            format!("{}\n", json!({"file": file.to_string(), "backup": summary}))
        }
        OutputFormat::Plain => format!("{file}\n"),
        OutputFormat::Table => format!(
            "{file}: {rows} rows ({}) in {collections} collections, auth {}\n\
             cluster {cluster} as of {}\n",
            cli::size::approximate(*bytes),
            if *auth_enabled { "on" } else { "off" },
            time_text(*taken_ms),
        ),
    }
}
