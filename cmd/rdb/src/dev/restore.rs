//! Prepares the `rdb restore` that the first node of `rdb dev --restore` runs.

use std::ffi::OsString;

use api::auth::audit::time_text;
use archive::Choice;
use cli::backup::is_stream;

use crate::dev::{DevArgs, settings};
use crate::exit::Failure;
use crate::restore::{self, selected};

/// Chooses and verifies the backup, if `--restore` is given, and returns the arguments for
/// `rdb restore`. They name that backup or instant, because a destination may get a newer one.
pub(super) fn prepare(args: &DevArgs) -> Result<Option<Vec<OsString>>, Failure> {
    let Some(named) = &args.restore else { return Ok(None) };
    if let Some(pipe) = args.source.identity.iter().find(|file| is_stream(file)) {
        let pipe = pipe.display();
        return Err(Failure::usage(format!(
            "--identity {pipe} is read twice, so it must be a file"
        )));
    }
    let mut arguments = args.source.access_flags();
    let source = match selected::choose(named, &args.source, settings::s3_options(&args.set)?)? {
        Choice::Backup(source) => {
            restore::verify(&source, &args.data_dir)?;
            if source.is_chosen() { source.to_string().into() } else { named.into() }
        }
        Choice::Log(replay, _) => {
            arguments.push(format!("--at={}", time_text(replay.time_ms)).into());
            arguments.push(format!("--cluster={}", replay.cluster()).into());
            named.into()
        }
    };

    arguments.extend(args.tokens.drop_tokens.then(|| OsString::from("--drop-tokens")));
    arguments.extend(args.bump.bump_revision.map(|bump| format!("--bump-revision={bump}").into()));
    arguments.extend(args.copy.copy.then(|| OsString::from("--copy")));
    arguments.push("--".into());
    arguments.push(source);
    Ok(Some(arguments))
}
