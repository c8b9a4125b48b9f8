//! Copies one group's share of a backup from a state view into a spool, which is an unlinked file.
//!
//! An open view keeps LMDB from reusing pages, so the view is copied at the speed of the disk
//! rather than that of the client. The file is dropped when the client releases it or stops reading
//! it, or when the disk runs low. In that case the backup fails, and writes continue.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use api::backup::{ABANDONED_AFTER, BackupId, LAST_FRAME, fits_format_1, frame};
use api::limits::{BACKUP_IDLE_MAX, BACKUPS_MAX};
use api::wire::peer;
use api::wire::peer::cut_request::Step;
use api::{CollectionId, GroupId};
use state::View;
use state::data::backup::Selection;

use super::cut::Timeouts;
use super::{NEEDS_FORMAT_2, unavailable};
use raft::group::Group;
use raft::host::disks;
use raft::node::Node;

/// How long a read waits for frames that are not written yet.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// A read stops adding frames once it has this many bytes.
const READ_BYTES: usize = 1 << 20;

/// How long a spool is kept after it was read to its end, in case the last response was lost.
const KEEP_AFTER_READ: Duration = Duration::from_secs(15);

/// How often a spool is checked for expiry.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

type Key = (BackupId, GroupId);

/// This node's views and spool files, for all running backups.
pub(crate) struct Spools {
    pub(super) node: Arc<Node>,
    views: Mutex<BTreeMap<Key, Held>>,
    files: Mutex<BTreeMap<Key, Arc<Spool>>>,
}

impl Spools {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self { node, views: Mutex::default(), files: Mutex::default() }
    }
}

/// A view that waits for the next step of its cut.
struct Held {
    view: View,
    /// The task that holds back the group's proposals, until it times out or is dropped.
    hold: Option<AbortOnDropHandle<()>>,
}

struct Spool {
    file: File,
    /// The length of the complete frames in the file, or the error that stopped the copy.
    written: watch::Receiver<Result<u64, String>>,
    read_at: Mutex<Instant>,
    is_read: AtomicBool,
}

/// Runs one step of a cut on the group's leader.
pub(super) async fn take_step(
    spools: &Arc<Spools>,
    group: Arc<Group>,
    request: peer::CutRequest,
) -> Result<(), Status> {
    let (key, views) = ((id(&request.id)?, group.gid), &spools.views);
    let timed_out = || unavailable("timed out waiting for the other groups");
    let timeouts = Timeouts::of(&spools.node);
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
            let spools = Arc::clone(spools);
            tokio::spawn(async move {
                sleep(timeouts.step).await;
                spools.views.lock().remove(&key);
            });
            Ok(())
        }
        Step::Confirm => {
            let taken =
                views.lock().get_mut(&key).map(|it| (it.view.applied_index(), it.hold.take()));
            let (index, _hold) = taken.ok_or_else(timed_out)?;
            let read = group.reader.read_index(false, timeouts.step).await.map_err(unavailable)?;
            let is_unchanged = read.index <= index.map_err(unavailable)?;
            is_unchanged.then_some(()).ok_or_else(timed_out)
        }
        Step::Copy => {
            let held = views.lock().remove(&key).ok_or_else(timed_out)?;
            let shards = request.shards.map(|list| list.parse()).transpose();
            let selection = Selection {
                shards: shards.map_err(unavailable)?.unwrap_or_default(),
                next_collection: CollectionId(request.next_collection),
                dropped: request.dropped.into_iter().map(CollectionId).collect(),
            };
            start(spools, group, key, held.view, selection, request.extended).await
        }
    }
}

/// Rejects a new spool if too many backups are running, or if it would leave too little disk space.
/// An abandoned backup is cancelled to free its slot.
fn admit(spools: &Spools, group: &Group) -> Result<(), Status> {
    let mut files = spools.files.lock();
    files.retain(|key, it| key.1 != group.gid || !it.is_read.load(Ordering::Relaxed));
    let others = files.iter().filter(|(key, _)| key.1 == group.gid);
    let others = Vec::from_iter(others.map(|(key, it)| (it.read_at.lock().elapsed(), key.0)));
    drop(files);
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
    let bytes = group.store.used_bytes().map_err(unavailable)?;
    let disk = disks::with_margin(spools.node.space.metrics());
    if disk.free_bytes.saturating_sub(bytes) < disk.reserve_bytes {
        let name = &spools.node.options.name;
        let why = format!("{name} needs {bytes} bytes of free disk space above its reserve");
        return Err(unavailable(why));
    }
    Ok(())
}

/// Drops this node's spools of a backup, which stops their copies and frees their slots.
pub(super) fn release(spools: &Spools, id: BackupId) {
    let files = Vec::from_iter(spools.files.lock().extract_if(.., |key, _| key.0 == id));
    if !files.is_empty() {
        // Closing a large file is slow.
        tokio::spawn(disk::blocking::run(move || drop(files)));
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

/// Creates the spool, and starts the tasks that copy the view into it and that expire it. The copy
/// fails at a part that needs format 2, unless the backup is `extended`.
async fn start(
    spools: &Arc<Spools>,
    group: Arc<Group>,
    key: Key,
    view: View,
    selection: Selection,
    extended: bool,
) -> Result<(), Status> {
    let path = spools.node.options.data.join(format!("spool-{}-{}", key.0, key.1));
    let create = move || {
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path);
        file.and_then(|file| fs::remove_file(&path).map(|()| file))
    };
    let file = disk::blocking::run(create).await.map_err(unavailable)?.map_err(unavailable)?;
    let (progress, written) = watch::channel(Ok(0));
    let (read_at, is_read) = (Mutex::new(Instant::now()), AtomicBool::new(false));
    let spool = Arc::new(Spool { file, written, read_at, is_read });
    let (weak, store) = (Arc::downgrade(&spool), group.store.clone());
    spools.files.lock().insert(key, spool);
    tokio::spawn(expire(Arc::clone(spools), key, weak.clone()));
    let copy = move || {
        let write = |frame: &[u8]| -> Result<(), Box<dyn std::error::Error>> {
            let spool = weak.upgrade().filter(|_| !store.waits_for_views());
            (&spool.ok_or("the replica was closed or replaced")?.file).write_all(frame)?;
            progress.send_modify(|it| it.iter_mut().for_each(|bytes| *bytes += frame.len() as u64));
            Ok(())
        };
        let copied = view.back_up(&selection, |part| {
            if extended || fits_format_1(part) {
                write(&frame(part))
            } else {
                Err(NEEDS_FORMAT_2.into())
            }
        });
        if let Err(why) = copied.and_then(|()| write(&LAST_FRAME)) {
            progress.send_modify(|it| *it = Err(why.to_string()));
        }
    };
    tokio::spawn(disk::blocking::run(copy));
    Ok(())
}

/// Drops the spool once it has been read or is idle for too long, or when the disk runs low.
async fn expire(spools: Arc<Spools>, key: Key, spool: Weak<Spool>) {
    let why = loop {
        sleep(POLL_INTERVAL).await;
        let Some(spool) = spool.upgrade() else { return };
        let (idle, is_read) =
            (spool.read_at.lock().elapsed(), spool.is_read.load(Ordering::Relaxed));
        if is_read && idle > KEEP_AFTER_READ {
            break None;
        } else if idle > BACKUP_IDLE_MAX {
            break Some("the client stopped reading it");
        } else if disks::with_margin(spools.node.space.metrics()).is_short() {
            break Some("the disk is nearly full");
        }
    };
    if let Some(why) = why {
        tracing::warn!(backup = %key.0, group = %key.1, why, "cancelled a backup");
    }
    let spool = spools.files.lock().remove(&key);
    // Closing a large file is slow.
    let _closed = disk::blocking::run(move || drop(spool)).await;
}

/// Reads the next complete frames. The result is empty if they are not written yet, and `NotFound`
/// if they never will be.
pub(super) async fn read(spools: &Spools, request: &peer::FetchRequest) -> Result<Bytes, Status> {
    let (key, offset) = ((id(&request.id)?, GroupId(request.group)), request.offset);
    let spool = spools.files.lock().get(&key).cloned().ok_or_else(|| {
        Status::not_found(format!(
            "the spool is gone: the backup was released, or was not read for {BACKUP_IDLE_MAX:?} \
             ({ABANDONED_AFTER:?} if another backup was waiting), or the node restarted or ran \
             low on disk space"
        ))
    })?;
    // A client reads one spool at a time, so keep the backup's other unfinished spools alive too.
    for (other, it) in spools.files.lock().iter().filter(|(other, _)| other.0 == key.0) {
        if *other == key || !it.is_read.load(Ordering::Relaxed) {
            *it.read_at.lock() = Instant::now();
        }
    }
    let mut written = spool.written.clone();
    let more = written.wait_for(|it| !it.as_ref().is_ok_and(|bytes| *bytes <= offset));
    drop(timeout(READ_TIMEOUT, more).await);
    let end = written.borrow().clone().map_err(Status::not_found)?;
    let frames = disk::blocking::run(move || spool.frames(offset, end)).await;
    frames.map_err(unavailable)?.map_err(|error| Status::not_found(error.to_string()))
}

impl Spool {
    fn frames(&self, mut offset: u64, end: u64) -> io::Result<Bytes> {
        let mut frames = Vec::new();
        while offset < end && frames.len() < READ_BYTES {
            let (mut length, at) = ([0; 4], frames.len());
            self.file.read_exact_at(&mut length, offset)?;
            self.is_read.fetch_or(length == LAST_FRAME, Ordering::Relaxed);
            let bytes = length.len() + u32::from_be_bytes(length) as usize;
            if bytes > raft::transport::peers::MESSAGE_BYTES_MAX {
                return Err(io::Error::other("no frame begins at this offset"));
            }
            frames.resize(at + bytes, 0);
            self.file.read_exact_at(frames.split_at_mut(at).1, offset)?;
            offset += bytes as u64;
        }
        Ok(frames.into())
    }
}

pub(super) fn id(bytes: &[u8]) -> Result<BackupId, Status> {
    BackupId::try_from(bytes).map_err(|_| Status::invalid_argument("invalid backup id"))
}
