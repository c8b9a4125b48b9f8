//! Makes the calls that one request of a watch stream needs.
//!
//! They run in a task of their own. The stream's watches continue while a request waits for a rate
//! limit, and a client that stops reading leaves no call suspended.

use std::sync::Arc;

use api::service::{ErrorCode, ProgressTarget, WatchMessage, WatchRequest};
use api::txn::{RangeRead, Txn, TxnOp};
use api::wire::etcd::WatchCreateRequest;
use api::wire::etcd::watch_request::RequestUnion;
use futures::{StreamExt, stream};
use tonic::Code;

use super::watcher::{self, Watcher};
use super::{is_compacted, reason};
use crate::activity::Trace;
use crate::auth::Need;
use crate::call::Access;
use crate::etcd::backoff;
use crate::etcd::error::{COMPACTED, Error};
use crate::etcd::session::{Session, Store};
use crate::guard::Guarded;
use crate::metrics::requests::OK;

/// What a request needs to know of its stream.
pub(super) struct Handler {
    pub(super) store: Arc<Store>,
    pub(super) progress: ProgressTarget,
    pub(super) has_watches: bool,
    /// Whether the request would create a watch with the id of an open one.
    pub(super) is_duplicate: bool,
    /// The revision from a linearizable read that began after the request arrived, if any.
    pub(super) shared_revision: Option<u64>,
}

/// The result of a request.
pub(super) struct Handled {
    /// The store's revision, or 0 if it could not be read.
    pub(super) current: u64,
    pub(super) action: Action,
}

/// What the stream does for a request.
pub(super) enum Action {
    /// The id 0 lets the stream choose one.
    Create {
        id: i64,
        watcher: Watcher,
        messages: Guarded<WatchMessage>,
    },
    Reject {
        reason: String,
    },
    Cancel {
        id: i64,
    },
    ReportProgress,
}

/// An admitted request.
struct Admitted {
    session: Arc<Session>,
    /// The store's revision.
    current: u64,
    /// Whether the history had the revision before the watch's start.
    has_start: bool,
}

impl Handler {
    /// Handles a request. An error ends the stream.
    pub(super) async fn handle(self, request: RequestUnion) -> Result<Handled, Error> {
        match request {
            RequestUnion::CreateRequest(request) => self.create(request).await.or_else(|error| {
                Ok(Handled { current: 0, action: Action::Reject { reason: reason(error)? } })
            }),
            RequestUnion::CancelRequest(request) => {
                // The watch ends even if its header cannot have the current revision.
                let current = self.local_revision().await.unwrap_or(0);
                Ok(Handled { current, action: Action::Cancel { id: request.watch_id } })
            }
            RequestUnion::ProgressRequest(_) => {
                let current = self.admit(None).await?.current;
                Ok(Handled { current, action: Action::ReportProgress })
            }
        }
    }

    /// Admits the request, which counts as a success unless that or one of its calls fails.
    fn session(&self) -> Result<Arc<Session>, Error> {
        let trace = Trace::begin(&self.store.state.activity, "etcd");
        let session = self.store.admit(Need::Any, &trace);
        trace.set_result(
            "watch",
            session.as_ref().err().map_or(OK, |error| error.cause().code.as_str()),
        );
        session
    }

    /// Admits the request, and reads the revision that a replica has applied, as etcd does.
    async fn local_revision(&self) -> Result<u64, Error> {
        let session = self.session()?;
        session.set_stale();
        session.revision().await
    }

    /// Admits the request, and reads the current revision. A [`start_probe`] shares that read.
    async fn try_admit(&self, probe: Option<Txn>) -> Result<Admitted, Error> {
        let session = self.session()?;
        if let Some(probe) = probe {
            match session.txn(probe).await {
                Ok(done) => {
                    return Ok(Admitted { session, current: done.revision, has_start: true });
                }
                Err(error) if error.cause().retryable => return Err(error),
                // Opening the watch decides whether its start or its range is an error.
                Err(_) => {}
            }
        }

        let current = match self.shared_revision {
            Some(revision) => revision,
            None => session.revision().await?,
        };
        Ok(Admitted { session, current, has_start: false })
    }

    /// Like [`Self::try_admit`], but waits for limits. Nor does a slow read end open watches,
    /// which notice by themselves if the node is cut off.
    async fn admit(&self, probe: Option<Txn>) -> Result<Admitted, Error> {
        let is_temporary = |error: &Error| {
            backoff::is_limit(error) || (self.has_watches && error.status().0 == Code::Unavailable)
        };
        backoff::retry(is_temporary, || self.try_admit(probe.clone())).await
    }

    async fn create(&self, request: WatchCreateRequest) -> Result<Handled, Error> {
        let Admitted { session, current, has_start } = self.admit(start_probe(&request)).await?;
        let reject = |reason: &str| {
            Ok(Handled { current, action: Action::Reject { reason: reason.to_owned() } })
        };

        let range = match watcher::range(&request) {
            _ if request.start_revision < 0 => return reject(COMPACTED),
            _ if self.is_duplicate => {
                return reject("mvcc: duplicate watch ID provided on the WatchStream");
            }
            Some(range) => range,
            None => return reject("mvcc: watcher range is empty"),
        };

        let state = &self.store.state;
        let interval = state.options.etcd_progress_interval;
        let permit = state.admit_watch(session.guard.pool)?;
        let watcher =
            Watcher::new(&request, current, interval, permit, self.store.meters.as_deref());

        let is_checked = has_start || watcher.position() == current;
        let watch = WatchRequest {
            previous: request.prev_kv,
            is_checked,
            check_cursor: !is_checked,
            progress: Some(self.progress.clone()),
            progress_interval: watcher.message_interval(),
            ..WatchRequest::after(self.store.name.clone(), range, watcher.position())
        };

        let messages = match open(&session, &watch).await {
            // etcd creates such a watch, and then cancels it.
            Err(error) if is_compacted(&error) => {
                let mut cause = error.cause().clone();
                // Unlike trimming, a compaction keeps the events of its own revision.
                if let Some(before) = cause.oldest_revision.and_then(|oldest| oldest.checked_sub(1))
                {
                    let probe = WatchRequest {
                        check_cursor: true,
                        ..WatchRequest::after(watch.collection, watch.range, before)
                    };
                    if open(&session, &probe).await.is_ok() {
                        cause.oldest_revision = Some(before);
                    }
                }
                stream::iter([Err(cause)]).boxed()
            }
            opened => opened?,
        };
        Ok(Handled { current, action: Action::Create { id: request.watch_id, watcher, messages } })
    }
}

/// Returns a read of a watch's first key at the revision before its start, if it names one.
fn start_probe(request: &WatchCreateRequest) -> Option<Txn> {
    let start = u64::try_from(request.start_revision).ok().filter(|start| *start > 1)?;
    let read = RangeRead {
        revision: Some(start - 1),
        keys_only: true,
        ..RangeRead::key(request.key.clone())
    };
    Some(Txn { then: vec![TxnOp::Read(read)], ..Txn::default() })
}

async fn open(
    session: &Arc<Session>,
    watch: &WatchRequest,
) -> Result<Guarded<WatchMessage>, Error> {
    let is_busy = |error: &Error| error.cause().code == ErrorCode::Busy;
    let attempt = || {
        let watch = watch.clone();
        session.run(Access::Read, |session, call, _| async move {
            session.guard.watch(call, watch).await
        })
    };
    backoff::retry(is_busy, attempt).await
}
