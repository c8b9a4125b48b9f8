//! Decides what a data group does next for the collections that are being dropped.
//!
//! Each group fences the collection, and reports its highest versions. Once all have reported, each
//! raises a version floor, and only then acknowledges the fence. The last acknowledgment frees the
//! name.
//!
//! The floor is for the shards that the name would have with the other layout: all of them after an
//! ordered collection, and one after a hashed one. No others are raised, so that long revisions do
//! not spread to unrelated collections.
//!
//! # Invariants
//!
//! * M10: from cluster version 7 on, a name is free only once its keys get higher versions in
//!   either layout than they had in the dropped collection.

use std::collections::BTreeMap;

use api::collection::Layout;
use api::{CollectionId, ConfigVersion, Content, GroupId, MetaOperation, ShardId, version};
use disk::Fault;
use serde::{Deserialize, Serialize};

use super::MetaState;
use crate::read::view::View;

/// What the groups have reported about the versions of dropped collections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedVersions {
    /// An upper bound on the versions of all dropped collections.
    pub highest: u64,
    /// An upper bound on those of the ordered ones.
    pub ordered: u64,
    /// For each group, the config up to which its reports cover the drops.
    pub reported: BTreeMap<GroupId, ConfigVersion>,
}

/// What a group's leader proposes next. An empty list means that there is nothing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DropStep {
    /// Entries for the group's own log.
    Propose(Vec<Content>),
    /// Operations for the meta group.
    Report(Vec<MetaOperation>),
}

impl DroppedVersions {
    /// Whether nothing has been reported, as below cluster version 7.
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn record(
        &mut self,
        group: GroupId,
        config: ConfigVersion,
        highest: u64,
        ordered: u64,
    ) {
        self.highest = self.highest.max(highest);
        self.ordered = self.ordered.max(ordered);
        let reported = self.reported.entry(group).or_default();
        *reported = config.max(*reported);
    }

    fn of(&self, group: GroupId) -> ConfigVersion {
        self.reported.get(&group).copied().unwrap_or_default()
    }
}

impl MetaState {
    /// Whether drops raise the groups' version floors.
    pub(super) fn has_version_floor(&self) -> bool {
        self.topology.cluster_version >= version::VERSION_FLOOR
    }

    /// Returns the next step of a group whose state is `state`, for at most `batch` drops.
    pub fn drop_step(&self, group: GroupId, state: &View, batch: usize) -> Result<DropStep, Fault> {
        let mut unfenced = self.unfenced(group);
        unfenced.sort_by_key(|(_, config)| *config);
        let left_out = unfenced.get(batch).map(|(_, config)| *config);
        unfenced.truncate(batch);

        let mut fences = Vec::new();
        for &(collection, config) in &unfenced {
            if state.fence(collection)?.is_none() {
                fences.push(Content::Fence { collection, config });
            }
        }
        if !fences.is_empty() {
            return Ok(DropStep::Propose(fences));
        }

        if self.has_version_floor() && self.groups.contains(&group) {
            if let Some(report) = self.version_report(group, state, left_out)? {
                return Ok(DropStep::Report(vec![report]));
            }

            let versions = &self.sharding.dropped_versions;
            let reported_by_all = self.groups.iter().map(|group| versions.of(*group)).min();
            unfenced.retain(|(_, config)| Some(*config) <= reported_by_all);
            let raises = self.missing_floors(state, &unfenced)?;
            if !raises.is_empty() {
                return Ok(DropStep::Propose(raises));
            }
        }

        let acknowledge =
            |(collection, _): (CollectionId, _)| MetaOperation::AckFence { collection, group };
        Ok(DropStep::Report(unfenced.into_iter().map(acknowledge).collect()))
    }

    /// Returns the group's report on the drops before the config `unfenced_from`, if one is due.
    fn version_report(
        &self,
        group: GroupId,
        state: &View,
        unfenced_from: Option<ConfigVersion>,
    ) -> Result<Option<MetaOperation>, Fault> {
        let is_fenced = |config: &ConfigVersion| unfenced_from.is_none_or(|first| *config < first);
        let latest = self.dropping().map(|(_, drop)| drop.config).filter(is_fenced).max();
        let reported = self.sharding.dropped_versions.of(group);
        let Some(config) = latest.filter(|config| *config > reported) else { return Ok(None) };

        let mut ordered = 0;
        for (_, layout, shard) in self.dropping_names() {
            if layout == Layout::Ordered {
                ordered = ordered.max(state.highest_version(Some(shard))?);
            }
        }
        let highest = state.highest_version(None)?;
        Ok(Some(MetaOperation::ReportVersions { group, config, highest, ordered }))
    }

    /// Returns the entries that raise the floors which these drops need, and `state` lacks.
    fn missing_floors(
        &self,
        state: &View,
        drops: &[(CollectionId, ConfigVersion)],
    ) -> Result<Vec<Content>, Fault> {
        if drops.is_empty() {
            return Ok(Vec::new());
        }

        let versions = &self.sharding.dropped_versions;
        let is_due = |collection| drops.iter().any(|(id, _)| *id == collection);
        let mut floors = BTreeMap::new();
        for (_, layout, shard) in self.dropping_names().filter(|(id, ..)| is_due(*id)) {
            match layout {
                Layout::Ordered => floors.insert(None, versions.ordered),
                Layout::Hashed => floors.insert(Some(shard), versions.highest),
            };
        }

        let mut raises = Vec::new();
        for (shard, version) in floors {
            if state.version_floor(shard)? < version {
                raises.push(Content::RaiseFloor { shard, version });
            }
        }
        Ok(raises)
    }

    /// The collections that are being dropped, each with the shard of its name as an ordered one.
    fn dropping_names(&self) -> impl Iterator<Item = (CollectionId, Layout, ShardId)> {
        let dropping = self.collections.iter().filter(|(_, collection)| collection.dropping);
        dropping.map(|(name, collection)| {
            (collection.id, collection.settings.layout, Layout::Ordered.shard(name, b""))
        })
    }
}
