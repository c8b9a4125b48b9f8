//! Sends messages to the state thread, or executes them directly in a simulation.

use std::sync::Arc;
use std::time::Duration;

use disk::Fault;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::Shared;
use super::options::Driver;
use super::thread::{Message, StateWorker};

/// The capacity of the state thread's queue.
pub(super) const MESSAGES_MAX: usize = 4;

/// How often an inline store checks whether the log is flushed.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The sending side of the state thread's queue. Clones send to the same queue.
#[derive(Clone)]
pub(super) enum Mailbox {
    Thread(mpsc::Sender<Message>),
    Inline(Arc<Mutex<StateWorker>>),
}

impl Mailbox {
    pub(super) fn begin(worker: StateWorker, driver: Driver) -> Result<Self, Fault> {
        match driver {
            Driver::Thread => {
                let (sender, inbox) = mpsc::channel(MESSAGES_MAX);
                worker.spawn(inbox)?;
                Ok(Self::Thread(sender))
            }
            Driver::Inline => Ok(Self::Inline(Arc::new(Mutex::new(worker)))),
        }
    }

    /// In an inline store, waits until the disk takes writes and the log has flushed the entry
    /// `last`. Otherwise a checkpoint would wait for that, and block the simulation.
    pub(super) async fn wait_for_disk(
        &self,
        last: impl Fn() -> Option<u64>,
        store: &Shared,
    ) -> Result<(), Fault> {
        let is_unflushed = |index| !store.options.log.wait_until(index, Duration::ZERO);
        while matches!(self, Self::Inline(_))
            && (store.options.flush.would_block() || last().is_some_and(is_unflushed))
        {
            store.health.check()?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for a free slot in the queue.
    pub(super) async fn reserve(&self, store: &Shared) -> Result<MailboxSlot<'_>, Fault> {
        store.health.check()?;
        match self {
            Self::Thread(sender) => {
                sender.reserve().await.map(MailboxSlot::Thread).map_err(|_| store.health.gone())
            }
            Self::Inline(worker) => Ok(MailboxSlot::Inline(worker)),
        }
    }

    /// Sends a message from outside the async runtime. Returns `None` if the thread has ended.
    pub(super) fn send_blocking(&self, message: Message) -> Option<()> {
        match self {
            Self::Thread(sender) => sender.blocking_send(message).ok(),
            Self::Inline(worker) => {
                worker.lock().execute(message);
                Some(())
            }
        }
    }
}

/// A reserved slot for one message. Sending needs no `await`, so it can be done under a lock.
pub(super) enum MailboxSlot<'o> {
    Thread(mpsc::Permit<'o, Message>),
    Inline(&'o Mutex<StateWorker>),
}

impl MailboxSlot<'_> {
    pub(super) fn send(self, message: Message) {
        match self {
            Self::Thread(permit) => permit.send(message),
            Self::Inline(worker) => worker.lock().execute(message),
        }
    }
}
