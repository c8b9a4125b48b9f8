//! Spools an ordered collection as an etcd snapshot. Each frame is one blob of it.

use std::sync::{Arc, Weak};

use bytes::BufMut;
use parking_lot::Mutex;
use tonic::Status;

use ::backup::etcd::SnapshotWriter;
use api::backup::LAST_FRAME;
use api::limits::{ETCD_SNAPSHOTS_MAX, ETCD_SNAPSHOTS_PER_STORE_MAX, SHARDS};
use api::query::{Query, Read, ReadOutput, Reply};
use api::row::LeaseId;
use api::service::RequestError;
use api::wire::peer;
use api::{CollectionId, GroupId, ShardId, ShardSet};
use raft::group::Group;
use state::View;
use state::data::by_revision::{RevisionScan, ScanStep};

use super::Spools;
use super::frames::{Chunk, Encoder, READ_BYTES};
use crate::backup::cut::Timeouts;
use crate::backup::unavailable;

/// The memory in which a snapshot sorts keys by revision. More keys take more passes.
const SORT_BYTES: usize = 16 << 20;

/// The snapshots that this node spools. They do not count as backups, so that the clients of a
/// store cannot hold up the operator.
#[derive(Default)]
pub(super) struct Slots {
    /// Locked to count the slots and take one in a single step.
    taken: Mutex<Vec<Weak<Slot>>>,
}

/// One running snapshot. Dropping it frees the slot.
pub(super) struct Slot {
    collection: CollectionId,
    file_bytes: u64,
}

impl Slots {
    fn take(&self, slot: Slot) -> Option<Arc<Slot>> {
        let mut taken = self.taken.lock();
        taken.retain(|other| other.strong_count() > 0);
        let others = taken.iter().filter_map(Weak::upgrade);
        let of_store = others.filter(|other| other.collection == slot.collection).count();
        if taken.len() >= ETCD_SNAPSHOTS_MAX || of_store >= ETCD_SNAPSHOTS_PER_STORE_MAX {
            return None;
        }
        let slot = Arc::new(slot);
        taken.push(Arc::downgrade(&slot));
        Some(slot)
    }

    /// The final size of all running snapshots.
    pub(super) fn file_bytes(&self) -> u64 {
        self.taken.lock().iter().filter_map(Weak::upgrade).map(|slot| slot.file_bytes).sum()
    }
}

/// A collection at one instant.
struct CollectionView {
    view: View,
    shard: ShardId,
    collection: CollectionId,
}

struct SnapshotEncoder {
    source: CollectionView,
    writer: SnapshotWriter,
    stage: Stage,
}

enum Stage {
    Rows(RevisionScan),
    Leases { after: Option<LeaseId> },
    End,
}

/// Starts a spool on any replica of the group, with every write that was acknowledged before.
pub(in crate::backup) async fn start(
    spools: &Arc<Spools>,
    group: &Group,
    request: &peer::ExportRequest,
) -> Result<peer::Exported, Status> {
    let key = (super::id(&request.id)?, group.gid);
    let collection = CollectionId(request.collection);
    let shard = match u16::try_from(request.shard) {
        Ok(shard @ ..SHARDS) if group.gid != GroupId::META => ShardId(shard),
        _ => return Err(Status::invalid_argument("the group has no such shard")),
    };
    group.catch_up(Timeouts::of(&spools.node).step).await.map_err(unavailable)?;
    let view = group.state().map_err(unavailable)?;
    let view = view.ok_or_else(|| unavailable("the replica is closed"))?;
    let source = CollectionView { view, shard, collection };
    let Reply { revision, found, .. } = source.read(Read::Stats).map_err(unavailable)?;
    let ReadOutput::Stats(stats) = found else { unreachable!("a result matches its read") };
    let writer = SnapshotWriter::new(revision, &stats);
    let file_bytes = writer.file_bytes();
    let slot = spools.etcd_slots.take(Slot { collection, file_bytes });
    let slot = slot.ok_or_else(|| Status::resource_exhausted("too many snapshots are running"))?;
    let stage = Stage::Rows(RevisionScan::new(shard, collection, SORT_BYTES));
    let encoder = Box::new(SnapshotEncoder { source, writer, stage });
    super::start(spools, group, key, encoder, Some(slot)).await?;
    Ok(peer::Exported { revision, file_bytes })
}

impl CollectionView {
    fn read(&self, read: Read) -> Result<Reply, String> {
        let shards = ShardSet::from_iter([self.shard]);
        let query = Query { collection: self.collection, shards, read };
        let result = self.view.query(&query).map_err(|fault| fault.to_string())?;
        result.map_err(|error| RequestError::from(error).to_string())
    }
}

impl Encoder for SnapshotEncoder {
    fn next_chunk(&mut self) -> Result<Chunk, String> {
        let Self { source, writer, stage } = self;
        let mut frames = Vec::new();
        while frames.len() < READ_BYTES {
            if let Some(blob) = writer.next_blob() {
                frames.put_u32(u32::try_from(blob.len()).expect("a blob is small"));
                frames.put(blob);
                continue;
            }
            match stage {
                Stage::Rows(scan) => {
                    match scan.step(&source.view).map_err(|fault| fault.to_string())? {
                        ScanStep::Row(row) => writer.add_row(row),
                        ScanStep::Sorting => break,
                        ScanStep::End => {
                            writer.end_rows();
                            *stage = Stage::Leases { after: None };
                        }
                    }
                }
                Stage::Leases { after } => {
                    let page = source.read(Read::Leases { after: *after })?.found;
                    let ReadOutput::Leases { leases, more } = page else {
                        unreachable!("a result matches its read")
                    };
                    leases.iter().for_each(|lease| writer.add_lease(lease));
                    *after = leases.last().map(|lease| lease.id);
                    if !more {
                        writer.end_leases();
                        *stage = Stage::End;
                    }
                }
                Stage::End => {
                    frames.extend(LAST_FRAME);
                    return Ok(Chunk { frames: frames.into(), is_last: true });
                }
            }
        }
        Ok(Chunk { frames: frames.into(), is_last: false })
    }
}
