//! Reads and writes whole files in the format of bbolt, which is etcd's storage engine.
//!
//! A file is an array of pages. The first two are meta pages, and the newer one points to the root
//! bucket, whose values point to the other buckets. A bucket is a B+tree, and each of its nodes
//! takes one or more consecutive pages. Pages that no tree reaches are free.
//!
//! Both directions hold one leaf in memory at a time. Nested buckets, which etcd does not use, and
//! the files of big-endian machines are not supported.

mod page;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use page::{SIGNATURE_BYTES, has_signature};
pub use reader::{Entry, Reader};
pub use writer::{BucketSize, Writer};

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Reading failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The file ends before its last page.
    #[error("it is truncated: it has {found} of {expected} bytes")]
    Truncated {
        /// The length of the file.
        found: u64,
        /// The length that it must have at least.
        expected: u64,
    },
    /// A page breaks a rule of the format.
    #[error("page {page} {problem}")]
    Damaged {
        /// The number of the page.
        page: u64,
        /// What is wrong with it.
        problem: &'static str,
    },
}
