//! The values of the system rows that hold a collection's history and leases.

use api::codec::{Malformed, Reader};
use api::encode::Encode;
use api::encode_struct;
use api::row::Attributes;
pub(crate) use api::row::LeaseRecord;
use api::watch::EventKind;
use bytes::{Bytes, BytesMut};

use super::row::Row;

/// The longest value that is copied into the change log. A longer one takes about as long to send
/// as to look up.
pub(crate) const COPIED_BYTES_MAX: usize = 1 << 10;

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

/// The value of a change log row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChangeRecord {
    /// The shard time of the change.
    pub(crate) time_ms: u64,
    pub(crate) kind: EventKind,
    /// What a put wrote, unless its value is longer than [`COPIED_BYTES_MAX`].
    pub(crate) copy: Option<(Attributes, Bytes)>,
}

impl ChangeRecord {
    pub(crate) fn new(time_ms: u64, kind: EventKind, written: Option<Row<'_>>) -> Self {
        let short = written.filter(|row| row.value.len() <= COPIED_BYTES_MAX);
        let copy = short.map(|row| (row.attributes, Bytes::copy_from_slice(row.value)));
        Self { time_ms, kind, copy }
    }
}

/// The copy has no flag byte: it is present if any bytes follow the kind.
impl Encode for ChangeRecord {
    fn put(&self, to: &mut BytesMut) {
        (self.time_ms, self.kind).put(to);
        self.copy.iter().for_each(|copy| copy.put(to));
    }

    fn take(reader: &mut Reader) -> Result<Self, Malformed> {
        let (time_ms, kind) = Encode::take(reader)?;
        let copy = (!reader.is_empty()).then(|| Encode::take(reader)).transpose()?;
        Ok(Self { time_ms, kind, copy })
    }
}
