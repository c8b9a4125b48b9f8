//! Holds one group's share of a backup, its spool, until the client has read it.
//!
//! A client can read from the view itself ([`direct`]), but an open view keeps LMDB from reusing
//! pages. If the disk has space, the view is therefore copied to a [`mod@file`]: a backup's at
//! once, because its client reads one spool after another, and that of a snapshot for [`etcd`] once
//! its client proves slow.
//!
//! A spool is dropped when the client releases it or stops reading it, or when it is about to fill
//! the disk. In that case the backup fails.

mod direct;
pub(super) mod etcd;
mod export;
mod file;
mod frames;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use api::backup::{ABANDONED_AFTER, BackupId};
use api::limits::{BACKUP_IDLE_MAX, BACKUPS_MAX};
use api::wire::peer;
use api::wire::peer::cut_request::Step;
use api::{CollectionId, GroupId};
use state::View;
use state::data::backup::Selection;

use self::direct::DirectSpool;
use self::export::CheckedExport;
use self::file::FileSpool;
use self::frames::{BackupEncoder, Encoder};
use super::cut::Timeouts;
use super::unavailable;
use node::Node;
use raft::group::Group;
use space::Work;

/// How long a spool is kept after it was read to its end, in case the last response was lost.
const KEEP_AFTER_READ: Duration = Duration::from_secs(15);

/// How often a spool is checked for expiry.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

type Key = (BackupId, GroupId);

/// This node's views and spools, for all running backups.
pub(crate) struct Spools {
    pub(super) node: Arc<Node>,
    views: Mutex<BTreeMap<Key, Held>>,
    open: Mutex<BTreeMap<Key, Arc<Spool>>>,
    etcd_slots: etcd::Slots,
}

impl Spools {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            views: Mutex::default(),
            open: Mutex::default(),
            etcd_slots: etcd::Slots::default(),
        }
    }
}

/// A view that waits for the next step of its cut.
struct Held {
    view: View,
    /// The task that holds back the group's proposals, until it times out or is dropped.
    hold: Option<AbortOnDropHandle<()>>,
}

struct Spool {
    direct: DirectSpool,
    /// Has the frames that `direct` had not encoded when it gave up its view.
    file: OnceLock<FileSpool>,
    read_at: Mutex<Instant>,
    is_read: AtomicBool,
    /// Only an etcd snapshot has this.
    etcd_slot: Option<Arc<etcd::Slot>>,
}

/// Runs one step of a cut on the group's leader.
pub(super) async fn take_step(
    spools: &Arc<Spools>,
    group: Arc<Group>,
    request: peer::CutRequest,
) -> Result<(), Status> {
    let key = (id(&request.id)?, group.gid);
    let views = &spools.views;
    let timed_out = || unavailable("timed out waiting for the other groups");
    let timeouts = Timeouts::for_node(&spools.node);

    match request.step() {
        _ if group.gid == GroupId::META => {
            Err(Status::invalid_argument("the meta group has no shards"))
        }
        Step::CatchUp => {
            admit(spools, &group)?;
            group.catch_up(timeouts.step).await.map_err(unavailable)
        }
        Step::Hold => {
            let held = hold(&group, &timeouts).await?;
            views.lock().insert(key, held);

            // The coordinator may fail before the next steps, so the view expires by itself.
            let spools = Arc::clone(spools);
            tokio::spawn(async move {
                sleep(timeouts.step).await;
                spools.views.lock().remove(&key);
            });
            Ok(())
        }
        Step::Confirm => {
            let taken = views
                .lock()
                .get_mut(&key)
                .map(|held| (held.view.applied_index(), held.hold.take()));
            // The hold must outlive the read round, or a new entry would fail the check.
            let (index, _hold) = taken.ok_or_else(timed_out)?;
            let read = group.reader.read_index(false, timeouts.step).await.map_err(unavailable)?;
            let is_unchanged = read.index <= index.map_err(unavailable)?;
            is_unchanged.then_some(()).ok_or_else(timed_out)
        }
        Step::Copy => {
            let held = views.lock().remove(&key).ok_or_else(timed_out)?;
            // The frames have format 2, so a file of format 1 with them could not be restored.
            if !request.extended {
                return Err(Status::invalid_argument("send POST /v1/backups?format=2"));
            }

            let shards = request.shards.map(|list| list.parse()).transpose();
            let selection = Selection {
                shards: shards.map_err(unavailable)?.unwrap_or_default(),
                next_collection: CollectionId(request.next_collection),
                dropped: request.dropped.into_iter().map(CollectionId).collect(),
            };
            let export = CheckedExport::new(&group.store, &held.view, selection);
            let encoder = BackupEncoder { view: held.view, export };
            start(spools, &group, key, Box::new(encoder), None).await
        }
    }
}

/// Rejects a new spool if too many backups are running. An abandoned backup is cancelled to free
/// its slot.
fn admit(spools: &Spools, group: &Group) -> Result<(), Status> {
    let mut open = spools.open.lock();
    let competes = |key: &Key, spool: &Spool| key.1 == group.gid && spool.etcd_slot.is_none();
    open.retain(|key, spool| !competes(key, spool) || !spool.is_read.load(Ordering::Relaxed));
    let others = open.iter().filter(|(key, spool)| competes(key, spool));
    let others: Vec<_> =
        others.map(|(key, spool)| (spool.read_at.lock().elapsed(), key.0)).collect();
    // `release` takes the same lock.
    drop(open);

    if others.len() >= BACKUPS_MAX {
        let abandoned = others.iter().max().filter(|(idle, _)| *idle > ABANDONED_AFTER);
        if let Some(&(_, id)) = abandoned {
            tracing::warn!(backup = %id, why = "a new backup needs its slot", "cancelled a backup");
            release(spools, id);
        }
        if others.len() - usize::from(abandoned.is_some()) >= BACKUPS_MAX {
            return Err(unavailable(format!("{BACKUPS_MAX} other backups are running")));
        }
    }
    Ok(())
}

/// Drops this node's spools of a backup, which stops their copies and frees their slots.
pub(super) fn release(spools: &Spools, id: BackupId) {
    let open: Vec<_> = spools.open.lock().extract_if(.., |key, _| key.0 == id).collect();
    if !open.is_empty() {
        // Closing a large file is slow.
        tokio::spawn(disk::blocking::run(move || drop(open)));
    }
}

/// Waits for the proposals in flight, holds back new ones, and opens a view.
async fn hold(group: &Group, timeouts: &Timeouts) -> Result<Held, Status> {
    let guard = timeout(timeouts.drain, Arc::clone(&group.proposals).write_owned()).await;
    let guard = guard.map_err(|_| unavailable("timed out waiting for proposals in flight"))?;
    let longest = timeouts.hold;
    let hold = Some(AbortOnDropHandle::new(tokio::spawn(async move {
        sleep(longest).await;
        drop(guard);
    })));
    group.store.settle().await.map_err(unavailable)?;
    let view = group.state().map_err(unavailable)?;
    let view = view.ok_or_else(|| unavailable("the replica is closed"))?;
    Ok(Held { view, hold })
}

/// Creates the spool, and starts the task that expires it.
async fn start(
    spools: &Arc<Spools>,
    group: &Group,
    key: Key,
    encoder: Box<dyn Encoder>,
    etcd_slot: Option<Arc<etcd::Slot>>,
) -> Result<(), Status> {
    let node = &spools.node;
    let spool = Arc::new(Spool {
        direct: DirectSpool::new(node, group.store.clone(), encoder),
        file: OnceLock::new(),
        read_at: Mutex::new(Instant::now()),
        is_read: AtomicBool::new(false),
        etcd_slot,
    });
    if spool.etcd_slot.is_none() {
        let file_bytes = node.space.usage().states.values().map(|state| state.used_bytes).sum();
        spool.spill(node, key, file_bytes).await.map_err(unavailable)?;
    }

    let weak = Arc::downgrade(&spool);
    spools.open.lock().insert(key, spool);
    tokio::spawn(expire(Arc::clone(spools), key, weak));
    Ok(())
}

/// Drops the spool once it has been read or is idle for too long, or when the disk runs low. Until
/// then, it keeps a slow client of an etcd snapshot from holding the view.
async fn expire(spools: Arc<Spools>, key: Key, spool: Weak<Spool>) {
    let why = loop {
        sleep(POLL_INTERVAL).await;
        let Some(spool) = spool.upgrade() else { return };
        let idle = spool.read_at.lock().elapsed();
        let is_read = spool.is_read.load(Ordering::Relaxed);
        if is_read && idle > KEEP_AFTER_READ {
            break None;
        } else if idle > BACKUP_IDLE_MAX {
            break Some("the client stopped reading it");
        } else if let Some(why) = spool.reason_to_cancel(&spools.node) {
            break Some(why);
        }

        if spool.etcd_slot.is_some() && spool.direct.has_slow_client() {
            let spilled = spool.spill(&spools.node, key, spools.etcd_slots.file_bytes()).await;
            if let Err(error) = spilled {
                tracing::debug!(%error, "a snapshot continues without a spool file");
            }
        }
    };

    if let Some(why) = why {
        tracing::warn!(backup = %key.0, group = %key.1, why, "cancelled a backup");
    }
    let spool = spools.open.lock().remove(&key);
    // Closing a large file is slow.
    let _closed = disk::blocking::run(move || drop(spool)).await;
}

/// Reads the next complete frames. The result is empty if they are not written yet, and `NotFound`
/// if they never will be.
pub(super) async fn read(spools: &Spools, request: &peer::FetchRequest) -> Result<Bytes, Status> {
    let key = (id(&request.id)?, GroupId(request.group));
    let offset = request.offset;
    let spool = spools.open.lock().get(&key).cloned().ok_or_else(|| {
        Status::not_found(format!(
            "the spool is gone: the backup was released, or was not read for {BACKUP_IDLE_MAX:?} \
             ({ABANDONED_AFTER:?} if another backup was waiting), or the node restarted, ran \
             low on disk space or gave up its replica; try again"
        ))
    })?;

    // A client reads one spool at a time, so keep the backup's other unfinished spools alive too.
    for (other, sibling) in spools.open.lock().iter().filter(|(other, _)| other.0 == key.0) {
        if *other == key || !sibling.is_read.load(Ordering::Relaxed) {
            *sibling.read_at.lock() = Instant::now();
        }
    }

    let chunk = match spool.file.get() {
        Some(file) if offset >= file.start => file.read(offset).await,
        _ => spool.direct.read(offset).await,
    };
    let chunk = chunk.map_err(Status::not_found)?;
    spool.is_read.fetch_or(chunk.is_last, Ordering::Relaxed);
    Ok(chunk.frames)
}

impl Spool {
    /// Starts to copy the rest of the view to a file, if the disk has space for `file_bytes`.
    async fn spill(&self, node: &Node, (id, gid): Key, file_bytes: u64) -> io::Result<()> {
        // With less than twice their size, files would take the space of history and snapshots.
        if !node.space.fits(Work::Background, 2 * file_bytes) {
            return Ok(());
        }

        let file = file::create(node.options.data.join(format!("spool-{id}-{gid}"))).await?;
        if let Some((encoder, offset)) = self.direct.take_encoder().await? {
            self.file
                .get_or_init(|| FileSpool::new(file, offset, self.direct.store.clone(), encoder));
        }
        Ok(())
    }

    fn reason_to_cancel(&self, node: &Node) -> Option<&'static str> {
        if self.file.get().is_some() {
            let is_low = !node.space.allows(Work::Background);
            return is_low.then_some("the disk is nearly full");
        }

        // Only the operator's backup may use up the reserve, which all writes need.
        let work = if self.etcd_slot.is_some() { Work::Write } else { Work::Delete };
        self.direct.reason_to_cancel(node, work)
    }
}

pub(super) fn id(bytes: &[u8]) -> Result<BackupId, Status> {
    BackupId::try_from(bytes).map_err(|_| Status::invalid_argument("invalid backup id"))
}
