//! Reserves the memory for the results of a [`Guard`]'s calls.

use api::service::{Call, RequestError};
use api::txn::Txn;
use runtime::account::Account;
use runtime::budget::{Priority, Reservation};

use super::Guard;
use super::kv::read_error;
use crate::http::error::HttpError;
use crate::http::outlet::Outlet;

/// Results exist twice while their response is rendered.
pub(super) const RESULT_COPIES: usize = 2;

/// Roughly what a compare or an operation takes in all of its decoded forms, besides its keys and
/// values.
const TXN_PART_BYTES: usize = 1 << 10;

impl Guard {
    /// The memory for this request's results, and then for its response.
    pub(crate) fn account(&self) -> &Account {
        self.account.get_or_init(|| Account::new(self.response_budget(), RESULT_COPIES))
    }

    /// What sends this request's response.
    pub(crate) fn outlet(&self) -> Outlet {
        Outlet { account: self.account().clone(), stall: self.state.options.timeouts.stall }
    }

    /// Waits for the memory of a response that will repeat `bytes` of its request. Afterwards,
    /// `call` has the time that is left.
    pub(crate) async fn reserve_echo(
        &self,
        call: &mut Call,
        bytes: usize,
    ) -> Result<(), HttpError> {
        call.timeout = self.account().read(call.timeout, std::future::ready, |_| bytes).await?;
        Ok(())
    }

    /// Makes a read with [`Account::read`], so it may be made several times.
    pub(super) async fn metered<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        call: Call,
        read: impl Fn(Call) -> F,
        size: impl Fn(&T) -> usize,
    ) -> Result<T, HttpError> {
        let attempt = |timeout| read(Call { timeout, ..call.clone() });
        let size = |result: &Result<T, _>| result.as_ref().map_or(0, &size);
        self.account().read(call.timeout, attempt, size).await?.map_err(read_error)
    }

    /// Reserves what a decoded transaction takes beyond its body.
    pub(super) fn reserve_decoded(&self, txn: &Txn) -> Result<Reservation, HttpError> {
        let budget = self.body_budget();
        let parts = txn.op_count() + txn.all_compares().count();
        // It must fit beside the largest body (MEMORY-2).
        let bytes = (parts * TXN_PART_BYTES).min(budget.capacity() / 4);
        let mut reservation = Reservation::default();
        let fits = budget.cover(&mut reservation, bytes, Priority::Urgent);
        fits.then_some(reservation).ok_or_else(HttpError::too_many_large_requests)
    }
}
