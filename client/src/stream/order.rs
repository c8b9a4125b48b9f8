//! Order: a call on its way from its caller to the connection and back.
//!
//! The caller that gives up and the task that sends race on one atomic. If the caller wins, the
//! call is reported as not applied and is never sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use api::wire::kv::stream_answer::Result as Answered;
use api::wire::kv::stream_request::Action;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::Error;

/// It was never sent.
const WAITING: u8 = 0;
/// It may have been carried out.
const SENT: u8 = 1;
/// Its caller gave up before it was sent.
const GIVEN_UP: u8 = 2;

type Answer = Result<Answered, Error>;

/// A call, as the connection has it.
#[derive(Debug)]
pub(super) struct Order {
    pub(super) action: Action,
    /// When its caller stops waiting.
    pub(super) deadline: Instant,
    /// The caller handles the limits of its role, so they cause no retry.
    pub(super) fails_when_throttled: bool,
    stage: Arc<AtomicU8>,
    done: oneshot::Sender<Answer>,
}

/// A call, as its caller has it.
#[derive(Debug)]
pub(super) struct Ticket {
    writes: bool,
    stage: Arc<AtomicU8>,
    answer: oneshot::Receiver<Answer>,
}

/// Why there was no connection last: its code and words.
#[derive(Debug, Default)]
pub(super) struct Troubles(Mutex<Option<(&'static str, String)>>);

impl Order {
    pub(super) fn new(action: Action, deadline: Instant) -> (Self, Ticket) {
        let stage = Arc::new(AtomicU8::new(WAITING));
        let (done, answer) = oneshot::channel();
        let order =
            Self { action, deadline, fails_when_throttled: false, stage: Arc::clone(&stage), done };
        let ticket = Ticket { writes: order.writes(), stage, answer };
        (order, ticket)
    }

    /// Whether it may change anything.
    pub(super) fn writes(&self) -> bool {
        !matches!(self.action, Action::Get(_))
    }

    /// Marks the call as sent, unless its caller gave up. From then on it may take effect.
    pub(super) fn begin(&self) -> bool {
        let (success, failure) = (Ordering::AcqRel, Ordering::Acquire);
        let begun = self.stage.compare_exchange(WAITING, SENT, success, failure);
        begun != Err(GIVEN_UP) && !self.done.is_closed()
    }

    /// Whether it was sent.
    pub(super) fn has_begun(&self) -> bool {
        self.stage.load(Ordering::Acquire) == SENT
    }

    pub(super) fn answer(self, answer: Answer) {
        let _given_up = self.done.send(answer);
    }
}

impl Ticket {
    /// What came of it. `None`: the connection's task is gone.
    pub(super) async fn answer(&mut self) -> Option<Answer> {
        (&mut self.answer).await.ok()
    }

    /// What its caller may say without an answer.
    pub(super) fn give_up(&self, troubles: &Troubles) -> Error {
        let trouble = troubles.0.lock().clone();
        let (code, message) =
            trouble.unwrap_or_else(|| ("no_answer", "no answer in time".to_owned()));
        let (success, failure) = (Ordering::AcqRel, Ordering::Acquire);
        let unsent = self.stage.compare_exchange(WAITING, GIVEN_UP, success, failure);
        let code = code.to_owned();
        if unsent.is_ok() || !self.writes {
            return Error::NotApplied { code, message };
        }
        Error::Unknown { code, message }
    }
}

impl Troubles {
    pub(super) fn note(&self, code: &'static str, message: String) {
        *self.0.lock() = Some((code, message));
    }

    pub(super) fn forget(&self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use api::Applied;
    use api::wire::kv;

    use super::*;

    fn put() -> (Order, Ticket) {
        Order::new(Action::Put(kv::PutRequest::default()), Instant::now())
    }

    #[test]
    fn a_call_that_was_given_up_as_not_applied_is_never_sent() {
        let (order, ticket) = put();
        assert_eq!(ticket.give_up(&Troubles::default()).applied(), Applied::No);
        assert!(!order.begin());
    }

    #[test]
    fn a_call_that_was_sent_is_unknown_unless_it_reads() {
        let (order, ticket) = put();
        assert!(order.begin() && order.begin(), "it may be sent again");
        assert_eq!(ticket.give_up(&Troubles::default()).applied(), Applied::Unknown);
        let (order, ticket) = Order::new(Action::Get(kv::GetRequest::default()), Instant::now());
        assert!(order.begin());
        assert_eq!(ticket.give_up(&Troubles::default()).applied(), Applied::No);
    }
}
