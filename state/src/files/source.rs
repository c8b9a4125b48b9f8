//! Remembers which node a state was copied from, in the file `copied-from` beside it.
//!
//! A copy has the faults of its source, so it is no second witness for it. The file stays until a
//! comparison has confirmed the copy. All functions block on the disk.

use std::fs;
use std::path::Path;

use api::NodeId;
use disk::Fault;
use disk::file::{remove_if_present, write_durably};

const FILE: &str = "copied-from";

/// Records the source of a copy. Call it just before the step that makes the copy the state.
pub(crate) fn record(folder: &Path, source: NodeId) -> Result<(), Fault> {
    write_durably(&folder.join(FILE), source.0.to_string().as_bytes())
}

/// Returns the source of the state, unless the other voters have confirmed it since.
pub fn read(folder: &Path) -> Option<NodeId> {
    fs::read_to_string(folder.join(FILE)).ok()?.parse().ok().map(NodeId)
}

/// Records that the other voters have confirmed the state.
pub fn forget(folder: &Path) -> Result<(), Fault> {
    remove_if_present(&folder.join(FILE))
}
