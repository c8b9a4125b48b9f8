//! The history of the shard map: the groups, nodes and shards of earlier configs.
//!
//! Each change of the map stores a row that undoes it. An earlier map is computed by undoing all
//! later changes, starting from the latest map. A cluster that has never changed needs no rows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use api::cluster::{Map, MapGroup};
use api::limits::SHARDS;
use api::service::RequestError;
use api::topology::{self, Phase, Placement};
use api::{GroupId, NodeId, ShardSet};
use disk::Fault;
use disk::fault::OrFault;
use serde::{Deserialize, Serialize};

use super::rows::{self, KIND_HISTORY};
use super::state::MetaState;
use crate::format::seal;
use crate::format::tables::Tables;
use crate::overlay::RwTxn;
use crate::read::view::View;

/// A shard map, or the groups that differ between two maps.
pub(super) type Groups = BTreeMap<GroupId, Group>;

/// The nodes, shards and pins of a group. In a difference, it holds those that are in only one of
/// the two maps. A group that does not exist is empty, and every existing group has nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Group {
    nodes: BTreeSet<NodeId>,
    shards: ShardSet,
    pinned: ShardSet,
}

/// Returns the difference between the maps of two states.
pub(super) fn difference(before: &MetaState, after: &MetaState) -> Groups {
    toggled(groups(before), groups(after))
}

fn groups(state: &MetaState) -> Groups {
    let owned = state.owners();
    let group = |(gid, placement): (GroupId, &Placement)| {
        let nodes = placement.nodes(|phase| phase == Phase::Ready).collect();
        let shards = owned.get(&gid).copied().unwrap_or_default();
        (gid, Group { nodes, shards, pinned: state.sharding.pinned_to(gid) })
    };
    state.topology.data_groups().map(group).collect()
}

fn toggled(mut groups: Groups, others: Groups) -> Groups {
    for (gid, other) in others {
        let Group { nodes, shards, pinned } = groups.remove(&gid).unwrap_or_default();
        let group = Group {
            nodes: &nodes ^ &other.nodes,
            shards: shards ^ other.shards,
            pinned: pinned ^ other.pinned,
        };
        groups.extend((group != Group::default()).then_some((gid, group)));
    }
    groups
}

fn key(config: u64) -> Vec<u8> {
    [&[KIND_HISTORY][..], &config.to_be_bytes()].concat()
}

/// Stores the change that produced `state`, and deletes the oldest change beyond `kept_max`.
pub(super) fn record(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    state: &mut MetaState,
    difference: &Groups,
    kept_max: u64,
) -> Result<(), Fault> {
    let newest = key(state.config.0);
    let path = tables.path();
    let value = seal::seal(&newest, topology::encode(difference).into());
    tables.meta.put(txn, &newest, &value).or_fault("write history", path)?;

    let sharding = Arc::make_mut(&mut state.sharding);
    if sharding.changes_kept < kept_max {
        sharding.changes_kept += 1;
        return Ok(());
    }

    let oldest =
        tables.meta.get_greater_than(txn, &[KIND_HISTORY]).or_fault("read history", path)?;
    let config = oldest.and_then(|(key, _)| key.last_chunk()).copied();
    sharding.forgotten = u64::from_be_bytes(config.ok_or_else(|| seal::broken(&newest, path))?);
    tables.meta.delete(txn, &key(sharding.forgotten)).map(drop).or_fault("trim history", path)
}

impl View {
    /// Returns the map of the config with this number, or the latest map by default. Reads every
    /// later change.
    pub fn map(&self, number: Option<u64>) -> Result<Result<Map, RequestError>, Fault> {
        let state = rows::load(&self.tables, &self.txn)?;
        let path = self.path();
        let oldest = state.sharding.forgotten.max(1);
        let latest = state.config.0;
        let number = number.unwrap_or(latest).min(latest);
        if number < oldest {
            return Ok(Err(RequestError::NoSuchMap { number, oldest, latest }));
        }

        let mut groups = groups(&state);
        let after = key(number);
        let later = (Bound::Excluded(&after[..]), Bound::Excluded(&[KIND_HISTORY + 1][..]));
        let later = self.tables.meta.range(&self.txn, &later);
        for row in later.or_fault("read history", path)? {
            let (key, value) = row.or_fault("read history", path)?;
            let change = seal::open(key, value).and_then(|body| serde_json::from_slice(body).ok());
            groups = toggled(groups, change.ok_or_else(|| seal::broken(key, path))?);
        }

        let owner =
            |shard| Some(groups.iter().find(|(_, group)| group.shards.contains(shard))?.0.0);
        let shards = (0..SHARDS).map(Into::into).map(owner).collect();
        let name = |id| Some(state.topology.nodes.get(&id)?.member.name.clone());
        let groups = groups.into_iter().map(|(gid, Group { nodes, shards, pinned })| MapGroup {
            gid: gid.0,
            nodes: nodes.into_iter().filter_map(name).collect(),
            shards,
            pinned,
        });
        Ok(Ok(Map { number, groups: groups.collect(), shards }))
    }
}
