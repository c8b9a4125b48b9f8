//! Decides what a data group does next for the collections that are being dropped.
//!
//! Each group fences the collection, and reports its highest version. Once all have reported, each
//! raises its version floor to the highest report, and only then acknowledges the fence. The last
//! acknowledgment frees the name.
//!
//! # Invariants
//!
//! * M10: from cluster version 7 on, a name is free only once every shard assigns higher versions
//!   than the dropped collection ever had.

use std::collections::BTreeMap;

use api::{CollectionId, ConfigVersion, Content, GroupId, MetaOperation, version};
use disk::Fault;
use serde::{Deserialize, Serialize};

use super::MetaState;
use crate::read::view::View;

/// What the groups have reported about the versions of dropped collections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedVersions {
    /// The highest version of any report.
    pub highest: u64,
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

    pub(super) fn record(&mut self, group: GroupId, config: ConfigVersion, highest: u64) {
        self.highest = self.highest.max(highest);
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
            let versions = &self.sharding.dropped_versions;
            let pending = self.dropping().map(|(_, drop)| drop.config);
            let fenced =
                pending.filter(|config| left_out.is_none_or(|first| *config < first)).max();
            if let Some(config) = fenced.filter(|config| *config > versions.of(group)) {
                let highest = state.highest_version();
                let report = MetaOperation::ReportVersions { group, config, highest };
                return Ok(DropStep::Report(vec![report]));
            }

            let reported_by_all = self.groups.iter().map(|group| versions.of(*group)).min();
            unfenced.retain(|(_, config)| Some(*config) <= reported_by_all);
            if !unfenced.is_empty() && state.version_floor()? < versions.highest {
                return Ok(DropStep::Propose(vec![Content::RaiseFloor(versions.highest)]));
            }
        }

        let acknowledge =
            |(collection, _): (CollectionId, _)| MetaOperation::AckFence { collection, group };
        Ok(DropStep::Report(unfenced.into_iter().map(acknowledge).collect()))
    }
}
