//! Divides the async workers among connections, and keeps clients from starving Raft's tasks.
//!
//! tokio runs ready tasks in order, so a heartbeat would wait for thousands of client tasks.
//! Client tasks therefore run freely only for [`BURST`]. After that, a task that is ready waits in
//! a queue here, from which each round wakes a few. The next burst starts when the queue is empty,
//! which takes one round unless the node is overloaded.
//!
//! The order is that of self-clocked fair queueing: each [`Flow`] gets the same share of the time,
//! however many tasks it has. A poll is expected to take as long as its task's previous one.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::yield_now;

/// How long client tasks run before they queue, and the most expected work in one round.
const BURST: Duration = Duration::from_millis(10);

/// The most tasks in one round. A busy worker resumes a task that has yielded after 61 others, so
/// this leaves half of its polls to the rest of the node.
const ROUND_TASKS_MAX: usize = 32;

/// The bounds of a poll's expected cost. A longer poll has usually been preempted.
const COST_MIN: Duration = Duration::from_micros(100);
const COST_MAX: Duration = Duration::from_millis(1);

tokio::task_local! {
    static CURRENT: Arc<Flow>;
}

/// Schedules the client tasks of one server.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    /// How long tasks have run in the current burst.
    spent_ns: AtomicU64,
    /// Held to add or remove tasks, but never while one runs.
    queue: Mutex<ReadyQueue>,
}

#[derive(Debug, Default)]
struct ReadyQueue {
    /// Rounds run for as long as this is not empty.
    tasks: BTreeMap<Ticket, Waker>,
    /// The virtual time, which is the finish time of the task that was woken last.
    now_ns: u64,
    tickets: u64,
}

/// A task's position in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket {
    finish_ns: u64,
    number: u64,
    cost: Duration,
}

/// The tasks that have one share together, such as those of a connection.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    scheduler: Arc<Scheduler>,
    /// The virtual finish time of its last queued task. It changes only under the queue's lock.
    finish_ns: AtomicU64,
}

impl Scheduler {
    pub(crate) fn new_flow(self: &Arc<Self>) -> Arc<Flow> {
        Arc::new(Flow { scheduler: Arc::clone(self), finish_ns: AtomicU64::new(0) })
    }

    fn is_bursting(&self) -> bool {
        self.spent_ns.load(Ordering::Relaxed) < nanoseconds(BURST)
    }

    async fn run_rounds(self: Arc<Self>) {
        loop {
            yield_now().await;
            let mut queue = self.queue.lock();
            let round = queue.take_round();
            let is_last = queue.tasks.is_empty();
            if is_last {
                self.spent_ns.store(0, Ordering::Relaxed);
            }
            drop(queue);
            round.into_iter().for_each(Waker::wake);
            if is_last {
                return;
            }
        }
    }
}

impl ReadyQueue {
    fn take_round(&mut self) -> Vec<Waker> {
        let mut round = Vec::new();
        let mut cost = Duration::ZERO;
        while round.len() < ROUND_TASKS_MAX
            && cost < BURST
            && let Some((ticket, task)) = self.tasks.pop_first()
        {
            self.now_ns = ticket.finish_ns;
            cost += ticket.cost;
            round.push(task);
        }
        round
    }
}

impl Flow {
    /// The flow of the running task. Outside a server, this is a new one.
    pub(crate) fn current() -> Arc<Self> {
        CURRENT.try_with(Arc::clone).unwrap_or_default()
    }

    /// Creates a flow with a share of its own, for one of the clients behind the proxy.
    pub(crate) fn sibling(&self) -> Arc<Self> {
        self.scheduler.new_flow()
    }

    /// Adds `task` to this flow. The result must be spawned, so that its waker never changes.
    pub(crate) fn schedule<F: Future>(self: Arc<Self>, task: F) -> impl Future<Output = F::Output> {
        let mut task = Box::pin(CURRENT.scope(Arc::clone(&self), task));
        let mut ticket = None;
        let mut cost = Duration::ZERO;
        poll_fn(move |cx| {
            let scheduler = &self.scheduler;
            ticket = match ticket {
                None if scheduler.is_bursting() => None,
                None => Some(self.enqueue(cost, cx.waker())),
                Some(held) => scheduler.queue.lock().tasks.contains_key(&held).then_some(held),
            };
            if ticket.is_some() {
                return Poll::Pending;
            }
            let start = Instant::now();
            let result = task.as_mut().poll(cx);
            cost = start.elapsed();
            scheduler.spent_ns.fetch_add(nanoseconds(cost), Ordering::Relaxed);
            result
        })
    }

    fn enqueue(&self, cost: Duration, task: &Waker) -> Ticket {
        let cost = cost.clamp(COST_MIN, COST_MAX);
        let mut queue = self.scheduler.queue.lock();
        let start_ns = self.finish_ns.load(Ordering::Relaxed).max(queue.now_ns);
        let finish_ns = start_ns + nanoseconds(cost);
        self.finish_ns.store(finish_ns, Ordering::Relaxed);
        queue.tickets += 1;
        let ticket = Ticket { finish_ns, number: queue.tickets, cost };
        let is_first = queue.tasks.is_empty();
        queue.tasks.insert(ticket, task.clone());
        drop(queue);
        if is_first {
            tokio::spawn(Arc::clone(&self.scheduler).run_rounds());
        }
        ticket
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().expect("a poll is shorter than centuries")
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::task::JoinHandle;

    use super::*;

    const TASKS: u64 = 2_000;

    /// One flow's many tasks, which are ready when the burst is over.
    struct Flood {
        flow: Arc<Flow>,
        finished: Arc<AtomicU64>,
        tasks: Vec<JoinHandle<u64>>,
    }

    impl Flood {
        fn start() -> Self {
            let flow = Arc::<Flow>::default();
            flow.scheduler.spent_ns.store(nanoseconds(BURST), Ordering::Relaxed);
            let mut flood = Self { flow, finished: Arc::default(), tasks: Vec::new() };
            for _ in 0..TASKS {
                flood.tasks.push(tokio::spawn(Arc::clone(&flood.flow).schedule(flood.task())));
            }
            flood
        }

        /// A task that returns how many have finished before it.
        fn task(&self) -> impl Future<Output = u64> + use<> {
            let finished = Arc::clone(&self.finished);
            async move { finished.fetch_add(1, Ordering::Relaxed) }
        }
    }

    #[tokio::test]
    async fn other_flows_and_the_nodes_own_tasks_overtake_a_flood() {
        let flood = Flood::start();
        let same_flow = tokio::spawn(Arc::clone(&flood.flow).schedule(flood.task()));
        let other_flow = tokio::spawn(flood.flow.sibling().schedule(flood.task()));
        let heartbeat = tokio::spawn(flood.task());
        assert_eq!(heartbeat.await.unwrap(), 0);
        assert!(other_flow.await.unwrap() < 10);
        assert_eq!(same_flow.await.unwrap(), TASKS + 2);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn every_task_runs_although_others_are_aborted_in_the_queue() {
        let flood = Flood::start();
        flood.tasks.iter().step_by(2).for_each(JoinHandle::abort);
        let results = join_all(flood.tasks).await;
        assert!(results.iter().skip(1).step_by(2).all(Result::is_ok));
    }
}
