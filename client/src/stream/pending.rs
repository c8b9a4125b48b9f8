//! The state that a caller and the connection's task share for one call.
//!
//! A caller that gives up races with the task that sends the call, and one atomic decides the race.
//! If the caller wins, the call is reported as not applied and is never sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use api::wire::kv::stream_answer::Result as StreamResult;
use api::wire::kv::stream_request::Action;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::Error;

/// The call has not been sent yet.
const WAITING: u8 = 0;
/// The call was sent, so it may have taken effect.
const SENT: u8 = 1;
/// The caller gave up before the call was sent.
const GIVEN_UP: u8 = 2;

type CallResult = Result<StreamResult, Error>;

/// The driver's half of a call.
#[derive(Debug)]
pub(super) struct PendingCall {
    pub(super) action: Action,
    /// When the caller stops waiting.
    pub(super) deadline: Instant,
    /// Whether the call fails at a limit of the caller's role instead of being retried.
    pub(super) fails_when_throttled: bool,
    stage: Arc<AtomicU8>,
    done: oneshot::Sender<CallResult>,
}

/// The caller's half of a call.
#[derive(Debug)]
pub(super) struct Ticket {
    writes: bool,
    stage: Arc<AtomicU8>,
    result: oneshot::Receiver<CallResult>,
}

/// Why calls are delayed. The driver writes it, and callers that time out read it.
#[derive(Debug, Default)]
pub(super) struct LastFailure {
    /// The code and message of the last connection failure. A new connection clears it.
    connection: Mutex<Option<(&'static str, String)>>,
    /// When and why a node last rejected a call that was then retried. All calls share it, because
    /// the stream leaves a node after one rejection, and misses those of its other calls.
    rejection: Mutex<Option<(Instant, String)>>,
}

impl PendingCall {
    pub(super) fn new(action: Action, deadline: Instant) -> (Self, Ticket) {
        let stage = Arc::new(AtomicU8::new(WAITING));
        let (done, result) = oneshot::channel();
        let call =
            Self { action, deadline, fails_when_throttled: false, stage: Arc::clone(&stage), done };
        let ticket = Ticket { writes: call.writes(), stage, result };
        (call, ticket)
    }

    /// Returns whether the call is a write.
    pub(super) fn writes(&self) -> bool {
        !matches!(self.action, Action::Get(_))
    }

    /// Marks the call as sent. Returns false if the caller has given up, and the call must then not
    /// be sent.
    pub(super) fn begin(&self) -> bool {
        let begun = self.stage.compare_exchange(WAITING, SENT, Ordering::AcqRel, Ordering::Acquire);
        begun != Err(GIVEN_UP) && !self.done.is_closed()
    }

    /// Returns whether the call has been marked as sent.
    pub(super) fn has_begun(&self) -> bool {
        self.stage.load(Ordering::Acquire) == SENT
    }

    pub(super) fn complete(self, result: CallResult) {
        let _given_up = self.done.send(result);
    }
}

impl Ticket {
    /// Waits for the result. Returns `None` if the driver has dropped the call.
    pub(super) async fn wait(&mut self) -> Option<CallResult> {
        (&mut self.result).await.ok()
    }

    /// Abandons the call, and returns its error: `Unknown` for a write that was sent, and otherwise
    /// `NotApplied`.
    pub(super) fn give_up(&self, last_failure: &LastFailure, started: Instant) -> Error {
        let (code, message) = last_failure.explain_timeout(started);
        let unsent =
            self.stage.compare_exchange(WAITING, GIVEN_UP, Ordering::AcqRel, Ordering::Acquire);
        let code = code.to_owned();
        if unsent.is_ok() || !self.writes {
            return Error::NotApplied { code, message };
        }
        Error::Unknown { code, message }
    }
}

impl LastFailure {
    pub(super) fn record(&self, code: &'static str, message: String) {
        *self.connection.lock() = Some((code, message));
    }

    pub(super) fn record_rejection(&self, code: &str, message: &str) {
        *self.rejection.lock() = Some((Instant::now(), format!("{code}: {message}")));
    }

    pub(super) fn clear(&self) {
        *self.connection.lock() = None;
    }

    /// Returns the code and message for a call that has waited since `started`.
    fn explain_timeout(&self, started: Instant) -> (&'static str, String) {
        let connection = self.connection.lock().clone();
        let timed_out = || ("no_answer", "timed out waiting for a response".to_owned());
        let (code, message) = connection.unwrap_or_else(timed_out);

        match &*self.rejection.lock() {
            Some((at, reason)) if *at >= started => {
                (code, format!("{message}; a node last responded with {reason}"))
            }
            _ => (code, message),
        }
    }
}

#[cfg(test)]
mod tests {
    use api::Applied;
    use api::wire::kv;

    use super::*;

    fn put() -> (PendingCall, Ticket) {
        PendingCall::new(Action::Put(kv::PutRequest::default()), Instant::now())
    }

    #[test]
    fn a_call_that_was_given_up_as_not_applied_is_never_sent() {
        let (call, ticket) = put();
        assert_eq!(ticket.give_up(&LastFailure::default(), Instant::now()).applied(), Applied::No);
        assert!(!call.begin());
    }

    #[test]
    fn a_call_that_was_sent_is_unknown_unless_it_reads() {
        let (call, ticket) = put();
        assert!(call.begin() && call.begin(), "it may be sent again");
        assert_eq!(
            ticket.give_up(&LastFailure::default(), Instant::now()).applied(),
            Applied::Unknown
        );
        let (call, ticket) =
            PendingCall::new(Action::Get(kv::GetRequest::default()), Instant::now());
        assert!(call.begin());
        assert_eq!(ticket.give_up(&LastFailure::default(), Instant::now()).applied(), Applied::No);
    }
}
