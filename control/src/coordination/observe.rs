//! Streams the successive holders of a lock, by applying a watch's events to its queue.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::StreamExt;

use api::account::Account;
use api::row::{KeyRange, Row};
use api::service::{
    Call, Leader, Leaders, LockName, RequestError, Watch, WatchRequest, WatchStream,
};
use api::watch::{Event, EventKind};
use api::{GroupId, Unavailable};
use raft::request::INTERNAL_CALL;

use super::Steps;
use super::locks::{Depth, Queue, contender};
use crate::Control;

struct Observer {
    control: Arc<Control>,
    lock: LockName,
    depth: Depth,
    queue: Queue,
    holder: Leader,
    /// The call for each read of a holder.
    read: Call,
    /// Reserves the holder's memory. It is that of the request which opened the stream.
    account: Option<Account>,
    messages: WatchStream,
    /// Events that were received, but not applied yet.
    events: VecDeque<Arc<Event>>,
}

pub(super) async fn open(
    control: Arc<Control>,
    call: Call,
    lock: LockName,
    depth: Depth,
) -> Result<Leaders, RequestError> {
    let read = call.read_within(INTERNAL_CALL.timeout);
    let account = Account::current();
    let steps = Steps::new(call);
    let missing = || RequestError::NoSuchCollection { name: lock.collection.clone() };
    let queue = control.read_queue(&steps, &lock, depth, None).await?.ok_or_else(missing)?;
    let holder = control.read_leader(steps.read(), &lock, &queue).await?;
    let range = KeyRange::prefix(lock.prefix());
    let request = WatchRequest::after(&lock.collection, range, queue.revision);
    let messages =
        control.watch(steps.read(), WatchRequest { is_current: true, ..request }).await?;
    let observer = Observer {
        control,
        lock,
        depth,
        queue,
        holder,
        read,
        account,
        messages,
        events: VecDeque::new(),
    };
    let holders = futures::stream::try_unfold(observer, |mut observer| async move {
        observer.next().await.map(|holder| Some((holder, observer)))
    });
    Ok(holders.boxed())
}

impl Observer {
    /// Replaces the holder by the first contender of the queue.
    async fn read_holder(&mut self) -> Result<(), RequestError> {
        let Self { control, lock, queue, holder, read, account, .. } = self;
        holder.row = None;
        let attempt = |timeout| control.read_leader(read.read_within(timeout), lock, queue);
        let size = |result: &Result<Leader, RequestError>| {
            result.iter().flat_map(|leader| &leader.row).map(Row::bytes).sum()
        };
        let result = match account {
            Some(account) => account.read(read.timeout, attempt, size).await,
            None => Ok(attempt(read.timeout).await),
        };
        *holder = result.map_err(|_| Unavailable::Busy { group: GroupId::META })??;
        Ok(())
    }

    /// Returns the holder after the next revision that changes it, or at the watch's next progress
    /// message. The watch starts with one of those.
    async fn next(&mut self) -> Result<Leader, RequestError> {
        loop {
            let Some(revision) = self.events.front().map(|event| event.row.version) else {
                let message = self.messages.next().await.ok_or(Unavailable::Stopping)??;
                if message.events.is_empty() {
                    return Ok(self.holder.clone());
                }
                self.events.extend(message.events);
                continue;
            };
            let (first, mut is_rewritten) = (self.queue.contenders.first().cloned(), false);
            while let Some(event) = self.events.pop_front_if(|event| event.row.version == revision)
            {
                if event.kind == EventKind::Put {
                    is_rewritten |= first.as_ref().is_some_and(|(_, key)| *key == event.row.key);
                    self.queue.contenders.extend(contender(&self.lock, self.depth, &event.row));
                } else if let Some(gone) =
                    event.previous.as_ref().and_then(|row| contender(&self.lock, self.depth, row))
                {
                    self.queue.contenders.remove(&gone);
                }
            }
            self.queue.revision = revision;
            if is_rewritten || first.as_ref() != self.queue.contenders.first() {
                self.read_holder().await?;
                return Ok(self.holder.clone());
            }
        }
    }
}
