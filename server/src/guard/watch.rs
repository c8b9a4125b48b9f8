//! The streaming calls of a [`Guard`]: watches, and the holders of a lock.
//!
//! A stream outlives its guard, so that it holds no share of the requests. It keeps the
//! credentials, and authorizes every message again (Z2). It ends with an error as soon as the node
//! drains, or the credentials stop working.

use std::sync::Arc;
use std::task::{Poll, ready};

use api::Unavailable;
use api::auth::Permission;
use api::auth::audit::{Act, ActOutcome};
use api::row::KeyRange;
use api::service::{
    Call, Consistency, EtcdSnapshot, Holder, LockName, RequestError, Row, WatchMessage,
    WatchRequest, WatchStream,
};
use api::watch::Event;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};

use super::Guard;
use super::kv::read_error;
use crate::activity::{Keys, StreamTrace};
use crate::auth::identity::Identity;
use crate::auth::quota::{Quota, SharePermit};
use crate::auth::revocation::Revocation;
use crate::call::WatchPermit;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::state::ServerState;

/// A stream of authorized messages. Its last item is always an error.
pub(crate) type Guarded<T> = BoxStream<'static, Result<T, HttpError>>;

/// One stream's access to a range of keys.
pub(super) struct Subscription {
    state: Arc<ServerState>,
    identity: Identity,
    quota: Option<Arc<Quota>>,
    trace: StreamTrace,
    collection: String,
    range: KeyRange,
    /// From the principal's share of the watches.
    _permit: Option<SharePermit>,
}

/// Counts a stream that carries watches or renewals against the node and against its principal.
pub(crate) struct StreamPermit {
    /// The stream must end with this.
    pub(crate) revocation: Revocation,
    _share: Option<SharePermit>,
    _node: WatchPermit,
}

/// What one message counts for.
pub(super) struct Cost {
    /// The size of its keys and values.
    pub(super) bytes: usize,
    /// The number of changes that it delivers.
    pub(super) events: usize,
}

impl Guard {
    /// Admits a stream whose messages are admitted one by one.
    pub(crate) fn admit_stream(&self) -> Result<StreamPermit, HttpError> {
        Ok(StreamPermit {
            _share: self.allowance.take(|quota| &quota.watch_streams, 1)?,
            _node: self.state.admit_watch_stream(self.pool)?,
            revocation: self.revocation(),
        })
    }

    /// Opens a watch, which requires `read` on its whole range. It sets
    /// [`WatchRequest::may_enable_history`], which requires `admin` on the collection.
    pub(crate) async fn watch(
        &self,
        call: Call,
        mut request: WatchRequest,
    ) -> Result<Guarded<WatchMessage>, HttpError> {
        let _timer = self.trace.call("watch", &request.collection, Keys::range(&request.range));

        let subscription = self.subscribe(&request.collection, request.range.clone())?;
        let principal = self.principal(Consistency::Linearizable)?;
        request.may_enable_history = !self.is_read_only
            && principal.is_none_or(|principal| {
                principal.role.allows(Permission::Admin, &request.collection, b"")
            });
        let call = self.checked(call, |_| Ok(()))?;

        let previous = request.previous;
        let authors = request.authors;
        let opening = self.account().scope(self.state.service.watch(call, request));
        let mut messages = opening.await.map_err(read_error)?;
        if authors {
            messages = self.hide_authors_from_anonymous(messages);
        }
        Ok(subscription.guard(messages, move |message: &WatchMessage| {
            let rows = message.events.iter().map(|event| {
                let before = event.previous.as_ref().filter(|_| previous);
                event.row.bytes() + before.map_or(0, Row::bytes)
            });
            Cost { bytes: rows.sum(), events: message.events.len() }
        }))
    }

    /// The name of a user is half of a login. A certificate may lose its role at any message.
    fn hide_authors_from_anonymous(&self, messages: WatchStream) -> WatchStream {
        let state = Arc::clone(&self.state);
        let identity = self.identity.clone();
        let hidden = messages.map_ok(move |mut message| {
            let principal = identity.principal(&*state.service, Consistency::Linearizable);
            if !principal.is_ok_and(|principal| principal.is_some_and(|it| it.is_known())) {
                for event in message.events.iter_mut().filter(|event| event.author.is_some()) {
                    *event = Arc::new(Event { author: None, ..Event::clone(event) });
                }
            }
            message
        });
        hidden.boxed()
    }

    /// Streams a lock's holder, which requires `read` on the lock's prefix.
    pub(crate) async fn observe_lock(
        &self,
        call: Call,
        lock: LockName,
    ) -> Result<Guarded<Option<Holder>>, HttpError> {
        let _timer = self.trace.call("lock", &lock.collection, Keys::one(&lock.name));
        bounds::lock_name(&lock.name)?;
        let subscription = self.subscribe(&lock.collection, KeyRange::prefix(lock.prefix()))?;
        let open = |call| self.state.service.observe_lock(call, lock.clone());
        let holders = self.metered(self.charged(call), open, |_| 0).await?;
        Ok(subscription.guard(holders, |holder: &Option<Holder>| Cost {
            bytes: holder.as_ref().map_or(0, |holder| holder.key.len() + holder.value.len()),
            events: 0,
        }))
    }

    /// Streams a store in etcd's file format, which requires `read` on all of it.
    pub(crate) async fn etcd_snapshot(
        &self,
        call: Call,
        name: String,
    ) -> Result<EtcdSnapshot<HttpError>, HttpError> {
        let _timer = self.trace.call("snapshot", &name, Keys::Unknown);
        let subscription = self.subscribe(&name, KeyRange::default())?;
        let permit = self.allowance.take(|quota| &quota.snapshots, 1)?;
        let call = self.checked(call, |_| Ok(()))?;

        let started = self.state.service.etcd_snapshot(call.clone(), name.clone()).await;
        let EtcdSnapshot { revision, file_bytes, blobs } = started.map_err(read_error)?;
        self.state.service.report_act(call, Act::EtcdSnapshot { name, revision }, ActOutcome::Done);

        let blobs = subscription.guard(blobs, move |blob| {
            let _held = &permit;
            Cost { bytes: blob.len(), events: 0 }
        });
        Ok(EtcdSnapshot { revision, file_bytes, blobs })
    }

    pub(super) fn subscribe(
        &self,
        collection: &str,
        range: KeyRange,
    ) -> Result<Subscription, HttpError> {
        let subscription = Subscription {
            state: Arc::clone(&self.state),
            identity: self.identity.clone(),
            quota: self.allowance.quota().cloned(),
            trace: self.trace.stream(),
            collection: collection.to_owned(),
            range,
            _permit: self.allowance.take(|quota| &quota.watches, 1)?,
        };
        subscription.authorize().map(|()| subscription)
    }
}

impl Subscription {
    fn authorize(&self) -> Result<(), HttpError> {
        let principal = self.identity.principal(&*self.state.service, Consistency::Linearizable)?;
        principal.map_or(Ok(()), |principal| {
            principal.may_range(Permission::Read, &self.collection, &self.range)
        })
    }

    /// Wraps the service's stream, which is dropped with the first error.
    pub(super) fn guard<T: Send + 'static>(
        self,
        messages: BoxStream<'static, Result<T, RequestError>>,
        cost: impl Fn(&T) -> Cost + Send + 'static,
    ) -> Guarded<T> {
        // All streams share the token's list of waiters, so each joins it once and not per message.
        let mut draining = Box::pin(self.state.draining.clone().cancelled_owned());
        let mut revoked =
            Box::pin(self.state.revocations.subscribe(&self.identity.credentials).wait());
        let mut open = Some((self, messages));

        let guarded = stream::poll_fn(move |cx| {
            let Some((this, messages)) = &mut open else { return Poll::Ready(None) };
            let next = match draining.poll_unpin(cx) {
                Poll::Ready(()) => None,
                Poll::Pending => match messages.poll_next_unpin(cx) {
                    Poll::Ready(next) => next.map(|next| next.map_err(read_error)),
                    Poll::Pending => Some(Err(ready!(revoked.poll_unpin(cx)))),
                },
            };
            let next = next.unwrap_or_else(|| Err(read_error(Unavailable::Stopping.into())));
            let next = this.authorize().and(next);
            match &next {
                Ok(message) => this.charge(&cost(message)),
                Err(error) => this.state.count(error),
            }
            open.take_if(|_| next.is_err());
            Poll::Ready(Some(next))
        });
        guarded.boxed()
    }

    fn charge(&mut self, cost: &Cost) {
        self.trace.add(cost.events, cost.bytes);
        self.state.counters.watch_events.add_many(cost.events as u64);
        if let Some(quota) = &self.quota {
            quota.spend(cost.bytes);
        }
    }
}
