//! Drives all idle groups from one shared timer.
//!
//! openraft wakes every replica five times per heartbeat, each on its own schedule, and that is
//! most of the cost of an idle group. So an idle group's timer is disabled. A leader's heartbeats
//! are triggered from here, together with those of the other groups. A follower's timer is enabled
//! again well before its election timeout could expire.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use tokio::task::unconstrained;

use crate::consensus::Timers;
use crate::group::view::Cluster;

/// A group is idle if its log has not grown for this many turns of the shared timer.
const IDLE_TURNS: u32 = 5;

/// Runs the shared timer until the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>, timers: Timers) {
    let turn = timers.election_min / 2;
    let mut logs = BTreeMap::new();
    loop {
        tokio::time::sleep(turn).await;
        let view = cluster.view();
        logs.retain(|gid, _| view.groups.contains_key(gid));
        for group in view.groups.values() {
            let (bytes, turns, was_idle) = logs.entry(group.gid).or_insert((0, 0, false));
            let has_grown = std::mem::replace(bytes, group.appended_bytes()) != *bytes;
            *turns = if has_grown { 0 } else { IDLE_TURNS.min(*turns + 1) };
            let leads = group.leader() == Some(cluster.me);
            let follows =
                group.last_contact.lock().is_some_and(|at| at.elapsed() < timers.election_min);
            let is_idle = *turns == IDLE_TURNS && (leads || follows);
            if std::mem::replace(was_idle, is_idle) != is_idle {
                group.handle.0.runtime_config().tick(!is_idle);
            }
            if is_idle && leads {
                // A group whose queue is full must not block the others.
                let _queued = unconstrained(group.handle.0.trigger().heartbeat()).now_or_never();
            }
        }
    }
}
