//! The error type of the page check.

use std::io;
use std::path::Path;

use crate::fault::Fault;

/// Why a data file failed the check.
#[derive(Debug)]
pub(super) enum Damage {
    /// The file could not be read.
    Io(io::Error),
    /// A page is corrupt.
    Page {
        /// The page number.
        number: u64,
        /// A description of the problem.
        what: String,
    },
    /// The pages are inconsistent with each other.
    File(String),
    /// The pages in the page cache are intact, but the device does not have them.
    Mismatch(String),
    /// This transaction is whole, but its meta page has an old id.
    Unfinished {
        /// The id that it should have.
        transaction: u64,
    },
}

impl Damage {
    pub(super) fn into_fault(self, operation: &'static str, path: &Path) -> Fault {
        match self {
            Self::Io(error) => Fault::io(operation, path, error),
            Self::Page { number, what } => {
                Fault::corrupt(operation, path, format!("page {number}: {what}"))
            }
            Self::File(what) => Fault::corrupt(operation, path, what),
            Self::Mismatch(what) => Fault::mismatch(operation, path, what),
            Self::Unfinished { transaction } => {
                let what = format!(
                    "the meta page of transaction {transaction} has an old id, after a failed \
                     write or a flipped bit"
                );
                Fault::corrupt(operation, path, what)
                    .advise("nothing is lost: start the node, which completes that commit")
            }
        }
    }
}

/// Reports page `number` as corrupt unless `holds` is true.
pub(super) fn expect(
    holds: bool,
    number: u64,
    what: impl FnOnce() -> String,
) -> Result<(), Damage> {
    if holds { Ok(()) } else { Err(Damage::Page { number, what: what() }) }
}
