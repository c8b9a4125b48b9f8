//! A test fixture for stores: temporary directories, an in-memory log, and copies of a directory as
//! a crash would leave it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::limits::SHARDS;
use api::{
    ClusterId, CommandResults, Content, GroupId, Header, Incarnation, Member, MetaCommand,
    MetaOperation, NodeId, Payload, RequestClass, RequestId, ShardId,
};
use disk::Fault;
use failpoints::CrashPoint;
use openraft::EntryPayload;
use parking_lot::{Condvar, Mutex};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::files::step::Steps;
use crate::format::membership::{Membership, log_id};
use crate::meta::MetaState;
use crate::snapshot::SnapshotFile;
use crate::store::recovery::OpenError;
use crate::store::{Entry, LogWatermark, OpenOptions, Store};

pub(super) const SOURCE: NodeId = NodeId(2);
pub(super) const CLUSTER: ClusterId = ClusterId([7; 16]);
pub(super) const THIS_BOOT: &str = "this boot";
pub(super) const NEXT_BOOT: &str = "next boot";

/// A log that is flushed as far as a test says.
pub(super) struct FakeLog {
    flushed: Mutex<u64>,
    moved: Condvar,
    pub(super) purged: Mutex<Option<u64>>,
}

impl FakeLog {
    pub(super) fn flushed_to(index: u64) -> Arc<Self> {
        let purged = Mutex::new(None);
        Arc::new(Self { flushed: Mutex::new(index), moved: Condvar::new(), purged })
    }

    pub(super) fn flush(&self, index: u64) {
        *self.flushed.lock() = index;
        self.moved.notify_all();
    }
}

impl LogWatermark for FakeLog {
    fn wait_until(&self, index: u64, timeout: Duration) -> bool {
        let until = Instant::now() + timeout.min(Duration::from_millis(20));
        let mut flushed = self.flushed.lock();
        while *flushed < index {
            if self.moved.wait_until(&mut flushed, until).timed_out() {
                return false;
            }
        }
        true
    }

    fn purged(&self) -> Option<u64> {
        *self.purged.lock()
    }
}

/// One folder, and how a store is opened on it.
pub(super) struct Fixture {
    dir: TempDir,
    pub(super) log: Arc<FakeLog>,
    pub(super) faults: Arc<Mutex<Vec<String>>>,
    pub(super) snapshot_raw_bytes_max: u64,
    runtime: Runtime,
}

impl Fixture {
    pub(super) fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            log: FakeLog::flushed_to(u64::MAX),
            faults: Arc::default(),
            snapshot_raw_bytes_max: 1 << 30,
            runtime: Runtime::new().unwrap(),
        }
    }

    /// A fixture in a memory-backed directory, if the machine has one. Use it for tests with many
    /// runs.
    pub(super) fn in_memory() -> Self {
        let memory = Path::new("/dev/shm");
        let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
        Self { dir: dir.unwrap(), ..Self::new() }
    }

    /// Replaces the fixture's directory with a copy of `folder`.
    pub(super) fn become_copy_of(&self, folder: &Path) {
        match fs::remove_dir_all(self.path()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => panic!("{error}"),
            _ => copy_folder(folder, &self.path()),
        }
    }

    /// A fixture on a copy of `folder`.
    pub(super) fn on_copy_of(folder: &Path) -> Self {
        let fixture = Self::new();
        copy_folder(folder, &fixture.path());
        fixture
    }

    /// A fixture on a copy of `folder`, as release 0.4.0 would have left it in a crash.
    pub(super) fn on_unsynced_copy_of(folder: &Path) -> Self {
        let fixture = Self::on_copy_of(folder);
        let marker = serde_json::to_vec(&fixture.options(THIS_BOOT).marker()).unwrap();
        disk::sealed::write(&fixture.path().join("marker"), &marker).unwrap();
        fixture
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.path().join("state").join("0")
    }

    pub(super) fn options(&self, boot: &str) -> OpenOptions {
        let faults = self.faults.clone();
        let incarnation = Incarnation([1; 16]);
        let options = OpenOptions::new(
            CLUSTER,
            GroupId::META,
            incarnation,
            boot.to_owned(),
            self.log.clone(),
        );
        OpenOptions {
            map_bytes: 64 << 20,
            snapshot_raw_bytes_max: self.snapshot_raw_bytes_max,
            on_fault: Arc::new(move |fault| faults.lock().push(fault.to_string())),
            ..options
        }
    }

    pub(super) fn open(&self) -> Store {
        self.open_on(THIS_BOOT).unwrap()
    }

    pub(super) fn open_on(&self, boot: &str) -> Result<Store, OpenError> {
        self.until_let_go();
        Store::open(&self.path(), self.options(boot))
    }

    pub(super) fn open_hooked(
        &self,
        hook: impl Fn(CrashPoint) -> Result<(), disk::Fault> + Send + Sync + 'static,
    ) -> Store {
        self.open_watched(Steps::hooked(hook)).unwrap()
    }

    pub(super) fn open_watched(&self, steps: Steps) -> Result<Store, OpenError> {
        self.until_let_go();
        Store::open_watched(&self.path(), self.options(THIS_BOOT), steps)
    }

    /// Waits until the environment is released. A store that is dropped without a close, as after a
    /// fault, keeps it open until its thread ends.
    fn until_let_go(&self) {
        let folder = fs::canonicalize(self.path()).unwrap_or_default();
        if let Some(open) = heed::env_closing_event(folder) {
            assert!(open.wait_timeout(Duration::from_secs(10)), "another store has the folder");
        }
    }

    pub(super) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(super) fn spawn<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        self.runtime.spawn(future)
    }

    pub(super) fn apply(&self, store: &Store, log: &[Entry]) -> Vec<CommandResults> {
        self.wait(apply_durably(store, log.to_vec())).unwrap()
    }

    /// Gives a snapshot of `log` to `receiver` as a peer would; returns its name.
    pub(super) fn deliver(log: &[Entry], receiver: &Store) -> String {
        let sender = Self::new();
        let store = sender.open();
        sender.apply(&store, log);
        let built = store.build_snapshot().unwrap();
        let path = receiver.incoming(&built.name()).unwrap();
        fs::copy(built.path(), path).unwrap();
        store.close().unwrap();
        built.name()
    }

    /// Gives a snapshot of `log` to `receiver`, which accepts it.
    pub(super) fn send_snapshot_of(log: &[Entry], receiver: &Store) -> SnapshotFile {
        receiver.accept(&Self::deliver(log, receiver)).unwrap()
    }
}

/// Applies entries, and returns their results once they are durable.
pub(super) async fn apply_durably(
    store: &Store,
    log: Vec<Entry>,
) -> Result<Vec<CommandResults>, Fault> {
    let (sender, mut results) = tokio::sync::oneshot::channel();
    let on_results = |results| sender.send(results).unwrap();
    store.apply(log, on_results).await?;
    store.checkpoint().await?;
    Ok(results.try_recv().unwrap_or_default())
}

/// The meta state that a store shows.
pub(super) fn shown(store: &Store) -> MetaState {
    MetaState::clone(&store.meta().unwrap().borrow())
}

/// The applied index that a store shows.
pub(super) fn applied(store: &Store) -> Option<u64> {
    let published = store.applied().borrow().index();
    assert_eq!(published, store.position().0.map(|last| last.index));
    published
}

/// Copies a directory as it is now, which is what a process crash would leave.
pub(super) fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Builds a log of a membership, the bootstrap, occasional blank entries, and new collections.
pub(super) fn log_to(last: u64) -> Vec<Entry> {
    (0..=last).map(entry).collect()
}

pub(super) fn entry(index: u64) -> Entry {
    let payload = match index {
        0 => EntryPayload::Membership(membership()),
        1 => EntryPayload::Normal(bootstrap()),
        index if index % 7 == 0 => EntryPayload::Blank,
        index => {
            let name = format!("collection {index}");
            EntryPayload::Normal(payload(index, MetaOperation::CreateCollection { name }))
        }
    };
    Entry { log_id: log_id(1 + index / 10, NodeId(1), index), payload }
}

fn bootstrap() -> Payload {
    let members = vec![(NodeId(1), member())];
    payload(1, MetaOperation::Bootstrap { cluster: CLUSTER, shards: SHARDS, groups: 2, members })
}

fn member() -> Member {
    let incarnation = Incarnation([1; 16]);
    Member { name: "node".to_owned(), peer: "localhost:7420".to_owned(), incarnation }
}

pub(super) fn membership() -> Membership {
    let voters = [NodeId(1)].into_iter().collect();
    Membership::new(
        vec![voters],
        [(NodeId(1), member())].into_iter().collect::<std::collections::BTreeMap<_, _>>(),
    )
    .unwrap()
}

/// Builds a payload with one command, whose request id is `number`.
pub(super) fn payload(number: u64, operation: MetaOperation) -> Payload {
    let header = Header {
        id: RequestId::made_here(1, number),
        class: RequestClass::Internal,
        issued_at_ms: 1_000_000 + number,
        fingerprint: operation.fingerprint(),
        shard: ShardId(0),
        collection: api::CollectionId(0),
    };
    let command = MetaCommand { header, operation, actor: None, wall_ms: None };
    Payload::encode(1_000_000 + number, &Content::Commands(vec![command.encode()]))
}

/// Returns the state that results from applying `log`.
pub(super) fn expected(log: &[Entry]) -> MetaState {
    let fixture = Fixture::new();
    let store = fixture.open();
    if !log.is_empty() {
        fixture.apply(&store, log);
    }
    let state = shown(&store);
    store.close().unwrap();
    state
}
