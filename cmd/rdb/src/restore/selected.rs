//! Finds what a restore's SOURCE means, and replays a continuous backup into a temporary file.

use std::fs::File;
use std::path::Path;

use api::auth::audit::time_text;
use archive::log::Replay;
use archive::{Choice, Location, S3Options, Source, SourceOptions};
use cli::backup::SourceArgs;
use control::recovery::Salvage;
use disk::fault::OrFault;

use crate::exit::Failure;
use crate::node::access::nearest_folder;
use crate::output;
use crate::recover::{Stderr, write};
use crate::scratch::{self, Scratch};

/// A hidden entry in the data directory does not stop a start.
const SCRATCH_NAME: &str = ".replay";

/// The backup file that a restore loads.
pub(crate) struct Selected {
    pub(crate) source: Source,
    /// Holds the file of a replay.
    _scratch: Option<Scratch>,
}

/// Finds what `source` and `args` select, and prints its choice within a destination. `s3` has the
/// defaults of the S3 flags.
pub(crate) fn choose(source: &Path, args: &SourceArgs, s3: S3Options) -> Result<Choice, Failure> {
    let choice = args.choose(source, s3)?;
    let backup = match &choice {
        Choice::Backup(backup) if backup.is_chosen() => {
            output::progress(format_args!("using {backup}"));
            Some(backup)
        }
        Choice::Backup(_) => None,
        Choice::Log(replay, backup) => {
            output::progress(format_args!("using {replay}"));
            backup.as_ref()
        }
    };
    backup.into_iter().flat_map(Source::newer_clusters).for_each(output::warning);
    Ok(choice)
}

impl Selected {
    /// Replays the log if that was chosen, which takes space on the volume of `data`.
    pub(crate) fn new(choice: Choice, data: &Path) -> Result<Self, Failure> {
        // A run that was killed may have begun before the data directory existed.
        data.ancestors().for_each(|folder| scratch::remove_abandoned(&folder.join(SCRATCH_NAME)));
        match choice {
            Choice::Backup(source) => Ok(Self { source, _scratch: None }),
            Choice::Log(replay, _) => Self::replay(*replay, data),
        }
    }

    fn replay(replay: Replay, data: &Path) -> Result<Self, Failure> {
        let time = time_text(replay.time_ms);
        let scratch = Scratch::beside(&nearest_folder(data).join(SCRATCH_NAME))?;
        let salvage = Salvage::from_log(replay, &scratch.path, &Stderr::default())?;
        if !salvage.is_complete() {
            salvage.losses.iter().for_each(output::warning);
            return Err(Failure::refused(format!(
                "the log may lack writes as of {time}, because a group could not be read then\n\
                 hint: choose an earlier instant with --at, or accept the loss: `rdb recover \
                 DESTINATION --at {time} --only-file` writes a file that you can restore"
            )));
        }

        let path = scratch.path.join("replayed.backup");
        write(&salvage, &[], File::create(&path).or_fault("create backup", &path)?)?;
        salvage.delete_states()?;

        let source = Source::resolve(&Location::Path(path), SourceOptions::default())?;
        Ok(Self { source, _scratch: Some(scratch) })
    }
}
