//! Checks the files of a continuous backup that lead to one instant.

use std::path::Path;

use api::auth::audit::time_text;
use archive::log::{LogFile, Replay};
use cli::progress::Progress;
use serde_json::json;

use crate::context::Context;
use crate::error::{CommandError, failed};
use crate::flags::OutputFormat;
use crate::output::{self, Output};

pub(super) fn run(context: &Context, mut replay: Replay) -> Result<Output, CommandError> {
    let scratch = tempfile::tempdir().map_err(|error| {
        failed(&format!("cannot create a temporary folder: {error}"), "set TMPDIR to another one")
    })?;

    // As in a restore, an older base or an overlapping segment may stand in for a damaged file.
    let mut progress = output::progress(context.global.verbosity());
    let files = loop {
        let names = replay.plan()?.names();
        let Some((name, error)) = find_damage(&replay, &names, scratch.path(), &mut progress)?
        else {
            break names.len();
        };
        output::note(format_args!("warning: cannot use {}: {error}", replay.discard(name)));
    };

    let cluster = replay.cluster();
    let text = match context.format() {
        OutputFormat::Json | OutputFormat::Ndjson => {
            let continuous = json!({"time_ms": replay.time_ms, "files": files});
            format!("{}\n", json!({"cluster": cluster, "continuous": continuous}))
        }
        OutputFormat::Plain => format!("continuous\t{cluster}\t{}\n", time_text(replay.time_ms)),
        OutputFormat::Table => format!("{replay}: {files} files are intact\n"),
    };
    Ok(text.into())
}

/// Returns the first of these files that is damaged or gone, and why.
fn find_damage<'n>(
    replay: &Replay,
    names: &'n [String],
    scratch: &Path,
    progress: &mut Progress,
) -> Result<Option<(&'n str, archive::Error)>, archive::Error> {
    let mut files = replay.fetch(names.to_vec(), scratch)?;
    for (number, name) in names.iter().enumerate() {
        progress.count(|| format!("checked {number} of {} files", names.len()));
        match files.next().expect("each name has a result").and_then(read_whole) {
            Ok(()) => {}
            Err(error) if error.is_unusable_file() => return Ok(Some((name, error))),
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

fn read_whole(mut file: LogFile) -> Result<(), archive::Error> {
    while file.frame()?.is_some() {}
    Ok(())
}
