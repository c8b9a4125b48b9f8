//! Reserves the memory of a read, whose size is known only while it runs.
//!
//! A request has one [`Account`]. It is task-local during a read, so that the code that copies rows
//! can [`charge`] them on whichever path it was reached. If a charge fails, the read is abandoned,
//! frees what it holds, waits for more than it needed, and runs again (MEMORY-1).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::budget::{MemoryBudget, Priority, Reservation};

tokio::task_local! {
    static CURRENT: Account;
}

/// The memory for the results of one request. Clones share it, and the last one releases it.
///
/// Each read replaces the results of the one before it. The account keeps the memory of the
/// largest, so that a request that reads many pages waits only once.
#[derive(Clone, Debug)]
pub struct Account(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    budget: MemoryBudget,
    copies: usize,
    /// Held for an update only.
    balance: Mutex<Balance>,
}

#[derive(Debug, Default)]
struct Balance {
    reservation: Reservation,
    /// The size of the current read's results so far.
    charged: usize,
    /// The size of the largest results of a complete read.
    peak: usize,
    /// Whether the current read must be abandoned.
    is_short: bool,
}

/// A read did not get its memory in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutOfMemory;

impl Account {
    /// Creates an empty account, for results of which this many `copies` exist at a time.
    pub fn new(budget: &MemoryBudget, copies: usize) -> Self {
        Self(Arc::new(Shared { budget: budget.clone(), copies, balance: Mutex::default() }))
    }

    /// The account of the running request, if it has one.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Makes this the current account of `call`, which must use [`Self::read`] for its reads.
    pub fn scope<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), call)
    }

    /// The budget that it draws on.
    pub fn budget(&self) -> &MemoryBudget {
        &self.0.budget
    }

    /// Runs `attempt` until its results, whose `size` is given, fit into reserved memory. An
    /// attempt gets the rest of `timeout`, and may be dropped at any point.
    pub async fn read<T, F: Future<Output = T>>(
        &self,
        timeout: Duration,
        mut attempt: impl FnMut(Duration) -> F,
        size: impl Fn(&T) -> usize,
    ) -> Result<T, OutOfMemory> {
        let started = Instant::now();
        let mut left = timeout;
        // An abandoned read knows only a lower bound of its size.
        let mut margin = 2;

        loop {
            self.balance().restart();
            {
                let mut running = pin!(self.scope(attempt(left)));
                let unless_short = poll_fn(|cx| match running.as_mut().poll(cx) {
                    _ if self.balance().is_short => Poll::Ready(None),
                    polled => polled.map(Some),
                });
                if let Some(results) = unless_short.await
                    && self.complete(size(&results))
                {
                    return Ok(results);
                }
            }

            // Release the memory before waiting for more, or two reads could wait for each other.
            drop(self.take());
            let bytes = self.balance().charged.saturating_mul(self.0.copies * margin);
            // The rest of the time is for the read itself.
            let waiting = timeout_at(started + timeout * 3 / 4, self.0.budget.reserve(bytes));
            let reservation = Box::pin(waiting).await.map_err(|_| OutOfMemory)?;
            self.balance().reservation = reservation;
            left = timeout.saturating_sub(started.elapsed());
            margin = 8;
        }
    }

    /// The size of the results that fit into what is already reserved.
    pub fn prepaid_bytes(&self) -> usize {
        self.balance().reservation.bytes() / self.0.copies
    }

    /// Abandons the current read, so that it runs again with memory for results of `bytes`.
    pub fn retry_with(&self, bytes: usize) {
        let mut balance = self.balance();
        balance.charged = balance.charged.max(bytes);
        balance.is_short = true;
    }

    /// Covers `bytes` that cannot wait, such as the response to a write. Returns whether they fit.
    pub fn cover(&self, bytes: usize) -> bool {
        self.0.budget.cover(&mut self.balance().reservation, bytes, Priority::Urgent)
    }

    /// Exchanges the memory of the results for that of their response, which has `bytes`.
    ///
    /// A request that `writes` has taken effect, so it never fails here. Its results are reserved,
    /// and only what their encoding adds can exceed the budget.
    pub fn settle(&self, bytes: usize, writes: bool) -> Result<Reservation, OutOfMemory> {
        let mut reservation = self.take();
        reservation.shrink_to(bytes);
        let fits = self.0.budget.cover(&mut reservation, bytes, Priority::Urgent);
        (fits || writes).then_some(reservation).ok_or(OutOfMemory)
    }

    /// Takes all memory out of the account.
    pub fn take(&self) -> Reservation {
        std::mem::take(&mut self.balance().reservation)
    }

    /// Covers the results of a read that has ended, and releases its margin.
    fn complete(&self, bytes: usize) -> bool {
        let mut balance = self.balance();
        balance.charged = balance.charged.max(bytes);
        if !self.cover_charged(&mut balance) {
            return false;
        }
        balance.peak = balance.peak.max(balance.charged);
        let kept = balance.peak * self.0.copies;
        balance.reservation.shrink_to(kept);
        true
    }

    fn cover_charged(&self, balance: &mut Balance) -> bool {
        let priority =
            if balance.reservation.is_empty() { Priority::Queued } else { Priority::Admitted };
        let bytes = balance.charged.saturating_mul(self.0.copies);
        balance.is_short |= !self.0.budget.cover(&mut balance.reservation, bytes, priority);
        !balance.is_short
    }

    fn balance(&self) -> MutexGuard<'_, Balance> {
        self.0.balance.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Balance {
    fn restart(&mut self) {
        self.charged = 0;
        self.is_short = false;
    }
}

/// Adds `bytes` to the results of the current read. After an error the read must fail, and
/// [`Account::read`] discards whichever error it returns. Without an account, everything fits.
pub fn charge(bytes: usize) -> Result<(), OutOfMemory> {
    let fits = CURRENT.try_with(|account| {
        let mut balance = account.balance();
        balance.charged += bytes;
        account.cover_charged(&mut balance)
    });
    fits.unwrap_or(true).then_some(()).ok_or(OutOfMemory)
}

/// Lets `read` use the current account on another thread. A second run replaces the charges of the
/// first.
pub fn bind<A, T>(read: impl Fn(&A) -> T) -> impl Fn(&A) -> T {
    let account = Account::current();
    let before = account.as_ref().map_or(0, |account| account.balance().charged);
    move |argument: &A| {
        let Some(account) = account.clone() else { return read(argument) };
        account.balance().charged = before;
        CURRENT.sync_scope(account, || read(argument))
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::task::yield_now;

    use super::*;

    const MIB: usize = 1 << 20;

    async fn read_rows(account: &Account, rows: usize, time: Duration) -> Result<(), OutOfMemory> {
        let attempt = |_| async move {
            for _ in 0..rows {
                charge(MIB)?;
                yield_now().await;
            }
            Ok::<_, OutOfMemory>(())
        };
        account.read(time, attempt, |_| 0).await.map(Result::unwrap)
    }

    #[tokio::test]
    async fn competing_reads_all_finish_even_if_they_exceed_the_budget() {
        let budget = &MemoryBudget::new(16 * MIB);
        let reads = (1..40).map(|rows| async move {
            let account = Account::new(budget, 2);
            read_rows(&account, rows, Duration::from_secs(600)).await.unwrap();
            assert_eq!(account.prepaid_bytes(), rows * MIB);
        });
        join_all(reads).await;
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn full_budget_fails_only_large_reads_that_have_no_memory_yet() {
        let budget = MemoryBudget::new(16 * MIB);
        let paging = Account::new(&budget, 1);
        read_rows(&paging, 2, Duration::ZERO).await.unwrap();
        let mut rest = Reservation::default();
        assert!(budget.grow(&mut rest, 14 * MIB));
        for rows in [1, 2] {
            assert_eq!(read_rows(&paging, rows, Duration::ZERO).await, Ok(()));
        }
        let new = Account::new(&budget, 1);
        assert_eq!(read_rows(&new, 1, Duration::ZERO).await, Err(OutOfMemory));
        assert_eq!(new.read(Duration::ZERO, |_| async {}, |()| 100).await, Ok(()));
    }
}
