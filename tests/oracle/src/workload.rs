//! The requests and responses of test clients, and their conversion to history lines.
//!
//! Drivers differ in how they reach a node, but share these types, so that their histories have the
//! same meaning.

use serde::{Deserialize, Serialize};

use crate::history::{Op, Operation, Outcome, Phase};

/// What to do with a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Read it.
    Get,
    /// Read the node's local copy, which may be stale.
    GetStale,
    /// Write it.
    Put(String),
    /// Remove it.
    Delete,
    /// Write the second value if the row holds the first. `None` expects no row.
    Cas(Option<String>, String),
    /// Add to its end.
    Append(String),
}

impl Action {
    /// Chooses an action from a `roll` of 0 to 99. Half of the requests are reads. Otherwise a list
    /// gets `value` appended, and a register gets a put (30 %), a delete (5 %) or a `cas` that
    /// expects `guess` (15 %).
    pub fn rolled(
        roll: u32,
        key: &str,
        value: String,
        guess: impl FnOnce() -> Option<String>,
    ) -> Self {
        match roll {
            0..50 => Self::Get,
            _ if key.starts_with(LIST) => Self::Append(value),
            50..80 => Self::Put(value),
            80..85 => Self::Delete,
            _ => Self::Cas(guess(), value),
        }
    }

    /// Whether it changes nothing.
    pub fn reads(&self) -> bool {
        matches!(self, Self::Get | Self::GetStale)
    }

    /// Whether the action consumes its value. Each value may be written only once.
    pub fn brings_a_value(&self) -> bool {
        matches!(self, Self::Put(_) | Self::Cas(..) | Self::Append(_))
    }
}

/// The key prefix of lists.
const LIST: &str = "list";

/// Returns the key of row `n`. Half of the rows are lists that are appended to, and half are
/// registers. `name` makes the key unique.
pub fn key(n: u64, name: &str) -> String {
    let kind = if n.is_multiple_of(2) { LIST } else { "row" };
    format!("{kind}-{name}")
}

/// A node's response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The request succeeded.
    Done {
        /// The row as it is afterwards, or the one that was removed.
        row: Option<Shown>,
        /// The condition did not hold, so nothing changed.
        mismatch: bool,
    },
    /// The request was definitely not applied, for this reason.
    NotApplied(String),
    /// The outcome is unknown, for this reason.
    Unknown(String),
}

impl Reply {
    /// Whether the outcome is unknown.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Combines the responses of two attempts. If the first is unknown, a rejection of the second
    /// leaves the outcome unknown.
    #[must_use]
    pub fn then(self, second: Self) -> Self {
        match (self, second) {
            (Self::Unknown(_), Self::NotApplied(why)) => Self::Unknown(why),
            (_, second) => second,
        }
    }
}

/// A row as a response shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    /// The value. A replayed response omits long values.
    pub value: Option<String>,
    /// Its version.
    pub version: u64,
}

/// A request, including its retries, whose outcome is not yet recorded.
#[derive(Clone, Debug)]
pub struct Invocation {
    /// Names the operation.
    pub id: u64,
    /// The client.
    pub proc: u64,
    /// The idempotency key, if the client chose one.
    pub req: Option<String>,
    /// The node that received the last attempt.
    pub node: String,
    /// The part of the run.
    pub phase: Phase,
    /// The row.
    pub key: String,
    /// The requested action.
    pub action: Action,
    /// Before the first byte was sent.
    pub call_ns: u64,
}

impl Invocation {
    /// Returns the history line for `reply`, which arrived at `ret_ns`.
    pub fn complete(self, reply: Reply, ret_ns: u64) -> Operation {
        let (op, arg, expected) = match self.action {
            Action::Get | Action::GetStale => (Op::Get, None, None),
            Action::Put(value) => (Op::Put, Some(value), None),
            Action::Delete => (Op::Delete, None, None),
            Action::Cas(expected, value) => (Op::Cas, Some(value), expected),
            Action::Append(value) => (Op::Append, Some(value), None),
        };
        let (outcome, row, mismatch) = match reply {
            Reply::Done { row, mismatch } => (Outcome::Ok, row, mismatch),
            Reply::NotApplied(_) => (Outcome::Fail, None, false),
            Reply::Unknown(_) => (Outcome::Unknown, None, false),
        };
        let version = row.as_ref().map_or(0, |row| row.version);
        Operation {
            id: self.id,
            proc: self.proc,
            req: self.req,
            node: self.node,
            phase: self.phase,
            op,
            key: self.key,
            arg,
            expected,
            outcome,
            mismatch,
            out: row.and_then(|row| row.value),
            ver: (outcome == Outcome::Ok).then_some(version),
            call_ns: self.call_ns,
            ret_ns: (outcome != Outcome::Unknown).then_some(ret_ns),
        }
    }
}
