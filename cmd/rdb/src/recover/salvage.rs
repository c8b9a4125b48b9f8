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
use api::{CollectionId, GroupId, ShardSet};
use serde::Serialize;
use serde_json::json;
use state::MetaView;
use state::data::backup::Selection;

use super::survivor::Remains;
use crate::exit::Failure;
use crate::inspect::OutputFormat;
use crate::output;

pub(super) struct Salvage {
    remains: Remains,
    meta: MetaView,
    manifest: Manifest,
    /// The backup always has format 2, because a data group may be at a later cluster version than
    /// the surviving meta group shows.
    extension: Extension,
    groups: Vec<GroupReport>,
    /// Collections that are being dropped, or that any group has fenced even though the catalogue
    /// still lists them.
    dropped: BTreeSet<CollectionId>,
    /// Shards of which no surviving group has all rows.
    lost: ShardSet,
    /// The number of rows in collections that are newer than the catalogue. Only the catalogue
    /// holds collection names, so these rows cannot be recovered.
    nameless_rows: u64,
}

/// How recent the surviving state of one group is, and which shards are taken from it.
#[derive(Serialize)]
struct GroupReport {
    group: GroupId,
    node: String,
    term: u64,
    index: u64,
    time: String,
    shards: ShardSet,
}

impl Salvage {
    pub(super) fn of(remains: Remains) -> Result<Self, Failure> {
        let meta = remains.groups.get(&GroupId::META).and_then(|it| it.store.meta());
        let meta = meta.map(|meta| meta.borrow().clone()).filter(|meta| meta.cluster().is_some());
        let no_meta = "none of the directories has the meta group, which holds the collection \
                       names; restore from a backup instead";
        let meta = meta.ok_or_else(|| Failure::refused(no_meta))?;
        if meta.topology.restoring.is_some() {
            return Err(Failure::refused(
                "this cluster was in the middle of a restore; restore its backup again",
            ));
        }
        let mut manifest = meta.manifest(BackupId(rand::random()), 0);
        let (mut dropped, mut newest) =
            (BTreeSet::from_iter(meta.drops.keys().copied()), BTreeMap::new());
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
        manifest.collections.retain(|it| !dropped.contains(&CollectionId(it.id)));
        let mut extension = meta.backup_extension();
        let is_dropped =
            |name: &str| meta.collections.get(name).is_none_or(|it| dropped.contains(&it.id));
        extension.settings.retain(|name, _| !is_dropped(name));
        // A lost shard's versions are unknown. The highest surviving version is the best estimate.
        let lost = ShardSet::ALL - newest.keys().copied().collect();
        let highest = newest.values().map(|it| it.0).max().filter(|_| !lost.is_empty());
        manifest.watermark.sequence = manifest.watermark.sequence.max(highest.unwrap_or(0));
        let (mut groups, mut nameless_rows) = (Vec::new(), 0);
        for (&group, replica) in &remains.groups {
            let (view, last) = (replica.store.view()?, replica.last());
            let shards = newest.iter().filter(|(_, it)| it.1 == group).map(|it| *it.0).collect();
            let is_nameless = |id| id >= meta.next_collection && !dropped.contains(&id);
            let sizes = view.sizes(shards)?.into_iter().filter(|it| is_nameless(it.0));
            nameless_rows += sizes.map(|it| it.1.rows).sum::<u64>();
            let (term, index) = last.map_or((0, 0), |last| (last.leader_id.term, last.index));
            let (node, time) = (replica.node.clone(), time_text(view.group_time_ms()?));
            groups.push(GroupReport { group, node, term, index, time, shards });
        }
        Ok(Self { remains, meta, manifest, extension, groups, dropped, lost, nameless_rows })
    }

    /// Returns the names of the members whose directories were not given.
    pub(super) fn others(&self) -> Vec<String> {
        let members = self.meta.topology.members().map(|(_, member)| member.name.clone());
        members.filter(|name| !self.remains.names.contains(name)).collect()
    }

    pub(super) fn report(&self, format: OutputFormat) -> String {
        let Self { groups, lost, nameless_rows, .. } = self;
        let cluster = self.manifest.cluster;
        if format == OutputFormat::Json {
            let report = json!({
                "cluster": cluster, "groups": groups, "lost_shards": lost,
                "nameless_rows": nameless_rows, "other_nodes": self.others(),
            });
            return report.to_string();
        }
        let rows = groups.iter().map(|GroupReport { group, node, term, index, time, shards }| {
            let cells: [&dyn ToString; 6] = [group, node, term, index, time, &shards.len()];
            cells.map(|cell| cell.to_string())
        });
        let header = ["GROUP", "FROM", "TERM", "INDEX", "LAST ENTRY", "SHARDS"];
        let table = cli::table::align(header, rows, 1);
        let mut lines = vec![format!("cluster {cluster}"), table.trim_end().to_owned()];
        lines.push(match lost.len() {
            0 => "All shards survived.".to_owned(),
            count => format!("{count} shards are lost and will be empty: {lost}"),
        });
        if *nameless_rows > 0 {
            lines.push(format!(
                "{nameless_rows} rows are omitted because the names of their collections are lost."
            ));
        }
        lines.push("Writes after a group's last entry may be missing.".to_owned());
        lines.join("\n")
    }

    pub(super) fn write(&self, to: impl Write) -> Result<(), Box<dyn Error>> {
        let mut file = backup::Writer::begin(to, &self.manifest, Some(&self.extension))?;
        let mut progress = output::progress_lines();
        let mut add = |part: &Part| -> Result<(), Box<dyn Error>> {
            file.add(frame(part))?;
            progress.count(|| format!("saved {} rows", file.rows()));
            Ok(())
        };
        for (found, replica) in self.groups.iter().zip(self.remains.groups.values()) {
            let (next_collection, dropped) = (self.meta.next_collection, self.dropped.clone());
            let selection = Selection { shards: found.shards, next_collection, dropped };
            replica.store.view()?.back_up(&selection, &mut add)?;
        }
        for shard in self.lost.iter() {
            let end = Some(End { sequences: vec![(shard, 0)], ..End::default() });
            add(&Part { end, ..Part::default() })?;
        }
        Ok(file.finish().map(drop)?)
    }
}
