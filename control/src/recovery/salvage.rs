//! Merges the surviving group states, which may date from different times, into one backup.
//!
//! The shard map may be older or newer than the groups, so it is ignored. Each shard is taken from
//! one of the replicas that have all of its rows, or had them before they were damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::io::Write;

use api::auth::audit::time_text;
use api::backup::{BackupId, Extension, Manifest, frame};
use api::moves::{End, Part};
use api::{ClusterId, CollectionId, GroupId, ShardId, ShardSet};
use disk::Fault;
use disk::fault::OrFault;
use serde::Serialize;
use state::data::backup::Selection;
use state::inspect::LostRows;
use state::{MetaView, Partition, Store};

use super::choice::{self, Condition, ShardCopy};
use super::remains::Remains;
use super::replica::Replica;
use super::{Loss, RecoveryError};

/// The names of the collections in the backup.
type Names = BTreeMap<CollectionId, String>;

/// The data that can be recovered, and what is lost.
pub struct Salvage {
    /// The names of the survivors.
    names: Vec<String>,
    /// The replica of each item in `groups`.
    replicas: Vec<Replica>,
    meta: MetaView,
    pub(super) manifest: Manifest,
    /// The backup always has format 2, because a data group may be at a later cluster version than
    /// the surviving meta group shows.
    extension: Extension,
    /// The surviving groups, in the order of their ids. A damaged group may have several sources.
    pub groups: Vec<RecoveredGroup>,
    /// The collections below the catalogue's next id that the manifest does not list.
    omitted: BTreeSet<CollectionId>,
    /// Shards of which no surviving group has all rows.
    pub lost: ShardSet,
    /// The number of rows in collections that the catalogue lacks. Only the catalogue holds
    /// collection names, so these rows cannot be recovered.
    pub nameless_rows: u64,
    /// What is missing because of damage.
    pub losses: Vec<Loss>,
}

/// How recent the surviving state of one group is, and which shards are taken from it.
#[derive(Serialize)]
pub struct RecoveredGroup {
    /// The group's id.
    pub group: GroupId,
    /// The name of the survivor that has the state.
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
        let Remains { names, replicas, mut losses } = remains;
        let meta = replicas.iter().find_map(|replica| replica.store.current_meta());
        let meta = meta.filter(|meta| meta.cluster().is_some());
        let meta = meta.ok_or(RecoveryError::NoMetaGroup)?;
        if meta.topology.restoring.is_some() {
            return Err(RecoveryError::UnfinishedRestore);
        }

        // Damage must not open the cluster.
        let mut manifest = meta.manifest(id, 0);
        if meta.topology.auth_enabled && manifest.switch.is_none() {
            manifest.close();
        }

        // A group may have fenced a collection that the catalogue still lists.
        let mut dropped: BTreeSet<_> = meta.drops.keys().copied().collect();
        for replica in &replicas {
            let view = replica.store.view()?;
            manifest.taken_ms = manifest.taken_ms.max(view.group_time_ms()?);
            dropped.extend(view.fences()?.into_iter().map(|(collection, _)| collection));
        }

        manifest.collections.retain(|collection| !dropped.contains(&CollectionId(collection.id)));
        let mut extension = meta.backup_extension();
        let is_dropped = |name: &str| {
            meta.collections.get(name).is_none_or(|collection| dropped.contains(&collection.id))
        };
        extension.settings.retain(|name, _| !is_dropped(name));
        extension.quotas.retain(|name, _| !is_dropped(name));

        let listed = manifest.collections.iter();
        let listed: Names = listed.map(|it| (CollectionId(it.id), it.name.clone())).collect();
        let ids = (0..meta.next_collection.0).map(CollectionId);
        let omitted = ids.filter(|id| !listed.contains_key(id)).collect();
        let chosen = choose_shards(&replicas, &listed, &mut losses)?;

        // A lost shard's versions are unknown. The highest surviving version is the best estimate.
        let lost = ShardSet::ALL - chosen.keys().copied().collect();
        if !lost.is_empty() {
            let sequences = chosen.values().map(|copy| copy.sequence);
            manifest.watermark.sequence = sequences.fold(manifest.watermark.sequence, u64::max);
        }

        let mut groups = Vec::<RecoveredGroup>::new();
        let mut sources = Vec::new();
        let mut nameless_rows = 0;
        for (number, replica) in replicas.into_iter().enumerate() {
            let own = chosen.iter().filter(|(_, copy)| copy.replica == number);
            let shards: ShardSet = own.map(|(shard, _)| *shard).collect();
            let group = replica.store.group();
            if shards.is_empty() && groups.last().is_some_and(|last| last.group == group) {
                continue;
            }

            let view = replica.store.view()?;
            let is_nameless = |id| !listed.contains_key(&id) && !dropped.contains(&id);
            let sizes = view.sizes(shards)?.into_iter().filter(|(id, _)| is_nameless(*id));
            nameless_rows += sizes.map(|(_, size)| size.rows).sum::<u64>();

            let last = replica.last();
            let (term, index) = last.map_or((0, 0), |last| (last.leader_id.term, last.index));
            let node = replica.node.clone();
            let time = time_text(view.group_time_ms()?);
            groups.push(RecoveredGroup { group, node, term, index, time, shards });
            sources.push(replica);
        }

        Ok(Self {
            names,
            replicas: sources,
            meta,
            manifest,
            extension,
            groups,
            omitted,
            lost,
            nameless_rows,
            losses,
        })
    }

    /// Returns the names of the members whose directories were not given.
    pub fn others(&self) -> Vec<String> {
        let members = self.meta.topology.members().map(|(_, member)| member.name.clone());
        members.filter(|name| !self.names.contains(name)).collect()
    }

    /// Returns the states from which the backup is written.
    pub fn states(&self) -> impl Iterator<Item = &Store> {
        self.replicas.iter().map(|replica| &replica.store)
    }

    /// Frees the disk space of those states.
    pub fn delete_states(self) -> Result<(), Fault> {
        let folders: Vec<_> = self.states().map(|store| store.directory().to_owned()).collect();
        drop(self);
        folders.iter().try_for_each(|folder| fs::remove_dir_all(folder).or_fault("remove", folder))
    }

    /// Whether the backup lacks nothing that the report could name.
    pub fn is_complete(&self) -> bool {
        self.losses.is_empty() && self.lost.is_empty() && self.nameless_rows == 0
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

        for (found, replica) in self.groups.iter().zip(&self.replicas) {
            let selection = Selection {
                shards: found.shards,
                next_collection: self.meta.next_collection,
                dropped: self.omitted.clone(),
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

/// Chooses the copy of each shard, and adds what those copies lack to `losses`.
fn choose_shards(
    replicas: &[Replica],
    collections: &Names,
    losses: &mut Vec<Loss>,
) -> Result<BTreeMap<ShardId, ShardCopy>, Fault> {
    let mut copies = BTreeMap::<_, Vec<_>>::new();
    for (number, replica) in replicas.iter().enumerate() {
        let group = replica.store.group();
        if group == GroupId::META {
            continue;
        }
        let mut peers = replicas.iter().filter(|peer| peer.store.group() == group);
        let is_newest = peers.all(|peer| peer.reached() <= replica.reached());

        for (shard, sequence) in replica.store.view()?.whole_shards()? {
            let lost = lost_rows(replica, shard, collections);
            let is_intact = lost.is_empty() && !replica.damage.is_unreliable;
            let lost_rows = (!is_intact).then(|| lost.iter().map(|(_, rows)| rows.count).sum());
            let is_outdated = replica.damage.outdated.contains(shard);
            let copy =
                ShardCopy { replica: number, group, sequence, is_newest, is_outdated, lost_rows };
            copies.entry(shard).or_default().push(copy);
        }
    }

    let mut chosen = BTreeMap::new();
    let mut older = ShardSet::default();
    let mut partial = ShardSet::default();
    let mut rows = Vec::new();
    for (shard, copies) in copies {
        let (copy, condition) = choice::choose(&copies);
        match condition {
            Condition::Current => {}
            Condition::Older => older.insert(shard),
            Condition::Partial => partial.insert(shard),
        }
        chosen.insert(shard, copy);

        let replica = replicas.get(copy.replica).expect("the copy is from one of the replicas");
        for (name, LostRows { count, keys }) in lost_rows(replica, shard, collections) {
            let keys = keys.iter().map(|key| key.escape_ascii().to_string()).collect();
            let loss = Loss::Rows { shard, collection: name.clone(), count: *count, keys };
            rows.extend((*count > 0).then_some(loss));
        }
    }

    losses.extend((!older.is_empty()).then_some(Loss::OlderShards { shards: older }));
    losses.extend((!partial.is_empty()).then_some(Loss::PartialShards { shards: partial }));
    losses.extend(rows);
    Ok(chosen)
}

/// Returns what a replica's copy of a shard has lost in each of the `collections`.
fn lost_rows<'a>(
    replica: &'a Replica,
    shard: ShardId,
    collections: &'a Names,
) -> Vec<(&'a String, &'a LostRows)> {
    let first = Partition { shard, collection: CollectionId::NONE };
    let lost = replica.damage.lost.range(first..).take_while(|(at, _)| at.shard == shard);
    lost.filter_map(|(at, rows)| Some((collections.get(&at.collection)?, rows))).collect()
}
