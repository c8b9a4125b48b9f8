//! Compares the replicas of each group by their digests.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::binary;
use crate::cluster::Cluster;
use crate::deadline::until;
use crate::node::Node;

const EQUAL_MAX: Duration = Duration::from_secs(30);

/// One group's copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The last log index in it.
    pub applied: u64,
    /// The digest of the replica's rows.
    pub digest: String,
}

/// Inspects every replica in a data directory, whether or not its node runs. Returns `None` if the
/// node applied entries meanwhile, so that digests and indexes do not match.
pub fn inspect(data: &Path) -> Result<Option<BTreeMap<u64, Replica>>, String> {
    let inspected = |view| binary::inspect_json(data, view);
    let [before, verified, after] =
        [inspected("state")?, inspected("verify")?, inspected("state")?];
    if verified.get("problems").and_then(Value::as_array).is_none_or(|found| !found.is_empty()) {
        return Err(format!("problems in {verified}"));
    }
    let applied = column(&before, "state", "applied");
    if applied != column(&after, "state", "applied") {
        return Ok(None);
    }
    let replica = |(group, digest): (u64, Value)| {
        let applied = applied.get(&group).and_then(Value::as_u64).unwrap_or_default();
        (group, Replica { applied, digest: digest.as_str().unwrap_or_default().to_owned() })
    };
    Ok(Some(column(&verified, "verified state", "digest").into_iter().map(replica).collect()))
}

/// Waits until a running node's files have everything that it has applied so far.
pub async fn wait_for_checkpoints(node: &Node) {
    let status = until("a status", EQUAL_MAX, async || node.status().await).await;
    until("checkpoints", EQUAL_MAX, async || {
        let stored = column(&binary::inspect_json(&node.data, "state")?, "state", "applied");
        let behind = status.groups.iter().find(|group| {
            let index = stored.get(&group.gid.into());
            index.is_some_and(|index| index.as_u64().unwrap_or(0) < group.applied)
        });
        behind.map_or(Ok(()), |group| Err(format!("{} has {stored:?} for {group:?}", node.name)))
    })
    .await;
}

/// Waits until each group's replicas on running nodes are at one index, and compares them.
pub async fn compare(cluster: &Cluster) {
    cluster.wait_caught_up(EQUAL_MAX).await;
    for node in cluster.running() {
        wait_for_checkpoints(node).await;
    }

    until("replicas at one index", EQUAL_MAX, async || {
        let mut firsts = BTreeMap::new();
        for node in cluster.running() {
            let found = inspect(&node.data)?.ok_or_else(|| format!("{} goes on", node.name))?;
            for (gid, replica) in found {
                let first = firsts.entry(gid).or_insert_with(|| replica.clone());
                if first.applied != replica.applied {
                    return Err(format!("group {gid} on {}: {replica:?}, {first:?}", node.name));
                }
                assert_eq!(replica, *first, "group {gid} differs on {}", node.name);
            }
        }
        // The folder of a removed group is deleted a moment later.
        let groups = cluster.groups_in(&cluster.statuses().await);
        if firsts.len() == groups.len() { Ok(()) } else { Err(format!("{groups:?}: {firsts:?}")) }
    })
    .await;
}

/// The values of one column of a table, by group.
fn column(inspected: &Value, table: &str, name: &str) -> BTreeMap<u64, Value> {
    let rows = inspected.get(table).and_then(Value::as_array);
    let cell = |row: &Value| Some((row.get("group")?.as_u64()?, row.get(name)?.clone()));
    rows.into_iter().flatten().filter_map(cell).collect()
}
