//! Sends the heartbeats of all idle groups from one shared timer.
//!
//! openraft wakes each leader for every heartbeat, on its own schedule, and that is most of the
//! cost of an idle group. So an idle leader's timer is disabled, and its heartbeats are triggered
//! from here: less often, and together with those of the other groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use tokio::task::unconstrained;

use crate::consensus::Timers;
use crate::group::view::Cluster;

/// A group is idle if its log has not grown for this many turns of the shared timer.
const IDLE_TURNS: u32 = 5;

/// Runs the shared timer until the node stops.
pub async fn run(cluster: Arc<Cluster>, timers: Timers) {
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
            let is_idle = *turns == IDLE_TURNS && leads;
            if std::mem::replace(was_idle, is_idle) != is_idle {
                group.handle.0.runtime_config().tick(!is_idle);
            }
            if is_idle {
                // A group whose queue is full must not block the others.
                let _queued = unconstrained(group.handle.0.trigger().heartbeat()).now_or_never();
            }
        }
    }
}
