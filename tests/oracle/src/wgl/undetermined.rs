//! Resolves writes with an unknown outcome before the search.
//!
//! Each such write doubles the search space, which matters most when no legal order exists.
//! Evidence from other responses removes most of them without changing the result:
//!
//! * U1: a write whose token was observed took effect before that response returned. So did the
//!   write whose value such a `cas` expected.
//! * U2: a write whose token was never observed is dropped. If it takes effect in some order, the
//!   row was overwritten before any read, so the order is also legal without it. Otherwise it can
//!   go last.
//! * U3: a delete is dropped if no later operation found the row absent, or found a value that
//!   begins with an append, which is what an append to an absent row leaves.
//!
//! U2 and U3 need responses that show their values. If one does not (a replayed response may omit
//! its value), the row keeps all its unknown writes, as optional steps.

use std::collections::HashMap;

use super::Searched;
use super::register::{Change, Found, State, Step};
use crate::history::{Op, Outcome};
use crate::row::{Entry, FOREVER, Observed, Row, Token};

/// The operations that matter for the search, with all that is known of them.
pub fn searched<'r, 'h>(row: &'r Row<'h>) -> Vec<Searched<'r, 'h>> {
    let evidence = Evidence::new(row);
    row.entries.iter().filter_map(|entry| evidence.searched(entry)).collect()
}

/// What the responses of a row prove about its unknown writes.
struct Evidence {
    /// For each token, the latest time at which its write can have taken effect.
    seen: HashMap<Token, u64>,
    /// The latest return of a response that shows that the row was absent.
    absent: Option<u64>,
    /// Whether some response omits the value.
    hidden: bool,
}

impl Evidence {
    fn new(row: &Row<'_>) -> Self {
        let mut evidence = Self { seen: HashMap::new(), absent: None, hidden: false };
        for entry in &row.entries {
            evidence.response(row, entry);
        }
        while evidence.conditions(row) {}
        evidence
    }

    fn response(&mut self, row: &Row<'_>, entry: &Entry<'_>) {
        self.sight(row, &entry.before, entry.ret);
        self.sight(row, &entry.after, entry.ret);
        if entry.before == Observed::Absent {
            self.absence(entry.ret);
        }
    }

    /// Adds the expected values of unknown `cas` operations that did take effect. Returns whether
    /// the evidence changed.
    fn conditions(&mut self, row: &Row<'_>) -> bool {
        let mut changed = false;
        let unknown = row.entries.iter().filter(|entry| is_unknown(entry));
        for entry in unknown {
            let Some(ret) = entry.wrote.and_then(|wrote| self.seen.get(&wrote).copied()) else {
                continue;
            };
            changed |= self.sight(row, &entry.expected, ret);
            if entry.expected == Observed::Absent {
                self.absence(ret);
            }
        }
        changed
    }

    /// Adds an observation of the row. Returns whether the evidence changed.
    fn sight(&mut self, row: &Row<'_>, seen: &Observed, ret: u64) -> bool {
        self.hidden |= matches!(seen, Observed::Present { value: None, .. });
        let value = seen.value().unwrap_or_default();
        let first = value.first().and_then(|token| row.writer(*token));
        if first.is_some_and(|first| first.operation.op == Op::Append) {
            self.absence(ret);
        }
        let mut changed = false;
        for token in value {
            let seen = self.seen.entry(*token).or_insert(FOREVER);
            changed |= ret < *seen;
            *seen = ret.min(*seen);
        }
        changed
    }

    fn absence(&mut self, ret: u64) {
        self.absent = self.absent.max(Some(ret));
    }

    fn searched<'r, 'h>(&self, entry: &'r Entry<'h>) -> Option<Searched<'r, 'h>> {
        let (ret, found, optional) = match entry.operation.outcome {
            Outcome::Ok => (entry.ret, Found::of(&entry.before), false),
            Outcome::Fail => return None,
            Outcome::Unknown => {
                let seen = entry.wrote.and_then(|wrote| self.seen.get(&wrote).copied());
                let matters = seen.is_some() || self.hidden || self.may_have_removed(entry);
                if !entry.may_change() || !matters {
                    return None;
                }
                let found = Found::of(&entry.expected);
                (seen.map_or(FOREVER, |ret| ret.max(entry.call)), found, seen.is_none())
            }
        };
        let missed = State::seen(&entry.expected).filter(|_| entry.operation.mismatch);
        let step = Step { found, missed, change: change(entry), optional };
        Some(Searched { entry, ret, step })
    }

    fn may_have_removed(&self, entry: &Entry<'_>) -> bool {
        entry.operation.op == Op::Delete && self.absent.is_some_and(|ret| ret >= entry.call)
    }
}

fn is_unknown(entry: &Entry<'_>) -> bool {
    entry.operation.outcome == Outcome::Unknown
}

fn change(entry: &Entry<'_>) -> Change {
    match (entry.operation.op, entry.wrote) {
        (Op::Put | Op::Cas, Some(token)) if !entry.operation.mismatch => {
            Change::Set(State::of(&[token]))
        }
        (Op::Append, Some(token)) => Change::Append(token),
        (Op::Delete, _) => Change::Set(State::ABSENT),
        _ => Change::None,
    }
}
