//! Replays an ordered collection on a map, in revision order.
//!
//! # What it proves
//!
//! * Revisions have no gaps, and each is the whole effect of one request or one expiry.
//! * Every acknowledged transaction returns what it returns on the map at its revision, and so does
//!   every list and historical read.
//! * No request runs at a revision below one that a client knew before the request was sent.
//! * A request with an unknown outcome took effect entirely or not at all, and a failed one never.

use std::collections::{BTreeMap, BTreeSet};

use super::locks::contender_key;
use super::log::{CollectionState, Log, apply};
use super::model::{Effect, States};
use super::protocol::{Cause, Event, Exchange, Keys, Request, Response, Txn, TxnOp};

/// Returns the violations in an ordered collection.
pub fn check(log: &Log<'_>) -> Vec<String> {
    let states = match states(log) {
        Ok(states) => states,
        Err(what) => return vec![what],
    };
    let (mut violations, mut authors) = (Vec::new(), BTreeMap::new());
    for &exchange in &log.exchanges {
        match check_response(exchange, &states) {
            Ok(None) => {}
            Ok(Some(revision)) => {
                if let Some(other) = authors.insert(revision, exchange) {
                    violations.push(format!("{exchange} has the revision of {other}"));
                }
            }
            Err(what) => violations.push(format!("{exchange}: {what}")),
        }
    }
    let mut ended_leases = BTreeSet::new();
    for (revision, changes) in (states.first + 1..).zip(log.revisions()) {
        let mut leases = changes.iter().filter_map(|change| change.row.lease.as_ref());
        if let Some(lease) = leases.find(|lease| ended_leases.contains(lease)) {
            violations.push(format!("revision {revision} uses lease {lease}, which has ended"));
        }
        let ended = changes.iter().filter(|change| change.cause == Some(Cause::Lease));
        ended_leases.extend(ended.filter_map(|change| change.previous.as_ref()?.lease.as_ref()));
        if !authors.contains_key(&revision) && !is_explained(log, &states, revision, changes) {
            violations.push(format!("nothing explains revision {revision}: {changes:?}"));
        }
    }
    violations.extend(check_real_time(log, &authors));
    violations
}

fn states(log: &Log<'_>) -> Result<States, String> {
    let first = log.origin.parse().map_err(|_| format!("cursor {} is no revision", log.origin))?;
    let (mut state, mut states) = (CollectionState::new(), vec![CollectionState::new()]);
    for (revision, changes) in (first + 1..).zip(log.revisions()) {
        for change in changes {
            if change.row.version != revision {
                return Err(format!("expected revision {revision}, but found {change:?}"));
            }
            apply(&mut state, change);
        }
        states.push(state.clone());
    }
    Ok(States { first, states })
}

/// The transaction that is equivalent to a request, if there is one.
fn as_txn(request: &Request) -> Option<Txn> {
    let op = match request {
        Request::Txn(txn) => return Some(txn.clone()),
        Request::Put(put) => TxnOp::Put { put: put.clone(), previous: false },
        Request::Delete { key } => TxnOp::Delete(Keys::Key(key.clone())),
        _ => return None,
    };
    Some(Txn { then: vec![op], ..Txn::default() })
}

/// Compares a response with the map. Returns the revision that the request must have created.
fn check_response(exchange: &Exchange, states: &States) -> Result<Option<u64>, String> {
    let (succeeded, revision, results) = match (&exchange.request, &exchange.response) {
        (_, Response::Txn { succeeded, revision, results }) => (*succeeded, *revision, results),
        (Request::Put(_), Response::Version(version)) => (true, *version, &None),
        (Request::List { revision: asked }, Response::Rows { rows, revision }) => {
            let revision = revision.filter(|revision| asked.is_none_or(|it| it == *revision));
            let state = revision.and_then(|revision| states.at(revision));
            let is_same = state.is_some_and(|state| state.values().eq(rows));
            return if is_same { Ok(None) } else { Err(format!("the rows were {state:?}")) };
        }
        _ => return Ok(None),
    };
    let txn = as_txn(&exchange.request).ok_or("the response is of another request")?;
    let fits = |effect: &Effect| {
        effect.succeeded == succeeded
            && results.as_ref().is_none_or(|results| *results == effect.results)
            && Some(&effect.state) == states.at(revision)
    };
    // A transaction that changes nothing reports the revision that it ran at.
    let unchanged = states.run(&txn, revision);
    if unchanged.as_ref().is_some_and(fits) {
        return Ok(None);
    }
    match states.run(&txn, revision.saturating_sub(1)) {
        Some(effect) if fits(&effect) => Ok(Some(revision)),
        changed => Err(format!("the map gives {changed:?}, or without a change {unchanged:?}")),
    }
}

/// Whether an expiry, or a request whose response names no revision, can have made these changes.
fn is_explained(log: &Log<'_>, states: &States, revision: u64, changes: &[&Event]) -> bool {
    let (Some(first), Some(state)) = (changes.first(), states.at(revision)) else { return false };
    let lease_of = |change: &Event| change.previous.as_ref().and_then(|row| row.lease.clone());
    let has_cause = |cause| changes.iter().all(|change| change.cause == Some(cause));
    if has_cause(Cause::Ttl) {
        return changes.iter().all(|it| it.previous.as_ref().is_some_and(|row| row.has_ttl));
    }
    if has_cause(Cause::Lease) {
        let lease = lease_of(first);
        return lease.is_some()
            && changes.iter().all(|change| lease_of(change) == lease)
            && state.values().all(|row| row.lease != lease);
    }
    let seen_ns = log.seen_ns(first);
    let is_contender = |name: &str, lease: &str| {
        changes.len() == 1
            && first.row.key.ends_with(lease)
            && first.row.key == contender_key(name, lease)
    };
    let mut earlier = log.exchanges.iter().filter(|exchange| exchange.call_ns <= seen_ns);
    earlier.any(|exchange| match (&exchange.request, &exchange.response) {
        (_, Response::NotApplied(_)) => false,
        (Request::Lock { name, lease, wait }, _) => {
            let joins = first.row.writes == 1 && first.row.lease.as_ref() == Some(lease);
            is_contender(name, lease) && (joins || (!wait && has_cause(Cause::Client)))
        }
        (Request::Unlock { name, lease }, _) => {
            is_contender(name, lease) && has_cause(Cause::Client)
        }
        (request, Response::Unknown(_) | Response::Txn { results: None, .. })
        | (request @ Request::Delete { .. }, Response::Version(1..)) => {
            let effect = as_txn(request).and_then(|txn| states.run(&txn, revision - 1));
            effect.is_some_and(|effect| effect.state == *state)
        }
        _ => false,
    })
}

/// The current revision that a request ran at or created, if its response shows that.
fn current_revision(exchange: &Exchange) -> Option<u64> {
    match (&exchange.request, &exchange.response) {
        (_, Response::Txn { revision, .. }) | (Request::Put(_), Response::Version(revision)) => {
            Some(*revision)
        }
        (Request::List { revision: None }, Response::Rows { revision, .. }) => *revision,
        (Request::Watch { cursor: None, .. }, response) => {
            response.messages().first()?.cursor.parse().ok()
        }
        _ => None,
    }
}

fn check_real_time(log: &Log<'_>, authors: &BTreeMap<u64, &Exchange>) -> Vec<String> {
    let responses = log.exchanges.iter().filter_map(|it| Some((it.ret_ns, current_revision(it)?)));
    let events = log.changes.iter().map(|change| (log.seen_ns(change), change.row.version));
    let mut known: Vec<(u64, u64)> = responses.chain(events).collect();
    known.sort_unstable();
    let mut highest = 0;
    for (_, revision) in &mut known {
        highest = highest.max(*revision);
        *revision = highest;
    }
    let check = |exchange: &&Exchange| {
        let revision = current_revision(exchange)?;
        let is_author = authors.get(&revision).is_some_and(|author| author.id == exchange.id);
        let before = known.partition_point(|(at_ns, _)| *at_ns < exchange.call_ns);
        let (at_ns, newest) = known.get(before.checked_sub(1)?)?;
        (revision - u64::from(is_author) < *newest)
            .then(|| format!("{exchange} is stale: revision {newest} was known at {at_ns} ns"))
    };
    log.exchanges.iter().filter_map(check).collect()
}
