//! Merges the surviving group states, which may date from different times, into one backup.
//!
//! The shard map may be older or newer than the groups, so it is ignored. A shard's last version
//! only increases, even when the shard moves. Each shard is therefore taken from the group with the
//! highest version, among the groups that have all of its rows.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::Write;

use api::auth::audit::time_text;
use api::backup::{BackupId, Extension, Manifest, frame};
use api::moves::{End, Part};
use api::{ClusterId, CollectionId, GroupId, ShardSet};
use serde::Serialize;
use state::MetaView;
use state::data::backup::Selection;

use super::RecoveryError;
use super::survivor::Remains;

/// The data that can be recovered, and what is lost.
pub struct Salvage {
    remains: Remains,
    meta: MetaView,
    manifest: Manifest,
    /// The backup always has format 2, because a data group may be at a later cluster version than
    /// the surviving meta group shows.
    extension: Extension,
    /// The surviving groups, in the order of their ids.
    pub groups: Vec<RecoveredGroup>,
    /// Collections that are being dropped, or that any group has fenced even though the catalogue
    /// still lists them.
    dropped: BTreeSet<CollectionId>,
    /// Shards of which no surviving group has all rows.
    pub lost: ShardSet,
    /// The number of rows in collections that are newer than the catalogue. Only the catalogue
    /// holds collection names, so these rows cannot be recovered.
    pub nameless_rows: u64,
}

/// How recent the surviving state of one group is, and which shards are taken from it.
#[derive(Serialize)]
pub struct RecoveredGroup {
    /// The group's id.
    pub group: GroupId,
    /// The name of the survivor that has the newest state.
    pub node: String,
    /// The term of the last entry.
    pub term: u64,
    /// The index of the last entry.
    pub index: u64,
    /// The group time of the last entry, in RFC 3339 format.
    pub time: String,
    /// The shards that are taken from this group.
    pub shards: ShardSet,
}

impl Salvage {
    /// Chooses the source of each shard, for a backup with this `id`.
    pub fn new(remains: Remains, id: BackupId) -> Result<Self, RecoveryError> {
        let meta = remains.groups.get(&GroupId::META).and_then(|replica| replica.store.meta());
        let meta = meta.map(|meta| meta.borrow().clone()).filter(|meta| meta.cluster().is_some());
        let meta = meta.ok_or(RecoveryError::NoMetaGroup)?;
        if meta.topology.restoring.is_some() {
            return Err(RecoveryError::UnfinishedRestore);
        }

        let mut manifest = meta.manifest(id, 0);
        let mut dropped: BTreeSet<_> = meta.drops.keys().copied().collect();
        let mut newest = BTreeMap::new();
        for (&gid, replica) in &remains.groups {
            let view = replica.store.view()?;
            manifest.taken_ms = manifest.taken_ms.max(view.group_time_ms()?);
            if gid != GroupId::META {
                dropped.extend(view.fences()?.into_iter().map(|(collection, _)| collection));
                for (shard, sequence) in view.whole_shards()? {
                    let best = newest.entry(shard).or_insert((sequence, gid));
                    *best = (sequence, gid).max(*best);
                }
            }
        }

        manifest.collections.retain(|collection| !dropped.contains(&CollectionId(collection.id)));
        let mut extension = meta.backup_extension();
        let is_dropped = |name: &str| {
            meta.collections.get(name).is_none_or(|collection| dropped.contains(&collection.id))
        };
        extension.settings.retain(|name, _| !is_dropped(name));
        extension.quotas.retain(|name, _| !is_dropped(name));

        // A lost shard's versions are unknown. The highest surviving version is the best estimate.
        let lost = ShardSet::ALL - newest.keys().copied().collect();
        let highest =
            newest.values().map(|(sequence, _)| *sequence).max().filter(|_| !lost.is_empty());
        manifest.watermark.sequence = manifest.watermark.sequence.max(highest.unwrap_or(0));

        let mut groups = Vec::new();
        let mut nameless_rows = 0;
        for (&group, replica) in &remains.groups {
            let view = replica.store.view()?;
            let last = replica.last();
            let chosen = newest.iter().filter(|(_, (_, source))| *source == group);
            let shards = chosen.map(|(shard, _)| *shard).collect();
            let is_nameless = |id| id >= meta.next_collection && !dropped.contains(&id);
            let sizes = view.sizes(shards)?.into_iter().filter(|(id, _)| is_nameless(*id));
            nameless_rows += sizes.map(|(_, size)| size.rows).sum::<u64>();

            let (term, index) = last.map_or((0, 0), |last| (last.leader_id.term, last.index));
            let node = replica.node.clone();
            let time = time_text(view.group_time_ms()?);
            groups.push(RecoveredGroup { group, node, term, index, time, shards });
        }
        Ok(Self { remains, meta, manifest, extension, groups, dropped, lost, nameless_rows })
    }

    /// Returns the names of the members whose directories were not given.
    pub fn others(&self) -> Vec<String> {
        let members = self.meta.topology.members().map(|(_, member)| member.name.clone());
        members.filter(|name| !self.remains.names.contains(name)).collect()
    }

    /// Returns the id of the old cluster.
    pub fn cluster(&self) -> ClusterId {
        self.manifest.cluster
    }

    /// Writes the backup. After each part, calls `progress` with the number of rows so far.
    pub fn write(
        &self,
        to: impl Write,
        mut progress: impl FnMut(u64),
    ) -> Result<(), Box<dyn Error>> {
        let mut file = backup::Writer::begin(to, &self.manifest, Some(&self.extension))?;
        let mut add = |part: &Part| -> Result<(), Box<dyn Error>> {
            file.add(frame(part))?;
            progress(file.rows());
            Ok(())
        };

        for (found, replica) in self.groups.iter().zip(self.remains.groups.values()) {
            let selection = Selection {
                shards: found.shards,
                next_collection: self.meta.next_collection,
                dropped: self.dropped.clone(),
            };
            replica.store.view()?.back_up(&selection, &mut add)?;
        }

        for shard in self.lost.iter() {
            let end = Some(End { sequences: vec![(shard, 0)], ..End::default() });
            add(&Part { end, ..Part::default() })?;
        }
        Ok(file.finish().map(drop)?)
    }
}
