//! A semaphore of which each owner may hold only a part.
//!
//! An owner's further requests wait in a queue of its own, so however many they are, they do not
//! delay those of other owners.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A number of slots that owners of type `K` share.
pub(super) struct Slots<K> {
    all: Arc<Semaphore>,
    /// The share of each owner that holds or awaits a slot. The lock is held for a lookup only.
    shares: Mutex<BTreeMap<K, Arc<Semaphore>>>,
}

/// One slot, which is freed on drop.
pub(crate) struct Slot {
    _permits: [OwnedSemaphorePermit; 2],
}

impl<K: Ord> Slots<K> {
    pub(super) fn new(count: usize) -> Self {
        Self { all: Arc::new(Semaphore::new(count)), shares: Mutex::default() }
    }

    /// Takes a slot if one is free, and `owner` holds fewer than `limit`.
    pub(super) fn try_acquire(&self, owner: K, limit: usize) -> Option<Slot> {
        let own = self.share(owner, limit).try_acquire_owned().ok()?;
        Some(Slot { _permits: [own, Arc::clone(&self.all).try_acquire_owned().ok()?] })
    }

    /// Like [`Self::try_acquire`], but waits.
    pub(super) async fn acquire(&self, owner: K, limit: usize) -> Slot {
        let own = self.share(owner, limit).acquire_owned().await;
        let shared = Arc::clone(&self.all).acquire_owned().await;
        Slot { _permits: [own, shared].map(|permit| permit.expect("no semaphore is ever closed")) }
    }

    fn share(&self, owner: K, limit: usize) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if !shares.contains_key(&owner) {
            shares.retain(|_, share| Arc::strong_count(share) > 1);
        }
        Arc::clone(shares.entry(owner).or_insert_with(|| Arc::new(Semaphore::new(limit))))
    }
}
