//! Change records, which list the rows that changed while their shard was being moved.
//!
//! They are in the table `meta`: `2 | move:8 | log index:8 | command:2 | [number:4]` -> sealed
//! `version:8 | row key`.

use api::MoveId;
use disk::Fault;
use disk::fault::OrFault;

use super::seal;
use super::tables::Tables;
use crate::overlay::RwTxn;

/// The first byte of a change record's key.
pub(crate) const KIND_CHANGE: u8 = 2;

/// Returns the key prefix of a move's change records.
pub(crate) fn changes_prefix(id: MoveId) -> Vec<u8> {
    [&[KIND_CHANGE][..], &id.0.to_be_bytes()].concat()
}

/// Writes the change records of one command.
pub(crate) struct ChangeRecorder {
    /// The key of the first record.
    key: Vec<u8>,
    recorded: u32,
}

impl ChangeRecorder {
    /// Creates the recorder for a command of the entry at `index`.
    pub(crate) fn new(id: MoveId, (index, command): (u64, u16)) -> Self {
        let key = [&changes_prefix(id)[..], &index.to_be_bytes(), &command.to_be_bytes()].concat();
        Self { key, recorded: 0 }
    }

    /// Records that the command wrote or deleted this version of a row.
    pub(crate) fn record(
        &mut self,
        tables: &Tables,
        txn: &mut RwTxn<'_>,
        version: u64,
        row_key: &[u8],
    ) -> Result<(), Fault> {
        let mut key = self.key.clone();
        // The first record has no number, as in releases whose commands change only one row.
        if self.recorded > 0 {
            key.extend(self.recorded.to_be_bytes());
        }
        self.recorded += 1;
        let value = seal::seal(&key, [&version.to_be_bytes(), row_key].concat());
        tables.meta.put(txn, &key, &value).or_fault("record changed row", tables.path())
    }
}
