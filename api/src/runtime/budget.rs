//! Bounds the memory that all request or response bodies take together.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A pool of bytes that can be reserved. Clones share the pool.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    whole: Arc<Semaphore>,
    /// An additional limit on how much of the pool this budget's holders may take.
    share: Option<Arc<Semaphore>>,
}

/// One body's part of a budget, returned on drop.
#[derive(Debug, Default)]
pub struct Reservation {
    whole: Option<OwnedSemaphorePermit>,
    share: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    /// Returns whether the reservation has never been grown.
    pub fn is_empty(&self) -> bool {
        self.whole.is_none()
    }
}

impl MemoryBudget {
    /// Creates a budget of `bytes`, all free.
    pub fn new(bytes: usize) -> Self {
        Self { whole: Arc::new(Semaphore::new(bytes)), share: None }
    }

    /// Returns a budget on the same pool, whose holders may together take at most `bytes`.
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
