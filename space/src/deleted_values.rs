//! Keeps deletes of short rows from taking a low disk to its floor.
//!
//! The id of such a delete keeps the row's value for a replay, so it frees nothing until that id
//! expires. On a low disk, these deletes therefore go only as fast as their ids expire.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::time::Instant;

use api::RequestClass;

use crate::ids::lifetime;

/// The values that this node's deletes have left in their ids while its disk was low.
pub struct DeletedValues {
    started: Instant,
    /// Their size, by the second in which they expire and their class. Held for one update.
    expiring_bytes: Mutex<BTreeMap<(u64, RequestClass), u64>>,
}

impl DeletedValues {
    pub fn new() -> Self {
        Self { started: Instant::now(), expiring_bytes: Mutex::default() }
    }

    /// Whether another delete fits into this node's share of the space that is left above the
    /// floor. Each class has its own, so that keyed deletes do not hold up `rdbctl del --prefix`.
    pub fn admit(&self, class: RequestClass, share_bytes: u64) -> bool {
        let expiring_bytes = self.expiring_bytes.lock();
        let held = expiring_bytes.range(self.first_live()..).filter(|((_, of), _)| *of == class);
        held.map(|(_, bytes)| bytes).sum::<u64>() <= share_bytes
    }

    /// Counts the value of a delete that has just run.
    pub fn charge(&self, class: RequestClass, bytes: u64) {
        let expiry = (self.started.elapsed() + lifetime(class)).as_secs();
        let mut expiring_bytes = self.expiring_bytes.lock();
        *expiring_bytes = expiring_bytes.split_off(&self.first_live());
        *expiring_bytes.entry((expiry, class)).or_default() += bytes;
    }

    fn first_live(&self) -> (u64, RequestClass) {
        (self.started.elapsed().as_secs(), RequestClass::Internal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn deletes_wait_until_the_values_of_their_own_class_have_expired() {
        let values = DeletedValues::new();
        let admitted =
            || [RequestClass::Internal, RequestClass::Client].map(|class| values.admit(class, 100));

        values.charge(RequestClass::Client, 101);
        assert_eq!(admitted(), [true, false]);
        values.charge(RequestClass::Internal, 101);
        assert_eq!(admitted(), [false, false]);

        tokio::time::advance(2 * lifetime(RequestClass::Internal)).await;
        assert_eq!(admitted(), [true, false]);
        tokio::time::advance(lifetime(RequestClass::Client)).await;
        assert_eq!(admitted(), [true, true]);
    }
}
