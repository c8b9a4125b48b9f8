//! Workload: what clients may ask of a row, what they are told, and the line of a
//! history that it makes.
//!
//! Drivers differ in how they reach a node. What they ask, and what an answer means,
//! they share, so that their histories mean the same.

use serde::{Deserialize, Serialize};

use crate::history::{Op, Operation, Outcome, Phase};

/// What to do with a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Read it.
    Get,
    /// Read what this node has, however old.
    GetStale,
    /// Write it.
    Put(String),
    /// Remove it.
    Delete,
    /// Write the second if it holds the first; `None`: if it is not there.
    Cas(Option<String>, String),
    /// Add to its end.
    Append(String),
}

impl Action {
    /// What a client asks by a `roll` of 0 to 99: half of the requests read; of the
    /// others, lists get `value` appended, registers are put (30 %), deleted (5 %) or
    /// written if they hold what `guess` says (15 %).
    #[must_use]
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
    #[must_use]
    pub fn reads(&self) -> bool {
        matches!(self, Self::Get | Self::GetStale)
    }

    /// Whether it uses its value up, which is written once.
    #[must_use]
    pub fn brings_a_value(&self) -> bool {
        matches!(self, Self::Put(_) | Self::Cas(..) | Self::Append(_))
    }
}

/// How the keys of lists begin.
const LIST: &str = "list";

/// The `n`-th row's key: half of the rows are lists that are appended to, half are
/// registers. `name` tells it from rows of the same number.
#[must_use]
pub fn key(n: u64, name: &str) -> String {
    let kind = if n.is_multiple_of(2) { LIST } else { "row" };
    format!("{kind}-{name}")
}

/// What a node answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// It was done, or read.
    Done {
        /// The row as it is afterwards, or the one that was removed.
        row: Option<Shown>,
        /// A condition did not hold: nothing was done.
        mismatch: bool,
    },
    /// It certainly was not done, for this reason.
    NotApplied(String),
    /// Nobody knows whether it was done, for this reason.
    Unknown(String),
}

impl Reply {
    /// Whether nobody knows.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// What two sendings of one request come to: what the first may have done, a
    /// refusal of the second does not undo.
    #[must_use]
    pub fn then(self, second: Self) -> Self {
        match (self, second) {
            (Self::Unknown(_), Self::NotApplied(why)) => Self::Unknown(why),
            (_, second) => second,
        }
    }
}

/// A row as an answer shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    /// What it holds; a replay does not show long values.
    pub value: Option<String>,
    /// Its version.
    pub version: u64,
}

/// A request with all its sendings, before what came of it.
#[derive(Clone, Debug)]
pub struct Asked {
    /// Names the operation.
    pub id: u64,
    /// Whose it was.
    pub proc: u64,
    /// The idempotency key, if the client chose one.
    pub req: Option<String>,
    /// The node that was asked last.
    pub node: String,
    /// The part of the run.
    pub phase: Phase,
    /// The row.
    pub key: String,
    /// What was asked.
    pub action: Action,
    /// Before the first byte was sent.
    pub call_ns: u64,
}

impl Asked {
    /// The line of the history, if `reply` was there at `ret_ns`.
    #[must_use]
    pub fn answered(self, reply: Reply, ret_ns: u64) -> Operation {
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
