//! Implements the service `Watch`, which carries many watches on one stream.
//!
//! Each of them is a watch of the service. The stream has no task of its own. Its connection polls
//! it, so a slow client is never read ahead.
//!
//! # Invariants
//!
//! * WATCH-3: when the stream reports progress, all of its watches have been sent every event up to
//!   that revision, and no response has had a higher one.

mod progress;
mod request;
mod watcher;

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use api::service::{ErrorCode, WatchMessage};
use api::wire::etcd::watch_request::RequestUnion;
use api::wire::etcd::{self as wire, WatchResponse};
use axum::http::HeaderMap;
use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::{
    self, AbortHandle, Abortable, BoxStream, FusedStream, FuturesUnordered, ReadyChunks,
    StreamFuture,
};
use tokio::time::{Sleep, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tonic::Code;

use super::error::{Error, NO_LEADER, TIMED_OUT};
use super::inbox::EtcdInbox;
use super::leader;
use super::rows::Notification;
use super::session::Store;
use crate::guard::{Guard, StreamPermit};
use crate::http::error::HttpError;
use crate::http::header;
use crate::scheduler::Flow;
use progress::Progress;
use request::{Action, Handled, Handler};
use watcher::Watcher;

/// The id in a response that is not for one watch.
const NO_WATCH: i64 = -1;

/// The most messages that a stream takes in a row, before it polls its requests and timers again.
const BURST_MESSAGES: u32 = 64;

/// The most requests that share one read. They are in the connection's buffer already.
const ARRIVED_MAX: usize = 256;

/// The messages of one watch, with its id.
type Feed = Abortable<BoxStream<'static, FeedItem>>;

type FeedItem = (i64, Result<WatchMessage, HttpError>);

type Handling = AbortOnDropHandle<Result<Handled, Error>>;

/// A message of one watch, and the feed of those that follow it.
struct Delivery {
    id: i64,
    message: WatchMessage,
    feed: Feed,
}

/// One stream.
struct Watches {
    store: Arc<Store>,
    requests: ReadyChunks<BoxStream<'static, Result<wire::WatchRequest, Error>>>,
    /// The requests that have arrived together, and are yet to be handled.
    arrived: VecDeque<Result<wire::WatchRequest, Error>>,
    /// The store's revision, if one of them has read it. That read began after they all arrived.
    shared_revision: Option<u64>,
    watchers: BTreeMap<i64, (Watcher, AbortHandle)>,
    feeds: FuturesUnordered<StreamFuture<Feed>>,
    /// What is left of [`BURST_MESSAGES`].
    burst: u32,
    next_id: i64,
    outbox: VecDeque<Notification>,
    /// The highest revision in any response so far.
    revision: u64,
    progress: Progress,
    /// The messages that wait for the answer to a progress request.
    held: Vec<Delivery>,
    /// The request that is being handled. The next one waits, so that responses are in order.
    handling: Option<Handling>,
    deadline: Option<Pin<Box<Sleep>>>,
    permit: StreamPermit,
}

/// Serves a stream. It takes a permit itself, and so does each of its watches.
pub(super) fn serve(
    store: Arc<Store>,
    guard: &Guard,
    inbox: EtcdInbox,
    headers: &HeaderMap,
) -> Result<BoxStream<'static, Result<Notification, Error>>, Error> {
    let requires_leader = store.requires_leader;
    let timeout = header::grpc_timeout(headers, Duration::MAX)?;
    let watches = Watches {
        permit: guard.admit_stream()?,
        store: Arc::clone(&store),
        requests: inbox.stream().ready_chunks(ARRIVED_MAX),
        arrived: VecDeque::new(),
        shared_revision: None,
        watchers: BTreeMap::new(),
        feeds: FuturesUnordered::new(),
        burst: 0,
        next_id: 0,
        outbox: VecDeque::new(),
        revision: 0,
        progress: Progress::default(),
        held: Vec::new(),
        handling: None,
        deadline: (timeout < Duration::MAX).then(|| Box::pin(sleep(timeout))),
    };

    let responses = stream::try_unfold(Box::new(watches), move |mut watches| async move {
        match watches.next().await {
            Ok(response) => Ok(Some((response, watches))),
            // Go's client closes its watches after this text, and resumes them after any other.
            Err(error) if !requires_leader && error.status().1 == NO_LEADER => {
                Err(error.reworded(Code::Unavailable, TIMED_OUT))
            }
            Err(error) => Err(error),
        }
    });
    Ok(leader::supervise(store, responses.boxed()))
}

impl Watches {
    /// The next response. The stream goes on after the client has closed its side.
    async fn next(&mut self) -> Result<Notification, Error> {
        loop {
            if let Some(response) = self.outbox.pop_front() {
                return Ok(response);
            }
            if let Some(held) = self.held.pop_if(|_| self.progress.hold_until().is_none()) {
                self.deliver(held);
                continue;
            }
            if let Some(revision) = self.due_progress() {
                self.send(NO_WATCH, revision, WatchResponse::default());
                continue;
            }

            if let Some(request) = self.arrived.pop_front_if(|_| self.handling.is_none()) {
                self.handling = request?.request_union.map(|request| self.start(request));
                continue;
            }

            if self.burst > 0
                && let Poll::Ready(Some((next, feed))) =
                    poll_fn(|cx| Poll::Ready(self.feeds.poll_next_unpin(cx))).await
            {
                self.burst -= 1;
                self.receive(next, feed)?;
                continue;
            }

            self.burst = BURST_MESSAGES;
            let hold_until = self.progress.hold_until();
            // A response to a request has the current revision, which would spoil the round.
            let takes_results = hold_until.is_none();
            let takes_request = self.handling.is_none() && !self.requests.is_terminated();
            tokio::select! {
                () = self.store.state.draining.cancelled() => {
                    return Err(Error::stopping());
                }
                // Each watch is first canceled with its own response.
                error = self.permit.revocation.clone().wait(), if self.watchers.is_empty() => {
                    return Err(error.into());
                }
                Some(()) = OptionFuture::from(self.deadline.as_mut()) => {
                    return Err(Error::new(Code::DeadlineExceeded, "context deadline exceeded"));
                }
                Some(()) = OptionFuture::from(hold_until.map(sleep_until)) => {
                    self.progress.stop_holding();
                }
                requests = self.requests.next(), if takes_request => {
                    self.arrived = requests.unwrap_or_default().into();
                    self.shared_revision = None;
                }
                Some(handled) = OptionFuture::from(self.handling.as_mut()), if takes_results => {
                    self.handling = None;
                    self.finish(handled.map_err(|_| Error::stopping())??);
                }
                Some((next, feed)) = self.feeds.next() => self.receive(next, feed)?,
            }
        }
    }

    fn receive(&mut self, next: Option<FeedItem>, feed: Feed) -> Result<(), Error> {
        match next {
            Some((id, Ok(message))) => self.deliver(Delivery { id, message, feed }),
            Some((id, Err(error))) => self.fail(id, error.into())?,
            None => {}
        }
        Ok(())
    }

    fn start(&self, request: RequestUnion) -> Handling {
        let is_duplicate = matches!(&request, RequestUnion::CreateRequest(create)
            if create.watch_id != 0 && self.watchers.contains_key(&create.watch_id));
        let handler = Handler {
            store: Arc::clone(&self.store),
            progress: self.progress.subscribe(),
            has_watches: !self.watchers.is_empty(),
            is_duplicate,
            // No response may have a lower revision than one that the client has seen.
            shared_revision: self.shared_revision.map(|shared| shared.max(self.revision)),
        };
        AbortOnDropHandle::new(tokio::spawn(Flow::current().schedule(handler.handle(request))))
    }

    fn finish(&mut self, Handled { current, action }: Handled) {
        self.revision = self.revision.max(current);
        match action {
            Action::Create { id, watcher, messages } => {
                self.shared_revision = Some(current);
                let id = if id == 0 { self.unused_id() } else { id };
                let (feed, abort) =
                    stream::abortable(messages.map(move |message| (id, message)).boxed());
                self.feeds.push(feed.into_future());
                if watcher.is_in_future(current) {
                    self.progress.abandon();
                }
                self.progress.record(id, watcher.position());
                self.watchers.insert(id, (watcher, abort));
                self.send(id, current, WatchResponse { created: true, ..WatchResponse::default() });
            }
            Action::Reject { reason } => {
                let rejected = WatchResponse { created: true, ..canceled(reason) };
                self.send(NO_WATCH, self.revision, rejected);
            }
            Action::Cancel { id } => self.cancel(id, canceled(String::new())),
            Action::ReportProgress => {
                let mut watchers = self.watchers.values();
                let is_early = watchers.any(|(watcher, _)| watcher.is_in_future(current));
                if !self.watchers.is_empty() && !is_early {
                    self.progress.request(current);
                }
            }
        }
    }

    fn unused_id(&mut self) -> i64 {
        let id = (self.next_id..).find(|id| !self.watchers.contains_key(id)).unwrap_or_default();
        self.next_id = id + 1;
        id
    }

    /// Sends as much of a message as may be sent now. Its watch pauses until the rest has followed.
    fn deliver(&mut self, delivery: Delivery) {
        let id = delivery.id;
        let Some((watcher, _)) = self.watchers.get_mut(&id) else { return };
        let ceiling = self.progress.ceiling();
        let bytes_max = self.store.state.options.etcd_bytes_max();
        let responses = watcher.advance(&delivery.message, ceiling, bytes_max);
        let position = watcher.position();
        self.progress.record(id, position);
        responses.into_iter().for_each(|response| self.send(id, position, response));
        if position < ceiling {
            self.feeds.push(delivery.feed.into_future());
        } else {
            self.held.push(delivery);
        }
    }

    /// Cancels a watch that has failed, or ends the stream.
    fn fail(&mut self, id: i64, error: Error) -> Result<(), Error> {
        let Some((watcher, _)) = self.watchers.get(&id) else { return Ok(()) };
        let response = if is_compacted(&error) {
            // Trimming takes the events of the oldest revision too. A client that starts again at
            // the revision that it is told must not fail in the same way.
            let first = error.cause().oldest_revision.unwrap_or(0).max(watcher.position() + 1) + 1;
            WatchResponse { compact_revision: first.cast_signed(), ..canceled(String::new()) }
        } else {
            canceled(reason(error)?)
        };
        self.cancel(id, response);
        Ok(())
    }

    fn cancel(&mut self, id: i64, response: WatchResponse) {
        let Some((_, abort)) = self.watchers.remove(&id) else { return };
        abort.abort();
        self.progress.remove(id);
        self.send(id, self.revision, response);
    }

    /// The revision that answers a pending progress request, once no watch is behind (WATCH-3).
    fn due_progress(&mut self) -> Option<u64> {
        let positions = self.watchers.iter().map(|(id, (watcher, _))| (*id, watcher.position()));
        self.progress.answer(self.revision, &positions)
    }

    fn send(&mut self, watch_id: i64, revision: u64, response: impl Into<Notification>) {
        self.revision = self.revision.max(revision);
        let mut response = response.into();
        response.head.header = self.store.header(revision);
        response.head.watch_id = watch_id;
        self.outbox.push_back(response);
    }
}

fn canceled(cancel_reason: String) -> WatchResponse {
    WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() }
}

fn is_compacted(error: &Error) -> bool {
    matches!(error.cause().code, ErrorCode::Compacted | ErrorCode::Dropped)
}

/// The reason for canceling a watch, in the form that Go's client compares. If the node is
/// unavailable, the error is returned instead: clients resume a stream, but not a canceled watch.
fn reason(error: Error) -> Result<String, Error> {
    match error.status() {
        (Code::Unavailable, _) => Err(error),
        (code, text) => Ok(format!("rpc error: code = {code:?} desc = {text}")),
    }
}
