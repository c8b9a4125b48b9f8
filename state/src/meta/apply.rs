//! Applies a meta command to the in-memory state. This is pure: it uses no table and no clock.
//!
//! Commands are validated before they are proposed. An invalid command that still reaches the log
//! must have the same result on every replica, so every case has an outcome.

use std::sync::Arc;

use api::collection::{self, History, Layout, Settings};
use api::limits::{COLLECTION_NAME_BYTES_MAX, COLLECTIONS_MAX, GROUPS_MAX, SHARDS};
use api::meta::{AuthResult, CollectionResult, TopologyResult};
use api::replay::Feature;
use api::{
    ClusterId, CollectionId, ConfigVersion, Epoch, GroupId, Member, MetaOperation, NodeId, Outcome,
    ShardId, ShardSet, Verdict, auth, topology,
};

use super::state::{Bootstrap, Collection, Drop, MetaState, ShardOwner};
use super::{history, restore};

/// The outcome of a command, and the parts of the state that it changed.
pub(super) struct Step {
    pub outcome: Outcome,
    pub changes: Vec<MetaChange>,
}

/// A part of the state that has to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MetaChange {
    /// The cluster's bootstrap parameters and its initial members.
    Bootstrap,
    /// The topology, which is stored from cluster version 1 on.
    Topology,
    /// The config number and the next collection id.
    Counters,
    /// The catalogue entry with this name.
    Collection(Arc<str>),
    /// The drop of this collection.
    Drop(CollectionId),
    /// Whether this group may own shards.
    Group(GroupId),
    /// The owner of this shard.
    Shard(ShardId),
    /// Pins and moves.
    Sharding,
    /// The difference from the previous shard map.
    Map(history::Groups),
    /// This part of the auth state.
    Auth(auth::AuthPart),
}

/// Whether the operation must wait. A collection cannot be created before the cluster is
/// bootstrapped, or while a collection of the same name is being dropped.
pub(super) fn is_blocked(state: &MetaState, operation: &MetaOperation) -> bool {
    match operation {
        MetaOperation::CreateCollection { name }
        | MetaOperation::Collection(collection::CatalogChange::Create { name, .. }) => {
            state.bootstrap.is_none() || state.is_dropping(name)
        }
        MetaOperation::Bootstrap { .. }
        | MetaOperation::BeginDrop { .. }
        | MetaOperation::AckFence { .. }
        | MetaOperation::AckSwept { .. }
        | MetaOperation::ReportVersions { .. }
        | MetaOperation::Report { .. }
        | MetaOperation::IndexValues { .. }
        | MetaOperation::Change(_)
        | MetaOperation::Reshard(_)
        | MetaOperation::Auth(_)
        | MetaOperation::Collection(_)
        | MetaOperation::Restore(_) => false,
    }
}

/// Applies an operation that was issued at `now_ms` to the state.
pub(super) fn run(state: &mut MetaState, operation: &MetaOperation, now_ms: u64) -> Step {
    let config = state.config;
    let step = match operation {
        MetaOperation::Bootstrap { cluster, shards, groups, members } => {
            let bootstrap = Bootstrap { cluster: *cluster, shards: *shards, groups: *groups };
            bootstrap_cluster(state, bootstrap, members)
        }
        MetaOperation::CreateCollection { name } => {
            create_collection(state, name, Settings::default())
        }
        MetaOperation::Collection(change) => change_collection(state, change),
        MetaOperation::BeginDrop { name } => begin_drop(state, name),
        MetaOperation::AckFence { collection, group } => ack_fence(state, *collection, *group),
        MetaOperation::AckSwept { collection, group } => ack_swept(state, *collection, *group),
        MetaOperation::ReportVersions { group, config, highest, ordered } => {
            if !state.has_version_floor() || !state.groups.contains(group) {
                return bare(Verdict::Mismatch);
            }
            let versions = &mut Arc::make_mut(&mut state.sharding).dropped_versions;
            versions.record(*group, *config, *highest, *ordered);
            Step { changes: vec![MetaChange::Sharding], ..bare(Verdict::Done) }
        }
        MetaOperation::Report { .. } => bare(Verdict::Done),
        MetaOperation::IndexValues { collection } => index_values(state, *collection),
        MetaOperation::Change(change) => change_topology(state, change),
        MetaOperation::Auth(change) => change_auth(state, change, now_ms),
        MetaOperation::Restore(step) => restore::run(state, step),
        MetaOperation::Reshard(change) => {
            let before = state.clone();
            Step { outcome: state.reshard(change, now_ms).into(), changes: changes(&before, state) }
        }
    };

    let moved = step.changes.contains(&MetaChange::Counters);
    let expected = config.0 + u64::from(moved);
    assert_eq!(state.config.0, expected, "M2: config advances by one, and only with the counters");
    step
}

/// Changes the topology. From cluster version 2 on, the numbered map includes the nodes of each
/// data group, so changing them advances the config.
fn change_topology(state: &mut MetaState, change: &topology::TopologyChange) -> Step {
    let before = state.clone();
    let verdict = Arc::make_mut(&mut state.topology).apply(change);
    if state.topology.has(Feature::Resharding) && !history::difference(&before, state).is_empty() {
        advance(state);
    }
    Step {
        outcome: TopologyResult { verdict, topology_version: state.topology.version }.into(),
        changes: changes(&before, state),
    }
}

fn change_auth(state: &mut MetaState, change: &auth::Change, now_ms: u64) -> Step {
    if state.bootstrap.is_none() || !state.topology.has(Feature::of_auth_change(change)) {
        return bare(Verdict::Mismatch);
    }
    let (verdict, parts) = match Arc::make_mut(&mut state.auth).apply(change, now_ms) {
        Ok(parts) if parts.is_empty() => (Verdict::Already, parts),
        Ok(parts) => (Verdict::Done, parts),
        Err(verdict) => (verdict, Vec::new()),
    };
    let mut changes: Vec<_> = parts.into_iter().map(MetaChange::Auth).collect();
    if state.auth.switch.is_some() && !state.topology.auth_enabled {
        let topology = Arc::make_mut(&mut state.topology);
        topology.auth_enabled = true;
        topology.version += 1;
        changes.push(MetaChange::Topology);
    }
    Step { outcome: AuthResult { verdict, auth_version: state.auth.version() }.into(), changes }
}

/// Lists what differs after a change of nodes, groups or shards. Such a change never creates a
/// collection or a drop.
fn changes(before: &MetaState, after: &MetaState) -> Vec<MetaChange> {
    let mut changes = Vec::new();
    if before.topology != after.topology {
        changes.push(MetaChange::Topology);
    }
    if before.config == after.config {
        return changes;
    }

    changes.extend([MetaChange::Counters, MetaChange::Sharding]);
    let difference = history::difference(before, after);
    changes.extend((!difference.is_empty()).then_some(MetaChange::Map(difference)));
    let moved = ShardSet::ALL.iter().filter(|id| before.shard(*id) != after.shard(*id));
    changes.extend(moved.map(MetaChange::Shard));
    if before.groups != after.groups {
        changes.extend((&*before.groups ^ &*after.groups).into_iter().map(MetaChange::Group));
        changes.extend(before.drops.keys().copied().map(MetaChange::Drop));
        let dropping = before.collections.iter().filter(|(_, collection)| collection.dropping);
        changes.extend(dropping.map(|(name, _)| MetaChange::Collection(name.clone())));
    }
    changes
}

fn bootstrap_cluster(
    state: &mut MetaState,
    bootstrap: Bootstrap,
    members: &[(NodeId, Member)],
) -> Step {
    match state.cluster() {
        Some(cluster) if cluster == bootstrap.cluster => return bare(Verdict::Already),
        Some(_) => return bare(Verdict::Conflict),
        None => {}
    }

    let Bootstrap { shards, groups, .. } = bootstrap;
    // A cluster may start without data groups only if its version lets it add one.
    let groups_min = u32::from(!state.topology.has(Feature::Resharding));
    if shards != SHARDS
        || !(groups_min..=GROUPS_MAX).contains(&groups)
        || bootstrap.cluster == NO_CLUSTER
    {
        return bare(Verdict::Mismatch);
    }

    advance(state);
    let epoch = Epoch(state.config.0);
    let owner = |id| ShardOwner {
        group: (groups > 0).then(|| api::shard::initial_owner(ShardId(id), groups)),
        epoch,
    };
    state.bootstrap = Some(bootstrap);
    // Cluster settings may have been changed before the bootstrap, so keep them.
    let topology = Arc::unwrap_or_clone(std::mem::take(&mut state.topology));
    state.topology = Arc::new(topology.bootstrapped(members.iter().cloned().collect(), groups));
    state.groups = Arc::new((1..=groups).map(GroupId).collect());
    state.shards = Arc::new((0..shards).map(owner).collect());

    let mut changes = vec![MetaChange::Counters, MetaChange::Bootstrap, MetaChange::Topology];
    changes.extend(state.groups.iter().copied().map(MetaChange::Group));
    changes.extend(ShardSet::ALL.iter().map(MetaChange::Shard));
    Step { changes, ..bare(Verdict::Done) }
}

const NO_CLUSTER: ClusterId = ClusterId([0; 16]);

fn change_collection(state: &mut MetaState, change: &collection::CatalogChange) -> Step {
    let (name, history, if_unset) = match change {
        collection::CatalogChange::Create { name, settings } => {
            return create_collection(state, name, *settings);
        }
        collection::CatalogChange::SetQuota { name, bytes } => {
            return set_quota(state, name, *bytes);
        }
        collection::CatalogChange::SetHistory { name, history, if_unset } => {
            (name, *history, *if_unset)
        }
    };

    let Some(mut collection) = state.collection(name).filter(|collection| !collection.dropping)
    else {
        return bare(Verdict::NotFound);
    };
    let Settings { layout, history: before } = collection.settings;
    if (layout, history) == (Layout::Ordered, History::Disabled) {
        return unchanged(Verdict::Mismatch, collection.id);
    }
    if before == history || (if_unset && before != History::Unset) {
        return unchanged(Verdict::Already, collection.id);
    }

    collection.settings.history = history;
    update_collection(state, name, collection)
}

fn set_quota(state: &mut MetaState, name: &str, quota_bytes: Option<u64>) -> Step {
    match state.collection(name).filter(|collection| !collection.dropping) {
        None => bare(Verdict::NotFound),
        Some(found) if found.quota_bytes == quota_bytes => unchanged(Verdict::Already, found.id),
        Some(found) => update_collection(state, name, Collection { quota_bytes, ..found }),
    }
}

fn update_collection(state: &mut MetaState, name: &str, collection: Collection) -> Step {
    let name: Arc<str> = name.into();
    Arc::make_mut(&mut state.collections).insert(name.clone(), collection);
    advance(state);
    done(collection.id, vec![MetaChange::Counters, MetaChange::Collection(name)])
}

fn create_collection(state: &mut MetaState, name: &str, settings: Settings) -> Step {
    if let Some(collection) = state.collection(name) {
        return unchanged(Verdict::Already, collection.id);
    }
    let kept = state.collections.len() + state.dropped_unswept().count();
    let name_fits = (1..=COLLECTION_NAME_BYTES_MAX).contains(&name.len());
    let next = (state.next_collection <= CollectionId::MAX).then(|| state.next_collection.0 + 1);
    let (true, true, Some(next)) = (name_fits, kept < COLLECTIONS_MAX, next) else {
        return bare(Verdict::TooLarge);
    };

    let id = std::mem::replace(&mut state.next_collection, CollectionId(next));
    let name: Arc<str> = name.into();
    let collection =
        Collection { id, dropping: false, indexed: false, settings, quota_bytes: None };
    let before = Arc::make_mut(&mut state.collections).insert(name.clone(), collection);
    assert_eq!(before, None, "collection names are unique");
    advance(state);
    done(id, vec![MetaChange::Counters, MetaChange::Collection(name)])
}

fn begin_drop(state: &mut MetaState, name: &str) -> Step {
    let Some((name, collection)) = state.collections.get_key_value(name) else {
        return bare(Verdict::NotFound);
    };
    let name = name.clone();
    let id = collection.id;
    let settings = collection.settings;
    if collection.dropping {
        return done(id, vec![]);
    }

    advance(state);
    let dropping = Collection { id, dropping: true, indexed: false, settings, quota_bytes: None };
    Arc::make_mut(&mut state.collections).insert(name.clone(), dropping);
    let drop = Drop { config: state.config, ..Drop::default() };
    Arc::make_mut(&mut state.drops).insert(id, drop);
    if state.groups.is_empty() {
        state.conclude_drops();
    }
    done(id, vec![MetaChange::Counters, MetaChange::Collection(name), MetaChange::Drop(id)])
}

fn ack_fence(state: &mut MetaState, id: CollectionId, group: GroupId) -> Step {
    let groups = state.groups.clone();
    let made = id < state.next_collection;
    let Some(drop) = Arc::make_mut(&mut state.drops).get_mut(&id) else {
        return not_dropping(state, id, made);
    };
    if !groups.contains(&group) {
        return unchanged(Verdict::NotFound, id);
    }
    if !drop.fenced.insert(group) {
        return unchanged(Verdict::Already, id);
    }
    if drop.fenced != *groups {
        return done(id, vec![MetaChange::Drop(id)]);
    }

    // The last group has fenced the collection, so the drop takes effect now.
    let (name, _) = find(state, id).expect("M4: the name is taken until the last fence");
    Arc::make_mut(&mut state.collections).remove(&name);
    advance(state);
    done(id, vec![MetaChange::Counters, MetaChange::Collection(name), MetaChange::Drop(id)])
}

fn ack_swept(state: &mut MetaState, id: CollectionId, group: GroupId) -> Step {
    let groups = state.groups.clone();
    let made = id < state.next_collection;
    let Some(drop) = Arc::make_mut(&mut state.drops).get_mut(&id) else {
        return not_dropping(state, id, made);
    };
    if !groups.contains(&group) {
        return unchanged(Verdict::NotFound, id);
    }
    // Rows may be swept only after every group has fenced the collection.
    if drop.fenced != *groups {
        return unchanged(Verdict::Mismatch, id);
    }
    if !drop.swept.insert(group) {
        return unchanged(Verdict::Already, id);
    }

    if drop.swept.is_superset(&groups) {
        Arc::make_mut(&mut state.drops).remove(&id);
    }
    done(id, vec![MetaChange::Drop(id)])
}

fn index_values(state: &mut MetaState, id: CollectionId) -> Step {
    let live = find(state, id).filter(|(_, collection)| !collection.dropping);
    let Some((name, collection)) = live else { return unchanged(Verdict::NotFound, id) };
    if collection.indexed {
        return unchanged(Verdict::Already, id);
    }
    let indexed = Collection { indexed: true, ..collection };
    Arc::make_mut(&mut state.collections).insert(name.clone(), indexed);
    advance(state);
    done(id, vec![MetaChange::Counters, MetaChange::Collection(name)])
}

/// Handles a fence or sweep report for a collection that is not being dropped: it is live, its drop
/// has finished, or it never existed.
fn not_dropping(state: &MetaState, id: CollectionId, made: bool) -> Step {
    match (made && id.0 != 0, find(state, id).is_some()) {
        (true, true) => unchanged(Verdict::Mismatch, id),
        (true, false) => unchanged(Verdict::Already, id),
        (false, _) => unchanged(Verdict::NotFound, id),
    }
}

/// Finds the collection with this id, whether live or being dropped, and its name.
fn find(state: &MetaState, id: CollectionId) -> Option<(Arc<str>, Collection)> {
    let found = state.collections.iter().find(|(_, collection)| collection.id == id);
    found.map(|(name, collection)| (name.clone(), *collection))
}

fn advance(state: &mut MetaState) {
    state.config = ConfigVersion(state.config.0 + 1);
}

fn done(collection: CollectionId, changes: Vec<MetaChange>) -> Step {
    Step { outcome: CollectionResult { verdict: Verdict::Done, collection }.into(), changes }
}

fn unchanged(verdict: Verdict, collection: CollectionId) -> Step {
    Step { outcome: CollectionResult { verdict, collection }.into(), changes: Vec::new() }
}

/// A result that has only a verdict, of an operation that changed nothing.
fn bare(verdict: Verdict) -> Step {
    Step { outcome: Outcome::bare(verdict, 0), changes: Vec::new() }
}
