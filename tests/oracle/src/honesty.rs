//! Checks that a write that was reported as failed never took effect.
//!
//! # What it proves
//!
//! The outcome `fail` promises that a write was not and never will be applied. No read, including
//! reads of replicas, saw the token of such a write.
//!
//! # Limits
//!
//! A failed write that was applied goes undetected if the row was overwritten before any client
//! read it. A failed delete has no token; the linearizability checkers detect it.

use std::collections::HashSet;

use crate::finding::{Finding, Kind};
use crate::history::Outcome;
use crate::row::Row;

const CHECKER: &str = "honesty";

/// Checks one row.
pub fn check(row: &Row<'_>, findings: &mut Vec<Finding>) {
    let mut reported = HashSet::new();
    for (entry, value) in row.seen() {
        let writers = value.iter().filter_map(|token| row.writer(*token));
        for writer in writers.filter(|writer| writer.operation.outcome == Outcome::Fail) {
            if reported.insert(writer.line) {
                let what = format!("{writer} was reported as not applied, but is in {entry}");
                findings.push(Finding::new(Kind::Violation, CHECKER, what));
            }
        }
    }
}
