//! Keeps a command from replacing a file of another kind than the one that it writes.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::error::{CommandError, usage};

/// Enough to recognize a file, also one that is compressed.
const START_BYTES: u64 = 4 << 10;

/// Fails if `path` is a file with contents whose start does not satisfy `is_same_kind`. `kind`
/// names what the command writes.
pub(crate) fn check(
    path: &Path,
    kind: &str,
    is_same_kind: fn(&[u8]) -> bool,
) -> Result<(), CommandError> {
    if !path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) {
        return Ok(());
    }

    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(START_BYTES).read_to_end(&mut start));
    let problem = match read {
        Ok(_) if is_same_kind(&start) => return Ok(()),
        Ok(_) => format!("is not {kind}"),
        Err(error) => format!("cannot be read: {error}"),
    };
    Err(usage(
        format!("{} already exists, and {problem}", path.display()),
        "nothing was written; choose another file, or remove this one first",
    ))
}
