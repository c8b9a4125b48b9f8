//! Describes an ordered collection from this node's own replicas, for use in an outage.

use api::CollectionId;
use api::collection::Layout;
use api::query::{Query, Read, ReadOutput, Reply};
use api::service::{LocalStore, LogPosition};
use node::Node;

/// Returns `None` while the node has no cluster, or the cluster has no data group.
pub(crate) async fn describe(node: &Node, name: &str) -> Option<LocalStore> {
    let cluster = node.cluster().ok()?;
    let meta = cluster.meta().ok()?;
    let gid = meta.owner(Layout::Ordered.shard(name, b""))?;
    let collection = meta.collection(name).filter(|found| found.settings.layout == Layout::Ordered);
    let quota_bytes = collection.and_then(|found| found.quota_bytes).unwrap_or(u64::MAX);

    let mut store = LocalStore {
        position: Some(LogPosition { group: gid, term: 0, index: 0 }),
        leader: cluster.live_leader(gid),
        bytes_max: quota_bytes.min(node.options.storage.map_bytes as u64),
        ..LocalStore::default()
    };

    let Ok(group) = cluster.group(gid) else { return Some(store) };
    group.fresh().await;
    let query = Query {
        collection: collection.map_or(CollectionId::NONE, |found| found.id),
        shards: Layout::Ordered.shards(name),
        read: Read::Stats,
    };
    // These are a few lookups, so they need not queue behind the scans of an overloaded node.
    let read = group.state().and_then(|view| view.map(|view| view.query(&query)).transpose());
    let reply = read.map_err(|fault| node.fault(&fault)).ok()?;

    if let Some(Ok(Reply { found: ReadOutput::Stats(stats), revision, term, applied, .. })) = reply
    {
        store.position = Some(LogPosition { group: gid, term, index: applied });
        store.stats = Some(stats);
        store.revision = revision;
    }
    Some(store)
}

/// Whether the node has had no working leader of the collection's group for the stall timeout.
pub(crate) fn lacks_leader(node: &Node, name: &str) -> bool {
    let Some(cluster) = node.member.get() else { return false };
    let leaderless = &cluster.view().standing.leaderless;
    let owner = || cluster.meta().ok()?.owner(Layout::Ordered.shard(name, b""));
    !leaderless.is_empty() && owner().is_some_and(|gid| leaderless.contains(&gid))
}
