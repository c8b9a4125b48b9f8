//! Prepares the `rdb restore` that the first node of `rdb dev --restore` runs.

use std::ffi::OsString;

use cli::backup::is_stream;

use crate::dev::{DevArgs, settings};
use crate::exit::Failure;
use crate::restore;

/// Chooses and verifies the backup, if `--restore` is given, and returns the arguments for
/// `rdb restore`. They name that backup, because a destination may get a newer one meanwhile.
pub(super) fn prepare(args: &DevArgs) -> Result<Option<Vec<OsString>>, Failure> {
    let Some(named) = &args.restore else { return Ok(None) };
    if let Some(pipe) = args.source.identity.iter().find(|file| is_stream(file)) {
        let pipe = pipe.display();
        return Err(Failure::usage(format!(
            "--identity {pipe} is read twice, so it must be a file"
        )));
    }
    let source = restore::resolve(named, &args.source, settings::s3_options(&args.set)?)?;
    restore::verify(&source, &args.data_dir)?;
    let mut arguments = args.source.access_flags();
    arguments.extend(args.tokens.drop_tokens.then(|| OsString::from("--drop-tokens")));
    arguments.extend(args.bump.bump_revision.map(|bump| format!("--bump-revision={bump}").into()));
    arguments.extend(args.copy.copy.then(|| OsString::from("--copy")));
    arguments.push("--".into());
    arguments.push(if source.is_chosen() { source.to_string().into() } else { named.into() });
    Ok(Some(arguments))
}
