//! Budget: bounds the memory that all request or answer bodies take together.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The bytes that can still be reserved. Clones share them.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Semaphore>);

/// One body's share of a budget, returned on drop.
#[derive(Debug, Default)]
pub struct Reservation(Option<OwnedSemaphorePermit>);

impl Reservation {
    /// Whether it has never been grown.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}

impl MemoryBudget {
    /// A budget of `bytes`, all free.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes)))
    }

    /// Adds `bytes` to the reservation. Returns false at once if fewer are free.
    pub fn grow(&self, reservation: &mut Reservation, bytes: impl TryInto<u32>) -> bool {
        let Ok(bytes) = bytes.try_into() else { return false };
        let Ok(more) = Arc::clone(&self.0).try_acquire_many_owned(bytes) else { return false };
        match &mut reservation.0 {
            Some(held) => held.merge(more),
            none => *none = Some(more),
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
