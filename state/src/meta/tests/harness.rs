//! A test harness that applies entries to a meta machine without a store.

use api::auth::audit::Actor;
use api::limits::SHARDS;
use api::replay::Feature;
use api::reshard::{NewGroup, Reshard};
use api::topology::TopologyChange;
use api::{
    ClusterId, CommandResult, CommandResults, Content, GroupId, Header, Incarnation, Member,
    MetaCommand, MetaOperation, MoveId, NodeId, Outcome, Payload, RequestClass, RequestId, ShardId,
    Verdict,
};
use disk::Environment;
use tempfile::TempDir;

use crate::machine::Machine;
use crate::meta::MetaState;
use crate::overlay::{RoTxn, RwTxn};
use crate::read::view::View;
use crate::rows::table::RowTable;
use crate::tests::{self, Dump};

/// A meta group with one replica and no log.
pub(crate) struct Harness {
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
        let txn = RoTxn::begin(&environment).unwrap();
        let rows = RowTable::load(&tables, &txn).unwrap();
        let machine = Machine::load(GroupId::META, &tables, &txn).unwrap();
        Self { environment, rows, machine, index: 0, _dir: dir }
    }

    /// A cluster of three nodes and `groups` data groups, at cluster version 2 and config 1.
    pub(crate) fn bootstrapped(groups: u32) -> Self {
        let mut harness = Self::new();
        harness.run(MetaOperation::Change(TopologyChange::RaiseTo(Feature::Resharding.since())));
        harness.run(bootstrap(groups));
        harness
    }

    /// Runs one operation in an entry of its own.
    pub(crate) fn run(&mut self, operation: MetaOperation) -> Outcome {
        match self.apply_all(&[payload(self.index, 1_000_000, &[operation])]).remove(0).0.remove(0)
        {
            CommandResult::Executed { outcome, replay: false } => outcome,
            result => panic!("{result:?}"),
        }
    }

    /// Runs a change, and checks that the state changes if and only if the verdict is `Done`.
    pub(crate) fn reshard(&mut self, change: Reshard) -> Verdict {
        let before = self.state().clone();
        let verdict = self.run(MetaOperation::Reshard(change)).verdict;
        assert_eq!(verdict == Verdict::Done, *self.state() != before);
        verdict
    }

    /// Adds a group, and opens it.
    pub(crate) fn add(&mut self) -> u32 {
        assert_eq!(self.reshard(add(None)), Verdict::Done);
        let group = self.state().topology.last_group();
        assert_eq!(self.reshard(Reshard::OpenGroup(group)), Verdict::Done);
        group.0
    }

    pub(crate) fn remove(&mut self, group: u32, last: bool) -> Verdict {
        self.reshard(Reshard::RemoveGroup { group: GroupId(group), last })
    }

    pub(crate) fn pin(&mut self, shards: &str, to: Option<u32>) -> Verdict {
        self.reshard(Reshard::Pin { shards: shards.parse().unwrap(), to: to.map(GroupId) })
    }

    /// Begins a move from the owner of the first shard.
    pub(crate) fn begin(&mut self, shards: &str, to: u32) -> Result<MoveId, Verdict> {
        let shards: api::ShardSet = shards.parse().unwrap();
        let from = self.state().owner(shards.iter().next().unwrap()).unwrap();
        match self.reshard(Reshard::Begin { from, to: GroupId(to), shards }) {
            Verdict::Done => Ok(MoveId(self.state().config.0)),
            verdict => Err(verdict),
        }
    }

    pub(crate) fn commit(&mut self, id: MoveId) -> Verdict {
        self.reshard(Reshard::Commit { id, size: api::reshard::Size { rows: 7, bytes: 8 } })
    }

    pub(crate) fn abort(&mut self, id: MoveId) -> Verdict {
        self.reshard(Reshard::Abort { id, why: "full".to_owned() })
    }

    /// Shortens the history and the audit log, until the machine is loaded again.
    pub(super) fn keep_changes(&mut self, count: u64) {
        let meta = self.machine.meta.as_mut().unwrap();
        (meta.changes_kept, meta.records_kept) = (count, count);
    }

    pub(super) fn view(&self) -> View {
        View::new(self.rows.tables.load(&self.environment).unwrap(), self.rows.frozen())
    }

    /// Applies payloads in one transaction.
    pub(super) fn apply_all(&mut self, payloads: &[Payload]) -> Vec<CommandResults> {
        let mut txn = RwTxn::direct(&self.environment).unwrap();
        let mut results = Vec::new();
        for payload in payloads {
            self.index += 1;
            let result = self.machine.apply(&mut self.rows, &mut txn, self.index, payload).unwrap();
            results.push(result);
        }
        txn.commit().unwrap();
        let meta = self.machine.meta.as_ref().unwrap();
        meta.publish();
        assert_eq!(self.state().defect(), None);
        assert_eq!(**meta.views.borrow(), *self.state());
        results
    }

    /// Loads the machine again, as a restart does.
    pub(crate) fn reopen(&mut self) {
        let before = self.state().clone();
        let txn = RoTxn::begin(&self.environment).unwrap();
        self.machine = Machine::load(GroupId::META, &self.rows.tables, &txn).unwrap();
        assert_eq!(*self.state(), before, "the reloaded state must equal the previous one");
    }

    pub(crate) fn state(&self) -> &MetaState {
        &self.machine.meta.as_ref().unwrap().state
    }

    /// Every byte of every table.
    pub(super) fn dump(&self) -> Dump {
        tests::dump(&self.view())
    }
}

/// Builds a payload with one command per operation, with request ids from `number` on.
pub(super) fn payload(number: u64, time_ms: u64, operations: &[MetaOperation]) -> Payload {
    payload_by(None, number, time_ms, operations)
}

/// Builds a payload like `payload`, with an actor for the audit log.
pub(super) fn payload_by(
    actor: Option<&Actor>,
    number: u64,
    time_ms: u64,
    operations: &[MetaOperation],
) -> Payload {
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
        MetaCommand { header, operation: operation.clone(), actor: actor.cloned(), wall_ms: None }
            .encode()
    });
    Payload::encode(time_ms, &Content::Commands(commands.collect()))
}

pub(super) fn member(number: u64) -> (NodeId, Member) {
    let (name, peer) = (format!("node_{number}"), format!("host:{}", 7420 + number));
    (NodeId(number), Member { name, peer, incarnation: Incarnation([3; 16]) })
}

pub(super) fn bootstrap(groups: u32) -> MetaOperation {
    let members = (1..=3).map(member).collect();
    MetaOperation::Bootstrap { cluster: ClusterId([1; 16]), shards: SHARDS, groups, members }
}

pub(super) fn add(replaces: Option<GroupId>) -> Reshard {
    Reshard::AddGroup(NewGroup {
        voters: [NodeId(2)].into(),
        size: Some(1),
        replaces,
        ..NewGroup::default()
    })
}
