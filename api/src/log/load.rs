//! The steps of a bulk load, which fills an ordered collection with rows that keep the revisions
//! and lease ids of another store.
//!
//! Renumbering them would break the clients that remember a revision: a lock's waiter would find no
//! predecessor, and take a lock that is held.

use bytes::Bytes;

use crate::limits::{KEY_BYTES_MAX, LEASE_TTL_MS, LOAD_ITEMS_MAX, TXN_BYTES_MAX};
use crate::row::{LeaseId, Row};
use crate::{CollectionId, encode_enum, version};

/// The highest revision that a load accepts. It leaves room for the writes and restores after it.
const REVISION_MAX: u64 = 1 << 62;

/// How fast [`version_floor`] rises: about a million versions a second.
const VERSIONS_PER_MS: u64 = 1 << 10;

/// A clock outside the years 2004 to 2109 counts as the nearer of the two. The floor thus stays
/// far above a cluster that began at zero, and far below 2^53, where JSON numbers become inexact.
const CLOCK_MIN_MS: u64 = 1 << 40;
const CLOCK_MAX_MS: u64 = 1 << 42;

/// The version at which a backup with long versions continues if it is restored at `time_ms`. A
/// load may go up to it, so that it can restore a collection of any backup.
pub fn version_floor(time_ms: u64) -> u64 {
    VERSIONS_PER_MS * time_ms.clamp(CLOCK_MIN_MS, CLOCK_MAX_MS)
}

/// One step of a bulk load. The collection serves nothing else from the first step to the last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Load {
    /// Starts the load in a collection that was never written.
    Begin {
        /// The source's revision. The collection continues above it.
        revision: u64,
    },
    /// Adds leases, each with its TTL in milliseconds.
    Leases(Vec<(LeaseId, u64)>),
    /// Adds rows. Their leases must have been added before.
    Rows(Vec<Row>),
    /// Opens the collection, and starts its leases at their full TTLs.
    Finish {
        /// The number of rows that the collection must have.
        rows: u64,
        /// The number of leases that it must have.
        leases: u64,
    },
    /// Applies changes of a source that is still written. It creates the unknown leases of its
    /// rows with the shortest TTL, and deletes each lease that loses its last row.
    Update {
        /// The collection of the earlier steps, so that a load that was dropped cannot write into
        /// a new one of the same name.
        collection: Option<CollectionId>,
        /// The source's revision. The collection continues above it.
        revision: u64,
        /// The rows to add or replace.
        rows: Vec<Row>,
        /// The keys to delete, if they have a row.
        deleted: Vec<Bytes>,
    },
    /// Like [`Self::Leases`], but also replaces the TTL of a lease that exists.
    SetLeases(Vec<(LeaseId, u64)>),
}

encode_enum!(Load {
    1 => Begin { revision },
    2 => Leases(leases),
    3 => Rows(rows),
    4 => Finish { rows, leases },
    5 => Update { collection, revision, rows, deleted },
    6 => SetLeases(leases),
});

/// Why a step cannot run in any state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLoad {
    /// The step has too many items or bytes.
    #[error("a step of a load has at most {LOAD_ITEMS_MAX} items and {TXN_BYTES_MAX} bytes")]
    TooLarge,
    /// The source's revision is too high.
    #[error("the revision must be at most {REVISION_MAX}")]
    Revision,
    /// A lease's TTL is out of bounds.
    #[error("the ttl_ms of lease {0} must be in {LEASE_TTL_MS:?}")]
    Ttl(LeaseId),
    /// A key is empty or too long.
    #[error("a key has 1 to {KEY_BYTES_MAX} bytes")]
    Key,
    /// The value under this key is longer than this limit.
    #[error("the value of {:?} is too large: at most {} bytes", String::from_utf8_lossy(.0), .1)]
    Value(Bytes, usize),
    /// The revisions of the row under this key are impossible.
    #[error(
        "the row {:?} must have 1 <= created <= version, at least one write, and no TTL",
        String::from_utf8_lossy(.0)
    )]
    Row(Bytes),
}

impl Load {
    /// Checks the step by itself, without looking at the collection.
    pub fn check(&self, value_bytes_max: usize) -> Result<(), InvalidLoad> {
        let leases = self.leases();
        let items = leases.len() + self.rows().len() + self.deleted().len();
        if items > LOAD_ITEMS_MAX || self.bytes() > TXN_BYTES_MAX {
            return Err(InvalidLoad::TooLarge);
        }
        if self.revision() > Some(REVISION_MAX) {
            return Err(InvalidLoad::Revision);
        }
        if let Some((id, _)) = leases.iter().find(|(_, ttl_ms)| !LEASE_TTL_MS.contains(ttl_ms)) {
            return Err(InvalidLoad::Ttl(*id));
        }

        self.deleted().iter().try_for_each(|key| check_key(key))?;
        self.rows().iter().try_for_each(|row| check_row(row, value_bytes_max))
    }

    /// The length of the step's keys and values.
    pub fn bytes(&self) -> usize {
        self.rows().iter().map(Row::bytes).chain(self.deleted().iter().map(Bytes::len)).sum()
    }

    /// The source's revision, if the step raises the collection's.
    pub fn revision(&self) -> Option<u64> {
        match self {
            Self::Begin { revision } | Self::Update { revision, .. } => Some(*revision),
            _ => None,
        }
    }

    /// The rows that the step stores.
    pub fn rows(&self) -> &[Row] {
        if let Self::Rows(rows) | Self::Update { rows, .. } = self { rows } else { &[] }
    }

    /// The lowest cluster version at which the step may be proposed.
    pub fn cluster_version(&self) -> u32 {
        match self {
            Self::Update { .. } | Self::SetLeases(_) => version::LOAD_UPDATES,
            _ => version::MINIMUM,
        }
    }

    fn leases(&self) -> &[(LeaseId, u64)] {
        if let Self::Leases(leases) | Self::SetLeases(leases) = self { leases } else { &[] }
    }

    fn deleted(&self) -> &[Bytes] {
        if let Self::Update { deleted, .. } = self { deleted } else { &[] }
    }
}

fn check_key(key: &[u8]) -> Result<(), InvalidLoad> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) { Ok(()) } else { Err(InvalidLoad::Key) }
}

fn check_row(row: &Row, value_bytes_max: usize) -> Result<(), InvalidLoad> {
    let lineage = row.lineage.unwrap_or_default();
    check_key(&row.key)?;
    if row.value.len() > value_bytes_max {
        return Err(InvalidLoad::Value(row.key.clone(), value_bytes_max));
    }
    let is_possible = (1..=row.version).contains(&lineage.created)
        && (1..=REVISION_MAX).contains(&lineage.writes)
        && row.ttl_ms.is_none();
    if is_possible { Ok(()) } else { Err(InvalidLoad::Row(row.key.clone())) }
}
