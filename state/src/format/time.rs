//! Group time: the deterministic clock of a Raft group.
//!
//! The leader timestamps every entry, and group time is the largest timestamp applied so far. It is
//! the only clock available while applying an entry. It determines when a request id expires, and
//! whether a request is too old.
//!
//! It is stored sealed in the `system` table: `group time` -> `milliseconds:8`.
//!
//! # Invariants
//!
//! * X1: group time never goes back.

use std::time::{SystemTime, UNIX_EPOCH};

use disk::Fault;
use disk::fault::OrFault;
use failpoints::InjectedBug;

use super::seal;
use super::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};

const KEY_GROUP_TIME: &[u8] = b"group time";

/// A group's time, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupTime(u64);

impl GroupTime {
    /// Reads the time, which is 0 before the first entry.
    pub(crate) fn load(tables: &Tables, txn: &RoTxn<'_>) -> Result<Self, Fault> {
        read_number(tables, txn, KEY_GROUP_TIME).map(|time| Self(time.unwrap_or_default()))
    }

    /// Advances the time to an entry's timestamp if that is later, and returns the current time.
    pub(crate) fn advance(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        stamp_ms: u64,
    ) -> Result<u64, Fault> {
        let stamp_ms =
            if InjectedBug::ClockInApply.is_active() { stamp_ms + clock_ms() } else { stamp_ms };
        if stamp_ms > self.0 {
            write_number(tables, txn, KEY_GROUP_TIME, stamp_ms)?;
            self.0 = stamp_ms;
        }
        assert!(self.0 >= stamp_ms, "X1: group time {} is behind stamp {stamp_ms}", self.0);
        Ok(self.0)
    }

    /// The time in milliseconds.
    pub(crate) fn millis(self) -> u64 {
        self.0
    }
}

/// The wall-clock offset that an injected bug adds. It is below one second, so that requests are
/// still accepted.
fn clock_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.subsec_millis().into()
}

/// Reads a sealed 64-bit number of the `system` table.
pub(crate) fn read_number(
    tables: &Tables,
    txn: &RoTxn<'_>,
    key: &[u8],
) -> Result<Option<u64>, Fault> {
    let Some(body) = seal::read(tables.system, txn, key, tables.path())? else { return Ok(None) };
    let bytes = <[u8; 8]>::try_from(body).map_err(|_| seal::broken(key, tables.path()))?;
    Ok(Some(u64::from_be_bytes(bytes)))
}

/// Writes a sealed 64-bit number of the `system` table.
pub(crate) fn write_number(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    key: &[u8],
    number: u64,
) -> Result<(), Fault> {
    let value = seal::seal(key, number.to_be_bytes().to_vec());
    tables.system.put(txn, key, &value).or_fault("write group number", tables.path())
}

/// A shard's time minus its group's time, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeOffset(pub(crate) i64);

impl TimeOffset {
    pub(crate) const ZERO: Self = Self(0);

    pub(crate) fn between(shard_ms: u64, group_ms: u64) -> Self {
        Self(shard_ms.wrapping_sub(group_ms).cast_signed())
    }

    pub(crate) fn to_shard_time(self, group_ms: u64) -> u64 {
        group_ms.saturating_add_signed(self.0)
    }

    pub(crate) fn to_group_time(self, shard_ms: u64) -> u64 {
        shard_ms.saturating_sub_signed(self.0)
    }
}
