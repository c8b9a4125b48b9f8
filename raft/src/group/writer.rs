//! Batches commands into log entries, by flat combining.
//!
//! There is no permanent batching task. A caller that finds the slot free starts a task, which
//! submits batches until the queue is empty. The next batch fills until the `pipeline` lets it
//! start. On the leader, a batch becomes one log entry. On any other node, it is forwarded to the
//! leader in one call.
//!
//! Lease renewals have a lane of their own, on a follower and on the leader. They wait only for the
//! entries that are already in the log.
//!
//! # Invariants
//!
//! * Q1: a command that fails with anything but [`Unavailable::Unknown`] was not proposed and never
//!   will be: it left the queue before a batch took it.
//! * Q2: the slot is held by a spawned task, never by a caller's future, so a cancelled caller
//!   cannot block the queue.
//! * Q3: a command that arrived from another node is proposed here or rejected. It is never
//!   forwarded again.
//!
//! # Limits
//!
//! The queue holds at most [`QUEUE_COMMANDS_MAX`] commands and [`QUEUE_BYTES_MAX`] bytes, and
//! further commands are rejected as busy. A batch holds at most [`BATCH_COMMANDS_MAX`] commands and
//! [`BATCH_BYTES_MAX`] bytes. The operator and other nodes may fill the queue to twice its limits,
//! so this node's clients cannot lock them out.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use failpoints::InjectedBug;
use failpoints::bounds::or_tiny;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use api::limits::{BATCH_BYTES_MAX, BATCH_COMMANDS_MAX, QUEUE_BYTES_MAX, QUEUE_COMMANDS_MAX};
use api::{Command, CommandResult, GroupId, Unavailable};
use runtime::meter::{Counter, DurationHistogram};

use super::batching::GroupCommit;
use super::pipeline::{Pipeline, Size};
use crate::transport::BoxFuture;

/// The next batch lingers only if the last one had at least this many commands. A single client
/// would only be waiting for itself.
const LINGER_FROM: usize = 2;

/// Where a unit of commands came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client of this node.
    Here,
    /// The operator, as a client of this node.
    Operator,
    /// Another node, which believed that this one is the leader.
    Peer,
}

/// Takes a batch to the group's log.
pub trait Propose: Send + Sync + 'static {
    /// Appends the commands to the log as one entry, here or on the leader, and returns one result
    /// per command. `may_forward` is false if any of them came from another node.
    fn propose(
        &self,
        commands: Vec<Bytes>,
        may_forward: bool,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Vec<CommandResult>, Unavailable>>;

    /// Whether this node leads the group, as far as it knows.
    fn leads(&self) -> bool;

    /// Whether any of the commands can grow the state, and so may be rejected for lack of space.
    fn grows_state(&self, commands: &[Bytes]) -> bool;

    /// Returns the round trip that a batch has to wait for; zero on a local network.
    fn distance(&self) -> Duration;
}

/// One group's writes on one node.
pub struct Writer {
    group: GroupId,
    proposer: Arc<dyn Propose>,
    writes: Arc<Lane>,
    renewals: Arc<Lane>,
    /// Since when all writes that need space have been rejected. The lock is held only to read or
    /// replace it.
    out_of_space_since: Mutex<Option<Instant>>,
    /// When a write last timed out, and how long it had waited. Locked likewise.
    timed_out: Mutex<Option<(Instant, Duration)>>,
    /// The number of commands whose batch was rejected or got no response.
    pub(crate) failed: Counter,
    /// How long units waited for their batch.
    pub(crate) waits: DurationHistogram,
    /// How long batches took from leaving the queue to their results.
    pub(crate) batches: DurationHistogram,
}

/// A queue, and its batches in flight.
struct Lane {
    /// Held to add a unit or to take a batch.
    queue: Mutex<WriteQueue>,
    pipeline: Pipeline,
    /// The number of the last unit that was queued, and of the last one with a definite result.
    arrived: AtomicU64,
    resolved: AtomicU64,
}

#[derive(Default)]
struct WriteQueue {
    waiting: VecDeque<Unit>,
    commands: usize,
    bytes: usize,
    slot_taken: bool,
}

/// Commands that are proposed together or not at all: one from a client, or
/// what another node sent in one call.
struct Unit {
    commands: Vec<Bytes>,
    bytes: usize,
    origin: Origin,
    since: Instant,
    deadline: Instant,
    stage: Arc<AtomicU8>,
    done: oneshot::Sender<Result<Vec<CommandResult>, Unavailable>>,
}

/// A write with less time may expire in a sound group, so it says nothing about the leader.
const COUNTED_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// The unit is queued, and its caller may still withdraw it.
const WAITING: u8 = 0;
/// A batch has taken the unit, so it may be applied.
const TAKEN: u8 = 1;
/// The caller timed out first, so no batch may take the unit.
const GIVEN_UP: u8 = 2;

impl Writer {
    /// Creates a writer with an empty queue.
    pub(crate) fn new(group: GroupId, proposer: Arc<dyn Propose>) -> Arc<Self> {
        Arc::new(Self {
            group,
            proposer,
            writes: Lane::new(),
            renewals: Lane::new(),
            out_of_space_since: Mutex::default(),
            timed_out: Mutex::default(),
            failed: Counter::default(),
            waits: DurationHistogram::default(),
            batches: DurationHistogram::default(),
        })
    }

    /// Proposes the commands, waits until they are applied, and returns their results in order.
    pub async fn write(
        self: &Arc<Self>,
        commands: Vec<Bytes>,
        origin: Origin,
        timeout: Duration,
    ) -> Result<Vec<CommandResult>, Unavailable> {
        let lane = if are_renewals(&commands) { &self.renewals } else { &self.writes };
        let (done, response) = oneshot::channel();
        let stage = Arc::new(AtomicU8::new(WAITING));
        let bytes = commands.iter().map(Bytes::len).sum();
        let since = Instant::now();
        let deadline = since + timeout;
        let unit =
            Unit { commands, bytes, origin, since, deadline, stage: Arc::clone(&stage), done };

        let batch = self.enqueue(lane, unit)?;
        if let Some(batch) = batch {
            // The batch runs in its own task, because this future may be dropped (Q2).
            tokio::spawn(Arc::clone(self).run(Arc::clone(lane), batch));
        }

        let group = self.group;
        let counted = u64::from(timeout >= COUNTED_TIMEOUT_MIN);
        let number = lane.arrived.fetch_add(counted, Ordering::Relaxed) + counted;
        match tokio::time::timeout_at(deadline, response).await {
            Ok(Ok(unknown @ Err(Unavailable::Unknown { .. }))) => unknown,
            Ok(Ok(result)) => {
                lane.resolved.fetch_max(number, Ordering::Relaxed);
                result
            }
            // The task that held the unit is gone, so the process is stopping.
            Ok(Err(_)) => Err(Unavailable::Unknown { group, waited: timeout }),
            Err(_) => Err(give_up(&stage, group, timeout)),
        }
    }

    /// Returns the number of commands that wait to be proposed.
    pub fn pending(&self) -> usize {
        [&self.writes, &self.renewals].iter().map(|lane| lane.queue.lock().commands).sum()
    }

    /// Returns the numbers of the writes since the last one that got a definite result.
    pub fn unresolved(&self) -> Range<u64> {
        self.writes.resolved.load(Ordering::Relaxed)..self.writes.arrived.load(Ordering::Relaxed)
    }

    /// Records that a write has timed out, after waiting this long in all its attempts.
    pub(crate) fn record_timeout(&self, waited: Duration) {
        // A client with a short deadline must not hide the timeouts of the others.
        if waited >= self.recent_timeout() / 2 {
            *self.timed_out.lock() = Some((Instant::now(), waited));
        }
    }

    /// Returns the wait of the last write that timed out, until as much time has passed again.
    pub fn recent_timeout(&self) -> Duration {
        let recent = self.timed_out.lock().filter(|(at, waited)| at.elapsed() < *waited);
        recent.map_or(Duration::ZERO, |(_, waited)| waited)
    }

    /// Returns for how long the group has rejected all of this node's writes that need space.
    pub(crate) fn out_of_space_for(&self) -> Duration {
        self.out_of_space_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Adds a unit, and takes the slot if it is free.
    fn enqueue(&self, lane: &Lane, unit: Unit) -> Result<Option<Vec<Unit>>, Unavailable> {
        let mut queue = lane.queue.lock();
        let commands = queue.commands + unit.commands.len();
        let bytes = queue.bytes + unit.bytes;
        let factor = if unit.origin == Origin::Here { 1 } else { 2 };
        let is_full =
            commands > factor * or_tiny(QUEUE_COMMANDS_MAX, 6) || bytes > factor * QUEUE_BYTES_MAX;
        if is_full && !queue.waiting.is_empty() {
            return Err(Unavailable::Busy { group: self.group });
        }
        lane.pipeline.group_commit.set_queued(commands);
        queue.commands = commands;
        queue.bytes = bytes;
        queue.waiting.push_back(unit);
        Ok(if queue.slot_taken { None } else { lane.next_batch(&mut queue) })
    }

    /// Submits batches until the queue is empty.
    async fn run(self: Arc<Self>, lane: Arc<Lane>, mut batch: Vec<Unit>) {
        loop {
            let started = Instant::now();
            let requests = batch.iter().map(|unit| unit.commands.len()).sum();
            let size = Size { requests, bytes: batch.iter().map(|unit| unit.bytes).sum() };
            batch.iter().for_each(|unit| self.waits.record(started - unit.since));
            let round = Arc::clone(&self).submit(batch);
            lane.pipeline.start(round, size, self.proposer.distance()).await;
            let Some(next) = lane.next_batch(&mut lane.queue.lock()) else { return };
            batch = next;
        }
    }

    async fn submit(self: Arc<Self>, mut units: Vec<Unit>) {
        if !self.proposer.leads() {
            units = self.reject_forwarded(units);
            if units.is_empty() {
                return;
            }
        }

        let started = Instant::now();
        let results = self.propose(&units).await;
        self.batches.record(started.elapsed());

        match results {
            Ok(results) => {
                let needs_space = |unit: &Unit| self.proposer.grows_state(&unit.commands);
                self.out_of_space_since.lock().take_if(|_| units.iter().any(needs_space));
                self.send_results(units, results);
            }
            Err(error) if error.is_out_of_space() => {
                self.out_of_space_since.lock().get_or_insert(started);
                self.submit_deletes(units, &error).await;
            }
            Err(error) => self.reject(units, &error),
        }
    }

    /// Resubmits only the deletes of a batch that was rejected for lack of space, because they free
    /// space.
    async fn submit_deletes(&self, units: Vec<Unit>, error: &Unavailable) {
        let (growing, deletes): (_, Vec<_>) =
            units.into_iter().partition(|unit| self.proposer.grows_state(&unit.commands));
        self.reject(growing, error);
        if deletes.is_empty() {
            return;
        }
        match self.propose(&deletes).await {
            Ok(results) => self.send_results(deletes, results),
            Err(error) => self.reject(deletes, &error),
        }
    }

    async fn propose(&self, units: &[Unit]) -> Result<Vec<CommandResult>, Unavailable> {
        let may_forward = units.iter().all(|unit| unit.origin != Origin::Peer);
        let deadline = units.iter().map(|unit| unit.deadline).max().unwrap_or_else(Instant::now);
        let commands = units.iter().flat_map(|unit| unit.commands.iter().cloned()).collect();
        self.proposer.propose(commands, may_forward, deadline).await
    }

    fn reject(&self, units: Vec<Unit>, error: &Unavailable) {
        for unit in units {
            self.failed.add_many(unit.commands.len() as u64);
            let _gone = unit.done.send(Err(error.clone()));
        }
    }

    /// Sends each unit its share of the results.
    fn send_results(&self, units: Vec<Unit>, results: Vec<CommandResult>) {
        let mut results = results.into_iter();
        for unit in units {
            let share: Vec<CommandResult> = results.by_ref().take(unit.commands.len()).collect();
            let whole = share.len() == unit.commands.len();
            // Too few results would mean that the state machine is of another release. The commands
            // may have run.
            let waited = Duration::ZERO;
            let result =
                whole.then_some(share).ok_or(Unavailable::Unknown { group: self.group, waited });
            let _gone = unit.done.send(result);
        }
    }

    fn reject_forwarded(&self, units: Vec<Unit>) -> Vec<Unit> {
        let (here, forwarded): (_, Vec<_>) =
            units.into_iter().partition(|unit| unit.origin != Origin::Peer);
        for unit in forwarded {
            let error = Unavailable::NotLeader { group: self.group, leader: None };
            let _gone = unit.done.send(Err(error));
        }
        here
    }
}

/// Whether the commands belong in the lane of renewals.
pub(crate) fn are_renewals(commands: &[Bytes]) -> bool {
    commands.iter().all(|command| Command::is_renewal(command))
}

impl Lane {
    fn new() -> Arc<Self> {
        let pipeline = Pipeline::new(GroupCommit::new(LINGER_FROM));
        Arc::new(Self { queue: Mutex::default(), pipeline, arrived: 0.into(), resolved: 0.into() })
    }

    /// Takes the next batch and holds the slot for it. Frees the slot if the queue is empty.
    fn next_batch(&self, queue: &mut WriteQueue) -> Option<Vec<Unit>> {
        let batch = queue.take();
        self.pipeline.group_commit.set_queued(queue.commands);
        queue.slot_taken = !batch.is_empty();
        queue.slot_taken.then_some(batch)
    }
}

impl WriteQueue {
    /// Takes the next batch, and drops the units whose callers have timed out.
    fn take(&mut self) -> Vec<Unit> {
        let mut batch: Vec<Unit> = Vec::new();
        let mut commands = 0;
        let mut bytes = 0;
        while let Some(unit) = self.waiting.front() {
            commands += unit.commands.len();
            bytes += unit.bytes;
            if !batch.is_empty()
                && (commands > or_tiny(BATCH_COMMANDS_MAX, 4) || bytes > BATCH_BYTES_MAX)
            {
                break;
            }

            let Some(unit) = self.waiting.pop_front() else { break };
            self.commands -= unit.commands.len();
            self.bytes -= unit.bytes;

            // This races with `give_up`: a unit that was reported as expired is never proposed
            // (Q1).
            let taken =
                unit.stage.compare_exchange(WAITING, TAKEN, Ordering::AcqRel, Ordering::Acquire);
            if taken.is_ok() {
                batch.push(unit);
            } else {
                commands -= unit.commands.len();
                bytes -= unit.bytes;
            }
        }
        batch
    }
}

/// Returns the error for a caller that timed out. The commands were certainly not applied only if
/// the caller withdraws its unit before a batch takes it.
fn give_up(stage: &AtomicU8, group: GroupId, waited: Duration) -> Unavailable {
    match stage.compare_exchange(WAITING, GIVEN_UP, Ordering::AcqRel, Ordering::Acquire) {
        Ok(_) => Unavailable::Expired { group, waited },
        Err(_) if InjectedBug::TimeoutAsFailure.is_active() => {
            Unavailable::Expired { group, waited }
        }
        Err(_) => Unavailable::Unknown { group, waited },
    }
}

#[cfg(test)]
mod tests;
