//! Bounds the memory and time that an incoming gRPC message takes.
//!
//! tonic buffers a whole message before our code sees it. This wrapper charges the bytes to the
//! memory budget as they arrive, and ends a call whose message takes too long.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use api::budget::{MemoryBudget, Reservation};
use axum::http::Request;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};
use tonic::Status;

use crate::http::body::RequestBody;

/// The memory reservation and deadline of the message that a call is receiving.
#[derive(Clone, Debug, Default)]
pub(crate) struct Intake(Arc<Mutex<Read>>);

#[derive(Debug, Default)]
struct Read {
    reservation: Reservation,
    /// The message's deadline, which starts when it is first waited for.
    due: Option<Pin<Box<Sleep>>>,
}

/// A request's body whose bytes are charged to the memory budget.
pub(super) struct Counted {
    body: RequestBody,
    budget: MemoryBudget,
    intake: Intake,
    timeout: Duration,
}

/// Wraps the request's body, and adds its [`Intake`] to the extensions.
pub(super) fn counted(
    request: Request<RequestBody>,
    budget: &MemoryBudget,
    timeout: Duration,
) -> Request<Counted> {
    let intake = Intake::default();
    let mut request = request.map(|body| {
        let (budget, intake) = (budget.clone(), intake.clone());
        Counted { body, budget, intake, timeout }
    });
    request.extensions_mut().insert(intake);
    request
}

impl Intake {
    /// Takes the reservation of the message that was just decoded.
    pub(super) fn take(&self) -> Reservation {
        std::mem::take(&mut *self.0.lock()).reservation
    }
}

impl Body for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            let early = |_| Status::cancelled("the request is incomplete");
            let Some(frame) = frame.transpose().map_err(early)? else { return Poll::Ready(None) };
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            let fits = this.budget.grow(&mut this.intake.0.lock().reservation, bytes);
            let busy = || Status::resource_exhausted("busy: too many large requests; try again");
            return Poll::Ready(Some(if fits { Ok(frame) } else { Err(busy()) }));
        }
        let mut read = this.intake.0.lock();
        // Between two messages there is no deadline.
        if read.reservation.is_empty() {
            return Poll::Pending;
        }
        let due = read.due.get_or_insert_with(|| Box::pin(sleep(this.timeout)));
        ready!(due.as_mut().poll(cx));
        let text = format!("the message did not arrive within {:?}", this.timeout);
        Poll::Ready(Some(Err(Status::deadline_exceeded(text))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
