//! Damage: what is wrong with a data file, and on which page.

use std::io;
use std::path::Path;

use crate::fault::Fault;

/// Why a file did not pass.
#[derive(Debug)]
pub(super) enum Damage {
    /// The system did not give the bytes.
    Unread(io::Error),
    /// The bytes are not what LMDB writes.
    Page {
        /// The page.
        number: u64,
        /// What is wrong.
        what: String,
    },
    /// The pages do not fit together.
    File(String),
}

impl Damage {
    pub(super) fn into_fault(self, operation: &'static str, path: &Path) -> Fault {
        match self {
            Self::Unread(error) => Fault::io(operation, path, error),
            Self::Page { number, what } => {
                Fault::corrupt(operation, path, format!("page {number}: {what}"))
            }
            Self::File(what) => Fault::corrupt(operation, path, what),
        }
    }
}

/// Damage of a page, unless `holds`.
pub(super) fn expect(
    holds: bool,
    number: u64,
    what: impl FnOnce() -> String,
) -> Result<(), Damage> {
    if holds { Ok(()) } else { Err(Damage::Page { number, what: what() }) }
}
