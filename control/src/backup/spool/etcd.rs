//! Spools an ordered collection as an etcd snapshot. Each frame is one blob of it.

use std::mem;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bytes::BufMut;
use parking_lot::Mutex;
use tonic::Status;

use ::backup::etcd::SnapshotWriter;
use api::backup::LAST_FRAME;
use api::limits::{ETCD_SNAPSHOTS_MAX, ETCD_SNAPSHOTS_PER_STORE_MAX, RANGE_ROWS_MAX, SHARDS};
use api::query::{Query, Read, ReadOutput, Reply};
use api::row::{KeyRange, LeaseId, Row};
use api::service::RequestError;
use api::txn::RangeRead;
use api::wire::peer;
use api::{CollectionId, GroupId, ShardId, ShardSet};
use node::Node;
use raft::group::Group;
use state::View;
use state::data::backup::Selection;

use super::Spools;
use super::export::CheckedExport;
use super::frames::{Chunk, Encoder, Fallible, READ_BYTES};
use super::sort::{RevisedKey, SortedKeys, Sorter};
use crate::backup::cut::Timeouts;
use crate::backup::unavailable;

/// The memory in which a snapshot sorts keys by revision. More keys need a file.
const SORT_BYTES: usize = 16 << 20;

/// About how much of the store is read in one step of listing its keys.
const LIST_BYTES: u64 = 16 << 20;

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
    node: Arc<Node>,
    sort_path: PathBuf,
}

enum Stage {
    /// etcd's format has no digests, so the shard is compared with its own before it is encoded.
    Check {
        export: Box<CheckedExport>,
        page: RangeRead,
    },
    Keys {
        sorter: Sorter,
        page: RangeRead,
    },
    Rows(SortedKeys),
    Leases {
        after: Option<LeaseId>,
    },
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

    let limit = (LIST_BYTES * stats.rows / stats.bytes.max(1)).clamp(1, RANGE_ROWS_MAX as u64);
    let limit = u32::try_from(limit).expect("a page has few rows");
    let page = RangeRead { range: KeyRange::default(), revision: None, limit, keys_only: true };
    let selection = Selection {
        shards: [shard].into_iter().collect(),
        next_collection: CollectionId(collection.0.saturating_add(1)),
        ..Selection::default()
    };
    let export = CheckedExport::new(&group.store, &source.view, selection).without_requests();
    let encoder = Box::new(SnapshotEncoder {
        source,
        writer,
        stage: Stage::Check { export: Box::new(export), page },
        node: Arc::clone(&spools.node),
        sort_path: spools.node.options.data.join(format!("spool-{}-keys", key.0)),
    });

    super::start(spools, group, key, encoder, Some(slot)).await?;
    Ok(peer::Exported { revision, file_bytes })
}

impl CollectionView {
    fn read(&self, read: Read) -> Fallible<Reply> {
        let shards: ShardSet = [self.shard].into_iter().collect();
        let query = Query { collection: self.collection, shards, read };
        Ok(self.view.query(&query)?.map_err(RequestError::from)?)
    }

    fn row(&self, sorted: &RevisedKey) -> Fallible<Row> {
        let row = self.view.get(self.shard, self.collection, &sorted.key)??;
        Ok(row.filter(|row| row.version == sorted.revision).ok_or("the sorted keys are damaged")?)
    }
}

impl SnapshotEncoder {
    /// Checks some rows, lists a page of keys, or encodes a row or a page of leases.
    fn step(&mut self) -> Fallible<()> {
        let Self { source, writer, stage, node, sort_path } = self;
        match stage {
            Stage::Check { export, page } => {
                if export.next_part(&source.view)?.is_none() {
                    *stage = Stage::Keys { sorter: Sorter::default(), page: page.clone() };
                }
            }
            Stage::Keys { sorter, page } => {
                let found = source.read(Read::Rows(page.clone()))?.found;
                let ReadOutput::Rows { rows, more } = found else {
                    unreachable!("a result matches its read")
                };
                for row in &rows {
                    sorter.push(RevisedKey { revision: row.version, key: (*row.key).into() });
                }

                let Some(last) = rows.last().filter(|_| more) else {
                    *stage = Stage::Rows(mem::take(sorter).finish()?);
                    return Ok(());
                };
                page.range = KeyRange::default().after(&last.key);

                if sorter.memory_bytes() >= SORT_BYTES {
                    // The last measurement of the disk may not include the earlier runs.
                    require_space(node, sorter.file_bytes() + SORT_BYTES as u64)?;
                    sorter.spill(sort_path)?;
                }
            }
            Stage::Rows(keys) => match keys.pop()? {
                Some(key) => writer.add_row(source.row(&key)?),
                None => {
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
        Ok(())
    }
}

impl Encoder for SnapshotEncoder {
    fn encode(&mut self) -> Fallible<Chunk> {
        let mut frames = Vec::new();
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

            self.step()?;
            // Checking and listing add no frames, but the spool must be able to stop them.
            if matches!(self.stage, Stage::Check { .. } | Stage::Keys { .. }) {
                break;
            }
        }
        Ok(Chunk { frames: frames.into(), is_last: false })
    }
}

fn require_space(node: &Node, bytes: u64) -> Result<(), &'static str> {
    if !node.space.fits(space::Work::Write, bytes) {
        return Err("the disk has no space to sort the keys; free some, or use `rdbctl backup`");
    }
    Ok(())
}
