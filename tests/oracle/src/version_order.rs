//! Checks linearizability in the order that the versions in the responses give.
//!
//! Every change of a row has a version and versions increase, so the order of changes is known and
//! no search is needed. The checker takes the changes by version and places each at the earliest
//! possible time: not before its call, and not before its predecessors. A read of a version goes
//! between the change that created it and the next change. An operation that cannot be placed
//! before its return is a violation.
//!
//! # What it proves
//!
//! Given the versions, a row is accepted exactly if it is linearizable, except as described under
//! Limits. The checker also finds two changes with one version, one version with two values, a
//! change that acted on a different row than its response reports, a condition that failed although
//! it held, and a version that was never written.
//!
//! # Limits
//!
//! A delete has no version of its own, but its response shows the removed row, so it goes after all
//! reads of that row and before the next change. A delete with an unknown outcome cannot be placed:
//! operations that found no row after its call are left to [`wgl`](crate::wgl). So is the exact
//! position of a write with an unknown outcome whose version was never observed. This checker only
//! places it before the values that contain its token.
//!
//! A row takes O(n log n) time.

mod slots;

use std::collections::HashSet;

use self::slots::{Slot, Slots};
use crate::finding::{Finding, Kind};
use crate::row::{Entry, FOREVER, Observed, Row};

const CHECKER: &str = "version_order";

/// Checks one row.
pub fn check(row: &Row<'_>, findings: &mut Vec<Finding>) {
    order(row, findings);
}

/// Checks one row, and returns the order that it found, as line numbers. The order may omit
/// operations with an unknown outcome, and those whose position depends on them.
pub fn order(row: &Row<'_>, findings: &mut Vec<Finding>) -> Option<Vec<usize>> {
    let slots = Slots::new(row, findings);
    acted_on(row, &slots, findings);
    missed(row, &slots, findings);
    // A delete whose outcome is unknown need not have happened, if all fits without.
    let placed = place(row, &slots, FOREVER).or_else(|_| place(row, &slots, slots.deleting));
    match placed {
        Ok(order) => Some(order.into_iter().map(|entry| entry.line).collect()),
        Err(why) => {
            findings.push(violation(why));
            None
        }
    }
}

fn violation(what: String) -> Finding {
    Finding::new(Kind::Violation, CHECKER, what)
}

/// Checks that each change acted on the row that was there.
fn acted_on(row: &Row<'_>, slots: &Slots<'_>, findings: &mut Vec<Finding>) {
    let changes = row.entries.iter().filter(|entry| entry.acknowledged());
    for entry in changes {
        let Some(version) = entry.after.version() else { continue };
        let wrong = match &entry.before {
            Observed::Nothing => None,
            Observed::Absent if slots.deleting <= entry.ret => None,
            Observed::Absent => acted_on_none(slots, entry, version),
            seen @ Observed::Present { .. } => acted_on_row(slots, entry, seen, version),
        };
        findings.extend(wrong.map(violation));
    }
}

fn acted_on_none(slots: &Slots<'_>, entry: &Entry<'_>, at: u64) -> Option<String> {
    let (version, slot) = slots.before(at)?;
    let maker = slot.shown_by;
    slot.deletes.is_empty().then(|| {
        format!("{entry} found no row, but no delete had removed version {version} of {maker}")
    })
}

fn acted_on_row(slots: &Slots<'_>, entry: &Entry<'_>, seen: &Observed, at: u64) -> Option<String> {
    let value = seen.value()?;
    // The version is unknown if the write has an unknown outcome and was never read.
    let (version, slot) = slots.of_value(value)?;
    if slot.value.is_some_and(|there| there != value) {
        return Some(format!("{entry} acted on another value than {} shows", slot.shown_by));
    }
    if version >= at {
        return Some(format!("{entry} acted on version {version}, made by {}", slot.shown_by));
    }
    if let Some(delete) = slot.deletes.first() {
        return Some(format!("{entry} acted on version {version}, which {delete} had removed"));
    }
    let (between, other) = slots.before(at).filter(|(before, _)| *before > version)?;
    let other = other.shown_by;
    Some(format!("{entry} acted on version {version}, but {other} had made it {between}"))
}

/// Checks that each failed condition really did not hold.
fn missed(row: &Row<'_>, slots: &Slots<'_>, findings: &mut Vec<Finding>) {
    for entry in row.entries.iter().filter(|entry| entry.operation.mismatch) {
        let by_version = entry.before.version().and_then(|version| slots.value(version));
        let shown = entry.before.value().or(by_version);
        let absent = entry.before == Observed::Absent && entry.expected == Observed::Absent;
        if absent || (shown.is_some() && shown == entry.expected.value()) {
            findings.push(violation(format!("{entry} failed although its condition held")));
        }
    }
}

/// The earliest time at which the next operation can have happened, and the operation that sets
/// this bound.
#[derive(Clone, Copy)]
struct Now<'r> {
    at: u64,
    because: Option<&'r Entry<'r>>,
}

impl<'r> Now<'r> {
    /// Puts operations that commute at the earliest time, each by itself.
    fn place_all(self, entries: &[&'r Entry<'r>]) -> Result<Self, String> {
        entries.iter().try_fold(self, |latest, entry| {
            let placed = self.place(entry, entry.ret)?;
            Ok(if placed.at > latest.at { placed } else { latest })
        })
    }

    /// Advances to the call time of `entry`, if that is later.
    fn after(self, entry: &'r Entry<'r>) -> Self {
        match entry.call > self.at {
            true => Self { at: entry.call, because: Some(entry) },
            false => self,
        }
    }

    /// Places an operation at the earliest time, which must not be after `ret`.
    fn place(self, entry: &'r Entry<'r>, ret: u64) -> Result<Self, String> {
        let placed = self.after(entry);
        match (placed.at > ret, placed.because) {
            (true, Some(because)) => Err(format!(
                "{entry} comes after {because} by version, but had ended before that began"
            )),
            _ => Ok(placed),
        }
    }
}

/// Places all operations in order, each at the earliest time. An operation that found no row goes
/// into the first gap between rows that can have been open at its call, because a later gap would
/// only delay it. Those that returned at or after `deleting` are omitted.
fn place<'r>(
    row: &'r Row<'_>,
    slots: &Slots<'r>,
    deleting: u64,
) -> Result<Vec<&'r Entry<'r>>, String> {
    let latest = latest(slots);
    let mut latest = latest.iter().copied().chain([FOREVER]);
    let mut order = Vec::new();
    let mut absences = absences(row, deleting).into_iter().peekable();
    let mut unseen = HashSet::new();
    let mut now = Now { at: 0, because: None };
    let mut gap_end = latest.next();
    // The first gap is before the first row.
    let mut absent = true;
    for slot in slots.iter().map(Some).chain([None]) {
        let end = gap_end.unwrap_or(FOREVER);
        let mut here = Vec::new();
        while let Some(found_none) = absences.next_if(|entry| absent && entry.call <= end) {
            here.push(found_none);
        }
        if let Some(late) = here.iter().find(|entry| entry.ret < now.at) {
            return Err(there_was_one(late));
        }
        now = now.place_all(&here)?;
        order.extend(here);
        let Some(slot) = slot else { break };
        for writer in slots.unseen(row, slot).filter(|writer| unseen.insert(writer.line)) {
            now = now.after(writer);
            order.push(writer);
        }
        if let Some(maker) = slot.maker {
            now = now.place(maker, slot.ret())?;
            order.push(maker);
        }
        now = now.place_all(&slot.reads)?;
        order.extend(&slot.reads);
        now = slot.deletes.iter().try_fold(now, |now, delete| now.place(delete, delete.ret))?;
        order.extend(&slot.deletes);
        absent = !slot.deletes.is_empty();
        gap_end = latest.next();
    }
    absences.next().map_or(Ok(order), |entry| Err(there_was_one(entry)))
}

fn there_was_one(entry: &Entry<'_>) -> String {
    format!("{entry} found no row, but the row existed throughout")
}

/// By slot: the latest time at which its change can have happened.
fn latest(slots: &Slots<'_>) -> Vec<u64> {
    let mut latest: Vec<u64> = slots.iter().map(Slot::first_ret).collect();
    let mut bound = FOREVER;
    for time in latest.iter_mut().rev() {
        bound = bound.min(*time);
        *time = bound;
    }
    latest
}

/// Returns the operations that found no row and have no version, sorted by call time. Omits those
/// that a delete with an unknown position may explain.
fn absences<'r>(row: &'r Row<'_>, deleting: u64) -> Vec<&'r Entry<'r>> {
    let absent = row.entries.iter().filter(|entry| entry.before == Observed::Absent);
    let absent = absent.filter(|entry| entry.after.version().is_none());
    let mut absent: Vec<_> = absent.filter(|entry| entry.ret < deleting).collect();
    absent.sort_by_key(|entry| entry.call);
    absent
}
