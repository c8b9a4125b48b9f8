//! Runs reads on no more threads than there are reads at once.
//!
//! A thread of tokio's pool becomes idle only after its result has woken the next read. On busy
//! CPUs it is preempted in between, so the pool keeps growing, and the allocator keeps megabytes
//! for each thread. These threads become idle first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

/// An idle thread returns to tokio's pool after this time, which a node that stops waits for.
const LINGER: Duration = Duration::from_millis(100);

/// A read. It calls its argument before it wakes anyone.
type Job = Box<dyn FnOnce(&dyn Fn()) + Send>;

/// Threads that are borrowed from tokio's blocking pool.
#[derive(Default)]
pub(super) struct Threads {
    /// Held for one update.
    state: Mutex<State>,
    queued: Condvar,
}

#[derive(Default)]
struct State {
    /// The idle threads that no job is waiting for.
    idle: usize,
    jobs: VecDeque<Job>,
}

impl Threads {
    /// Runs `read`, and then drops `slot`. Returns `None` if it panics, or the runtime stops.
    pub(super) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        slot: impl Send + 'static,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if disk::blocking::is_inline() {
            return Some(read());
        }

        let (sender, receiver) = oneshot::channel();
        self.start(Box::new(move |become_idle| {
            let result = read();
            become_idle();
            drop(slot);
            let _abandoned = sender.send(result);
        }));
        receiver.await.ok()
    }

    fn start(self: &Arc<Self>, job: Job) {
        let mut state = self.state.lock();
        if state.idle > 0 {
            state.idle -= 1;
            state.jobs.push_back(job);
            self.queued.notify_one();
            return;
        }
        drop(state);

        let threads = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            let mut next = Some(job);
            while let Some(job) = next {
                job(&|| threads.state.lock().idle += 1);
                next = threads.next_job();
            }
        });
    }

    fn next_job(&self) -> Option<Job> {
        let mut state = self.state.lock();
        self.queued.wait_while_for(&mut state, |state| state.jobs.is_empty(), LINGER);
        let job = state.jobs.pop_front();
        if job.is_none() {
            state.idle -= 1;
        }
        job
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reports how many threads are idle when it is dropped.
    struct Slot(Arc<Threads>, std::sync::mpsc::SyncSender<usize>);

    impl Drop for Slot {
        fn drop(&mut self) {
            self.1.send(self.0.state.lock().idle).unwrap();
        }
    }

    #[tokio::test]
    async fn a_thread_is_idle_before_its_slot_is_free() {
        let threads = Arc::<Threads>::default();
        let (sender, idle) = std::sync::mpsc::sync_channel(1);
        for number in 0..100 {
            let slot = Slot(Arc::clone(&threads), sender.clone());
            assert_eq!(threads.run(slot, move || number).await, Some(number));
            assert_eq!(idle.recv(), Ok(1));
        }
    }
}
