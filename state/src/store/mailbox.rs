//! Sends messages to the state thread, or executes them directly in a simulation.

use std::sync::Arc;
use std::time::Duration;

use disk::Fault;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::Shared;
use super::options::Driver;
use super::thread::{Inbox, Order, StateWorker};

/// The capacity of the state thread's queue.
pub(super) const ORDERS_MAX: usize = 4;

/// How often an inline store checks whether the log is flushed.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// The sending side of the state thread's queue. Clones send to the same queue.
#[derive(Clone)]
pub(super) enum Orders {
    Thread(mpsc::Sender<Order>),
    Inline(Arc<Mutex<StateWorker>>),
}

impl Orders {
    pub(super) fn begin(worker: StateWorker, driver: Driver) -> Result<Self, Fault> {
        match driver {
            Driver::Thread => {
                let (orders, inbox) = mpsc::channel(ORDERS_MAX);
                worker.spawn(Inbox::new(inbox))?;
                Ok(Self::Thread(orders))
            }
            Driver::Inline => Ok(Self::Inline(Arc::new(Mutex::new(worker)))),
        }
    }

    /// In an inline store, waits until the log has flushed the entry `last`. The state thread waits
    /// when it commits instead, but an inline store would block the simulation there.
    pub(super) async fn wait_for_log(
        &self,
        last: impl Fn() -> Option<u64>,
        store: &Shared,
    ) -> Result<(), Fault> {
        while matches!(self, Self::Inline(_))
            && last().is_some_and(|index| !store.options.log.wait_until(index, Duration::ZERO))
        {
            store.health.check()?;
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Waits for a free slot in the queue.
    pub(super) async fn reserve(&self, store: &Shared) -> Result<Slot<'_>, Fault> {
        store.health.check()?;
        match self {
            Self::Thread(orders) => {
                orders.reserve().await.map(Slot::Thread).map_err(|_| store.health.gone())
            }
            Self::Inline(worker) => Ok(Slot::Inline(worker)),
        }
    }

    /// Sends a message from outside the async runtime. Returns `None` if the thread has ended.
    pub(super) fn give_blocking(&self, order: Order) -> Option<()> {
        match self {
            Self::Thread(orders) => orders.blocking_send(order).ok(),
            Self::Inline(worker) => {
                worker.lock().carry_out(order, None);
                Some(())
            }
        }
    }
}

/// A reserved slot for one message. Sending needs no `await`, so it can be done under a lock.
pub(super) enum Slot<'o> {
    Thread(mpsc::Permit<'o, Order>),
    Inline(&'o Mutex<StateWorker>),
}

impl Slot<'_> {
    pub(super) fn give(self, order: Order) {
        match self {
            Self::Thread(permit) => permit.send(order),
            Self::Inline(worker) => worker.lock().carry_out(order, None),
        }
    }
}
