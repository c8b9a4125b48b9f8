//! Opens and closes the logs of a node, and starts their writer.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fmt, io};

use api::GroupId;
use api::metrics::LogMetrics;
use disk::Fault;
use disk::fault::OrFault;
use openraft::RaftTypeConfig;
use parking_lot::{Mutex, RwLock};
use runtime::meter::{DurationHistogram, SizeHistogram};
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

/// How long [`Wal::close`] waits for reads in progress.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The logs and votes of all groups of a node. Clones share them.
#[derive(Clone)]
pub struct Wal {
    inner: Arc<Inner>,
}

/// How the writer is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// On a dedicated thread named `wal`.
    Thread,
    /// By calls to [`Wal::drive`], which is deterministic, for simulation. Disk reads then also run
    /// on the calling thread.
    Inline,
}

pub(crate) struct Inner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) reads: Arc<Semaphore>,
    options: Options,
    last_shutdown: Shutdown,
    owners: Mutex<BTreeMap<GroupId, Weak<Owner>>>,
    running: Running,
}

enum Running {
    Thread(Mutex<Option<JoinHandle<()>>>),
    Inline(Mutex<Writer>),
}

impl Wal {
    /// Opens the logs in the directory `dir`, which is created if missing, and starts their writer.
    /// `on_fault` is called at most once, on the thread that hits the fault. The process must then
    /// stop.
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

    /// Opens the logs in a store that the caller provides.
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
            tracing::info!(path = %store.path().display(), "the log was not shut down cleanly");
        }

        let shared = Arc::new(Shared {
            store,
            queue: Queue::new(&options),
            watermarks: Mutex::default(),
            sync: DurationHistogram::default(),
            slow_syncs: Mutex::default(),
            entries: SizeHistogram::default(),
            stays_unclean: false.into(),
            on_fault: Box::new(on_fault),
        });

        let running = start(&shared, &options, driver)?;
        let reads = Arc::new(Semaphore::new(options.disk_reads.clamp(1, Semaphore::MAX_PERMITS)));
        let owners = Mutex::default();
        let inner = Inner { shared, reads, options, last_shutdown: shutdown, owners, running };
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
        owner.watermark.restart(span.last.as_ref().map(|last| last.index));
        if leftover.is_some() {
            self.inner.shared.queue.push(Op { sweep: leftover, ..Op::empty(Arc::clone(&owner)) });
        }
        let span = RwLock::new(span);
        let inner = Arc::clone(&self.inner);
        Ok(Log { group: Arc::new(Group { inner, owner, codec, span, appended_bytes: 0.into() }) })
    }

    /// Whether the logs were not closed before this opening. A disk that drops synced writes in a
    /// power loss may then have shortened them.
    pub fn was_unclean(&self) -> bool {
        self.inner.last_shutdown == Shutdown::Unclean
    }

    /// Makes [`was_unclean`](Self::was_unclean) give the same result after the next close.
    pub fn keep_unclean(&self) {
        self.inner.shared.stays_unclean.store(self.was_unclean(), Ordering::SeqCst);
    }

    /// Whether the group's log is still in use, in which case it cannot be opened.
    pub fn is_open(&self, gid: GroupId) -> bool {
        self.inner.owners.lock().get(&gid).is_some_and(|owner| owner.strong_count() > 0)
    }

    /// Returns a handle to a group's watermark. The group does not have to be open yet.
    pub fn flushed(&self, gid: GroupId) -> Flushed {
        let watermark = self.inner.shared.watermarks.lock().entry(gid).or_default().clone();
        if self.inner.shared.queue.stopped().is_some() {
            watermark.stop();
        }
        watermark
    }

    /// While writes wait for the disk, returns a number that changes with each finished sync.
    pub fn progress(&self) -> Option<u64> {
        self.inner.shared.queue.progress()
    }

    /// Returns how long a sync takes, if all recent ones were slow.
    pub fn slow_sync(&self) -> Option<Duration> {
        self.inner.shared.slow_syncs.lock().report(Instant::now())
    }

    /// Returns the logs' metrics. Blocks on the disk briefly.
    pub fn metrics(&self) -> LogMetrics {
        let Shared { store, sync, entries, .. } = &*self.inner.shared;
        LogMetrics {
            sync: sync.read(),
            entries: entries.read(),
            // Ignore a fault here: the writer will hit it too, and report it.
            used_bytes: store.usage().ok().map(|usage| usage.used_bytes),
        }
    }

    /// Returns the size of the logs and of their file. Blocks on the disk briefly.
    pub fn usage(&self) -> Result<disk::FileUsage, Fault> {
        self.inner.shared.store.usage()
    }

    /// Returns the file's free pages to the file system. Appends wait until all entries are copied,
    /// so the logs should be short. A fault stops the logs.
    ///
    /// Blocks on the disk.
    pub fn shrink(&self) -> Result<(), Stop> {
        let shared = &self.inner.shared;
        shared.store.shrink().map_err(|fault| shared.fail(fault))
    }

    /// Runs one turn of the writer, which writes and completes at most one batch. Returns whether
    /// there was any work.
    ///
    /// # Panics
    ///
    /// If the logs were opened with [`Driver::Thread`].
    pub fn drive(&self) -> bool {
        let Running::Inline(writer) = &self.inner.running else {
            panic!("`drive` requires `Driver::Inline`");
        };
        writer.lock().turn(false) == Turn::Worked
    }

    /// Writes the queued operations, marks the logs as cleanly closed and closes the store. Any
    /// remaining logs and readers return errors from then on.
    ///
    /// Blocks. Fails if the logs had already failed, or if reads did not finish in time. The caller
    /// can then only exit the process.
    pub fn close(self) -> Result<(), Stop> {
        self.inner.shared.queue.close();
        self.inner.finish();
        let stop = self.inner.shared.queue.stopped();
        let closed = self.inner.shared.store.close(CLOSE_TIMEOUT);
        if let Some(Stop::Faulted(fault)) = stop {
            return Err(Stop::Faulted(fault));
        }
        if closed {
            return Ok(());
        }
        let path = self.inner.shared.store.path();
        let fault = Fault::corrupt("close log", path, "timed out waiting for a read to finish");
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

    /// Deletes the log of a group that is not open, but keeps its vote. If a crash interrupts the
    /// deletion, this must be called again before the group is opened.
    ///
    /// Blocks on the disk.
    pub fn forget(&self, gid: GroupId) -> Result<(), Fault> {
        let owner = self.own(gid)?;
        let store = &self.inner.shared.store;
        let delete = |table, from, to| {
            let changes = vec![Change::Delete { table, from, to }];
            let op = Op { changes, ends_sweep: true, ..Op::empty(Arc::clone(&owner)) };
            self.write(op).or_fault("delete log", store.path())
        };

        let purged = Key::fact(gid, Fact::Purged);
        let committed = Key::fact(gid, Fact::Committed);
        // The committed log id goes first, because it must not outlive its entry (W9).
        delete(Table::Groups, committed, committed)?;

        let mut slices = Vec::new();
        let mut entries = 0;
        let end = Key::entry(gid, u64::MAX);
        store.scan(Table::Log, &Key::entry(gid, 0), &end, &mut |key, _record| {
            if entries % self.inner.options.purge_slice.max(1) == 0 {
                slices.extend(key::parse_entry(key).map(|(_, index)| Key::entry(gid, index)));
            }
            entries += 1;
            Ok(ControlFlow::Continue(()))
        })?;

        // Delete in slices, because other groups share the batches, and backwards, to leave no gap.
        slices.into_iter().rev().try_for_each(|from| delete(Table::Log, from, end))?;
        // A piggybacked write in the first batch may have stored the committed log id again.
        delete(Table::Groups, purged, committed)
    }

    /// Blocks until the operation is durable.
    fn write(&self, op: Op) -> io::Result<()> {
        let (sender, finished) = mpsc::sync_channel(1);
        let done: Done = Box::new(move |result| {
            let _ = sender.send(result);
        });
        self.inner.shared.queue.push(Op { done: Some(done), ..op });
        while self.inner.is_inline() && self.drive() {}
        finished.recv().map_err(io::Error::other)?
    }

    fn own(&self, gid: GroupId) -> Result<Arc<Owner>, Fault> {
        let watermark = self.flushed(gid);
        let mut owners = self.inner.owners.lock();
        if owners.get(&gid).is_some_and(|owner| owner.strong_count() > 0) {
            let what = format!("group {gid} is already open");
            return Err(Fault::internal("open log", self.inner.shared.store.path(), what));
        }
        let owner = Arc::new(Owner { gid, watermark });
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

    /// Waits for the writer to exit. The queue must be closed or stopped.
    fn finish(&self) {
        match &self.running {
            Running::Thread(handle) => {
                let handle = handle.lock().take();
                // A callback may drop the last log on the writer's own thread.
                let handle = handle.filter(|handle| handle.thread().id() != thread::current().id());
                if let Some(Err(_panic)) = handle.map(JoinHandle::join) {
                    tracing::error!("the log writer panicked");
                }
            }
            Running::Inline(writer) => while writer.lock().turn(false) != Turn::Over {},
        }
    }
}

impl Drop for Inner {
    /// Dropping without [`Wal::close`] behaves like a crash: the batch in progress completes,
    /// queued operations fail, and no clean shutdown marker is written.
    fn drop(&mut self) {
        self.shared.queue.stop(Stop::Closed);
        self.shared.stop_watermarks();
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
