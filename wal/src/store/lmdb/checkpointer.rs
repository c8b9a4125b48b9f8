//! Copies one half of the journal into the environment while the other half fills.

use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};

use disk::Fault;
use disk::fault::OrFault;

use super::base::{Base, Checkpoint, JournalState};
use super::recent::{Generation, Recent};

/// The checkpoint thread. Dropping this value stops and joins it.
#[derive(Debug)]
pub(super) struct Checkpointer {
    /// Set to `None` to stop the thread.
    jobs: Option<SyncSender<Arc<Generation>>>,
    thread: Option<JoinHandle<()>>,
}

impl Checkpointer {
    pub(super) fn start(base: Arc<Base>, recent: Arc<Recent>, salt: u64) -> Result<Self, Fault> {
        let path = base.path().to_owned();
        // At most one job is pending: `Recent::rotate` waits for the previous one.
        let (jobs, inbox) = mpsc::sync_channel(1);
        let run = move || run(&base, &recent, salt, &inbox);
        let thread = thread::Builder::new().name("wal-checkpoint".into()).spawn(run);
        let thread = thread.or_fault("start log thread", &path)?;
        Ok(Self { jobs: Some(jobs), thread: Some(thread) })
    }

    /// Starts the checkpoint of the older generation.
    pub(super) fn checkpoint(&self, generation: Arc<Generation>) {
        let jobs = self.jobs.as_ref().expect("the sender is only removed on drop");
        jobs.send(generation).expect("the thread lives as long as its owner");
    }
}

fn run(base: &Base, recent: &Recent, salt: u64, jobs: &Receiver<Arc<Generation>>) {
    for generation in jobs {
        let to = Checkpoint { salt, last: generation.last, journal: JournalState::Formatted };
        let result =
            panic::catch_unwind(AssertUnwindSafe(|| base.checkpoint(&generation.rows, &[], to)));
        let result = result.unwrap_or_else(|_panic| {
            Err(Fault::internal("checkpoint journal", base.path(), "the checkpoint panicked"))
        });
        recent.end_checkpoint(result);
    }
}

impl Drop for Checkpointer {
    fn drop(&mut self) {
        self.jobs = None;
        // The thread catches its own panics, so the result carries no information.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}
