//! Checks that a run did enough to be meaningful.
//!
//! # What it proves
//!
//! The run met the plan in its header: the number of operations, the number of faults that took
//! effect (in total and by kind), and the required outcomes.
//!
//! # Limits
//!
//! The check is only as strong as the plan. A history without operations always fails.

use crate::finding::{Finding, Kind};
use crate::history::{History, Plan};

const CHECKER: &str = "coverage";

/// Checks a run against its plan.
pub fn check(history: &History, findings: &mut Vec<Finding>) {
    let Plan { ops, faults, kinds, outcomes } = &history.header.plan;
    let mut at_least = |what: &str, planned: u64, found: usize| {
        if (found as u64) < planned {
            let what = format!("{found} {what}, of {planned} planned");
            findings.push(Finding::new(Kind::Violation, CHECKER, what));
        }
    };
    at_least("operations", (*ops).max(1), history.operations.len());
    let installed = || history.faults.iter().filter(|fault| fault.installed);
    at_least("faults installed", *faults, installed().count());
    for (kind, planned) in kinds {
        let found = installed().filter(|fault| fault.kind == *kind).count();
        at_least(&format!("faults `{kind}` installed"), *planned, found);
    }
    for outcome in outcomes {
        let operations = history.operations.iter().map(|recorded| &recorded.operation);
        let found = operations.filter(|operation| operation.outcome == *outcome).count();
        at_least(&format!("operations with outcome {outcome:?}"), 1, found);
    }
}
