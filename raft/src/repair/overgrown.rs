//! Finds a replica whose state leaves no space to catch up, although the group's state would fit.
//!
//! A follower at its floor takes no entries, so it never learns of the deletes that would free its
//! disk. It gives up its state for a copy instead.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use api::GroupId;

use crate::group::Group;
use crate::group::view::{Cluster, View};
use crate::node::{ClosedState, Node};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long a replica must stay overgrown. Another program may need the space only for a moment,
/// and a replica learns of new space only with its leader's next attempt.
const SPACE_WAIT: Duration = Duration::from_secs(10);

/// Waits for such a replica, and marks it so that its next opening replaces its state. The caller
/// must then close it.
pub(crate) async fn next(node: &Node, cluster: &Cluster) -> GroupId {
    let mut overgrown_since = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let view = cluster.view();
        for group in view.groups.values() {
            if is_overgrown(node, &view, group) {
                overgrown_since.entry(group.gid).or_insert_with(Instant::now);
            } else {
                overgrown_since.remove(&group.gid);
            }
        }
        overgrown_since.retain(|gid, _| view.groups.contains_key(gid));

        let due = overgrown_since.iter().find(|(_, since)| since.elapsed() >= SPACE_WAIT);
        let Some((&gid, _)) = due else { continue };

        let progress = format!("replacing the state of group {gid}, which lacks space to catch up");
        tracing::warn!("{progress}");
        node.closed_states.lock().insert(gid, ClosedState { damage: None, progress });
        return gid;
    }
}

fn is_overgrown(node: &Node, view: &View, group: &Group) -> bool {
    // A replica is bypassed only while the others serve, and they then report their size.
    if !group.lacks_space() || !view.standing.bypasses(group.gid) {
        return false;
    }
    let copy_bytes = view.remotes.get(&group.gid).map_or(0, |remote| remote.state_bytes());
    let own_bytes = node.space.usage().states.get(&group.gid).map_or(0, |state| state.file_bytes);
    copy_bytes > 0 && node.space.fits_copy(copy_bytes, own_bytes)
}
