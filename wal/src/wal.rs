//! Wal: the logs of a node, opened, shared and closed.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Weak, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, io};

use api::GroupId;
use api::meter::{DurationHistogram, SizeHistogram};
use api::metrics::LogMetrics;
use disk::Fault;
use disk::fault::OrFault;
use openraft::RaftTypeConfig;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;

use crate::codec::Codec;
use crate::flushed::Flushed;
use crate::group::Group;
use crate::identity::{self, Identity, OpenError, Shutdown};
use crate::key::{self, Fact, Key};
use crate::log::Log;
use crate::options::Options;
use crate::queue::{Done, Op, Owner, Queue};
use crate::recovery::Records;
use crate::stop::Stop;
use crate::store::{Change, LmdbStore, Store, Table};
use crate::writer::{Shared, Turn, Writer};

/// How long a close waits for reads under way.
const CLOSE_PATIENCE: Duration = Duration::from_secs(10);

/// The logs and votes of all groups of a node. Clones share them.
#[derive(Clone)]
pub struct Wal {
    inner: Arc<Inner>,
}

/// Who runs the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// A thread named `wal`.
    Thread,
    /// Whoever calls [`Wal::drive`]: deterministic, for simulation. Reads of
    /// the disk then run where they are asked for.
    Inline,
}

pub(crate) struct Inner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) reads: Arc<Semaphore>,
    options: Options,
    owners: Mutex<BTreeMap<GroupId, Weak<Owner>>>,
    running: Running,
}

enum Running {
    Thread(Mutex<Option<JoinHandle<()>>>),
    Inline(Mutex<Writer>),
}

impl Wal {
    /// Opens the logs in the directory `dir`, which is made if missing, and
    /// starts their writer. `on_fault` is called at most once, from whichever
    /// thread meets the fault; the process must stop then.
    ///
    /// Blocks on the disk.
    pub fn open(
        dir: &Path,
        identity: Identity,
        options: Options,
        on_fault: impl Fn(&Fault) + Send + Sync + 'static,
    ) -> Result<Self, OpenError> {
        let store = Arc::new(LmdbStore::open(dir, options.map_bytes)?);
        Self::on_store(store, identity, options, Driver::Thread, on_fault)
    }

    /// Opens the logs in a store of the caller's making.
    pub fn on_store(
        store: Arc<dyn Store>,
        identity: Identity,
        options: Options,
        driver: Driver,
        on_fault: impl Fn(&Fault) + Send + Sync + 'static,
    ) -> Result<Self, OpenError> {
        let shutdown =
            identity::admit(&*store, identity, options.must_exist).map_err(OpenError::advised)?;
        if shutdown == Shutdown::Unclean {
            tracing::info!(path = %store.path().display(), "the log was not closed");
        }
        let shared = Arc::new(Shared {
            store,
            queue: Queue::new(&options),
            marks: Mutex::default(),
            sync: DurationHistogram::default(),
            entries: SizeHistogram::default(),
            on_fault: Box::new(on_fault),
        });
        let running = start(&shared, &options, driver)?;
        let reads = Arc::new(Semaphore::new(options.disk_reads.clamp(1, Semaphore::MAX_PERMITS)));
        let owners = Mutex::default();
        let inner = Inner { shared, reads, options, owners, running };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Opens one group's log, after checking what is there. A group is open at
    /// most once; it can be opened again once its log and all readers are dropped
    /// and its last operations are finished, which [`drain`](Self::drain) waits for.
    ///
    /// Blocks on the disk: the whole log of the group is read.
    pub fn group<C, K>(&self, gid: GroupId, codec: K) -> Result<Log<C, K>, Fault>
    where
        C: RaftTypeConfig<Entry: Clone>,
        K: Codec<C>,
    {
        let owner = self.own(gid)?;
        let records = Records::<C, K>::new(&*self.inner.shared.store, gid, &codec);
        let advise = |fault: Fault| fault.advise(identity::ADVICE);
        let span = records.recover(self.inner.options.tail_bytes).map_err(advise)?;
        let leftover = records.leftover(&span).map_err(advise)?;
        owner.mark.restart(span.last.as_ref().map(|last| last.index));
        if leftover.is_some() {
            self.inner.shared.queue.push(Op { sweep: leftover, ..Op::empty(Arc::clone(&owner)) });
        }
        let span = RwLock::new(span);
        let inner = Arc::clone(&self.inner);
        Ok(Log { group: Arc::new(Group { inner, owner, codec, span, appended_bytes: 0.into() }) })
    }

    /// Whether anything of the group's log is in use, so that it cannot be opened.
    #[must_use]
    pub fn is_open(&self, gid: GroupId) -> bool {
        self.inner.owners.lock().get(&gid).is_some_and(|owner| owner.strong_count() > 0)
    }

    /// Watches how far a group's log is durable, also before it is opened.
    #[must_use]
    pub fn flushed(&self, gid: GroupId) -> Flushed {
        let mark = self.inner.shared.marks.lock().entry(gid).or_default().clone();
        if self.inner.shared.queue.stopped().is_some() {
            mark.stop();
        }
        mark
    }

    /// What the logs measure of themselves. Blocks on the disk, briefly.
    #[must_use]
    pub fn metrics(&self) -> LogMetrics {
        let Shared { store, sync, entries, .. } = &*self.inner.shared;
        LogMetrics {
            sync: sync.read(),
            entries: entries.read(),
            // A fault that is met here will be met by the writer, who reports it.
            used_bytes: store.used_bytes().ok(),
        }
    }

    /// Takes one turn of the writer: writes one batch if anything waits, and
    /// completes it. Returns whether there was something to do.
    ///
    /// # Panics
    ///
    /// If a thread drives these logs.
    #[must_use]
    pub fn drive(&self) -> bool {
        let Running::Inline(writer) = &self.inner.running else {
            panic!("a thread drives these logs");
        };
        writer.lock().turn(false) == Turn::Worked
    }

    /// Writes what waits, marks the logs as cleanly closed and closes the
    /// store. Logs and readers that are still around give errors from then on.
    ///
    /// Blocks. An error says that the logs had failed before, or that reads did
    /// not end; there is nothing to do about it but end the process.
    pub fn close(self) -> Result<(), Stop> {
        self.inner.shared.queue.close();
        self.inner.finish();
        let stop = self.inner.shared.queue.stopped();
        let closed = self.inner.shared.store.close(CLOSE_PATIENCE);
        if let Some(Stop::Faulted(fault)) = stop {
            return Err(Stop::Faulted(fault));
        }
        if closed {
            return Ok(());
        }
        let path = self.inner.shared.store.path();
        let fault = Fault::corrupt("close log", path, "a read did not end");
        Err(Stop::Faulted(Arc::new(fault)))
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.inner.shared
    }

    /// Blocks until the group's queued operations are finished. Does nothing for a group that
    /// is not open.
    pub fn drain(&self, gid: GroupId) {
        let Some(owner) = self.inner.owners.lock().get(&gid).and_then(Weak::upgrade) else {
            return;
        };
        let _stopped = self.write(Op::empty(owner));
    }

    /// Deletes the log of a group that is not open, and keeps its vote. After a crash in
    /// between, it must be called again before the group opens.
    ///
    /// Blocks on the disk.
    pub fn forget(&self, gid: GroupId) -> Result<(), Fault> {
        let (owner, store) = (self.own(gid)?, &self.inner.shared.store);
        let delete = |table, from, to| {
            let changes = vec![Change::Delete { table, from, to }];
            let op = Op { changes, ends_sweep: true, ..Op::empty(Arc::clone(&owner)) };
            self.write(op).or_fault("delete log", store.path())
        };
        let [purged, committed] = [Fact::Purged, Fact::Committed].map(|it| Key::fact(gid, it));
        delete(Table::Groups, committed, committed)?;
        let (mut slices, mut entries, end) = (Vec::new(), 0, Key::entry(gid, u64::MAX));
        store.scan(Table::Log, &Key::entry(gid, 0), &end, &mut |key, _record| {
            if entries % self.inner.options.purge_slice.max(1) == 0 {
                slices.extend(key::parse_entry(key).map(|(_, index)| Key::entry(gid, index)));
            }
            entries += 1;
            Ok(ControlFlow::Continue(()))
        })?;
        // In slices, because other groups share the batches; from the end, which leaves no gap.
        slices.into_iter().rev().try_for_each(|from| delete(Table::Log, from, end))?;
        // The first batch may have carried one more committed log id.
        delete(Table::Groups, purged, committed)
    }

    /// Blocks until the operation is durable.
    fn write(&self, op: Op) -> io::Result<()> {
        let (tell, finished) = mpsc::sync_channel(1);
        let done: Done = Box::new(move |result| drop(tell.send(result)));
        self.inner.shared.queue.push(Op { done: Some(done), ..op });
        while self.inner.is_inline() && self.drive() {}
        finished.recv().map_err(io::Error::other)?
    }

    fn own(&self, gid: GroupId) -> Result<Arc<Owner>, Fault> {
        let mark = self.flushed(gid);
        let mut owners = self.inner.owners.lock();
        if owners.get(&gid).is_some_and(|owner| owner.strong_count() > 0) {
            let what = format!("group {gid} is open already");
            return Err(Fault::corrupt("open log", self.inner.shared.store.path(), what));
        }
        let owner = Arc::new(Owner { gid, mark });
        owners.insert(gid, Arc::downgrade(&owner));
        Ok(owner)
    }
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Wal({})", self.inner.shared.store.path().display())
    }
}

impl Inner {
    pub(crate) fn is_inline(&self) -> bool {
        matches!(self.running, Running::Inline(_))
    }

    /// Waits until the writer has seen the end of the queue.
    fn finish(&self) {
        match &self.running {
            Running::Thread(handle) => {
                let handle = handle.lock().take();
                // A callback may drop the last log on the writer's own thread.
                let handle = handle.filter(|it| it.thread().id() != thread::current().id());
                if let Some(Err(_panic)) = handle.map(JoinHandle::join) {
                    tracing::error!("the log writer panicked");
                }
            }
            Running::Inline(writer) => while writer.lock().turn(false) != Turn::Over {},
        }
    }
}

impl Drop for Inner {
    /// Without [`Wal::close`] this is a crash: the batch under way is
    /// finished, what waits is refused, and no clean mark is left.
    fn drop(&mut self) {
        self.shared.queue.stop(Stop::Closed);
        self.shared.stop_marks();
        self.finish();
    }
}

fn start(shared: &Arc<Shared>, options: &Options, driver: Driver) -> Result<Running, Fault> {
    let writer = Writer::new(Arc::clone(shared), options.purge_slice);
    Ok(match driver {
        Driver::Inline => Running::Inline(Mutex::new(writer)),
        Driver::Thread => {
            let thread = thread::Builder::new().name("wal".into()).spawn(move || writer.run());
            let handle = thread.or_fault("start log thread", shared.store.path())?;
            Running::Thread(Mutex::new(Some(handle)))
        }
    })
}
