//! Reads a page of changes into reserved memory, which its events then hold.

use std::sync::Arc;
use std::time::Duration;

use api::Unavailable;
use api::watch::Event;
use bytes::Bytes;
use raft::request::lookup::{self, QueryResult};
use runtime::account::Account;
use runtime::budget::{MemoryBudget, Reservation, Reserved};

/// The result of a read, with the memory of its events.
pub(super) struct Page {
    pub(super) result: Result<QueryResult, Unavailable>,
    pub(super) reservation: Reservation,
}

/// Repeats `attempt` until its events fit into `budget`, for at most `timeout`. Returns `None` if
/// the read lacked memory or time, which says nothing about the group's leader.
pub(super) async fn read<F: Future<Output = Result<QueryResult, Unavailable>>>(
    budget: &MemoryBudget,
    timeout: Duration,
    mut attempt: impl FnMut() -> F,
) -> Option<Page> {
    let account = Account::new(budget, 1);
    let mut attempts = 0;
    let counted = |_| {
        attempts += 1;
        attempt()
    };
    let result = account.read(timeout, counted, lookup::memory_bytes).await.ok()?;

    let has_found_events = attempts > 1 || account.prepaid_bytes() > 0;
    match result {
        Err(Unavailable::Busy { .. }) => None,
        Err(_) if has_found_events => None,
        result => Some(Page { result, reservation: account.take() }),
    }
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
