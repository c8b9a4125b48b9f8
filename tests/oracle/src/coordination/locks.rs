//! Checks fencing tokens and mutual exclusion.
//!
//! # What it proves
//!
//! * A client gets a token only if its row, created at that revision, was first in the queue.
//! * Tokens increase: no client gets a lower token than one that was returned before it asked.
//! * Holders do not overlap. A client holds a lock from the response with its token until it
//!   releases the lock, or its lease may have expired.
//! * A write that is guarded by a token fails once a higher token has been returned.

use std::collections::{BTreeMap, BTreeSet};

use super::log::{CollectionState, Log, apply};
use super::protocol::{Compare, Exchange, Keys, Operand, Relation, Request, Response};
use super::time;

/// A response that said that a client holds a lock.
struct Grant<'h> {
    exchange: &'h Exchange,
    name: &'h str,
    lease: &'h str,
    token: u64,
}

/// The key of a contender's row.
pub fn contender_key(name: &str, lease: &str) -> String {
    format!("{name}/{lease}")
}

/// The compare that holds while the contender with this lease and token has its row.
pub fn guard(name: &str, lease: &str, token: u64) -> Compare {
    let keys = Keys::Key(contender_key(name, lease));
    Compare { keys, relation: Relation::Equal, operand: Operand::Created(token) }
}

/// Returns the violations in an ordered collection.
pub fn check(log: &Log<'_>) -> Vec<String> {
    let mut locks: BTreeMap<&str, Vec<Grant<'_>>> = BTreeMap::new();
    for &exchange in &log.exchanges {
        if let (Request::Lock { name, lease, .. }, Response::Token(Some(token))) =
            (&exchange.request, &exchange.response)
        {
            locks.entry(name).or_default().push(Grant { exchange, name, lease, token: *token });
        }
    }
    let (leases, mut violations) = (time::leases(log), Vec::new());
    for (name, grants) in locks {
        let holders = holders(log, name);
        for grant in &grants {
            if !holders.contains(&(grant.token, contender_key(name, grant.lease))) {
                violations.push(format!("{} was never first in the queue", grant.exchange));
            }
            let later = grants.iter().filter(|other| other.token > grant.token);
            if let Some(next) = later.min_by_key(|other| other.exchange.ret_ns) {
                let valid_until_ns = leases.get(grant.lease).map_or(0, time::Lease::valid_until_ns);
                violations.extend(grant.check_against(next.exchange, valid_until_ns, log));
            }
        }
    }
    violations
}

/// The token and key of each row that was first in the lock's queue at some revision.
fn holders(log: &Log<'_>, name: &str) -> BTreeSet<(u64, String)> {
    let (prefix, mut queue, mut holders) =
        (contender_key(name, ""), CollectionState::new(), BTreeSet::new());
    for changes in log.revisions() {
        for change in changes.iter().filter(|change| change.row.key.starts_with(&prefix)) {
            apply(&mut queue, change);
        }
        holders.extend(queue.values().map(|row| (row.created, row.key.clone())).min());
    }
    holders
}

impl Grant<'_> {
    /// Checks that this holder was gone when `next` returned a higher token.
    fn check_against(&self, next: &Exchange, valid_until_ns: u64, log: &Log<'_>) -> Vec<String> {
        let (own, guard) = (self.exchange, guard(self.name, self.lease, self.token));
        let (mut held_until_ns, mut violations) = (valid_until_ns, Vec::new());
        if next.ret_ns < own.call_ns {
            violations.push(format!("tokens decrease: {own} follows {next}"));
        }
        for exchange in &log.exchanges {
            match (&exchange.request, &exchange.response) {
                (Request::Unlock { name, lease }, response)
                    if name == self.name && lease == self.lease && response.may_have_applied() =>
                {
                    held_until_ns = held_until_ns.min(exchange.call_ns);
                }
                (Request::Txn(txn), Response::Txn { succeeded: true, .. })
                    if next.ret_ns < exchange.call_ns && txn.compare.contains(&guard) =>
                {
                    violations.push(format!("a former holder wrote: {exchange} follows {next}"));
                }
                _ => {}
            }
        }
        if next.ret_ns < held_until_ns {
            violations.push(format!("holders overlap: {own} holds until {held_until_ns}; {next}"));
        }
        violations
    }
}
