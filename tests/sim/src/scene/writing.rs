//! Submits commands for scenarios, and checks whether they commit.

use std::time::Duration;

use oracle::workload::{Action, Reply};

use crate::clerk::Response;
use crate::scene::{Checked, Scene, ensure};

/// The row that a scenario's own commands append to.
pub const ROW: &str = "list-log";

/// A row that is only ever deleted.
const DELETED: &str = "deleted";

/// The timeout for a command to be applied on all connected nodes.
pub const COMMIT_MAX: Duration = Duration::from_secs(10);

/// The timeout of a command that is sent to a single node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to check that a group without a majority commits nothing.
const STANDSTILL: Duration = Duration::from_secs(2);

impl Scene<'_, '_> {
    /// The next command.
    pub fn command(&mut self) -> Action {
        self.tokens += 1;
        Action::Append(format!("c{};", self.tokens))
    }

    /// Sends the next command through the connected nodes, retrying until it succeeds.
    pub fn give(&mut self) -> Response {
        self.give_to(ROW)
    }

    /// Like [`Scene::give`], but appends to `row`.
    pub fn give_to(&mut self, row: &str) -> Response {
        let command = self.command();
        self.own.settle(row, command)
    }

    /// Has the next command committed, and applied by `nodes` of those that are up,
    /// within ten seconds. Returns an index that covers it.
    pub fn agree(&mut self, nodes: usize) -> Checked<u64> {
        let given = self.give();
        let took = self.until(COMMIT_MAX, "a command succeeds", |_| given.is_done())?;
        let index = self.applied_anywhere();
        self.until(COMMIT_MAX.saturating_sub(took), "it is applied", |scene| {
            (0..scene.size()).filter(|n| scene.applied(*n) >= index).count() >= nodes
        })?;
        Ok(index)
    }

    /// Commits the next command, and waits until all connected nodes have applied it.
    pub fn agree_all(&mut self) -> Checked<u64> {
        self.agree(self.connected().len())
    }

    /// Sends several commands sequentially, and waits until all have succeeded.
    pub fn commit(&mut self, commands: usize) -> Checked {
        let given: Vec<_> = (0..commands).map(|_| self.give()).collect();
        self.all_done(&given, COMMIT_MAX)
    }

    /// Waits for all responses, and checks that all are successful.
    pub fn all_done(&mut self, responses: &[Response], most: Duration) -> Checked {
        let is_over = |_: &Self| responses.iter().all(|response| response.get().is_some());
        self.until(most, "every command ends", is_over)?;
        let rejected = responses.iter().find(|response| !response.is_done());
        ensure(rejected.is_none(), || format!("a command ended as {rejected:?}"))
    }

    /// Sends the next command to `node` only.
    pub fn submit(&mut self, node: usize) -> Response {
        self.submit_for(node, REQUEST_TIMEOUT)
    }

    /// Sends the next command to `node` only, with the timeout `time_limit`.
    pub fn submit_for(&mut self, node: usize, time_limit: Duration) -> Response {
        let command = self.command();
        self.runner.submit(node, ROW, command, time_limit)
    }

    /// Has `node` alone delete a row of its own.
    pub fn submit_delete(&self, node: usize) -> Response {
        self.runner.submit(node, DELETED, Action::Delete, REQUEST_TIMEOUT)
    }

    /// Proposes entries directly to the node's log. The normal write path would hold them back
    /// while there is no majority.
    pub fn enter(&mut self, node: usize, entries: usize) -> Vec<Response> {
        let Some(group) = self.replica(node) else { return Vec::new() };
        (0..entries).map(|_| self.runner.enter(group.handle.clone())).collect()
    }

    /// Checks that nothing commits for two seconds, and that none of these requests succeeds.
    pub fn stays_stalled(&mut self, sent: &[Response]) -> Checked {
        let before = self.applied_anywhere();
        self.pass(STANDSTILL)?;
        let after = self.applied_anywhere();
        ensure(before == after, || format!("without a majority, {before} became {after}"))?;
        ensure(!sent.iter().any(Response::is_done), || "done without a majority".to_owned())
    }

    /// The value of the scenario's row, as all agree.
    pub fn value(&mut self) -> Checked<String> {
        let read = self.own.settle(ROW, Action::Get);
        self.until(COMMIT_MAX, "the row is read", |_| read.is_done())?;
        match read.get() {
            Some(Reply::Done { row: Some(row), .. }) => Ok(row.value.clone().unwrap_or_default()),
            _ => Ok(String::new()),
        }
    }
}
