//! Checks that each write took effect at most once, and in order.
//!
//! # What it proves
//!
//! For every observed value, including reads of replicas:
//!
//! * No value holds a token twice, and no write made two versions.
//! * No value holds a token that was never written to this row.
//! * The order of a value's tokens respects real time: if one write returned before another was
//!   called, its token comes first. In particular, the tokens of one client are in the order in
//!   which it sent them.
//!
//! [`durability`](crate::durability) checks that acknowledged tokens are present.
//!
//! # Limits
//!
//! A duplicate goes undetected if the row was overwritten before any client read it.

use std::collections::{HashMap, HashSet};

use crate::finding::{Finding, Kind};
use crate::row::{Entry, Row, Token};

const CHECKER: &str = "exactly_once";

/// Checks one row.
pub fn check(row: &Row<'_>, findings: &mut Vec<Finding>) {
    let mut reported = HashSet::new();
    for (entry, value) in row.seen() {
        for (kind, token, what) in wrong(row, entry, value) {
            if reported.insert((kind, token)) {
                findings.push(Finding::new(kind, CHECKER, what));
            }
        }
    }
    versions(row, findings);
}

/// Returns the anomalies in one observed value.
fn wrong(row: &Row<'_>, entry: &Entry<'_>, value: &[Token]) -> Vec<(Kind, Token, String)> {
    let mut wrong = Vec::new();
    let mut here = HashSet::new();
    let mut last_called: Option<&Entry<'_>> = None;
    for token in value {
        if value.len() > 1 && !here.insert(*token) {
            let text = row.tokens.text(*token);
            wrong.push((Kind::Double, *token, format!("{entry} holds {text:?} twice")));
        }
        let Some(writer) = row.writer(*token) else {
            let text = row.tokens.text(*token);
            let what = format!("{entry} holds {text:?}, never written to this row");
            wrong.push((Kind::Violation, *token, what));
            continue;
        };
        if let Some(before) = last_called.filter(|before| writer.ret < before.call) {
            let what = format!("{entry} holds {before} before {writer}, which had returned");
            wrong.push((Kind::Violation, *token, what));
        }
        if last_called.is_none_or(|last| writer.call > last.call) {
            last_called = Some(writer);
        }
    }
    wrong
}

/// Finds writes that made two versions.
fn versions(row: &Row<'_>, findings: &mut Vec<Finding>) {
    let mut made: HashMap<Token, (u64, &Entry<'_>)> = HashMap::new();
    let mut reported = HashSet::new();
    for entry in row.entries.iter().chain(&row.replica_reads) {
        for seen in [&entry.before, &entry.after] {
            let (Some(version), Some(token)) =
                (seen.version(), seen.value().and_then(<[Token]>::last))
            else {
                continue;
            };
            let (first, by) = *made.entry(*token).or_insert((version, entry));
            if first != version && reported.insert(*token) {
                let text = row.tokens.text(*token);
                let what = format!("{text:?} made version {first} in {by} and another in {entry}");
                findings.push(Finding::new(Kind::Double, CHECKER, what));
            }
        }
    }
}
