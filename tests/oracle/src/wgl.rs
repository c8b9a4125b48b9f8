//! Searches for an order of a row's operations that explains all responses.
//!
//! The search uses the algorithm of Wing, Gong and Lowe, and models each row as a register that
//! holds a value or nothing. It ignores versions, so it is independent of
//! [`version_order`](crate::version_order), and it decides what that checker leaves open: absence,
//! and deletes with an unknown outcome.
//!
//! # What it proves
//!
//! Whether values and absence are linearizable. A failed operation has no effect. One with an
//! unknown outcome may take effect at any later time, or never.
//!
//! A candidate order, such as the version order, is verified first. If it explains all responses,
//! no search is needed.
//!
//! # Limits
//!
//! The search is exponential in the number of concurrent operations and unknown outcomes on a row.
//! [`undetermined`] removes most of the latter. A row beyond the [`Limits`] is undecided, which
//! counts as a failure, so workloads must keep rows within them. Each cached state takes one bit
//! per operation, so `ops_max` times `steps_max` bounds the memory, at about 600 MB with the
//! defaults.

pub mod register;
pub mod undetermined;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use porcupine_rs::CheckResult;

use self::register::{Budget, Register, State, Step};
use crate::finding::{Finding, Kind};
use crate::row::{Entry, FOREVER, Row};

const CHECKER: &str = "wgl";

/// Limits on the search of one row.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most operations of a row. The memory for one state grows with them.
    pub ops_max: usize,
    /// The most operations of a row in flight at once. Beyond some 20 a search of
    /// a thousand operations does not end.
    pub in_flight_max: usize,
    /// The most steps of the model, which bound time and memory alike on any machine.
    pub steps_max: u64,
    /// The timeout of a search, in case steps are slow.
    pub time_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            ops_max: 4_000,
            in_flight_max: 24,
            steps_max: 4_000_000,
            time_max: Duration::from_secs(20),
        }
    }
}

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchResult {
    /// A legal order exists.
    Legal,
    /// No legal order exists.
    Illegal,
    /// The search reached a limit.
    Undecided,
}

/// An operation as it is searched.
#[derive(Clone, Debug)]
pub struct Searched<'r, 'h> {
    /// The operation.
    pub entry: &'r Entry<'h>,
    /// The latest time at which the operation can have taken effect.
    pub ret: u64,
    /// What it did.
    pub step: Step,
}

/// Checks one row. `guess` is an order, as lines of the history, that may explain it.
pub fn check(row: &Row<'_>, guess: Option<&[usize]>, limits: &Limits, findings: &mut Vec<Finding>) {
    let mut searched = undetermined::searched(row);
    if guess.is_some_and(|guess| explains(guess, &searched)) {
        return;
    }
    let (ops, in_flight) = (searched.len(), in_flight(&searched));
    if ops > limits.ops_max || in_flight > limits.in_flight_max {
        let what = format!(
            "row {:?}: {ops} operations, {in_flight} in flight at once; at most {} and {} are \
             searched",
            row.key, limits.ops_max, limits.in_flight_max
        );
        findings.push(Finding::new(Kind::Undecided, CHECKER, what));
        return;
    }
    match search(&searched, limits) {
        SearchResult::Legal => {}
        SearchResult::Undecided => {
            let Limits { steps_max, time_max, .. } = limits;
            let what = format!(
                "row {:?}: no result after {steps_max} steps or {time_max:?}, of {ops} \
                 operations, {in_flight} in flight at once",
                row.key
            );
            findings.push(Finding::new(Kind::Undecided, CHECKER, what));
        }
        SearchResult::Illegal => {
            searched.sort_by_key(|searched| searched.ret);
            let what = match first_impossible(&searched, limits) {
                Some(entry) => format!("no order explains {entry} and what ended before it"),
                None => format!("row {:?}: no order explains its responses", row.key),
            };
            findings.push(Finding::new(Kind::Violation, CHECKER, what));
        }
    }
}

/// Whether `order` explains all responses: it contains every required operation, respects real
/// time, and gives each operation the state that it observed.
pub fn explains(order: &[usize], searched: &[Searched<'_, '_>]) -> bool {
    let mut left: HashMap<usize, _> = searched.iter().map(|s| (s.entry.line, s)).collect();
    let mut state = State::ABSENT;
    let mut last_call = 0;
    for line in order {
        // Operations that are omitted from the search had no observed effect.
        let Some(searched) = left.remove(line) else { continue };
        last_call = searched.entry.call.max(last_call);
        match searched.step.from(state) {
            Some(next) if searched.ret >= last_call => state = next,
            _ => return false,
        }
    }
    // A write that was never observed and never returned may come last, or never apply.
    left.values().all(|searched| searched.ret == FOREVER)
}

/// Searches for an order.
pub fn search(searched: &[Searched<'_, '_>], limits: &Limits) -> SearchResult {
    let budget: Budget = Arc::new(AtomicU64::new(limits.steps_max));
    let operations: Vec<_> = searched
        .iter()
        .map(|searched| porcupine_rs::Operation::<Register> {
            client_id: None,
            call_time: time(searched.entry.call),
            return_time: time(searched.ret),
            op: (searched.step, Arc::clone(&budget)),
            metadata: None,
        })
        .collect();
    let result = porcupine_rs::check_operations_timeout(&operations, limits.time_max);
    match result {
        CheckResult::Ok => SearchResult::Legal,
        // Without budget the model rejects every step, which looks like an illegal history.
        CheckResult::Illegal if budget.load(Ordering::Relaxed) > 0 => SearchResult::Illegal,
        CheckResult::Illegal | CheckResult::Unknown => SearchResult::Undecided,
    }
}

/// The first operation, by return, up to which there is no order.
fn first_impossible<'r, 'h>(
    by_return: &[Searched<'r, 'h>],
    limits: &Limits,
) -> Option<&'r Entry<'h>> {
    let (mut possible, mut impossible) = (0, by_return.len());
    while impossible - possible > 1 {
        let middle = usize::midpoint(possible, impossible);
        match search(&until(by_return, middle), limits) {
            SearchResult::Illegal => impossible = middle,
            SearchResult::Legal | SearchResult::Undecided => possible = middle,
        }
    }
    by_return.get(possible).map(|searched| searched.entry)
}

/// The history as it was when the first `count` operations had returned: of those in
/// flight, writes may have taken effect.
fn until<'r, 'h>(by_return: &[Searched<'r, 'h>], count: usize) -> Vec<Searched<'r, 'h>> {
    let (returned, rest) = by_return.split_at(count);
    let end = returned.last().map_or(0, |last| last.ret);
    let in_flight = rest.iter().filter(|searched| searched.entry.call <= end);
    let in_flight = in_flight.filter(|searched| searched.entry.may_change()).map(|searched| {
        let step = Step { optional: true, ..searched.step };
        Searched { ret: FOREVER, step, ..searched.clone() }
    });
    returned.iter().cloned().chain(in_flight).collect()
}

/// The most operations in flight at once.
fn in_flight(searched: &[Searched<'_, '_>]) -> usize {
    let calls = searched.iter().map(|searched| (searched.entry.call, 0));
    let returns = searched.iter().map(|searched| (searched.ret, 1));
    let mut times: Vec<(u64, u8)> = calls.chain(returns).collect();
    times.sort_unstable();
    let (mut now, mut most) = (0_usize, 0);
    for (_, ends) in times {
        now = if ends == 0 { now + 1 } else { now.saturating_sub(1) };
        most = most.max(now);
    }
    most
}

fn time(ns: u64) -> i64 {
    i64::try_from(ns).unwrap_or(i64::MAX)
}
