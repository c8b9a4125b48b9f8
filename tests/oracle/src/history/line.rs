//! The records of a history, and their validation.
//!
//! `docs/internals/history-format.md` documents the format. Any change to it needs a new
//! [`FORMAT`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::coordination::protocol::{Clocks, Exchange};

/// The version of the format. Format 1 is the same without exchanges and clocks.
pub const FORMAT: u32 = 2;

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "line", rename_all = "snake_case")]
pub enum Line {
    /// The first line.
    Header(Header),
    /// A client request and its response.
    Op(Operation),
    /// An injected fault.
    Fault(Fault),
    /// What a replica held at the end.
    Digest(Digest),
    /// A process that ended.
    Exit(Exit),
    /// A request of the coordination workload, and its response.
    Exchange(Box<Exchange>),
    /// How wrong the clocks may be, for the checks of TTLs.
    Clocks(Clocks),
}

/// The producer and the plan of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// [`FORMAT`].
    pub format: u32,
    /// The seed of everything random in the run.
    pub seed: u64,
    /// The program that recorded it, with whatever names its version.
    pub made_by: String,
    /// The minimum coverage that the run must reach.
    pub plan: Plan,
}

/// The minimum coverage that a run must reach. The default requires nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The minimum number of operations.
    pub ops: u64,
    /// The minimum total number of faults that took effect.
    pub faults: u64,
    /// The minimum number of faults that took effect, by kind.
    pub kinds: BTreeMap<String, u64>,
    /// Outcomes that must have occurred.
    pub outcomes: BTreeSet<Outcome>,
}

impl Plan {
    /// Requires `ops` operations, each of `outcomes`, and one fault for each item of `kinds`.
    pub fn requiring<'a>(
        ops: u64,
        outcomes: impl IntoIterator<Item = Outcome>,
        kinds: impl Iterator<Item = &'a str>,
    ) -> Self {
        let mut counted = BTreeMap::new();
        for kind in kinds {
            *counted.entry(kind.to_owned()).or_default() += 1;
        }
        let faults = counted.values().sum();
        Self { ops, faults, kinds: counted, outcomes: outcomes.into_iter().collect() }
    }
}

/// A client request and its response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// Names the operation; unique in the history.
    pub id: u64,
    /// The client, which has one operation in flight at a time.
    pub proc: u64,
    /// The request id or idempotency key, if the client chose one.
    pub req: Option<String>,
    /// The node that received the request, or the last one if it was retried.
    pub node: String,
    /// The part of the run.
    pub phase: Phase,
    /// The type of the operation.
    pub op: Op,
    /// The row, with its collection if there are several.
    pub key: String,
    /// What `put` and `cas` write and `append` adds.
    pub arg: Option<String>,
    /// What `cas` expects in the row; none: no row.
    pub expected: Option<String>,
    /// The outcome that the client saw.
    pub outcome: Outcome,
    /// Whether the condition of a `cas` did not hold.
    pub mismatch: bool,
    /// The value in the response: that of the row after the operation, or of the row that a
    /// `delete` removed.
    pub out: Option<String>,
    /// The version in the response, or 0 if there was no row.
    pub ver: Option<u64>,
    /// Before the first byte was sent.
    pub call_ns: u64,
    /// After the last byte was read.
    pub ret_ns: Option<u64>,
}

/// The part of a run to which an operation belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// While faults were injected.
    Run,
    /// A linearizable read after all faults were healed and all writes had stopped.
    Final,
    /// A read of one replica's local copy, after all replicas had applied the same entries.
    Replica,
}

/// The type of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Write a value.
    Put,
    /// Read the row.
    Get,
    /// Remove the row.
    Delete,
    /// Write a value if the row holds what is expected.
    Cas,
    /// Add to the end of the value.
    Append,
}

/// The outcome of an operation, as its client saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The client received a result.
    Ok,
    /// It was certainly not applied and never will be.
    Fail,
    /// It may have been applied, or may yet be.
    Unknown,
}

/// An injected fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The kind of fault, such as `kill`.
    pub kind: String,
    /// What the fault was applied to.
    pub target: String,
    /// When it began.
    pub begin_ns: u64,
    /// When the fault ended, or `None` if it did not end or has no duration.
    pub end_ns: Option<u64>,
    /// Whether it was seen to take effect. One that was not does not count.
    pub installed: bool,
}

/// What a replica held at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Digest {
    /// The node that holds the replica.
    pub node: String,
    /// The replica's group.
    pub group: u64,
    /// The last applied log index.
    pub applied: u64,
    /// A digest of its rows, the same for the same rows.
    pub digest: String,
}

/// A process that ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exit {
    /// The node's name.
    pub node: String,
    /// The time of the exit.
    pub at_ns: u64,
    /// The cause: a signal, an exit status or a panic.
    pub how: String,
    /// Whether the driver intended the exit, or an active fault explains it.
    pub explained: bool,
}

/// Why a line contradicts itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Wrong {
    /// The format is not the one this program knows.
    #[error("format {found}, but this program knows formats up to {FORMAT}")]
    Format {
        /// The format version of the file.
        found: u32,
    },
    /// A header that is not the first line.
    #[error("a second header")]
    SecondHeader,
    /// A write without `arg`, or a read or delete with one.
    #[error("`arg` must be there for put, cas and append, and only for them")]
    Arg,
    /// The `arg` is not a single token.
    #[error("`arg` must not be empty, and have `;` at most as its last character")]
    Token,
    /// A field that only a `cas` may have is set.
    #[error("`expected` and `mismatch` are for cas; `mismatch` also needs outcome ok")]
    Condition,
    /// A successful operation has no version, or an impossible one.
    #[error("outcome ok needs `ver`, above 0 if the row was written or `out` is not null")]
    Version,
    /// A failed or unknown operation has a value or a version.
    #[error("`out` and `ver` are for outcome ok only")]
    NotOk,
    /// The return time is missing or precedes the call.
    #[error("`ret_ns` must be there unless the outcome is unknown, and not before `call_ns`")]
    Time,
    /// An operation in the phase `final` or `replica` is not a read.
    #[error("phases final and replica are for get only")]
    Phase,
    /// A fault that ended before it began.
    #[error("`end_ns` before `begin_ns`")]
    FaultTime,
}

impl Line {
    /// Checks that the line is consistent in itself.
    ///
    /// # Errors
    ///
    /// If it is not.
    pub fn validate(&self) -> Result<(), Wrong> {
        match self {
            Self::Header(header) => match header.format {
                1..=FORMAT => Ok(()),
                found => Err(Wrong::Format { found }),
            },
            Self::Op(operation) => operation.validate(),
            Self::Fault(fault) => match fault.end_ns {
                Some(end) if end < fault.begin_ns => Err(Wrong::FaultTime),
                _ => Ok(()),
            },
            Self::Exchange(exchange) if exchange.ret_ns < exchange.call_ns => Err(Wrong::Time),
            Self::Digest(_) | Self::Exit(_) | Self::Exchange(_) | Self::Clocks(_) => Ok(()),
        }
    }
}

impl Operation {
    /// Whether the client was told that the operation changed the row.
    pub fn acknowledged(&self) -> bool {
        self.outcome == Outcome::Ok && !self.mismatch && self.op != Op::Get
    }

    fn validate(&self) -> Result<(), Wrong> {
        let ok = self.outcome == Outcome::Ok;
        let writes = matches!(self.op, Op::Put | Op::Cas | Op::Append);
        if writes != self.arg.is_some() {
            return Err(Wrong::Arg);
        }
        if self.arg.as_deref().is_some_and(|arg| !is_token(arg)) {
            return Err(Wrong::Token);
        }
        let is_cas = self.op == Op::Cas;
        if (self.expected.is_some() && !is_cas) || (self.mismatch && !(is_cas && ok)) {
            return Err(Wrong::Condition);
        }
        if !ok && (self.out.is_some() || self.ver.is_some()) {
            return Err(Wrong::NotOk);
        }
        // A delete need not report which version it removed.
        let has_row = (writes && !self.mismatch) || (self.out.is_some() && self.op != Op::Delete);
        if ok && (self.ver.is_none() || (has_row && self.ver == Some(0))) {
            return Err(Wrong::Version);
        }
        match self.ret_ns {
            None if self.outcome != Outcome::Unknown => return Err(Wrong::Time),
            Some(ret) if ret < self.call_ns => return Err(Wrong::Time),
            _ => {}
        }
        if self.phase != Phase::Run && self.op != Op::Get {
            return Err(Wrong::Phase);
        }
        Ok(())
    }
}

fn is_token(text: &str) -> bool {
    let inner = text.strip_suffix(';').unwrap_or(text);
    !inner.is_empty() && !inner.contains(';')
}
