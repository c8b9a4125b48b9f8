//! Finds the newest state of each group in the surviving data directories.
//!
//! Opening a state or a log modifies it, so all work is done on copies. Each log is replayed to its
//! end, including entries not known to be committed, because the lost nodes may have acknowledged
//! any of them.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::{ClusterId, GroupId, Incarnation};
use bytes::Bytes;
use disk::fault::OrFault;
use raft::consensus::codec::Codec;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER, state_folders};
use raft::identity::Identity;
use state::membership::LogId;
use state::{LogWatermark, OpenOptions, Store};
use wal::Codec as _;
use wal::inspect::Inspector;

use super::{RecoveryError, RecoveryLog};

/// How many bytes of log entries are applied in one batch.
const REPLAY_BYTES: usize = 4 << 20;

/// The state of one group, as recovered from one survivor.
pub(super) struct Replica {
    /// The survivor's name.
    pub(super) node: String,
    pub(super) store: Store,
}

/// The names of the survivors, and the newest replica of each group among them.
pub struct Remains {
    pub(super) names: Vec<String>,
    pub(super) groups: BTreeMap<GroupId, Replica>,
}

/// The data directory of a surviving node.
pub struct Survivor<'a> {
    directory: &'a Path,
    name: String,
    cluster: ClusterId,
    incarnation: Incarnation,
}

impl Remains {
    /// Copies the survivors into `scratch`, replays their logs, and keeps the newest replicas.
    pub fn read(
        survivors: Vec<Survivor<'_>>,
        scratch: &Path,
        output: &dyn RecoveryLog,
    ) -> Result<Self, RecoveryError> {
        if let Some([a, b]) = survivors.array_windows().find(|[a, b]| a.cluster != b.cluster) {
            return Err(RecoveryError::DifferentClusters(a.directory.into(), b.directory.into()));
        }
        let mut groups = BTreeMap::<_, Replica>::new();
        let mut purged = BTreeMap::new();
        for (number, survivor) in survivors.iter().enumerate() {
            let name = &survivor.name;
            let work = scratch.join(number.to_string());
            output.progress(format_args!("reading {name} in {}", survivor.directory.display()));
            let log = survivor.log(&work, output)?;
            for (gid, folder) in state_folders(survivor.directory) {
                let highest = purged.entry(gid).or_default();
                *highest = log.as_ref().and_then(|log| purged_index(log, gid)).max(*highest);

                let copy = work.join(STATE_FOLDER).join(gid.to_string());
                // A failed copy, for example on a full disk, must not be mistaken for a lost group.
                copy_files(&folder, &copy)?;
                match survivor.replay(gid, &copy, log.as_ref(), output) {
                    Ok(new) if Some(new.last()) > groups.get(&gid).map(Replica::last) => {
                        groups.insert(gid, new);
                    }
                    Ok(_) => {}
                    Err(why) => output
                        .warning(format_args!("skipping unusable group {gid} of {name}: {why}")),
                }
            }
        }

        // Only committed entries are purged, so a snapshot before them lacks acknowledged writes.
        for (gid, replica) in &groups {
            let last = replica.last().map_or(0, |last| last.index);
            if let Some(purged) = purged.remove(gid).flatten().filter(|purged| *purged > last) {
                output.warning(format_args!(
                    "group {gid} has lost data: it is recovered only up to entry {last}, but \
                     entries up to {purged} were committed; a backup may be newer"
                ));
            }
        }
        Ok(Self { names: survivors.into_iter().map(|survivor| survivor.name).collect(), groups })
    }
}

impl Replica {
    pub(super) fn last(&self) -> Option<LogId> {
        self.store.position().0
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        let _only_a_copy = self.store.close();
    }
}

impl<'a> Survivor<'a> {
    /// Reads the identity in `directory`. The caller must ensure that no node is using it.
    pub fn at(directory: &'a Path) -> Result<Self, RecoveryError> {
        let text = disk::sealed::read(&directory.join("identity"))
            .map_err(RecoveryError::UnreadableIdentity)?;
        let identity = text.and_then(|text| serde_json::from_slice(&text).ok());
        let Identity { name, incarnation, adopted, .. } =
            identity.ok_or_else(|| RecoveryError::NoIdentity(directory.into()))?;
        let cluster = adopted.ok_or_else(|| RecoveryError::NoCluster(directory.into()))?.cluster_id;
        Ok(Self { directory, name, cluster, incarnation })
    }

    /// Copies and opens the log. Returns `None` if it is missing or damaged, in which case the
    /// states are used without replay.
    fn log(&self, work: &Path, output: &dyn RecoveryLog) -> Result<Option<Inspector>, disk::Fault> {
        let log = self.directory.join(LOG_FOLDER);
        let copy = work.join(LOG_FOLDER);
        if log.exists() {
            copy_files(&log, &copy)?;
        }
        let warn =
            |why: &_| output.warning(format_args!("cannot read the log of {}: {why}", self.name));
        Ok(Inspector::open(&copy).inspect_err(warn).ok())
    }

    fn replay(
        &self,
        gid: GroupId,
        folder: &Path,
        log: Option<&Inspector>,
        output: &dyn RecoveryLog,
    ) -> Result<Replica, Box<dyn Error>> {
        let boot_id = disk::machine::boot_id()?;
        let mut options =
            OpenOptions::new(self.cluster, gid, self.incarnation, boot_id, Arc::new(AlwaysFlushed));
        options.on_fault = Arc::new(|_| {});

        let stored = fs::read_dir(folder)?.flatten().filter_map(|entry| entry.metadata().ok());
        let stored = usize::try_from(stored.map(|metadata| metadata.len()).sum::<u64>())?;
        // A snapshot may unpack to many times its size.
        options.map_bytes = options.map_bytes.max(stored.next_power_of_two().saturating_mul(8));
        let replica = Replica { node: self.name.clone(), store: Store::open(folder, options)? };

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        while let Some(log) = log {
            let (entries, is_last) = entries(log, gid, replica.last(), output);
            runtime.block_on(async {
                replica.store.apply_soon(entries).await?;
                replica.store.settle().await
            })?;
            if is_last {
                break;
            }
        }
        Ok(replica)
    }
}

fn purged_index(log: &Inspector, gid: GroupId) -> Option<u64> {
    Some(log.summary(gid).ok()?.purged?.ok()?.index)
}

/// Reads the next batch of entries after `last`. The flag is true if this is the final batch,
/// because the log ends or is damaged after it.
fn entries(
    log: &Inspector,
    gid: GroupId,
    mut last: Option<LogId>,
    output: &dyn RecoveryLog,
) -> (Vec<state::store::Entry>, bool) {
    let next = |last: Option<LogId>| last.map_or(0, |last| last.index + 1);
    let mut entries = Vec::new();
    let mut bytes = 0;
    let read = log.records(gid, next(last)..u64::MAX, &mut |record| {
        let entry =
            record.body.ok().and_then(|body| Codec.decode_entry(Bytes::copy_from_slice(body)).ok());
        let Some(entry) =
            entry.filter(|entry| entry.log_id.index == next(last) && Some(entry.log_id) > last)
        else {
            let index = next(last);
            output.warning(format_args!("group {gid}: entry {index} is missing or damaged"));
            return ControlFlow::Break(());
        };

        last = Some(entry.log_id);
        bytes += record.bytes;
        entries.push(entry);
        if bytes < REPLAY_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });

    let read = read.inspect_err(|fault| output.warning(format_args!("{fault}")));
    (entries, read.is_err() || bytes < REPLAY_BYTES)
}

fn copy_files(from: &Path, to: &Path) -> Result<(), disk::Fault> {
    fs::create_dir_all(to).or_fault("create directory", to)?;
    for entry in fs::read_dir(from).or_fault("list directory", from)? {
        let entry = entry.or_fault("list directory", from)?;
        let path = entry.path();
        let copy = to.join(entry.file_name());
        if path.is_dir() {
            copy_files(&path, &copy)?;
        } else {
            fs::copy(&path, &copy).or_fault("copy", &path)?;
        }
    }
    Ok(())
}

/// A watermark that never waits, because recovery only reads the log: all of it is already on disk.
struct AlwaysFlushed;

impl LogWatermark for AlwaysFlushed {
    fn wait_until(&self, _: u64, _: Duration) -> bool {
        true
    }
}
