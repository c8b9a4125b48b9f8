//! Spools an ordered collection as an etcd snapshot. Each frame is one blob of it.

use std::error::Error;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BufMut;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Status;

use ::backup::etcd::SnapshotWriter;
use api::backup::LAST_FRAME;
use api::limits::{ETCD_SNAPSHOTS_MAX, ETCD_SNAPSHOTS_PER_STORE_MAX, SHARDS};
use api::query::{Query, Read, ReadOutput, Reply};
use api::row::LeaseId;
use api::service::RequestError;
use api::wire::peer;
use api::{CollectionId, GroupId, ShardId, ShardSet};
use disk::Fault;
use raft::group::Group;
use space::Work;
use state::View;
use state::data::by_revision::{RowsByRevision, Step};

use super::Spools;
use super::frames::{Chunk, Encoder, Fallible, READ_BYTES};
use crate::backup::cut::Timeouts;
use crate::backup::unavailable;

/// How long one read lists keys. Each read may cost a round trip between nodes.
const LISTING_TIME: Duration = Duration::from_millis(100);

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
    Rows(Box<RowsByRevision>),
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

    group.catch_up(Timeouts::for_node(&spools.node).step).await.map_err(unavailable)?;
    let view = group.state().map_err(unavailable)?;
    let view = view.ok_or_else(|| unavailable("the replica is closed"))?;
    let source = CollectionView { view, shard, collection };

    let Reply { revision, found, .. } = source.read(Read::Stats).map_err(unavailable)?;
    let ReadOutput::Stats(stats) = found else { unreachable!("a result matches its read") };
    let has_auth = spools.node.cluster().map_err(unavailable)?.topology().auth_enabled;
    let writer = SnapshotWriter::new(revision, &stats, has_auth).map_err(unavailable)?;
    let file_bytes = writer.file_bytes();
    let slot = spools.etcd_slots.take(Slot { collection, file_bytes });
    let slot = slot.ok_or_else(|| Status::resource_exhausted("too many snapshots are running"))?;

    let reserve_bytes = spools.node.space.thresholds.stops_at(Work::Write);
    let rows = RowsByRevision::new(&source.view, shard, collection, reserve_bytes);
    let encoder = Box::new(SnapshotEncoder { source, writer, stage: Stage::Rows(Box::new(rows)) });
    super::start(spools, group, key, encoder, Some(slot)).await?;
    Ok(peer::Exported { revision, file_bytes })
}

impl CollectionView {
    fn read(&self, read: Read) -> Fallible<Reply> {
        let shards: ShardSet = [self.shard].into_iter().collect();
        let query = Query { collection: self.collection, shards, read };
        Ok(self.view.query(&query)?.map_err(RequestError::from)?)
    }
}

impl SnapshotEncoder {
    /// Lists some keys, or encodes a row or a page of leases. Returns false after the former.
    fn step(&mut self) -> Fallible<bool> {
        let Self { source, writer, stage } = self;
        match stage {
            Stage::Rows(rows) => match rows.step(&source.view).map_err(advised)? {
                Step::Listed => return Ok(false),
                Step::Row(row) => writer.add_row(row),
                Step::End => {
                    writer.end_rows();
                    *stage = Stage::Leases { after: None };
                }
            },
            Stage::Leases { after } => {
                let found = source.read(Read::Leases { after: *after })?.found;
                let ReadOutput::Leases { leases, more } = found else {
                    unreachable!("a result matches its read")
                };

                leases.iter().for_each(|lease| writer.add_lease(lease.id, lease.ttl_ms));
                *after = leases.last().map(|lease| lease.id);
                if !more {
                    writer.end_leases();
                    *stage = Stage::End;
                }
            }
            Stage::End => {}
        }
        Ok(true)
    }
}

impl Encoder for SnapshotEncoder {
    fn encode(&mut self) -> Fallible<Chunk> {
        let started = Instant::now();
        let mut frames = Vec::with_capacity(READ_BYTES + READ_BYTES / 8);
        while frames.len() < READ_BYTES {
            if let Some(blob) = self.writer.next_blob() {
                frames.put_u32(u32::try_from(blob.len()).expect("a blob is small"));
                frames.put(blob);
                continue;
            }
            if matches!(self.stage, Stage::End) {
                frames.extend(LAST_FRAME);
                return Ok(Chunk { frames: frames.into(), is_last: true });
            }

            // Listing adds no frames, but the spool must be able to stop it.
            if !self.step()? && started.elapsed() >= LISTING_TIME {
                break;
            }
        }
        Ok(Chunk { frames: frames.into(), is_last: false })
    }
}

fn advised(fault: Fault) -> Box<dyn Error> {
    if fault.is_disk_full() {
        return "the disk has no space to sort the keys; free some, or use `rdbctl backup`".into();
    }
    fault.into()
}
