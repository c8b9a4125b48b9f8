//! The in-memory meta state: the cluster and its nodes, groups, shards and collections.
//!
//! The maps are reference-counted, so a clone is cheap. Changing a map that a reader still holds
//! copies that map first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::auth::AuthStore;
use api::collection::{Layout, Settings};
use api::topology::Topology;
use api::{ClusterId, CollectionId, ConfigVersion, Epoch, GroupId, ShardId, ShardSet};

use super::sharding::Sharding;

/// The meta group's state at one log position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaState {
    /// The version of the routing state. It is 0 before the cluster is bootstrapped.
    pub config: ConfigVersion,
    /// The cluster's bootstrap parameters, or `None` before it is bootstrapped.
    pub bootstrap: Option<Bootstrap>,
    /// The nodes, and which of them hold each group.
    pub topology: Arc<Topology>,
    /// The data groups that may own shards: all but those that are forming.
    pub groups: Arc<BTreeSet<GroupId>>,
    /// The owner of each shard, indexed by shard number. Empty before the bootstrap.
    pub shards: Arc<Vec<ShardOwner>>,
    /// Pins and moves.
    pub sharding: Arc<Sharding>,
    /// Live collections and those being dropped, by name.
    pub collections: Arc<BTreeMap<Arc<str>, Collection>>,
    /// Drops that are not finished in every group.
    pub drops: Arc<BTreeMap<CollectionId, Drop>>,
    /// The id that the next collection gets.
    pub next_collection: CollectionId,
    /// The roles, tokens and certificate bindings.
    pub auth: Arc<AuthStore>,
}

/// The parameters with which the cluster was bootstrapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The number of shards.
    pub shards: u16,
    /// The initial number of data groups.
    pub groups: u32,
}

/// The owner of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardOwner {
    /// The group that serves the shard, or `None` after the last group was removed.
    pub group: Option<GroupId>,
    /// The config in which the owner was decided.
    pub epoch: Epoch,
}

/// A collection in the catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Collection {
    /// The collection's id.
    pub id: CollectionId,
    /// Whether the collection is being dropped. It then serves no requests, and its name stays
    /// taken until every group has fenced it.
    pub dropping: bool,
    /// Whether the collection is searched by value, so that every group keeps an index of its
    /// values.
    pub indexed: bool,
    /// The collection's layout and history setting.
    pub settings: Settings,
    /// The collection's quota, if it has one.
    pub quota_bytes: Option<u64>,
}

/// The progress of dropping a collection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drop {
    /// The config that began the drop.
    pub config: ConfigVersion,
    /// The groups that no longer serve the collection.
    pub fenced: BTreeSet<GroupId>,
    /// The groups that have deleted all of the collection's rows.
    pub swept: BTreeSet<GroupId>,
}

impl Default for MetaState {
    fn default() -> Self {
        Self {
            config: ConfigVersion(0),
            bootstrap: None,
            topology: Arc::default(),
            groups: Arc::default(),
            shards: Arc::default(),
            sharding: Arc::default(),
            collections: Arc::default(),
            drops: Arc::default(),
            // 0 stands for "no collection" in a header.
            next_collection: CollectionId(1),
            auth: Arc::default(),
        }
    }
}

impl MetaState {
    /// The cluster's id, once it is bootstrapped.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.bootstrap.map(|bootstrap| bootstrap.cluster)
    }

    /// The collection that has this name now, whether it is being dropped or not.
    pub fn collection(&self, name: &str) -> Option<Collection> {
        self.collections.get(name).copied()
    }

    /// The names of the live ordered collections that lie in one of `shards`.
    pub fn ordered_in(&self, shards: ShardSet) -> impl Iterator<Item = &str> {
        self.collections
            .iter()
            .filter(|(_, found)| found.settings.layout == Layout::Ordered && !found.dropping)
            .map(|(name, _)| &**name)
            .filter(move |name| shards.overlaps(Layout::Ordered.shards(name)))
    }

    /// The names and quotas of the collections that have one.
    pub fn quotas(&self) -> impl Iterator<Item = (&str, u64)> {
        let all = self.collections.iter();
        all.filter_map(|(name, collection)| Some((&**name, collection.quota_bytes?)))
    }

    /// Whether the collection of this name is being dropped.
    pub fn is_dropping(&self, name: &str) -> bool {
        self.collection(name).is_some_and(|collection| collection.dropping)
    }

    /// Whether the collection with this id is being dropped, and some group has not fenced it yet.
    pub fn is_collection_dropping(&self, id: CollectionId) -> bool {
        self.drops.get(&id).is_some_and(|drop| drop.fenced != *self.groups)
    }

    /// Whether the collection of this name is live and searched by value.
    pub fn is_indexed(&self, name: &str) -> bool {
        self.collection(name).is_some_and(|collection| collection.indexed)
    }

    /// The live collections that are searched by value.
    pub fn indexed(&self) -> impl Iterator<Item = CollectionId> {
        let indexed = self.collections.values().filter(|collection| collection.indexed);
        indexed.map(|collection| collection.id)
    }

    /// The group that owns the shard. `None` before the bootstrap, and while there are no groups.
    pub fn owner(&self, shard: ShardId) -> Option<GroupId> {
        self.shard(shard)?.group
    }

    /// The shard's owner and epoch. `None` before the bootstrap.
    pub fn shard(&self, shard: ShardId) -> Option<ShardOwner> {
        self.shards.get(usize::from(shard.0)).copied()
    }

    /// The shards that `group` owns, with their epochs.
    pub fn shards_of(&self, group: GroupId) -> Vec<(ShardId, Epoch)> {
        let numbered = (0..).map(ShardId).zip(self.shards.iter());
        let owned = numbered.filter(|(_, owner)| owner.group == Some(group));
        owned.map(|(id, owner)| (id, owner.epoch)).collect()
    }

    /// The shards that `group` owns.
    pub fn owned_by(&self, group: GroupId) -> ShardSet {
        ShardSet::ALL.iter().filter(|shard| self.owner(*shard) == Some(group)).collect()
    }

    /// The shards of each group that owns any.
    pub fn owners(&self) -> BTreeMap<GroupId, ShardSet> {
        self.owners_of(ShardSet::ALL)
    }

    /// Splits `shards` by the group that owns them. Shards without an owner are left out.
    pub fn owners_of(&self, shards: ShardSet) -> BTreeMap<GroupId, ShardSet> {
        let mut owners = BTreeMap::<_, ShardSet>::new();
        for shard in shards.iter() {
            if let Some(group) = self.owner(shard) {
                owners.entry(group).or_default().insert(shard);
            }
        }
        owners
    }

    /// Completes the drops that no longer wait for any group.
    pub(super) fn conclude_drops(&mut self) {
        let gone: BTreeSet<_> = self.dropped_unswept().map(|(id, _)| id).collect();
        Arc::make_mut(&mut self.collections).retain(|_, collection| !gone.contains(&collection.id));
        Arc::make_mut(&mut self.drops).retain(|_, drop| drop.swept != *self.groups);
    }

    /// Collections being dropped that some group has not fenced yet.
    pub fn dropping(&self) -> impl Iterator<Item = (CollectionId, &Drop)> {
        self.unfinished().filter(|(_, drop)| drop.fenced != *self.groups)
    }

    /// Dropped collections of which some group may still hold rows.
    pub fn dropped_unswept(&self) -> impl Iterator<Item = (CollectionId, &Drop)> {
        self.unfinished().filter(|(_, drop)| drop.fenced == *self.groups)
    }

    /// The collections that `group` has to fence, each with the config that began its drop.
    pub fn unfenced(&self, group: GroupId) -> Vec<(CollectionId, ConfigVersion)> {
        let waiting = self.dropping().filter(|(_, drop)| !drop.fenced.contains(&group));
        waiting.map(|(id, drop)| (id, drop.config)).collect()
    }

    /// The collections whose rows `group` has to delete.
    pub fn unswept(&self, group: GroupId) -> Vec<CollectionId> {
        let waiting = self.dropped_unswept().filter(|(_, drop)| !drop.swept.contains(&group));
        waiting.map(|(id, _)| id).collect()
    }

    fn unfinished(&self) -> impl Iterator<Item = (CollectionId, &Drop)> {
        self.drops.iter().map(|(id, drop)| (*id, drop))
    }

    /// Describes the first violation of M1, M3 or M4 in this state, if there is one.
    pub(crate) fn defect(&self) -> Option<String> {
        let mut ids = BTreeSet::new();
        for (name, collection) in self.collections.iter() {
            if collection.id >= self.next_collection || !ids.insert(collection.id) {
                return Some(format!("collection id {} was allocated twice", collection.id));
            }
            if collection.dropping && collection.indexed {
                return Some(format!("collection {name:?} is both dropping and indexed"));
            }
            if collection.dropping != self.drops.contains_key(&collection.id) {
                return Some(format!("collection {name:?} does not match the drop records"));
            }
        }

        if let Some(id) = self.drops.keys().find(|id| **id >= self.next_collection) {
            return Some(format!("dropped collection {id} was never created"));
        }
        for drop in self.drops.values() {
            if !drop.fenced.is_subset(&self.groups) || !drop.swept.is_subset(&drop.fenced) {
                return Some(
                    "a drop lists an unknown group, or a sweep without a fence".to_owned(),
                );
            }
        }

        let shards = self.bootstrap.map_or(0, |bootstrap| usize::from(bootstrap.shards));
        if self.shards.len() != shards {
            return Some(format!("{} shards have an owner, not {shards}", self.shards.len()));
        }
        let mut owners = self.shards.iter().filter_map(|owner| owner.group);
        let stray = owners.find(|group| !self.groups.contains(group));
        stray.map(|group| format!("a shard is owned by unknown group {group}"))
    }
}
