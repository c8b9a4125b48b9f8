//! Replaces a damaged log or state with a good copy, and a state that its disk cannot bring up to
//! date.
//!
//! Only a start decides what is damaged, because it verifies everything. A running node that finds
//! damage records it, and restarts.
//!
//! * `state` keeps one replica closed, and rebuilds it from its own snapshot or from a peer.
//! * `diverged` finds an intact replica that no longer has its group's data, and keeps its files.
//! * `rebuild` gives a stopped node a peer's snapshot.
//! * `log` keeps all replicas closed, and makes the node join again under a new id.
//!
//! # Invariants
//!
//! * S3: data is deleted before its replacement is verified only if its groups have just committed
//!   a new entry without this node.

pub(crate) mod diverged;
pub(crate) mod log;
pub mod rebuild;
pub mod state;

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::Instant;

use api::limits::SHARDS;
use api::{
    ApplyError, CollectionId, Command, CommandResult, Condition, Fingerprint, GroupId, Header,
    MetaCommand, MetaOperation, Operation, RequestClass, RequestId, ShardId,
};
use raft::group::Leadership;
use raft::group::reader::ROUND_TRIPS;
use raft::group::time::UNKNOWN_MS;
use raft::group::view::Cluster;
use raft::request::{ForwardStreams, forward};

/// The pause before a repair that found no source or no majority tries again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// How long a commit may take, plus its round trips.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the group commits a new entry while this node's replica is closed (S3). A majority then
/// has every earlier entry too, without this node.
///
/// A read round would not do, because a replica that lags confirms it too.
async fn works_without_this_node(cluster: &Cluster, gid: GroupId) -> bool {
    assert!(cluster.group(gid).is_err(), "S3: an open replica could acknowledge the entry");
    let deadline = Instant::now() + COMMIT_TIMEOUT + ROUND_TRIPS * cluster.round_trip();

    // A closed replica does not learn who leads, so it tries all nodes. The others do not forward.
    let leadership = watch::Sender::new(Leadership::default());
    let streams = ForwardStreams::default();
    let proposals = cluster.view().holders(gid).into_iter().map(|node| {
        let commands = vec![probe(gid)];
        forward::propose(cluster, &streams, (gid, node), leadership.subscribe(), commands, deadline)
    });

    let results = join_all(proposals).await;
    results.iter().flatten().flatten().any(was_applied)
}

/// Returns a command that a leader of any release proposes, and that every replica then rejects.
///
/// The meta group finds it too old. A data group does not own its shard, which does not exist. For
/// a real shard that is being moved, the leader could give the same result without an entry.
fn probe(gid: GroupId) -> Bytes {
    let header = Header {
        id: RequestId([0; 16]),
        class: RequestClass::Internal,
        issued_at_ms: UNKNOWN_MS,
        fingerprint: Fingerprint(0),
        shard: ShardId(0),
        collection: CollectionId::NONE,
    };
    if gid == GroupId::META {
        let operation = MetaOperation::AckSwept { collection: CollectionId::NONE, group: gid };
        return MetaCommand { header, operation, actor: None, wall_ms: None }.encode();
    }

    // A leader whose disk is low still admits a delete.
    let delete = Operation::Delete { key: "repair probe".into(), condition: Condition::Always };
    let header = Header { shard: ShardId(SHARDS), ..header };
    Command { header, action: delete.into(), author: None }.encode()
}

/// Whether a probe's result comes from its entry, and not from the leader's admission.
fn was_applied(result: &CommandResult) -> bool {
    matches!(
        result,
        CommandResult::Rejected(ApplyError::NotOwner { .. } | ApplyError::Stale { .. })
    )
}
