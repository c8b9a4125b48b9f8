//! Streams the successive holders of a lock, by applying a watch's events to its queue.

use std::collections::VecDeque;
use std::sync::Arc;

use failpoints::bounds::or_tiny;
use futures::StreamExt;

use api::row::{KeyRange, Row};
use api::service::{
    Call, Leader, Leaders, LockName, RequestError, Watch, WatchRequest, WatchStream,
};
use api::txn::RangeRead;
use api::watch::{Event, EventKind};
use api::{GroupId, Unavailable};
use raft::request::INTERNAL_CALL;
use runtime::account::Account;

use super::Steps;
use super::locks::{Depth, Queue, contender};
use crate::Control;

/// An observer keeps only the front of the queue. Often every contender observes its own election,
/// so whole copies would take quadratic memory.
const CONTENDERS_MAX: usize = 32;

/// All observers of a lock read its queue again at the same moment, so their pages are short.
const PAGE_ROWS: u32 = 128;

struct Observer {
    control: Arc<Control>,
    lock: LockName,
    depth: Depth,
    queue: Queue,
    /// Whether more contenders may follow those in `queue`.
    is_truncated: bool,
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
    let mut queue = control.read_queue(&steps, &lock, depth, None).await?.ok_or_else(missing)?;
    let is_truncated = truncate(&mut queue);
    let holder = control.read_leader(steps.read(), &lock, &queue).await?;

    // The watch starts at the queue's revision, so it misses no change since that read.
    let range = KeyRange::prefix(lock.prefix());
    let request = WatchRequest::after(&lock.collection, range, queue.revision);
    let messages =
        control.watch(steps.read(), WatchRequest { is_checked: true, ..request }).await?;

    let observer = Observer {
        control,
        lock,
        depth,
        queue,
        is_truncated,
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

/// Drops the contenders beyond [`CONTENDERS_MAX`]. Returns whether there were any.
fn truncate(queue: &mut Queue) -> bool {
    let first_dropped = queue.contenders.iter().nth(or_tiny(CONTENDERS_MAX, 2)).cloned();
    first_dropped.map(|first| queue.contenders.split_off(&first)).is_some()
}

impl Observer {
    /// Adds a row to the queue, unless a dropped contender may be ahead of it.
    fn enqueue(&mut self, row: &Row) {
        let new = contender(&self.lock, self.depth, row);
        if !self.is_truncated || new.as_ref() < self.queue.contenders.last() {
            self.queue.contenders.extend(new);
            self.is_truncated |= truncate(&mut self.queue);
        }
    }

    /// Reads the front of the queue again, at the same revision.
    async fn refill(&mut self) -> Result<(), RequestError> {
        let mut range = KeyRange::prefix(self.lock.prefix());
        self.is_truncated = false;
        loop {
            let limit = or_tiny(PAGE_ROWS, 3);
            let read = RangeRead { range: range.clone(), revision: None, limit, keys_only: true };
            let page = self.control.read_retained(
                self.read.clone(),
                &self.lock,
                read,
                self.queue.revision,
            );
            let (rows, more) = page.await?;

            rows.iter().for_each(|row| self.enqueue(row));
            match rows.last().filter(|_| more) {
                Some(last) => range = range.after(&last.key),
                None => return Ok(()),
            }
        }
    }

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

            let first = self.queue.contenders.first().cloned();
            let mut is_rewritten = false;
            while let Some(event) = self.events.pop_front_if(|event| event.row.version == revision)
            {
                if event.kind == EventKind::Put {
                    is_rewritten |= first.as_ref().is_some_and(|(_, key)| *key == event.row.key);
                    self.enqueue(&event.row);
                } else if let Some(gone) =
                    event.previous.as_ref().and_then(|row| contender(&self.lock, self.depth, row))
                {
                    self.queue.contenders.remove(&gone);
                }
            }
            self.queue.revision = revision;

            if self.is_truncated && self.queue.contenders.is_empty() {
                self.refill().await?;
            }
            if is_rewritten || first.as_ref() != self.queue.contenders.first() {
                self.read_holder().await?;
                return Ok(self.holder.clone());
            }
        }
    }
}
