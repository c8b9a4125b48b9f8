//! Submits commands for scenarios, and checks whether they commit.

use std::time::Duration;

use oracle::workload::{Action, Reply};

use crate::clerk::Answer;
use crate::scene::{Held, Scene, ensure};

/// The row that a scenario's own commands append to.
pub const ROW: &str = "list-log";

/// A row that is only ever deleted.
const DELETED: &str = "deleted";

/// The timeout for a command to be applied on all connected nodes.
pub const COMMIT_MAX: Duration = Duration::from_secs(10);

/// The timeout of a command that is sent to a single node.
const PATIENCE: Duration = Duration::from_secs(2);

/// How long to check that a group without a majority commits nothing.
const STANDSTILL: Duration = Duration::from_secs(2);

impl Scene<'_, '_> {
    /// The next command.
    pub fn command(&mut self) -> Action {
        self.tokens += 1;
        Action::Append(format!("c{};", self.tokens))
    }

    /// Sends the next command through the connected nodes, retrying until it succeeds.
    pub fn give(&mut self) -> Answer {
        self.give_to(ROW)
    }

    /// Like [`Scene::give`], but appends to `row`.
    pub fn give_to(&mut self, row: &str) -> Answer {
        let command = self.command();
        self.own.settle(row, command)
    }

    /// Has the next command committed, and applied by `nodes` of those that are up,
    /// within ten seconds. Returns an index that covers it.
    pub fn agree(&mut self, nodes: usize) -> Held<u64> {
        let given = self.give();
        let took = self.until(COMMIT_MAX, "a command succeeds", |_| given.is_done())?;
        let index = self.applied_anywhere();
        self.until(COMMIT_MAX.saturating_sub(took), "it is applied", |scene| {
            (0..scene.size()).filter(|n| scene.applied(*n) >= index).count() >= nodes
        })?;
        Ok(index)
    }

    /// Commits the next command, and waits until all connected nodes have applied it.
    pub fn agree_all(&mut self) -> Held<u64> {
        self.agree(self.connected().len())
    }

    /// Sends several commands sequentially, and waits until all have succeeded.
    pub fn commit(&mut self, commands: usize) -> Held {
        let given: Vec<_> = (0..commands).map(|_| self.give()).collect();
        self.all_done(&given, COMMIT_MAX)
    }

    /// Waits for all responses, and checks that all are successful.
    pub fn all_done(&mut self, answers: &[Answer], most: Duration) -> Held {
        let is_over = |_: &Self| answers.iter().all(|answer| answer.get().is_some());
        self.until(most, "every command ends", is_over)?;
        let refused = answers.iter().find(|answer| !answer.is_done());
        ensure(refused.is_none(), || format!("a command ended as {refused:?}"))
    }

    /// Sends the next command to `node` only.
    pub fn submit(&mut self, node: usize) -> Answer {
        self.submit_for(node, PATIENCE)
    }

    /// Sends the next command to `node` only, with the timeout `patience`.
    pub fn submit_for(&mut self, node: usize, patience: Duration) -> Answer {
        let command = self.command();
        self.runner.submit(node, ROW, command, patience)
    }

    /// Has `node` alone delete a row of its own.
    pub fn submit_delete(&self, node: usize) -> Answer {
        self.runner.submit(node, DELETED, Action::Delete, PATIENCE)
    }

    /// Proposes entries directly to the node's log. The normal write path would hold them back
    /// while there is no majority.
    pub fn enter(&mut self, node: usize, entries: usize) -> Vec<Answer> {
        let Some(group) = self.replica(node) else { return Vec::new() };
        (0..entries).map(|_| self.runner.enter(group.handle.clone())).collect()
    }

    /// Checks that nothing commits for two seconds, and that none of these requests succeeds.
    pub fn stands_still(&mut self, asked: &[Answer]) -> Held {
        let before = self.applied_anywhere();
        self.pass(STANDSTILL)?;
        let after = self.applied_anywhere();
        ensure(before == after, || format!("without a majority, {before} became {after}"))?;
        ensure(!asked.iter().any(Answer::is_done), || "done without a majority".to_owned())
    }

    /// The value of the scenario's row, as all agree.
    pub fn value(&mut self) -> Held<String> {
        let read = self.own.settle(ROW, Action::Get);
        self.until(COMMIT_MAX, "the row is read", |_| read.is_done())?;
        match read.get() {
            Some(Reply::Done { row: Some(row), .. }) => Ok(row.value.clone().unwrap_or_default()),
            _ => Ok(String::new()),
        }
    }
}
