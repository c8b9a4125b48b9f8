//! `rdb restore -`: saves the backup in a temporary file, because a restore reads it twice.

use std::fs::File;
use std::io;
use std::path::Path;

use archive::{Location, Source};
use cli::backup::SourceArgs;

use super::Options;
use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::node::access::nearest_folder;
use crate::scratch::Scratch;

/// Restores the backup on stdin.
pub(crate) fn run(config: Config, args: &SourceArgs, options: Options) -> Result<Exit, Failure> {
    if args.identity.iter().any(|file| file == Path::new("-")) {
        return Err(Failure::usage(
            "the backup and its key cannot both come from stdin; decrypt it with `age -d`",
        ));
    }

    // This copy has a name, so a kill leaves it behind. That matters least in TMPDIR, and a hidden
    // entry in the data directory does not stop a start.
    let hidden = nearest_folder(&config.node.data).join(".stdin");
    let scratch = Scratch::in_temp_dir().or_else(|_| Scratch::beside(&hidden))?;

    let copy = scratch.path.join("stdin");
    let saved = File::create(&copy).and_then(|mut file| io::copy(&mut io::stdin(), &mut file));
    saved.map_err(Failure::cannot(format!("save the backup in {}", scratch.path.display())))?;

    let source = Source::resolve(&Location::Path(copy), args.options(config.s3.clone())?)?;
    super::run(config, source, options)
}
