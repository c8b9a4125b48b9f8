//! Tracks, on a leader, the followers whose readers wait for entries to be committed.
//!
//! Other followers learn the commit index with the next entries, which saves a message per entry.
//! This state only affects latency.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use api::NodeId;

/// How long a follower gets each commit at once after it has asked, plus a round trip.
const LASTS: Duration = Duration::from_millis(50);

/// The time until which each follower gets every commit at once.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommitDemand(watch::Sender<BTreeMap<NodeId, Instant>>);

impl CommitDemand {
    /// Records that a reader on `follower` waits.
    pub(crate) fn record(&self, follower: NodeId, round_trip: Duration) {
        let now = Instant::now();
        self.0.send_if_modified(|ends| {
            ends.retain(|_, end| *end > now);
            ends.insert(follower, now + LASTS + round_trip).is_none()
        });
    }

    /// Returns as soon as a reader on `follower` waits.
    pub(crate) async fn wait(&self, follower: NodeId) {
        let waits = |ends: &BTreeMap<_, _>| ends.get(&follower) > Some(&Instant::now());
        let _has_a_sender = self.0.subscribe().wait_for(waits).await.is_ok();
    }
}
