//! Bounds the memory that requests, responses or events take together.
//!
//! # Invariants
//!
//! * MEMORY-1: work that waits for a budget holds at most [`Priority::Spare`] memory of it, so
//!   waiters never deadlock. A sorted range is the exception, and gives up at its deadline.
//! * MEMORY-2: one item counts for at most 5/8 of a budget or a share. An item of any size thus
//!   gets its turn and leaves room for small ones, but two such items are never held together.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use tokio::sync::{Mutex, Notify};
use tokio::task::JoinSet;

/// An item up to this size is part of the fixed cost of a request, and needs no reservation. Lease
/// renewals and other small requests therefore work while a budget is used up.
pub const UNRESERVED_BYTES_MAX: usize = 8 << 10;

/// A pool of bytes that can be reserved. Clones share the pool.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    /// The narrowest share first, and the whole pool last.
    pools: Arc<[Arc<Pool>]>,
}

/// How much of a budget a reservation may fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// A quarter, for buffers that only make work faster.
    Spare,
    /// 7/8, for work that can wait. It never overtakes work that is waiting already.
    Queued,
    /// 15/16, for work that has had its turn and needs a little more.
    Admitted,
    /// All of it, for work that cannot wait.
    Urgent,
}

/// A part of one budget, returned on drop.
#[derive(Debug, Default)]
pub struct Reservation {
    bytes: usize,
    /// One for each of the budget's pools.
    claims: Vec<Claim>,
}

#[derive(Debug, Default)]
struct Pool {
    capacity: usize,
    used: AtomicUsize,
    /// Held by the first waiter. The lock is fair, so it is the queue of the others.
    turn: Mutex<()>,
    freed: Notify,
    waiters: AtomicUsize,
}

#[derive(Debug)]
struct Claim {
    pool: Arc<Pool>,
    bytes: usize,
}

/// Counts as a waiter until it is dropped.
struct Waiter<'p>(&'p Pool);

impl MemoryBudget {
    /// Creates a budget of `bytes`, all free.
    pub fn new(bytes: usize) -> Self {
        Self { pools: [Pool::new(bytes)].into() }
    }

    /// Returns a part of this budget, whose holders may together take at most `bytes`.
    pub fn share(&self, bytes: usize) -> Self {
        Self { pools: [Pool::new(bytes)].into_iter().chain(self.pools.iter().cloned()).collect() }
    }

    /// The most bytes that can be reserved.
    pub fn capacity(&self) -> usize {
        self.pools.iter().map(|pool| pool.capacity).min().unwrap_or(0)
    }

    /// The bytes that are reserved.
    pub fn used(&self) -> usize {
        self.pools.first().map_or(0, |pool| pool.used.load(SeqCst))
    }

    /// Adds `bytes` to the reservation. Returns false at once if fewer are free.
    pub fn grow(&self, reservation: &mut Reservation, bytes: impl TryInto<usize>) -> bool {
        bytes.try_into().is_ok_and(|bytes| self.grow_as(reservation, bytes, Priority::Urgent))
    }

    /// Like [`Self::grow`], within the part of the budget that `priority` may fill.
    pub fn grow_as(&self, reservation: &mut Reservation, bytes: usize, priority: Priority) -> bool {
        let fits = raise(self.claims(reservation), priority, &|_| bytes);
        if fits {
            reservation.bytes += bytes;
        }
        fits
    }

    /// Makes the reservation cover one item of `bytes`, or returns false at once. The item may be
    /// larger than the budget (MEMORY-2), so another limit must bound its size.
    pub fn cover(&self, reservation: &mut Reservation, bytes: usize, priority: Priority) -> bool {
        if bytes <= reservation.bytes.max(UNRESERVED_BYTES_MAX) {
            return true;
        }
        let missing = |claim: &Claim| claim.pool.counted(bytes).saturating_sub(claim.bytes);
        let fits = raise(self.claims(reservation), priority, &missing);
        if fits {
            reservation.bytes = bytes;
        }
        fits
    }

    /// Waits for the memory of one item, in the order of arrival (MEMORY-1).
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        let mut reservation = Reservation::default();
        if self.cover(&mut reservation, bytes, Priority::Queued) {
            return reservation;
        }
        // A caller is not polled while its client does not read, which must not block the queue.
        let mut task = JoinSet::new();
        task.spawn(async move {
            for claim in &mut reservation.claims {
                claim.bytes = claim.pool.wait_for(bytes).await;
            }
            Reservation { bytes, ..reservation }
        });
        // The task fails only when the runtime shuts down.
        task.join_next().await.and_then(Result::ok).unwrap_or_default()
    }

    fn claims<'r>(&self, reservation: &'r mut Reservation) -> &'r mut [Claim] {
        if reservation.claims.is_empty() {
            let claims = self.pools.iter().map(|pool| Claim { pool: Arc::clone(pool), bytes: 0 });
            reservation.claims = claims.collect();
        }
        &mut reservation.claims
    }
}

/// Adds the `missing` bytes to all claims, or to none.
fn raise(claims: &mut [Claim], priority: Priority, missing: &impl Fn(&Claim) -> usize) -> bool {
    let Some((claim, wider)) = claims.split_first_mut() else { return true };
    let bytes = missing(claim);
    let must_queue = priority == Priority::Queued && claim.pool.waiters.load(SeqCst) > 0;
    if bytes > 0 && (must_queue || !claim.pool.take(bytes, priority)) {
        return false;
    }
    let fits = raise(wider, priority, missing);
    if fits {
        claim.bytes += bytes;
    } else {
        claim.pool.release(bytes);
    }
    fits
}

impl Reservation {
    /// Returns whether it holds no memory.
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// The size that it covers.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Releases whatever exceeds `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        self.bytes = self.bytes.min(bytes);
        for claim in self.claims.iter_mut().filter(|claim| claim.bytes > bytes) {
            claim.pool.release(claim.bytes - bytes);
            claim.bytes = bytes;
        }
    }
}

impl Pool {
    fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self { capacity, ..Self::default() })
    }

    /// What an item of this size counts for (MEMORY-2).
    fn counted(&self, bytes: usize) -> usize {
        bytes.min(self.capacity / 8 * 5)
    }

    fn take(&self, bytes: usize, priority: Priority) -> bool {
        let limit = match priority {
            Priority::Spare => self.capacity / 8 * 2,
            Priority::Queued => self.capacity / 8 * 7,
            Priority::Admitted => self.capacity / 16 * 15,
            Priority::Urgent => self.capacity,
        };
        let add = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= limit);
        self.used.fetch_update(SeqCst, SeqCst, add).is_ok()
    }

    /// Waits for the memory of an item, and returns how much it took.
    async fn wait_for(&self, bytes: usize) -> usize {
        self.waiters.fetch_add(1, SeqCst);
        let _waiter = Waiter(self);
        let _turn = self.turn.lock().await;
        let counted = self.counted(bytes);
        while !self.take(counted, Priority::Queued) {
            self.freed.notified().await;
        }
        counted
    }

    fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, SeqCst);
        if bytes > 0 && self.waiters.load(SeqCst) > 0 {
            self.freed.notify_one();
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.pool.release(self.bytes);
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.waiters.fetch_sub(1, SeqCst);
    }
}

/// A buffer with its reservation. As the owner of a `bytes::Bytes`, it keeps the reservation
/// until the last clone is dropped.
#[derive(Debug)]
pub struct Reserved<B, R = Reservation> {
    /// The content.
    pub bytes: B,
    /// What is released with it.
    pub reservation: R,
}

impl<B: AsRef<[u8]>, R> AsRef<[u8]> for Reserved<B, R> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;
    use tokio::task::yield_now;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn failed_growth_takes_nothing_from_the_share() {
        let whole = MemoryBudget::new(10);
        let share = whole.share(6);
        let mut other = Reservation::default();
        let mut own = Reservation::default();
        assert!(!share.grow(&mut own, 7));
        assert!(whole.grow(&mut other, 5));
        assert!(!share.grow(&mut own, 6));
        assert_eq!(share.used(), 0);
        other.shrink_to(4);
        assert!(share.grow(&mut own, 6));
        drop((own, other));
        assert_eq!(whole.used() + share.used(), 0);
    }

    #[tokio::test]
    async fn oversized_items_take_turns_beside_spare_memory() {
        let budget = MemoryBudget::new(8 * MIB);
        let mut spare = Reservation::default();
        while budget.grow_as(&mut spare, MIB, Priority::Spare) {}
        let first = budget.reserve(100 * MIB).await;
        let mut second = pin!(budget.reserve(100 * MIB));
        assert!(second.as_mut().now_or_never().is_none());
        drop(first);
        assert_eq!(second.await.bytes(), 100 * MIB);
    }

    #[tokio::test]
    async fn waiter_is_not_overtaken_and_blocks_nobody_when_it_is_not_polled() {
        let budget = MemoryBudget::new(8 * MIB);
        let held = budget.reserve(5 * MIB).await;
        let mut waiter = pin!(budget.reserve(4 * MIB));
        assert!(waiter.as_mut().now_or_never().is_none());
        yield_now().await;
        assert!(!budget.cover(&mut Reservation::default(), MIB, Priority::Queued));
        assert!(budget.cover(&mut Reservation::default(), MIB, Priority::Urgent));
        drop(held);
        let _next = budget.reserve(MIB).await;
        assert_eq!(budget.used(), 5 * MIB);
    }

    #[tokio::test]
    async fn waiters_of_one_share_do_not_delay_another() {
        let whole = MemoryBudget::new(16 * MIB);
        let greedy = whole.share(8 * MIB);
        let _held = greedy.reserve(100 * MIB).await;
        let mut waiter = pin!(greedy.reserve(100 * MIB));
        assert!(waiter.as_mut().now_or_never().is_none());
        yield_now().await;
        assert!(whole.share(8 * MIB).reserve(4 * MIB).now_or_never().is_some());
    }
}
