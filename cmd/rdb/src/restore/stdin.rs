//! `rdb restore -`: saves the backup in a temporary file, because a restore reads it twice.

use std::fs::File;
use std::io;
use std::path::Path;

use cli::backup::SourceArgs;

use super::Options;
use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::scratch::Scratch;

/// Restores the backup on stdin.
pub(crate) fn run(config: Config, args: &SourceArgs, options: Options) -> Result<Exit, Failure> {
    if args.identity.iter().any(|file| file == Path::new("-")) {
        return Err(Failure::usage(
            "the backup and its key cannot both come from stdin; decrypt it with `age -d`",
        ));
    }

    let scratch = Scratch::in_temp_dir()?;
    let copy = scratch.path.join("stdin");
    let saved = File::create(&copy).and_then(|mut file| io::copy(&mut io::stdin(), &mut file));
    saved.map_err(Failure::cannot("save the backup in TMPDIR"))?;

    let source = super::resolve(&copy, args, config.s3.clone())?;
    super::run(config, source, options)
}
