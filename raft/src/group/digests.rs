//! Keeps a replica's recent digests, and the result of [comparing](crate::comparison) them.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::NodeId;
use api::status::Comparison;
use state::digest::Digest;

/// The digests of about a minute, for replicas that lag.
const DIGESTS_MAX: usize = 6;

/// A digest, and when it was taken.
#[derive(Clone)]
pub(crate) struct TimedDigest {
    pub(crate) digest: Digest,
    /// The node that the state was copied from, unless the other voters had confirmed the copy.
    pub(crate) source: Option<NodeId>,
    pub(crate) taken_at: Instant,
}

/// The digests of one replica. The lock is held only to read or change them.
#[derive(Default)]
pub(crate) struct Digests(Mutex<Recent>);

#[derive(Default)]
struct Recent {
    /// The newest first.
    digests: VecDeque<TimedDigest>,
    equal_at: Option<Instant>,
    difference: Option<String>,
}

impl Digests {
    /// Adds a digest that was just taken.
    pub(crate) fn add(&self, digest: TimedDigest) {
        let mut recent = self.0.lock();
        recent.digests.push_front(digest);
        recent.digests.truncate(DIGESTS_MAX);
    }

    /// Returns the newest digest at this log index.
    pub(crate) fn at(&self, index: u64) -> Option<TimedDigest> {
        self.0.lock().digests.iter().find(|timed| timed.digest.index == index).cloned()
    }

    /// Records that the replica was equal to all others that responded.
    pub(crate) fn record_equal(&self, at: Instant) {
        let mut recent = self.0.lock();
        recent.equal_at = Some(at);
        recent.difference = None;
    }

    /// Records how the replica differs from others.
    pub(crate) fn record_difference(&self, difference: String) {
        self.0.lock().difference = Some(difference);
    }

    /// Records that no other replica can be compared, so that old results cause no alarm.
    pub(crate) fn forget_results(&self) {
        let mut recent = self.0.lock();
        recent.equal_at = None;
        recent.difference = None;
    }

    /// Returns what the operator should know, or `None` if the replica has not been compared.
    pub(crate) fn report(&self) -> Option<Comparison> {
        let recent = self.0.lock();
        let age_ms = |at: Instant| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);

        let mut comparison = Comparison::default();
        comparison.equal_age_ms = recent.equal_at.map(age_ms);
        comparison.difference.clone_from(&recent.difference);
        (comparison != Comparison::default()).then_some(comparison)
    }
}
