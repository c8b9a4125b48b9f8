//! Reads a page of changes into reserved memory, which its events then hold.

use std::sync::Arc;
use std::time::Duration;

use api::Unavailable;
use api::account::{Account, OutOfMemory};
use api::budget::{MemoryBudget, Reservation, Reserved};
use api::watch::Event;
use bytes::Bytes;
use raft::request::lookup::{self, QueryResult};

/// The result of a read, with the memory of its events.
pub(super) struct Page {
    pub(super) result: Result<QueryResult, Unavailable>,
    pub(super) reservation: Reservation,
}

/// Repeats `attempt` until its events fit into `budget`, for at most `timeout`.
pub(super) async fn read<F: Future<Output = Result<QueryResult, Unavailable>>>(
    budget: &MemoryBudget,
    timeout: Duration,
    mut attempt: impl FnMut() -> F,
) -> Result<Page, OutOfMemory> {
    let account = Account::new(budget, 1);
    let result = account.read(timeout, |_| attempt(), lookup::memory_bytes).await?;
    Ok(Page { result, reservation: account.take() })
}

/// Ties the reservation to the events' keys, so that it lasts until all watchers have sent them.
/// Whoever keeps a key for longer must copy it.
pub(super) fn share(events: Vec<Event>, reservation: Reservation) -> Vec<Arc<Event>> {
    let reservation = Arc::new(reservation);
    let shared = events.into_iter().map(|mut event| {
        let key = Reserved { bytes: event.row.key, reservation: Arc::clone(&reservation) };
        event.row.key = Bytes::from_owner(key);
        Arc::new(event)
    });
    shared.collect()
}
