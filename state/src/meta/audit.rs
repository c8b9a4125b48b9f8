//! The audit log: the most recent commands that named their actor, and changed the state or
//! reported an act.
//!
//! `11 | number:8` -> `last group:4 | command`. The group is the highest group id after the
//! command. If the command created a group, this is its id.

use std::mem::discriminant;
use std::ops::Bound;
use std::time::Duration;

use api::auth::audit::{Act, Record, Start};
use api::limits::RANGE_BYTES_MAX;
use api::topology::Topology;
use api::{GroupId, MetaCommand, MetaOperation};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;

use super::rows::KIND_AUDIT;
use super::state::MetaState;
use crate::format::seal;
use crate::format::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};
use crate::read::view::View;

fn key(number: u64) -> Vec<u8> {
    [&[KIND_AUDIT][..], &number.to_be_bytes()].concat()
}

fn number(key: &[u8]) -> Option<u64> {
    key.strip_prefix(&[KIND_AUDIT])?.try_into().ok().map(u64::from_be_bytes)
}

/// Returns the number of the newest record, or 0 if there is none.
fn last_number(tables: &Tables, txn: &RoTxn<'_>) -> Result<u64, Fault> {
    let last = tables.meta.get_lower_than(txn, &[KIND_AUDIT + 1]);
    Ok(last.or_fault("read audit", tables.path())?.and_then(|(key, _)| number(key)).unwrap_or(0))
}

/// Appends the command that produced `state`, and deletes the oldest record beyond `kept_max`.
pub(super) fn record(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    command: &MetaCommand,
    state: &MetaState,
    kept_max: u64,
) -> Result<(), Fault> {
    let path = tables.path();
    let next = last_number(tables, txn)? + 1;
    let body = [&state.topology.last_group().0.to_be_bytes()[..], &command.encode()].concat();
    tables
        .meta
        .put(txn, &key(next), &seal::seal(&key(next), body))
        .or_fault("write audit", path)?;
    let oldest = key(next.saturating_sub(kept_max));
    tables.meta.delete(txn, &oldest).map(drop).or_fault("trim audit", path)
}

/// Whether the command's principal has a record of such an act within its quiet period.
pub(super) fn is_repeated(
    tables: &Tables,
    txn: &RoTxn<'_>,
    command: &MetaCommand,
    act: &Act,
) -> Result<bool, Fault> {
    let (Some(period), Some(actor)) = (act.quiet_period(), &command.actor) else {
        return Ok(false);
    };

    let path = tables.path();
    for number in (1..=last_number(tables, txn)?).rev() {
        let key = key(number);
        let Some(value) = tables.meta.get(txn, &key).or_fault("read audit", path)? else { break };
        let (_, earlier) = open(&key, value).ok_or_else(|| seal::broken(&key, path))?;
        if Duration::from_millis(command.time_ms().saturating_sub(earlier.time_ms())) >= period {
            break;
        }

        let MetaOperation::Report { act: earlier_act, .. } = &earlier.operation else { continue };
        let is_same_principal = earlier.actor.is_some_and(|it| it.principal == actor.principal);
        if is_same_principal && discriminant(earlier_act) == discriminant(act) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl View {
    /// Returns one page of the meta group's audit records.
    pub fn audit(&self, start: Start, topology: &Topology) -> Result<Vec<Record>, Fault> {
        let after = match start {
            Start::After(number) => number,
            Start::Last(count) => last_number(&self.tables, &self.txn)?.saturating_sub(count),
        };
        let after = key(after);
        let path = self.path();
        let bounds = (Bound::Excluded(&after[..]), Bound::Excluded(&[KIND_AUDIT + 1][..]));

        let mut records = Vec::new();
        let mut bytes = 0;
        for row in self.tables.meta.range(&self.txn, &bounds).or_fault("read audit", path)? {
            let (key, value) = row.or_fault("read audit", path)?;
            records.push(read(key, value, topology).ok_or_else(|| seal::broken(key, path))?);
            bytes += value.len();
            if bytes >= RANGE_BYTES_MAX {
                break;
            }
        }
        Ok(records)
    }
}

fn read(key: &[u8], value: &[u8], topology: &Topology) -> Option<Record> {
    let (group, command) = open(key, value)?;
    let what = (&command.operation, group);
    Some(Record::new((number(key)?, command.time_ms()), command.actor?, what, topology))
}

fn open(key: &[u8], value: &[u8]) -> Option<(GroupId, MetaCommand)> {
    let (group, encoded) = seal::open(key, value)?.split_first_chunk()?;
    let command = MetaCommand::decode(Bytes::copy_from_slice(encoded)).ok()?;
    Some((GroupId(u32::from_be_bytes(*group)), command))
}
