//! A client that a scenario controls.
//!
//! Each clerk is a simulated host with a job queue. The scenario polls for a job's response between
//! ticks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::{Content, GroupId, Payload};
use oracle::Phase;
use oracle::workload::{Action, Reply};
use raft::consensus::handle::Handle;
use raft::group::Leadership;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, Reach, Stage};
use crate::node::{EPOCH_MS, millis};

/// The capacity of the job queue. Scenarios queue a few dozen jobs at once.
const JOBS_MAX: usize = 1024;

/// The longest pause between two requests of a background workload.
const PAUSE_MAX: Duration = Duration::from_millis(40);

/// The result of a job, set when the job ends.
#[derive(Clone, Debug, Default)]
pub struct Response(Arc<OnceLock<Reply>>);

impl Response {
    /// Returns the reply, if the job has ended.
    pub fn get(&self) -> Option<&Reply> {
        self.0.get()
    }

    /// Whether the job succeeded.
    pub fn is_done(&self) -> bool {
        matches!(self.get(), Some(Reply::Done { .. }))
    }

    fn set(&self, reply: Reply) {
        self.0.set(reply).expect("a job is done once");
    }
}

/// What a clerk does.
enum Job {
    /// Retries a request until it succeeds.
    Settle(String, Action, Response),
    /// Sends a request to one node once, in the background.
    Submit(usize, (String, Action), Duration, Response),
    /// Proposes a log entry directly, bypassing the node's write path.
    Enter(Handle, Response),
    /// Makes a node believe that the leader it follows is gone.
    Mislead(Handle, Leadership),
    /// Runs a background workload on these rows.
    Work(Vec<String>, Arc<AtomicBool>, Arc<AtomicBool>),
}

/// The handle that queues jobs for a clerk. Dropping it ends the clerk.
pub struct Clerk {
    jobs: mpsc::Sender<Job>,
    works: Arc<AtomicBool>,
    /// Set from the start of a workload until its last request has ended.
    busy: Arc<AtomicBool>,
}

/// The task that executes a clerk's jobs.
pub struct Worker {
    stage: Arc<Stage>,
    client: Client,
    jobs: mpsc::Receiver<Job>,
    rng: SmallRng,
}

/// Creates a clerk that tries the nodes in `reach` in turn. The caller must run the [`Worker`].
pub fn create(stage: &Arc<Stage>, seed: u64, reach: Reach) -> (Clerk, Worker) {
    let (sender, jobs) = mpsc::channel(JOBS_MAX);
    let worker = Worker {
        stage: Arc::clone(stage),
        client: Client::in_turn(Arc::clone(stage), seed, reach),
        jobs,
        rng: SmallRng::seed_from_u64(seed ^ 0xc1e4),
    };
    (Clerk { jobs: sender, works: Arc::default(), busy: Arc::default() }, worker)
}

impl Clerk {
    fn give(&self, job: Job) {
        let given = self.jobs.try_send(job);
        assert!(given.is_ok(), "the clerk's job queue is full or closed");
    }

    /// Queues a request that is retried until it succeeds. Such requests run in order.
    pub fn settle(&self, key: &str, action: Action) -> Response {
        let response = Response::default();
        self.give(Job::Settle(key.to_owned(), action, response.clone()));
        response
    }

    /// Sends a request to `node` once, in the background.
    pub fn submit(&self, node: usize, key: &str, action: Action, time_limit: Duration) -> Response {
        let response = Response::default();
        self.give(Job::Submit(node, (key.to_owned(), action), time_limit, response.clone()));
        response
    }

    /// Proposes an empty entry to a node's group, in the background.
    pub fn enter(&self, handle: Handle) -> Response {
        let response = Response::default();
        self.give(Job::Enter(handle, response.clone()));
        response
    }

    /// Makes a node campaign as if its leader had crashed.
    pub fn mislead(&self, handle: Handle, follows: Leadership) {
        self.give(Job::Mislead(handle, follows));
    }

    /// Reads and writes these rows until [`Clerk::stop`] is called.
    pub fn work(&self, rows: Vec<String>) {
        self.works.store(true, Ordering::Relaxed);
        self.busy.store(true, Ordering::Relaxed);
        self.give(Job::Work(rows, Arc::clone(&self.works), Arc::clone(&self.busy)));
    }

    /// Stops the workload after its current request.
    pub fn stop(&self) {
        self.works.store(false, Ordering::Relaxed);
    }

    /// Whether the workload has ended.
    pub fn is_idle(&self) -> bool {
        !self.busy.load(Ordering::Relaxed)
    }
}

impl Worker {
    /// Executes jobs until the [`Clerk`] is dropped.
    pub async fn run(mut self) -> turmoil::Result {
        let mut tasks = JoinSet::new();
        while let Some(job) = self.jobs.recv().await {
            match job {
                Job::Settle(key, action, response) => {
                    response.set(self.client.settle(key, action, Phase::Run).await);
                }
                Job::Submit(node, what, time_limit, response) => {
                    let (stage, seed) = (Arc::clone(&self.stage), self.rng.random());
                    tasks.spawn(async move {
                        let mut client = Client::new(stage, seed);
                        response.set(client.submit(node, what, time_limit).await);
                    });
                }
                Job::Enter(handle, response) => {
                    tasks.spawn(async move { response.set(enter(handle).await) });
                }
                Job::Mislead(handle, Leadership { term, leader: Some(leader) }) => {
                    handle.release(term, leader).await?;
                    handle.campaign().await?;
                }
                Job::Mislead(..) => {}
                Job::Work(rows, works, busy) => {
                    self.work(&rows, &works).await;
                    busy.store(false, Ordering::Relaxed);
                }
            }
        }
        // Wait until all requests are recorded, or the history would have values without a writer.
        while tasks.join_next().await.is_some() {}
        Ok(())
    }

    async fn work(&mut self, rows: &[String], works: &AtomicBool) {
        while works.load(Ordering::Relaxed) {
            let Some(row) = rows.choose(&mut self.rng) else { return };
            let token = self.client.token();
            let roll = self.rng.random_range(0..80);
            let action = Action::rolled(roll, row, token, || None);
            let _reply = self.client.settle(row.clone(), action, Phase::Run).await;
            sleep(self.rng.random_range(Duration::ZERO..=PAUSE_MAX)).await;
        }
    }
}

async fn enter(handle: Handle) -> Reply {
    let time_ms = EPOCH_MS + millis(turmoil::sim_elapsed().unwrap_or_default());
    let entry = Payload::encode(time_ms, &Content::Commands(Vec::new()));
    match handle.propose(GroupId(1), entry, Arc::default()).await {
        Ok(_) => Reply::Done { row: None, mismatch: false },
        Err(error) => Reply::Unknown(error.to_string()),
    }
}
