//! The values of the system rows that hold a collection's metadata and leases.

use api::encode_struct;
pub(crate) use api::row::LeaseRecord;

/// The state of a partition's history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// Whether the collection is ordered.
    pub ordered: bool,
    /// The current revision. It is 0 in a hashed collection.
    pub revision: u64,
    /// Clients may not read below this revision. It is 0 in a hashed collection.
    pub compacted: u64,
    /// Changes up to this version may be gone.
    pub trimmed: u64,
    /// Whether a client has compacted to `compacted`, rather than the history starting there.
    pub was_compacted: bool,
    /// Whether a bulk load has begun and not finished.
    pub loading: bool,
}

encode_struct!(Metadata { ordered, revision, compacted, trimmed, was_compacted, loading });

impl Metadata {
    /// The metadata of an ordered collection whose history starts at `revision`.
    pub(crate) fn starting_at(revision: u64) -> Self {
        Self {
            ordered: true,
            revision,
            compacted: revision,
            trimmed: revision - 1,
            ..Self::default()
        }
    }

    /// The oldest revision that clients may read.
    pub(crate) fn oldest_revision(&self) -> u64 {
        self.compacted.max(self.trimmed)
    }

    /// The lowest position from which a watch may resume. A compaction keeps the events of its own
    /// revision.
    pub(crate) fn oldest_position(&self) -> u64 {
        self.compacted.saturating_sub(1).max(self.trimmed)
    }
}
