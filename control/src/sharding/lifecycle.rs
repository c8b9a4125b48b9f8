//! The first and last steps of a data group.
//!
//! A new group reports that it has a leader, and learns which collections were dropped before it
//! existed. A closing group stops serving, and reports its watermark.

use std::sync::Arc;

use std::collections::BTreeMap;

use failpoints::CrashPoint;

use api::limits::ROWS_PER_STEP;
use api::payload::Prepare;
use api::reshard::Reshard;
use api::topology::GroupState;
use api::{CollectionId, Content, Unavailable};
use state::MetaState;

use super::Mover;
use crate::control_loop::{Step, StepResult};
use raft::group::Group;

impl Mover<'_> {
    pub(super) async fn open_or_close(&self) -> StepResult {
        let group = self.group.gid;
        match self.cluster.meta()?.topology.group_state(group) {
            Some(GroupState::Forming) => {
                // The initial membership must be committed first, because no node writes it again
                // once the group is open.
                self.group.catch_up(raft::request::INTERNAL_CALL.timeout).await?;
                self.propose_meta(Reshard::OpenGroup(group), CrashPoint::GroupOpened).await
            }
            Some(GroupState::Closing) => {
                self.group.take_step(Content::Close).await?;
                tracing::warn!(%group, "closed one of the last groups; its rows will be deleted");
                CrashPoint::GroupClosed.reached();
                // This reads every request id of the group.
                let replica = Arc::clone(self.group);
                let read = disk::blocking::run(move || replica.read(state::View::watermark));
                let watermark = Some(read.await.map_err(|_| Unavailable::Stopping)??);
                self.propose_meta(Reshard::EndGroup { group, watermark }, CrashPoint::GroupEnded)
                    .await
            }
            Some(GroupState::Active | GroupState::Leaving) | None => Ok(Step::Idle),
        }
    }
}

/// Tells a group that was added after the bootstrap about the earlier collections. It must run
/// before the group takes any shard that `meta` assigns to it (O6).
pub(crate) async fn prepare(group: &Group, meta: &MetaState) -> Result<(), Unavailable> {
    let is_added = meta.bootstrap.is_some_and(|bootstrap| group.gid.0 > bootstrap.groups);
    if !is_added || !group.read(state::View::known_shards)?.is_empty() {
        return Ok(());
    }
    for prepare in preparations(meta) {
        group.propose(prepare).await?;
    }
    CrashPoint::GroupPrepared.reached();
    Ok(())
}

/// Builds the entries that describe all collections so far to a new group. There is always at least
/// one, to carry the watermark.
pub(crate) fn preparations(meta: &MetaState) -> impl Iterator<Item = Content> {
    let live = meta.collections.values().filter(|collection| !collection.dropping);
    let live: BTreeMap<_, _> =
        live.map(|collection| (collection.id.0, collection.indexed)).collect();
    let config = meta.config;
    let watermark = meta.sharding.watermark;
    let end = meta.next_collection.0;
    (1..=end).step_by(ROWS_PER_STEP as usize).map(move |first| {
        let ids = (first..end).take(ROWS_PER_STEP as usize);
        let collections = ids.map(|id| live.get(&id).copied()).collect();
        Content::Prepare(Prepare { config, watermark, first: CollectionId(first), collections })
    })
}
