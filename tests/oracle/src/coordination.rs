//! Checks TTLs, transactions, watches, leases and locks.
//!
//! The [`workload`] runs on collections of its own, and records each request with its response as
//! an [`Exchange`]. At the end it reads each collection's whole change log through one more watch,
//! the *audit*. The audit shows what requests with an unknown outcome did, so no checker searches.
//! It is not trusted: it must be consistent in itself, and agree with every response.
//!
//! * [`replay`] runs the transactions of an ordered collection on a map, in revision order.
//! * [`watch`] compares the audit with the writes, and every other watcher with the audit.
//! * [`time`] checks that rows and leases end neither early nor never.
//! * [`locks`] checks fencing tokens and mutual exclusion.
//!
//! # Limits
//!
//! A collection must be empty when its audit starts, and must not be compacted or dropped. Every
//! value that a put writes must be unique. An early expiry is only found if a client learns of it
//! before it was due.

pub mod client;
pub mod locks;
pub mod log;
mod model;
pub mod protocol;
pub mod replay;
pub mod time;
pub mod watch;
pub mod workload;

use self::log::Log;
use self::protocol::{Exchange, Response};
use crate::finding::{Finding, Kind};
use crate::history::History;

/// Runs the four checkers on every collection that the history's exchanges have created.
pub fn check(history: &History, findings: &mut Vec<Finding>) {
    let mut report = |checker, violations: Vec<String>| {
        let found = violations.into_iter().map(|what| Finding::new(Kind::Violation, checker, what));
        findings.extend(found);
    };
    let is_rejected = |it: &&Exchange| matches!(it.response, Response::Rejected(_));
    let rejected = history.exchanges.iter().filter(is_rejected);
    report("responses", rejected.map(|it| format!("{it} is a valid request")).collect());
    for log in Log::all(&history.exchanges) {
        let log = match log {
            Ok(log) => log,
            Err(what) => {
                report("watch", vec![what]);
                continue;
            }
        };
        report("watch", watch::check(&log));
        report("time", time::check(&log, history.clocks.skew_ms));
        if log.is_ordered {
            report("replay", replay::check(&log));
            report("locks", locks::check(&log));
        }
    }
}
