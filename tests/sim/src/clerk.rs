//! Clerk: a client that does what a scenario tells it.
//!
//! A host of its own, with a queue of jobs. Whoever gave one looks for its answer
//! between two ticks.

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

/// Jobs that wait. Scenarios give a few dozen at once.
const JOBS_MAX: usize = 1024;

/// The longest that a clerk at work rests between two requests.
const REST_MAX: Duration = Duration::from_millis(40);

/// What comes of a job, once it is done.
#[derive(Clone, Debug, Default)]
pub struct Answer(Arc<OnceLock<Reply>>);

impl Answer {
    /// The answer, if it is there.
    #[must_use]
    pub fn get(&self) -> Option<&Reply> {
        self.0.get()
    }

    /// Whether it was done.
    #[must_use]
    pub fn is_done(&self) -> bool {
        matches!(self.get(), Some(Reply::Done { .. }))
    }

    fn set(&self, reply: Reply) {
        self.0.set(reply).expect("a job is done once");
    }
}

/// What a clerk does.
enum Job {
    /// Asks until it is answered.
    Settle(String, Action, Answer),
    /// Asks one node once, and goes on meanwhile.
    Submit(usize, (String, Action), Duration, Answer),
    /// Hands a node an entry for its log, beside the node's own write path.
    Enter(Handle, Answer),
    /// Makes a node believe that the leader it follows is gone.
    Mislead(Handle, Leadership),
    /// Asks one thing after the other about these rows.
    Work(Vec<String>, Arc<AtomicBool>, Arc<AtomicBool>),
}

/// Who gives a clerk its jobs. The clerk goes when this goes.
pub struct Clerk {
    jobs: mpsc::Sender<Job>,
    works: Arc<AtomicBool>,
    /// Between the beginning and the end of work.
    busy: Arc<AtomicBool>,
}

/// The clerk behind it.
pub struct Desk {
    stage: Arc<Stage>,
    client: Client,
    jobs: mpsc::Receiver<Job>,
    dice: SmallRng,
}

/// A clerk who asks the nodes in `reach` in turn; its desk is still to be manned.
#[must_use]
pub fn hire(stage: &Arc<Stage>, seed: u64, reach: Reach) -> (Clerk, Desk) {
    let (sender, jobs) = mpsc::channel(JOBS_MAX);
    let desk = Desk {
        stage: Arc::clone(stage),
        client: Client::in_turn(Arc::clone(stage), seed, reach),
        jobs,
        dice: SmallRng::seed_from_u64(seed ^ 0xc1e4),
    };
    (Clerk { jobs: sender, works: Arc::default(), busy: Arc::default() }, desk)
}

impl Clerk {
    fn give(&self, job: Job) {
        let given = self.jobs.try_send(job);
        assert!(given.is_ok(), "a clerk has room for what scenarios ask");
    }

    /// Asks until it is answered, after all that was asked before.
    pub fn settle(&self, key: &str, action: Action) -> Answer {
        let answer = Answer::default();
        self.give(Job::Settle(key.to_owned(), action, answer.clone()));
        answer
    }

    /// Asks `node` once, at once.
    pub fn submit(&self, node: usize, key: &str, action: Action, patience: Duration) -> Answer {
        let answer = Answer::default();
        self.give(Job::Submit(node, (key.to_owned(), action), patience, answer.clone()));
        answer
    }

    /// Hands a node's group an entry without commands, at once.
    pub fn enter(&self, handle: Handle) -> Answer {
        let answer = Answer::default();
        self.give(Job::Enter(handle, answer.clone()));
        answer
    }

    /// Has a node stand for election, because its leader is gone, as it believes.
    pub fn mislead(&self, handle: Handle, follows: Leadership) {
        self.give(Job::Mislead(handle, follows));
    }

    /// Reads and writes these rows until [`Clerk::rest`].
    pub fn work(&self, rows: Vec<String>) {
        self.works.store(true, Ordering::Relaxed);
        self.busy.store(true, Ordering::Relaxed);
        self.give(Job::Work(rows, Arc::clone(&self.works), Arc::clone(&self.busy)));
    }

    /// Ends its work after the request it has in hand.
    pub fn rest(&self) {
        self.works.store(false, Ordering::Relaxed);
    }

    /// Whether its work is over.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        !self.busy.load(Ordering::Relaxed)
    }
}

impl Desk {
    /// Does what it is told until nobody can tell it anything.
    pub async fn man(mut self) -> turmoil::Result {
        let mut errands = JoinSet::new();
        while let Some(job) = self.jobs.recv().await {
            match job {
                Job::Settle(key, action, answer) => {
                    answer.set(self.client.settle(key, action, Phase::Run).await);
                }
                Job::Submit(node, what, patience, answer) => {
                    let (stage, seed) = (Arc::clone(&self.stage), self.dice.random());
                    errands.spawn(async move {
                        let mut client = Client::new(stage, seed);
                        answer.set(client.submit(node, what, patience).await);
                    });
                }
                Job::Enter(handle, answer) => {
                    errands.spawn(async move { answer.set(enter(handle).await) });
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
        // What was asked and not noted yet would come from nowhere in the history.
        while errands.join_next().await.is_some() {}
        Ok(())
    }

    async fn work(&mut self, rows: &[String], works: &AtomicBool) {
        while works.load(Ordering::Relaxed) {
            let Some(row) = rows.choose(&mut self.dice) else { return };
            let token = self.client.token();
            let roll = self.dice.random_range(0..80);
            let action = Action::rolled(roll, row, token, || None);
            let _answered = self.client.settle(row.clone(), action, Phase::Run).await;
            sleep(self.dice.random_range(Duration::ZERO..=REST_MAX)).await;
        }
    }
}

async fn enter(handle: Handle) -> Reply {
    let time_ms = EPOCH_MS + millis(turmoil::sim_elapsed().unwrap_or_default());
    let entry = Payload::encode(time_ms, &Content::Commands(Vec::new()));
    match handle.propose(GroupId(1), entry, Arc::default()).await {
        Ok(_) => Reply::Done { row: None, mismatch: false },
        Err(refusal) => Reply::Unknown(refusal.to_string()),
    }
}
