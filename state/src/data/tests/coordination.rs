//! Tests of TTLs, history, transactions and leases, and the helpers that they share.

mod authors;
mod blobs;
mod chains;
mod cost;
mod counts;
mod history;
mod lifetimes;
mod limits;
mod listing;
mod load;
mod model;
mod push;
mod random;
mod shard_time;
mod verify;

use api::action::{Action, LeaseOp, Maintenance};
use api::query::{Query, QueryError, Read, ReadOutput, Reply};
use api::row::{KeyRange, LeaseId, Lifetime, Row};
use api::txn::{Keep, RangeRead, Txn, TxnOp};
use api::watch::{Event, Positions};
use api::{CollectionId, Command, CommandResult, Condition, Operation, Outcome, ShardId, ShardSet};
use bytes::Bytes;

use super::cluster::{append, first};
use super::harness::{Harness, commands};
use crate::format::key::Partition;
use crate::read::view::View;
use crate::rows::summary::{RenewalCursor, Summary};

/// The partition that tests of a single group use.
const PARTITION: Partition = Partition { shard: ShardId(0), collection: CollectionId(1) };

impl Harness {
    /// Builds a new request for [`PARTITION`].
    fn request(&mut self, action: Action) -> Command {
        Command { header: self.header(0, 1, &append("key")), action, author: None }
    }

    /// Runs the actions in one entry.
    fn act_all(&mut self, actions: impl IntoIterator<Item = Action>) -> Vec<CommandResult> {
        let entry = Vec::from_iter(actions.into_iter().map(|action| self.request(action)));
        self.apply(&commands(&entry))
    }

    #[track_caller]
    fn act(&mut self, action: Action) -> Outcome {
        first(self.act_all([action]).remove(0))
    }

    fn query(&self, read: Read) -> Result<Reply, QueryError> {
        query(&self.view(), &[0], 1, read)
    }

    fn revision(&self) -> u64 {
        self.query(Read::Stats).unwrap().revision
    }

    fn rows_at(&self, revision: Option<u64>) -> Result<Vec<Row>, QueryError> {
        let read = RangeRead { range: KeyRange::default(), revision, limit: 100, keys_only: false };
        let ReadOutput::Rows { rows, .. } = self.query(Read::Rows(read))?.found else { panic!() };
        Ok(rows)
    }

    fn keys(&self) -> Vec<Bytes> {
        self.rows_at(None).unwrap().into_iter().map(|row| row.key).collect()
    }

    fn events(&self, after: u64) -> Result<Vec<Event>, QueryError> {
        Ok(watch(&self.view(), &[0], 1, after)?.0)
    }

    fn renewal(&self, number: u64) -> Option<u64> {
        let Partition { shard, collection } = PARTITION;
        self.view().summary().lease((shard, collection, lease(number))).map(|it| it.id)
    }

    /// Checks the tables, and that neither a restart nor other transaction boundaries change them
    /// or the summary.
    fn assert_reproducible(&mut self) {
        self.assert_sound();
        let state = |group: &Self| (group.dump(), describe(group.view().summary()));
        let live = state(self);
        assert!(state(&self.merged()) == live, "one transaction gives another state");
        self.reopen();
        assert_eq!(describe(self.view().summary()), live.1);
    }
}

fn describe(summary: &Summary) -> String {
    let mut leases = summary.renewed(&mut RenewalCursor::default());
    leases.sort_by_key(|(key, _)| *key);
    let recording = Vec::from_iter(summary.recording());
    let oldest = Vec::from_iter(summary.oldest_changes());
    let expiries = Vec::from_iter(summary.expiries());
    format!("{:#?}", (summary.highest_sequence, recording, oldest, expiries, leases))
}

fn rows_opened(work: impl FnOnce()) -> u64 {
    crate::format::row::OPENED.set(0);
    work();
    crate::format::row::OPENED.get()
}

fn shard_set(shards: &[u16]) -> ShardSet {
    shards.iter().copied().map(ShardId).collect()
}

fn query(view: &View, shards: &[u16], collection: u32, read: Read) -> Result<Reply, QueryError> {
    let (collection, shards) = (CollectionId(collection), shard_set(shards));
    view.query(&Query { collection, shards, read }).unwrap()
}

/// Reads one page of events. Returns them, the next position, and whether more follow.
fn watch(
    view: &View,
    shards: &[u16],
    collection: u32,
    after: u64,
) -> Result<(Vec<Event>, u64, bool), QueryError> {
    let after = Some(Positions::uniform(shard_set(shards), after));
    let read = Read::Changes { range: KeyRange::default(), after, previous: true };
    let found = query(view, shards, collection, read)?.found;
    let ReadOutput::Changes { events, position, more } = found else { panic!("{found:?}") };
    Ok((events, position, more))
}

fn lease(number: u64) -> LeaseId {
    LeaseId::new(number).unwrap()
}

fn leased(number: u64) -> Lifetime {
    Lifetime::Lease(lease(number))
}

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Operation {
    Operation::Put { key: key.into(), value: value.into(), condition: Condition::Always }
}

/// A write to an ordered collection.
fn write(operation: Operation, lifetime: Lifetime) -> Action {
    Action::Write { operation, lifetime, ordered: true }
}

/// A put of a permanent row into an ordered collection.
fn set(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Action {
    write(put(key, value), Lifetime::Forever)
}

fn write_op(operation: Operation, lifetime: Lifetime) -> TxnOp {
    TxnOp::Write { operation, lifetime, keep: Keep::NOTHING, previous: false }
}

fn delete_all() -> TxnOp {
    TxnOp::Delete { range: KeyRange::default(), previous: false }
}

fn txn(then: impl IntoIterator<Item = TxnOp>) -> Action {
    Action::Txn(Txn { then: then.into_iter().collect(), ..Txn::default() })
}

fn grant(number: u64, ttl_ms: u64) -> Action {
    Action::Lease(LeaseOp::Grant { id: Some(lease(number)), ttl_ms, owner: String::new() })
}

fn elapse(number: u64, renewal: u64, ms: u64) -> Action {
    Action::Maintain(Maintenance::Elapse { lease: lease(number), renewal, ms })
}

const EXPIRE: Action = Action::Maintain(Maintenance::Expire);
const START_HISTORY: Action = Action::Maintain(Maintenance::StartHistory { ordered: false });
const STOP_HISTORY: Action = Action::Maintain(Maintenance::StopHistory);
const TRIM_ALL: Action =
    Action::Maintain(Maintenance::Trim { before_ms: u64::MAX, through: u64::MAX });
