//! Encodes a batch of changes for the journal.
//!
//! Each record is encoded as `table:1 | key length:1 | key | record length:4 | record`, where
//! table 1 is `groups` and table 2 is `log`.

use bytes::{Buf, BufMut, Bytes};

use crate::key::{self, Key};
use crate::store::{Change, Table};

/// Larger batches go straight to the environment, because writing them twice would take longer
/// than the sync that the journal saves.
pub(super) const BYTES_MAX: usize = 256 << 10;

/// The overhead per record: the table and two lengths.
const HEAD_BYTES: usize = 1 + 1 + 4;

/// Encodes a batch. Returns `None` if the batch must bypass the journal, because it deletes, is
/// too large, or writes to table `system`.
pub(super) fn encode(changes: &[Change]) -> Option<Vec<u8>> {
    let bytes = |change: &Change| match change {
        Change::Put { key, record, .. } => HEAD_BYTES + key.as_slice().len() + record.len(),
        Change::Delete { .. } => 0,
    };
    let bytes = changes.iter().map(bytes).sum();
    if bytes > BYTES_MAX {
        return None;
    }

    let mut batch = Vec::with_capacity(bytes);
    for change in changes {
        let Change::Put { table, key, record } = change else { return None };
        let table = match table {
            Table::System => return None,
            Table::Groups => 1,
            Table::Log => 2,
        };
        batch.put_u8(table);
        batch.put_u8(u8::try_from(key.as_slice().len()).ok()?);
        batch.put_slice(key.as_slice());
        batch.put_u32(u32::try_from(record.len()).ok()?);
        batch.put_slice(record);
    }
    Some(batch)
}

/// Decodes the output of [`encode`]. Returns `None` if it is malformed.
pub(super) fn decode(mut batch: Bytes) -> Option<Vec<Change>> {
    let mut changes = Vec::new();
    while batch.has_remaining() {
        let table = batch.try_get_u8().ok()?;
        let key_bytes = batch.try_get_u8().ok()?;
        let stored = take(&mut batch, key_bytes.into())?;
        let (table, key) = match table {
            1 => (Table::Groups, key::parse_fact(&stored).map(|(gid, fact)| Key::fact(gid, fact))),
            2 => (Table::Log, key::parse_entry(&stored).map(|(gid, at)| Key::entry(gid, at))),
            _ => return None,
        };
        let record_bytes = usize::try_from(batch.try_get_u32().ok()?).ok()?;
        let record = take(&mut batch, record_bytes)?;
        changes.push(Change::Put { table, key: key?, record });
    }
    Some(changes)
}

fn take(batch: &mut Bytes, bytes: usize) -> Option<Bytes> {
    (bytes <= batch.len()).then(|| batch.split_to(bytes))
}

#[cfg(test)]
mod tests {
    use api::GroupId;
    use fuzz::{Taken, Target};

    use super::*;
    use crate::key::Fact;

    fn put(table: Table, key: Key, bytes: usize) -> Change {
        Change::Put { table, key, record: vec![7; bytes].into() }
    }

    fn batch() -> [Change; 2] {
        let (fact, entry) = (Key::fact(GroupId(3), Fact::Vote), Key::entry(GroupId(1), 9));
        [put(Table::Groups, fact, 0), put(Table::Log, entry, 300)]
    }

    #[test]
    fn batches_with_deletes_large_values_or_system_keys_bypass_the_journal() {
        let key = Key::entry(GroupId(1), 9);
        assert!(encode(&batch()).is_some());
        assert_eq!(encode(&[Change::Delete { table: Table::Log, from: key, to: key }]), None);
        assert_eq!(encode(&[put(Table::Log, key, BYTES_MAX)]), None);
        assert_eq!(encode(&[put(Table::System, Key::system("clean"), 1)]), None);
    }

    #[test]
    fn fuzz_batches() {
        let seeds = [encode(&batch()).unwrap(), Vec::new()];
        let memory = |bytes| 64 * bytes + 1024;
        Target::new("journal batches", seeds).memory(memory).run(|input| {
            let encoded = Bytes::copy_from_slice(input.bytes);
            match input.decode(|_| decode(encoded)) {
                Some(changes) => {
                    assert_eq!(encode(&changes).as_deref(), Some(input.bytes));
                    Taken::Read
                }
                None => Taken::refused("no batch"),
            }
        });
    }
}
