//! Budget: bounds the memory that all request or answer bodies take together.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The bytes that can still be reserved. Clones share them.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    whole: Arc<Semaphore>,
    /// How much of that its holders may take.
    share: Option<Arc<Semaphore>>,
}

/// One body's part of a budget, returned on drop.
#[derive(Debug, Default)]
pub struct Reservation {
    whole: Option<OwnedSemaphorePermit>,
    share: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    /// Whether it has never been grown.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.whole.is_none()
    }
}

impl MemoryBudget {
    /// A budget of `bytes`, all free.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self { whole: Arc::new(Semaphore::new(bytes)), share: None }
    }

    /// The same budget for some who may take `bytes` of it together.
    #[must_use]
    pub fn share(&self, bytes: usize) -> Self {
        Self { whole: Arc::clone(&self.whole), share: Some(Arc::new(Semaphore::new(bytes))) }
    }

    /// Adds `bytes` to the reservation. Returns false at once if fewer are free.
    pub fn grow(&self, reservation: &mut Reservation, bytes: impl TryInto<u32>) -> bool {
        let Ok(bytes) = bytes.try_into() else { return false };
        let take = |from: &Arc<Semaphore>| Arc::clone(from).try_acquire_many_owned(bytes);
        let Ok(share) = self.share.as_ref().map(take).transpose() else { return false };
        let Ok(whole) = take(&self.whole) else { return false };
        for (held, more) in [(&mut reservation.whole, Some(whole)), (&mut reservation.share, share)]
        {
            match (held, more) {
                (Some(held), Some(more)) => held.merge(more),
                (none @ None, more) => *none = more,
                (Some(_), None) => {}
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_bytes_come_back_when_dropped() {
        let bytes = MemoryBudget::new(10);
        let mut hold = Reservation::default();
        assert!(bytes.grow(&mut hold, 4));
        assert!(bytes.grow(&mut hold, 6));
        assert!(!bytes.grow(&mut hold, 1));
        drop(hold);
        assert!(bytes.grow(&mut Reservation::default(), 10));
    }
}
