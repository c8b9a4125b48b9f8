//! Implements the service `Watch`, which carries many watches on one stream.
//!
//! Each of them is a watch of the service. The stream has no task of its own. Its connection polls
//! it, so a slow client is never read ahead.
//!
//! # Invariants
//!
//! * WATCH-3: when the stream reports progress, all of its watches have been sent every event up to
//!   that revision, and no response has had a higher one.

mod watcher;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use api::service::{ProgressTarget, WatchMessage, WatchRequest};
use api::wire::etcd::watch_request::RequestUnion;
use api::wire::etcd::{self as wire, WatchCreateRequest, WatchResponse};
use axum::http::HeaderMap;
use futures::StreamExt;
use futures::stream::{self, AbortHandle, Abortable, BoxStream, Fuse, FusedStream, SelectAll};
use tokio::sync::watch;
use tonic::Code;

use super::error::{COMPACTED, Error, NO_LEADER, TIMED_OUT};
use super::inbox::EtcdInbox;
use super::rows::Notification;
use super::session::Store;
use crate::auth::Need;
use crate::guard::{Guard, Guarded, StreamPermit};
use crate::http::error::HttpError;
use watcher::Watcher;

/// The id in a response that is not for one watch.
const NO_WATCH: i64 = -1;

/// The messages of one watch, with its id.
type Feed = Abortable<BoxStream<'static, (i64, Result<WatchMessage, HttpError>)>>;

/// One stream.
struct Watches {
    store: Arc<Store>,
    requests: Fuse<BoxStream<'static, Result<wire::WatchRequest, Error>>>,
    watchers: BTreeMap<i64, (Watcher, AbortHandle)>,
    feeds: SelectAll<Feed>,
    next_id: i64,
    outbox: VecDeque<Notification>,
    /// The highest revision in any response so far.
    revision: u64,
    /// The revision that the last progress request is to report.
    target: watch::Sender<u64>,
    /// The watches that have not reached the target, while a progress request is waiting for them.
    behind: Option<BTreeSet<i64>>,
    permit: StreamPermit,
}

/// Serves a stream. It takes a permit itself, and so does each of its watches.
pub(super) fn serve(
    store: Arc<Store>,
    guard: &Guard,
    inbox: EtcdInbox,
    headers: &HeaderMap,
) -> Result<BoxStream<'static, Result<Notification, Error>>, Error> {
    let requires_leader = headers.get("hasleader").is_some_and(|value| value == "true");
    let watches = Watches {
        permit: guard.admit_stream()?,
        store,
        requests: inbox.stream().fuse(),
        watchers: BTreeMap::new(),
        feeds: SelectAll::new(),
        next_id: 0,
        outbox: VecDeque::new(),
        revision: 0,
        target: watch::Sender::new(0),
        behind: None,
    };
    let responses = stream::try_unfold(watches, move |mut watches| async move {
        match watches.next().await {
            Ok(response) => Ok(Some((response, watches))),
            // Go's client closes its watches after this text, and resumes them after any other.
            Err(error) if !requires_leader && error.status().1 == NO_LEADER => {
                Err(error.reworded(Code::Unavailable, TIMED_OUT))
            }
            Err(error) => Err(error),
        }
    });
    Ok(responses.boxed())
}

impl Watches {
    /// The next response. The stream goes on after the client has closed its side.
    async fn next(&mut self) -> Result<Notification, Error> {
        loop {
            if let Some(response) = self.outbox.pop_front() {
                return Ok(response);
            }
            tokio::select! {
                () = self.store.state.draining.cancelled() => {
                    return Err(Error::stopping());
                }
                // Each watch is first canceled with its own response.
                error = self.permit.revocation.clone().wait(), if self.watchers.is_empty() => {
                    return Err(error.into());
                }
                request = self.requests.next(), if !self.requests.is_terminated() => {
                    if let Some(request) = request.transpose()?.and_then(|it| it.request_union) {
                        Box::pin(self.handle(request)).await?;
                    }
                }
                Some((id, message)) = self.feeds.next() => match message {
                    Ok(message) => self.deliver(id, &message),
                    Err(error) => self.fail(id, error.into())?,
                },
            }
            self.report_progress();
        }
    }

    async fn handle(&mut self, request: RequestUnion) -> Result<(), Error> {
        match request {
            RequestUnion::CreateRequest(request) => {
                if let Err(reason) = self.create(request).await.or_else(|it| reason(it).map(Err))? {
                    let rejected = WatchResponse { created: true, ..canceled(reason) };
                    self.send(NO_WATCH, self.revision, rejected);
                }
            }
            RequestUnion::CancelRequest(request) => {
                // The watch ends even if its header cannot have the current revision.
                let current = current_revision(&self.store).await;
                self.revision = self.revision.max(current.unwrap_or(0));
                self.cancel(request.watch_id, canceled(String::new()));
            }
            RequestUnion::ProgressRequest(_) => {
                let current = current_revision(&self.store).await?;
                let mut watchers = self.watchers.values();
                if !self.watchers.is_empty() && !watchers.any(|(it, _)| it.is_in_future(current)) {
                    self.wait_for(current);
                }
            }
        }
        Ok(())
    }

    /// Opens a watch. The inner error is the reason for rejecting an invalid one.
    async fn create(&mut self, request: WatchCreateRequest) -> Result<Result<(), String>, Error> {
        let session = self.store.admit(Need::Any)?;
        let current = session.revision().await?;
        self.revision = self.revision.max(current);
        let range = match watcher::range(&request) {
            _ if request.start_revision < 0 => return Ok(Err(COMPACTED.to_owned())),
            _ if request.watch_id != 0 && self.watchers.contains_key(&request.watch_id) => {
                return Ok(Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned()));
            }
            Some(range) => range,
            None => return Ok(Err("mvcc: watcher range is empty".to_owned())),
        };
        let watcher =
            Watcher::new(&request, current, self.store.state.admit_watch(session.guard.pool)?);
        let (position, previous) = (watcher.position(), request.prev_kv);
        let progress = Some(ProgressTarget(self.target.subscribe()));
        let opened = session.run(false, |session, call, collection| async move {
            let request = WatchRequest::after(collection, range, position);
            session.guard.watch(call, WatchRequest { previous, progress, ..request }).await
        });
        let messages: Guarded<_> = match opened.await {
            // etcd creates such a watch, and then cancels it.
            Err(error) if is_compacted(&error) => {
                stream::iter([Err(error.cause().clone())]).boxed()
            }
            opened => opened?,
        };
        let id = if request.watch_id == 0 { self.unused_id() } else { request.watch_id };
        let (feed, abort) = stream::abortable(messages.map(move |message| (id, message)).boxed());
        self.feeds.push(feed);
        self.behind.take_if(|_| watcher.is_in_future(current));
        if watcher.position() < *self.target.borrow() {
            self.behind.iter_mut().for_each(|behind| behind.extend([id]));
        }
        self.watchers.insert(id, (watcher, abort));
        self.send(id, current, WatchResponse { created: true, ..WatchResponse::default() });
        Ok(Ok(()))
    }

    fn unused_id(&mut self) -> i64 {
        let id = (self.next_id..).find(|id| !self.watchers.contains_key(id)).unwrap_or_default();
        self.next_id = id + 1;
        id
    }

    fn deliver(&mut self, id: i64, message: &WatchMessage) {
        let Some((watcher, _)) = self.watchers.get_mut(&id) else { return };
        let responses = watcher.advance(message, self.store.state.options.etcd_bytes_max());
        let position = watcher.position();
        if let Some(behind) = self.behind.as_mut().filter(|_| position >= *self.target.borrow()) {
            behind.remove(&id);
        }
        responses.into_iter().for_each(|response| self.send(id, position, response));
    }

    /// Cancels a watch that has failed, or ends the stream.
    fn fail(&mut self, id: i64, error: Error) -> Result<(), Error> {
        let Some((watcher, _)) = self.watchers.get(&id) else { return Ok(()) };
        let response = if is_compacted(&error) {
            // The oldest revision may have lost its own events. A client that starts again at the
            // revision that it is told must not fail in the same way.
            let first = error.cause().oldest_revision.unwrap_or(0).max(watcher.position() + 2);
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
        if let Some(behind) = &mut self.behind {
            behind.remove(&id);
        }
        self.send(id, self.revision, response);
    }

    /// Asks all watches to report when they have reached `revision`.
    fn wait_for(&mut self, revision: u64) {
        let target = revision.max(self.revision);
        let behind = self.watchers.iter().filter(|(_, (it, _))| it.position() < target);
        self.behind = Some(behind.map(|(id, _)| *id).collect());
        self.target.send_replace(target);
    }

    /// Responds to the pending progress request once no watch is behind (WATCH-3).
    fn report_progress(&mut self) {
        while self.behind.take_if(|behind| behind.is_empty()).is_some() {
            if *self.target.borrow() >= self.revision {
                let target = *self.target.borrow();
                return self.send(NO_WATCH, target, WatchResponse::default());
            }
            // Clients resume every watch after the progress, and would get some events twice.
            self.wait_for(self.revision);
        }
    }

    fn send(&mut self, watch_id: i64, revision: u64, response: impl Into<Notification>) {
        self.revision = self.revision.max(revision);
        let mut response = response.into();
        response.head.header = self.store.header(revision);
        response.head.watch_id = watch_id;
        self.outbox.push_back(response);
    }
}

async fn current_revision(store: &Arc<Store>) -> Result<u64, Error> {
    store.admit(Need::Any)?.revision().await
}

fn canceled(cancel_reason: String) -> WatchResponse {
    WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() }
}

fn is_compacted(error: &Error) -> bool {
    matches!(error.cause().code, "compacted" | "dropped")
}

/// The reason for canceling a watch, in the form that Go's client compares. An error that another
/// node may not have is returned instead, because clients resume a stream but not a canceled watch.
fn reason(error: Error) -> Result<String, Error> {
    match error.status() {
        (Code::Unavailable, _) => Err(error),
        (Code::ResourceExhausted, _) => {
            Err(error.reworded(Code::Unavailable, "etcdserver: too many requests"))
        }
        (code, text) => Ok(format!("rpc error: code = {code:?} desc = {text}")),
    }
}
