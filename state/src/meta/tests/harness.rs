//! Harness: a meta machine, entry by entry, without a store.

use api::{
    Answers, Content, GroupId, Header, MetaCommand, MetaOperation, Payload, RequestClass,
    RequestId, ShardId,
};
use disk::Environment;
use tempfile::TempDir;

use crate::machine::Machine;
use crate::meta::MetaState;
use crate::row_table::RowTable;
use crate::tests::{self, Dump};
use crate::view::{View, begin_read};

/// A meta group with one replica and no log.
pub(super) struct Harness {
    environment: Environment,
    rows: RowTable,
    machine: Machine,
    index: u64,
    _dir: TempDir,
}

impl Harness {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (environment, tables) = tests::open(dir.path());
        let txn = begin_read(&environment).unwrap();
        let rows = RowTable::load(&tables, &txn).unwrap();
        let machine = Machine::load(GroupId::META, &tables, &txn).unwrap();
        Self { environment, rows, machine, index: 0, _dir: dir }
    }

    /// Applies payloads in one transaction.
    pub(super) fn apply_all(&mut self, payloads: &[Payload]) -> Vec<Answers> {
        let mut txn = self.environment.heed().write_txn().unwrap();
        let mut answers = Vec::new();
        for payload in payloads {
            self.index += 1;
            let answer = self.machine.apply(&mut self.rows, &mut txn, self.index, payload).unwrap();
            answers.push(answer);
        }
        txn.commit().unwrap();
        let meta = self.machine.meta.as_ref().unwrap();
        meta.publish();
        assert_eq!(self.state().defect(), None);
        assert_eq!(**meta.views.borrow(), *self.state());
        answers
    }

    /// Loads the machine again, as a restart does.
    pub(super) fn reopen(&mut self) {
        let before = self.state().clone();
        let txn = self.environment.heed().read_txn().unwrap();
        self.machine = Machine::load(GroupId::META, &self.rows.tables, &txn).unwrap();
        assert_eq!(*self.state(), before, "what was written is what was meant");
    }

    pub(super) fn state(&self) -> &MetaState {
        &self.machine.meta.as_ref().unwrap().state
    }

    /// Every byte of every table.
    pub(super) fn dump(&self) -> Dump {
        tests::dump(&View::new(begin_read(&self.environment).unwrap(), self.rows.frozen()))
    }
}

/// A payload of one command per operation, asked under ids from `number` on.
pub(super) fn payload(number: u64, time_ms: u64, operations: &[MetaOperation]) -> Payload {
    let numbered = (number..).zip(operations);
    let commands = numbered.map(|(number, operation)| {
        let header = Header {
            id: RequestId::made_here(1, number),
            class: RequestClass::Internal,
            issued_at_ms: time_ms,
            fingerprint: operation.fingerprint(),
            shard: ShardId(0),
            collection: api::CollectionId(0),
        };
        MetaCommand { header, operation: operation.clone() }.encode()
    });
    Payload::encode(time_ms, &Content::Commands(commands.collect()))
}
