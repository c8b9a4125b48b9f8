//! Remembers where maintenance has recently lacked space, for the node's status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a name is reported after it was last added.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// What to warn about, as far as the leaders on this node have seen.
#[derive(Default)]
pub(crate) struct MaintenanceWarnings {
    /// The collections whose size limit leaves them less than [`api::limits::HISTORY_SHORT`].
    pub(crate) short: RecentNames,
    /// Those that are trimmed within their retention, because a disk or a map is low on space.
    pub(crate) low_space: RecentNames,
    /// The leases whose end did not fit the disks.
    pub(crate) waiting_leases: RecentNames,
}

/// A set that forgets its names. The lock is held only to add or list them.
#[derive(Default)]
pub(crate) struct RecentNames(Mutex<BTreeMap<Arc<str>, Instant>>);

impl RecentNames {
    /// Adds a name, and returns whether it is new.
    pub(super) fn insert(&self, name: &Arc<str>) -> bool {
        let before = self.0.lock().insert(Arc::clone(name), Instant::now());
        before.is_none_or(|at| at.elapsed() >= REPORTED_FOR)
    }

    pub(crate) fn names(&self) -> BTreeSet<String> {
        let mut seen = self.0.lock();
        seen.retain(|_, at| at.elapsed() < REPORTED_FOR);
        seen.keys().map(ToString::to_string).collect()
    }
}
