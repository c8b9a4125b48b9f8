//! Checks when rows and leases end, by the recorder's monotonic clock.
//!
//! # What it proves
//!
//! * No lease ends before its TTL has passed since its last acknowledged renewal was sent, unless a
//!   client revokes it. This holds however wrong the nodes' clocks are.
//! * No row expires early, and no get returns it late, by more than the run's clock skew.
//! * A get returns no row that a watcher has seen expire, or seen replaced.
//! * At the end, no lease is left, and no row with a lease or a TTL.
//!
//! # Limits
//!
//! If most voters of a group may have wrong clocks, nothing bounds the skew, and the times of TTLs
//! are not checked.

use std::collections::BTreeMap;

use super::log::Log;
use super::protocol::{Cause, Exchange, Lifetime, Request, Response, StoredRow};

const NS_PER_MS: u64 = 1_000_000;

/// Nodes round times to milliseconds, and simulated hosts differ by up to one tick.
const ROUNDING_NS: u64 = 2 * NS_PER_MS;

/// What clients know of one lease.
#[derive(Debug)]
pub(super) struct Lease {
    ttl_ns: u64,
    /// When the grant or the last acknowledged renewal was sent.
    renewed_ns: u64,
    /// When the first request to revoke it was sent.
    revoked_ns: u64,
    /// When a client first learned that it had ended.
    ended_ns: u64,
}

impl Lease {
    /// The time until which the lease must exist.
    pub(super) fn valid_until_ns(&self) -> u64 {
        self.revoked_ns.min((self.renewed_ns + self.ttl_ns).saturating_sub(ROUNDING_NS))
    }
}

/// Returns the violations in a collection, given how far group time may be off.
pub fn check(log: &Log<'_>, skew_ms: Option<u64>) -> Vec<String> {
    let mut violations = Vec::new();
    for (id, lease) in leases(log) {
        if lease.ended_ns < lease.valid_until_ns() {
            violations.push(format!("lease {id} ended early: {lease:?}"));
        }
    }
    let slack_ns = skew_ms.map(|ms| ms * NS_PER_MS + ROUNDING_NS);
    for change in log.changes.iter().filter(|change| change.cause == Some(Cause::Ttl)) {
        let seen_ns = log.seen_ns(change);
        match change.previous.as_ref().and_then(|row| ttl_of(log, row)) {
            None => violations.push(format!("a row without a TTL expired: {change:?}")),
            Some((ttl_ns, put))
                if slack_ns.is_some_and(|it| seen_ns + it < put.call_ns + ttl_ns) =>
            {
                violations.push(format!("a row expired early, as seen at {seen_ns} ns: {put}"));
            }
            Some(_) => {}
        }
    }
    violations.extend(check_gets(log, slack_ns));
    let is_due = |row: &StoredRow| row.lease.is_some() || (row.has_ttl && skew_ms.is_some());
    let left = log.last_state().into_values().filter(is_due);
    violations.extend(left.map(|row| format!("{row:?} never expired")));
    let mut lists = log.exchanges.iter().filter(|it| matches!(it.response, Response::Leases(_)));
    let last = lists.next_back().filter(|it| it.response != Response::Leases(Vec::new()));
    violations.extend(last.map(|exchange| format!("leases never expired: {exchange}")));
    violations
}

/// The row's TTL, and the exchange that wrote it.
fn ttl_of<'h>(log: &Log<'h>, row: &StoredRow) -> Option<(u64, &'h Exchange)> {
    let &(put, exchange) = log.puts.get(row.value.as_str())?;
    if let Lifetime::TtlMs(ms) = put.lifetime { Some((ms * NS_PER_MS, exchange)) } else { None }
}

fn check_gets(log: &Log<'_>, slack_ns: Option<u64>) -> Vec<String> {
    let (successors, last) = (log.successors(), log.last_state());
    let check = |get: &&Exchange| {
        let Response::Row(Some(row)) = &get.response else { return None };
        let successor = successors.get(&(row.key.as_str(), row.version));
        let audited = successor.map_or(last.get(&row.key), |change| change.previous.as_ref());
        if audited != Some(row) {
            return Some(format!("{get} returned a row that the audit does not have"));
        }
        if let Some(change) = successor.filter(|change| log.seen_ns(change) < get.call_ns) {
            return Some(format!("a row reappeared: {get} was sent after {change:?}"));
        }
        let (ttl_ns, put) = ttl_of(log, row).filter(|(_, put)| put.response.is_ok())?;
        (put.ret_ns + ttl_ns + slack_ns? < get.call_ns)
            .then(|| format!("{get} returned a row that was due: {put}"))
    };
    log.exchanges.iter().filter_map(check).collect()
}

/// Collects what clients know of each lease whose grant was acknowledged.
pub(super) fn leases<'h>(log: &Log<'h>) -> BTreeMap<&'h str, Lease> {
    let mut leases = BTreeMap::new();
    for Exchange { request, response, call_ns, .. } in log.exchanges.iter().copied() {
        if let (Request::Grant { ttl_ms }, Response::Lease(id)) = (request, response) {
            let (ttl_ns, [revoked_ns, ended_ns]) = (ttl_ms * NS_PER_MS, [u64::MAX; 2]);
            leases
                .insert(id.as_str(), Lease { ttl_ns, renewed_ns: *call_ns, revoked_ns, ended_ns });
        }
    }
    for Exchange { request, response, call_ns, ret_ns, .. } in log.exchanges.iter().copied() {
        let Some(lease) = lease_of(request).and_then(|id| leases.get_mut(id)) else { continue };
        match request {
            _ if *response == Response::NoSuchLease => lease.ended_ns = lease.ended_ns.min(*ret_ns),
            Request::Renew { .. } | Request::Lock { .. } if response.is_ok() => {
                lease.renewed_ns = lease.renewed_ns.max(*call_ns);
            }
            Request::Revoke { .. } if response.may_have_applied() => {
                lease.revoked_ns = lease.revoked_ns.min(*call_ns);
            }
            _ => {}
        }
    }
    for change in log.changes.iter().filter(|change| change.cause == Some(Cause::Lease)) {
        let id = change.previous.as_ref().and_then(|row| row.lease.as_deref());
        if let Some(lease) = id.and_then(|id| leases.get_mut(id)) {
            lease.ended_ns = lease.ended_ns.min(log.seen_ns(change));
        }
    }
    leases
}

fn lease_of(request: &Request) -> Option<&str> {
    match request {
        Request::Renew { lease } | Request::Revoke { lease } | Request::Lock { lease, .. } => {
            Some(lease)
        }
        Request::Put(put) => {
            if let Lifetime::Lease(lease) = &put.lifetime {
                Some(lease)
            } else {
                None
            }
        }
        _ => None,
    }
}
