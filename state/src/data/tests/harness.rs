//! A test harness that applies entries one at a time to a data machine with its own environment.

use std::sync::Arc;
use std::time::Duration;

use api::action::Action;
use api::replay::PayloadFormat;
use api::service::{self, Range};
use api::{
    ApplyError, CollectionId, Command, CommandResult, Content, Epoch, Fingerprint, GroupId, Header,
    Operation, Outcome, Payload, RequestClass, RequestId, ShardId,
};
use disk::fault::OrFault;
use disk::{Environment, Fault};
use tempfile::TempDir;

use crate::data::verify::{VerifyReport, one_pass};
use crate::dedup::Bounds;
use crate::machine::Machine;
use crate::overlay::{Memtable, RoTxn, RwTxn};
use crate::read::ReadError;
use crate::read::scan::{Position, ScanPart, ScanRequest};
use crate::read::view::View;
use crate::rows::table::RowTable;
use crate::tests::{self, Dump};

/// A data group with one replica and no log.
pub(super) struct Harness {
    dir: TempDir,
    open: Option<(Environment, RowTable, Machine)>,
    memtable: Option<Arc<Memtable>>,
    bounds: Bounds,
    /// The stamp of the next entry.
    pub(super) time_ms: u64,
    /// The format of the next entry.
    pub(super) format: PayloadFormat,
    /// The last applied index.
    pub(super) index: u64,
    requests: u64,
    /// Every payload that was applied.
    log: Vec<Payload>,
}

impl Harness {
    /// An empty group.
    pub(super) fn new() -> Self {
        Self::bounded(Bounds::FORMAT)
    }

    /// An empty group with smaller dedup limits.
    pub(super) fn bounded(bounds: Bounds) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut harness = Self {
            dir,
            open: None,
            memtable: None,
            bounds,
            time_ms: 1_000_000,
            format: PayloadFormat::Unmetered,
            index: 0,
            requests: 0,
            log: Vec::new(),
        };
        harness.reopen();
        harness
    }

    /// A group that serves `shards`.
    pub(super) fn serving(shards: &[u16]) -> Self {
        let mut harness = Self::new();
        harness.assign(1, shards);
        harness
    }

    /// Closes and opens the environment, as a restart does.
    pub(super) fn reopen(&mut self) {
        if let Some((environment, ..)) = self.open.take() {
            assert!(environment.close(Duration::from_secs(5)));
        }
        let (environment, tables) = tests::open(self.dir.path());
        let txn = tables.load(&environment).unwrap();
        self.memtable = Some(Arc::clone(txn.memtable()));
        let rows = RowTable::load(&tables, &txn).unwrap();
        let mut machine = Machine::load(GroupId(1), &tables, &txn).unwrap();
        machine.dedup.bounds = self.bounds;
        self.open = Some((environment, rows, machine));
    }

    /// Continues from a compacted copy, like a replica that installs a snapshot.
    pub(super) fn install_copy(&mut self) {
        let dir = tempfile::tempdir().unwrap();
        let mut file = std::fs::File::create(dir.path().join("data.mdb")).unwrap();
        self.open.as_ref().unwrap().0.copy_to(&mut file, &mut |_| {}).unwrap();
        let _old = std::mem::replace(&mut self.dir, dir);
        self.reopen();
    }

    /// The length of the data file.
    pub(super) fn file_bytes(&self) -> u64 {
        self.open.as_ref().unwrap().0.usage().unwrap().file_bytes
    }

    /// Bytes of the pages that are not free.
    pub(super) fn used_bytes(&self) -> u64 {
        self.open.as_ref().unwrap().0.used_bytes().unwrap()
    }

    /// Applies one entry in a transaction of its own.
    pub(super) fn apply(&mut self, content: &Content) -> Vec<CommandResult> {
        self.try_apply(&Payload::encode_as(self.format, self.time_ms, content)).unwrap()
    }

    /// Applies one entry as a cluster of version 5 encodes it.
    pub(super) fn apply_metered(&mut self, content: &Content) -> Vec<CommandResult> {
        self.try_apply(&Payload::encode_as(PayloadFormat::Metered, self.time_ms, content)).unwrap()
    }

    /// Applies any payload; a fault leaves the tables as they were.
    pub(super) fn try_apply(&mut self, payload: &Payload) -> Result<Vec<CommandResult>, Fault> {
        let (environment, rows, machine) = self.open.as_mut().unwrap();
        let mut txn = RwTxn::alone(environment, self.memtable.clone().unwrap(), 1 << 20)?;
        let results = machine.apply(rows, &mut txn, self.index + 1, payload)?;
        txn.spill().or_fault("write layer", environment.path())?;
        rows.write_back(&mut txn)?;
        assert_occupancy_is_current(rows, &txn);
        self.memtable = Some(Arc::clone(txn.memtable()));
        txn.commit().unwrap();
        self.index += 1;
        self.log.push(payload.clone());
        Ok(results.0)
    }

    /// Another replica, which applied the same entries in one transaction.
    pub(super) fn merged(&self) -> Self {
        let mut other = Self::bounded(self.bounds);
        let (environment, rows, machine) = other.open.as_mut().unwrap();
        let mut txn = direct(environment, other.memtable.as_ref());
        for (index, payload) in (1..).zip(&self.log) {
            machine.apply(rows, &mut txn, index, payload).unwrap();
        }
        rows.write_back(&mut txn).unwrap();
        assert_occupancy_is_current(rows, &txn);
        txn.commit().unwrap();
        other
    }

    /// Applies an entry whose transaction is then lost, as in a crash.
    pub(super) fn apply_and_lose(&mut self, content: &Content) {
        let (environment, rows, machine) = self.open.as_mut().unwrap();
        let mut txn = direct(environment, self.memtable.as_ref());
        let payload = Payload::encode_as(self.format, self.time_ms, content);
        machine.apply(rows, &mut txn, self.index + 1, &payload).unwrap();
        rows.write_back(&mut txn).unwrap();
        drop(txn);
        self.reopen();
    }

    /// The group starts to own shards.
    pub(super) fn assign(&mut self, epoch: u64, shards: &[u16]) {
        let shards = shards.iter().copied().map(ShardId).collect();
        self.apply(&Content::Assign { epoch: Epoch(epoch), shards });
    }

    /// Indexes all current and future rows of a collection by value.
    pub(super) fn index(&mut self, collection: u32) {
        self.apply(&Content::Index { collection: CollectionId(collection), rows_max: u32::MAX });
    }

    /// A header with an id of its own, issued now.
    pub(super) fn header(&mut self, shard: u16, collection: u32, operation: &Operation) -> Header {
        self.requests += 1;
        Header {
            id: RequestId::made_here(7, self.requests),
            class: RequestClass::Internal,
            issued_at_ms: self.time_ms,
            fingerprint: fingerprint(collection, operation),
            shard: ShardId(shard),
            collection: CollectionId(collection),
        }
    }

    /// Runs one operation in an entry of its own.
    pub(super) fn run(&mut self, shard: u16, collection: u32, operation: Operation) -> Outcome {
        let header = self.header(shard, collection, &operation);
        match self.command(header, operation) {
            CommandResult::Executed { outcome, replay: false } => outcome,
            result => panic!("{result:?}"),
        }
    }

    /// Runs one command in an entry of its own.
    pub(super) fn command(&mut self, header: Header, action: impl Into<Action>) -> CommandResult {
        let mut results =
            self.apply(&commands(&[Command { header, action: action.into(), author: None }]));
        assert_eq!(results.len(), 1);
        results.remove(0)
    }

    /// Runs one command and expects it to be rejected.
    pub(super) fn rejected(&mut self, header: Header, operation: Operation) -> ApplyError {
        match self.command(header, operation) {
            CommandResult::Rejected(rejection) => rejection,
            result => panic!("{result:?}"),
        }
    }

    /// Puts a value.
    pub(super) fn put(&mut self, shard: u16, collection: u32, key: &[u8], value: &[u8]) -> u64 {
        let (key, value) = (key.to_vec().into(), value.to_vec().into());
        let condition = api::Condition::Always;
        self.run(shard, collection, Operation::Put { key, value, condition }).number
    }

    /// A view of what is committed.
    pub(super) fn view(&self) -> View {
        let (environment, rows, _) = self.open.as_ref().unwrap();
        let txn = RoTxn::begin(environment).unwrap().with_memtable(self.memtable.clone().unwrap());
        View::new(txn, rows.frozen())
    }

    /// Reads one row.
    pub(super) fn get(
        &self,
        shard: u16,
        collection: u32,
        key: &[u8],
    ) -> Result<Option<service::Row>, ReadError> {
        self.view().get(ShardId(shard), CollectionId(collection), key).unwrap()
    }

    /// Reads one page.
    pub(super) fn scan(
        &self,
        collection: u32,
        range: &Range,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<ScanPart, ReadError> {
        let collection = CollectionId(collection);
        let projection = &Default::default();
        let request = ScanRequest { collection, range, projection, after, limit, shards: None };
        self.view().scan(&request).unwrap()
    }

    /// Reads all pages, `limit` rows at a time.
    pub(super) fn scan_all(
        &self,
        collection: u32,
        range: &Range,
        limit: usize,
    ) -> Vec<service::Row> {
        let mut rows = Vec::new();
        let mut after = None;
        loop {
            let part = self.scan(collection, range, after.as_ref(), limit).unwrap();
            assert!(part.rows.len() <= limit);
            assert!(!part.more || !part.rows.is_empty(), "a page that is not the last has rows");
            rows.extend(part.rows);
            if !part.more {
                return rows;
            }
            after = rows.last().map(|row| Position::for_row(range, row));
        }
    }

    /// The findings of the lookups, with which the check in one pass must agree.
    pub(super) fn verify(&self) -> VerifyReport {
        let view = self.view();
        let report = view.verify().unwrap();
        let proven = one_pass::check(&self.open.as_ref().unwrap().0, &view.tables, None, 0);
        assert_eq!(proven.unwrap(), Some(report.clone()).filter(VerifyReport::is_sound));
        report
    }

    /// Fails if the tables do not agree with each other.
    pub(super) fn assert_sound(&self) {
        let report = self.verify();
        assert!(report.is_sound(), "{:#?}", report.described);
    }

    /// Dumps all tables, including the rows in the memtable.
    pub(super) fn dump(&self) -> Dump {
        tests::dump(&self.view())
    }

    /// Merges the memtable, and then writes or removes bytes without going through the machine.
    pub(super) fn damage(&mut self, name: &str, key: &[u8], value: Option<&[u8]>) {
        self.merge_all();
        let (environment, rows, _) = self.open.as_mut().unwrap();
        let mut txn = direct(environment, self.memtable.as_ref());
        let (_, table) = rows.tables.named().into_iter().find(|(its, _)| *its == name).unwrap();
        match value {
            Some(value) => table.put(&mut txn, key, value).unwrap(),
            None => assert!(table.delete(&mut txn, key).unwrap()),
        }
        txn.commit().unwrap();
    }

    /// Merges the memtable, and opens the data file, which then has no outdated pages.
    pub(super) fn compacted_file(&mut self) -> std::fs::File {
        self.merge_all();
        self.install_copy();
        let path = self.dir.path().join("data.mdb");
        std::fs::File::options().read(true).write(true).open(path).unwrap()
    }

    fn merge_all(&mut self) {
        let mut txn = direct(&self.open.as_ref().unwrap().0, self.memtable.as_ref());
        let (base, memtable) = txn.direct_parts().unwrap();
        memtable.merge_all(base);
        self.memtable = Some(Arc::clone(txn.memtable()));
        txn.commit().unwrap();
    }

    /// How many requests the machine remembers.
    pub(super) fn remembered(&self) -> usize {
        let (.., machine) = self.open.as_ref().unwrap();
        machine.dedup.len()
    }
}

fn direct<'e>(environment: &'e Environment, memtable: Option<&Arc<Memtable>>) -> RwTxn<'e> {
    RwTxn::direct(environment).unwrap().with_memtable(Arc::clone(memtable.unwrap()))
}

/// An entry of commands.
pub(super) fn commands(commands: &[Command]) -> Content {
    Content::Commands(commands.iter().map(Command::encode).collect())
}

/// What a router would compute, if collections were named after their ids.
pub(super) fn fingerprint(collection: u32, operation: &Operation) -> Fingerprint {
    operation.fingerprint(&format!("c{collection}"))
}

/// Tests that damage the tables on purpose may leave nothing to compare with.
fn assert_occupancy_is_current(rows: &RowTable, txn: &RwTxn<'_>) {
    let opened = crate::format::row::OPENED.get();
    if let Ok(loaded) = RowTable::load(&rows.tables, txn) {
        assert_eq!(rows.summary.occupancy, loaded.summary.occupancy);
    }
    // Some tests count the rows that an entry reads.
    crate::format::row::OPENED.set(opened);
}
