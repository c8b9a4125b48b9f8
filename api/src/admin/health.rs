//! Assesses the health of a cluster from the statuses of its nodes.
//!
//! `rdbctl status` and `/v1/health` differ only in how they fetch the statuses. A [`Report`] merges
//! them into one view, [`problems`] finds what is wrong in it, and [`summary`] says so in one line.
//!
//! The nodes respond at slightly different times while the cluster keeps running, so a lag of a few
//! entries is normal.

mod problem;
mod report;

use serde::Serialize;

pub use problem::{
    ADD_A_GROUP, LAG_ENTRIES_MAX, Problem, RECENT_ELECTIONS_MAX, SEE_MOVES, UNAPPLIED_ENTRIES_MAX,
    problems,
};
pub use report::{Endpoint, Group, Node, Replica, Report, Response};

use crate::cluster::WarningCode;

/// A warning that is not a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Notice {
    /// The code of a cluster's warning, or `auth` or `history`.
    pub code: String,
    /// What the operator should know.
    pub message: String,
}

/// Returns the warnings that no problem covers.
#[must_use]
pub fn notices(report: &Report) -> Vec<Notice> {
    let notice = |code: &str, message: &str| Notice { code: code.into(), message: message.into() };
    let warnings = report.warnings.iter();
    let uncovered = warnings
        .filter(|it| it.code != WarningCode::NoMajority && problem::of_warning(it).is_none());
    (uncovered.map(|it| notice(&it.code.to_string(), &it.message)))
        .chain(report.auth_warnings.iter().map(|message| notice("auth", message)))
        .chain(report.history_warnings.iter().map(|message| notice("history", message)))
        .collect()
}

/// Says in one line how many problems there are, and how many more nodes may fail.
#[must_use]
pub fn summary(report: &Report, problems: &[Problem]) -> String {
    let health = match problems.len() {
        0 => "healthy".to_owned(),
        1 => "1 problem".to_owned(),
        many => format!("{many} problems"),
    };
    let spare = match report.spare() {
        _ if report.groups.is_empty() => return health,
        None => "a group has no majority".to_owned(),
        Some(0) => "tolerates no further loss".to_owned(),
        Some(1) => "tolerates the loss of 1 more node".to_owned(),
        Some(spare) => format!("tolerates the loss of {spare} more nodes"),
    };
    format!("{health}; {spare}")
}
