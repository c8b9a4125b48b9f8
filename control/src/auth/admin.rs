//! Serves the admin calls that change or read the auth store, and that read the audit log.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};

use api::auth::audit::{Record, Start};
use api::auth::{AuthStore, Change, Changed};
use api::service::{Call, RequestError};
use api::{NodeId, Verdict};

use node::Router;
use raft::group::view::Cluster;

/// How long a change waits for all nodes to confirm that they enforce it, plus three round trips.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a node is polled until it has the change.
const PROPAGATION_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Commits a change, and waits briefly for all nodes to enforce it. The result names the nodes that
/// did not confirm in time.
pub(crate) async fn change(
    router: &Router,
    call: Call,
    change: Change,
) -> Result<Changed, RequestError> {
    let cluster = router.node.cluster()?;
    let end = Instant::now() + call.timeout;
    router.require_version(&cluster, change.cluster_version(), call.timeout).await?;

    let call = Call { timeout: end.saturating_duration_since(Instant::now()), ..call };
    let (outcome, _) = router.meta_write(&cluster, call, change.clone()).await?;
    if !matches!(outcome.verdict, Verdict::Done | Verdict::Already) {
        return Err(change.to_error(outcome.verdict));
    }

    let propagation = PROPAGATION_TIMEOUT + 3 * cluster.round_trip();
    let version = outcome.auth_version;
    let end = end.min(Instant::now() + propagation);
    let nodes = cluster.view().nodes.clone();
    let polls =
        nodes.keys().map(|id| timeout_at(end, has_auth_version(router, &cluster, *id, version)));
    let results = nodes.values().zip(join_all(polls).await);
    let unconfirmed =
        results.filter(|(_, has)| *has != Ok(true)).map(|(member, _)| member.name.clone());
    Ok(Changed { version, unconfirmed: unconfirmed.collect() })
}

/// Waits until the node enforces this version of the auth store. Returns false if the node does not
/// respond.
async fn has_auth_version(router: &Router, cluster: &Cluster, node: NodeId, version: u64) -> bool {
    loop {
        let has = match cluster.peer(node) {
            Some(peer) => router.node.greet(&peer).await.map(|hello| hello.rights_version),
            None if node == cluster.me => cluster.meta().ok().map(|meta| meta.auth.version()),
            None => None,
        };
        match has {
            Some(has) if has < version => sleep(PROPAGATION_POLL_INTERVAL).await,
            has => return has.is_some(),
        }
    }
}

pub(crate) async fn read_store(
    router: &Router,
    call: Call,
) -> Result<Arc<AuthStore>, RequestError> {
    let cluster = router.node.cluster()?;
    router.catch_up_with_meta(&cluster, call).await?;
    let auth = Arc::clone(&cluster.meta()?.auth);
    if auth.switch.is_some() { Ok(auth) } else { Err(RequestError::AuthDisabled) }
}

pub(crate) async fn read_audit(
    router: &Router,
    call: Call,
    start: Start,
) -> Result<Vec<Record>, RequestError> {
    read_store(router, call).await?;
    let cluster = router.node.cluster()?;
    let meta = cluster.meta()?;
    Ok(router.scan_meta(&cluster, move |state| state.audit(start, &meta.topology)).await?)
}
