//! Checks that watchers get every change exactly once, and in order.
//!
//! # What it proves
//!
//! * The audit is complete: each change replaces the row that the one before it wrote, it has every
//!   acknowledged write once and no failed one, and it ends with the rows of the last list.
//! * In an ordered collection, each message has exactly the changes between the previous cursor and
//!   its own. So no event follows a progress message that covers it.
//! * In a hashed collection, a watcher gets each key's changes from its start to the end, over all
//!   resumptions.

use std::collections::{BTreeMap, BTreeSet};

use super::log::{CollectionState, Log, apply};
use super::protocol::{Api, Cause, Event, Exchange, Lifetime, Message, Request, Response, TxnOp};

/// The watches of one client, which continue each other.
struct WatchChain<'h> {
    /// The first watch that delivered a message.
    first: &'h Exchange,
    prefix: &'h str,
    /// The cursor that it started at, or `None` if it started at the current state.
    cursor: Option<&'h str>,
    messages: Vec<&'h Message>,
}

/// Returns the violations in a collection.
pub fn check(log: &Log<'_>) -> Vec<String> {
    let mut violations = check_audit(log);
    violations.extend(check_writes(log));
    let mut watchers: BTreeMap<u64, WatchChain<'_>> = BTreeMap::new();
    for &first in &log.exchanges {
        let messages = first.response.messages();
        if let (Request::Watch { prefix, cursor, .. }, [_, ..]) = (&first.request, messages) {
            let new = WatchChain { first, prefix, cursor: cursor.as_deref(), messages: Vec::new() };
            watchers.entry(first.client).or_insert(new).messages.extend(messages);
        }
    }
    for (client, watcher) in watchers {
        let checked =
            if log.is_ordered { watcher.check_ordered(log) } else { watcher.check_hashed(log) };
        let name = &watcher.first.collection;
        violations.extend(checked.err().map(|what| format!("watcher {client} of {name} {what}")));
    }
    violations
}

fn check_audit(log: &Log<'_>) -> Vec<String> {
    let (mut state, mut versions, mut violations) =
        (CollectionState::new(), BTreeMap::new(), Vec::new());
    for change in &log.changes {
        let replaced = apply(&mut state, change);
        let is_newer =
            versions.insert(&change.row.key, change.row.version) < Some(change.row.version);
        if replaced != change.previous
            || !is_newer
            || (change.cause.is_some() && replaced.is_none())
        {
            violations.push(format!("the audit has {change:?} after {replaced:?}"));
        }
    }
    let listed = log.exchanges.iter().rev().find_map(|it| match (&it.request, &it.response) {
        (Request::List { revision: None }, Response::Rows { rows, .. }) => Some(rows),
        _ => None,
    });
    if listed.is_none_or(|rows| !state.values().eq(rows)) {
        violations.push(format!("the audit ends with {state:?}, but the last list has {listed:?}"));
    }
    violations
}

/// Compares the audit with the requests. Rows that no put wrote are left to the replay.
fn check_writes(log: &Log<'_>) -> Vec<String> {
    let (mut written, mut violations) = (BTreeMap::new(), Vec::new());
    let writes = log.changes.iter().filter(|change| change.cause.is_none());
    for Event { row, .. } in writes.filter(|change| !is_lease_update(log, change)) {
        let is_valid = match log.puts.get(row.value.as_str()) {
            Some((put, exchange)) => {
                written.insert(row.value.as_str(), row.version).is_none()
                    && exchange.response.may_have_applied()
                    && put.key == row.key
                    && row.has_ttl == matches!(put.lifetime, Lifetime::TtlMs(_))
            }
            None => log.is_ordered,
        };
        if !is_valid {
            violations.push(format!("{row:?} was written twice, or by no put that may have run"));
        }
    }
    let successors = log.successors();
    for exchange in &log.exchanges {
        let is_audited = match (&exchange.request, &exchange.response) {
            (Request::Put(put), Response::Version(version)) => {
                written.get(put.value.as_str()) == Some(version)
            }
            (Request::Delete { key }, Response::Version(version @ 1..)) => {
                let successor = successors.get(&(key.as_str(), *version));
                successor.is_some_and(|change| change.cause == Some(Cause::Client))
            }
            _ => true,
        };
        if !is_audited {
            violations.push(format!("the audit misses {exchange}"));
        }
    }
    violations
}

/// Whether an update has asked for this change, which repeats the value of an earlier put.
fn is_lease_update(log: &Log<'_>, Event { row, previous, .. }: &Event) -> bool {
    let keeps_value = previous.as_ref().is_some_and(|previous| previous.value == row.value);
    let update = TxnOp::Update { key: row.key.clone(), value: None, lease: row.lease.clone() };
    let has_update = |exchange: &&Exchange| match &exchange.request {
        Request::Txn(txn) => txn.then.contains(&update),
        _ => false,
    };
    keeps_value && log.exchanges.iter().any(has_update)
}

impl WatchChain<'_> {
    /// A change as this watcher's API shows it.
    fn shown(&self, change: &Event) -> Event {
        let cause = match self.first.api {
            Api::Native => change.cause,
            Api::Etcd => change.cause.map(|_| Cause::Unstated),
        };
        Event { cause, ..change.clone() }
    }

    fn check_ordered(&self, log: &Log<'_>) -> Result<(), String> {
        let parse =
            |cursor: &str| cursor.parse::<u64>().map_err(|_| format!("got cursor {cursor}"));
        let last = log.changes.last().map_or_else(|| parse(log.origin), |it| Ok(it.row.version))?;
        let mut position = self.cursor.map(parse).transpose()?;
        for Message { cursor, events, at_ns } in &self.messages {
            let to = parse(cursor)?;
            let from = position.replace(to).unwrap_or(to);
            if to < from || to > last {
                return Err(format!("got cursor {to} after {from}; the last revision is {last}"));
            }
            let skipped = log.changes.partition_point(|change| change.row.version <= from);
            let changes = log.changes.iter().skip(skipped).take_while(|it| it.row.version <= to);
            let due =
                Vec::from_iter(changes.copied().filter(|it| it.row.key.starts_with(self.prefix)));
            if !due.iter().map(|change| self.shown(change)).eq(events.iter().cloned()) {
                return Err(format!("got {events:?} for {from}..={to} at {at_ns} ns, not {due:?}"));
            }
        }
        Ok(())
    }

    fn check_hashed(&self, log: &Log<'_>) -> Result<(), String> {
        let events = || self.messages.iter().flat_map(|message| &message.events);
        let watched =
            || log.changes.iter().copied().filter(|it| it.row.key.starts_with(self.prefix));
        let keys: BTreeSet<_> = watched().chain(events()).map(|change| &change.row.key).collect();
        let opened_ns = self.messages.first().map_or(0, |message| message.at_ns);
        let put_of = |change: &Event| log.puts.get(change.row.value.as_str()).map(|put| put.1);
        for key in keys {
            let all = Vec::from_iter(watched().filter(|change| change.row.key == *key));
            let got = Vec::from_iter(events().filter(|change| change.row.key == *key));
            let versions = |of: &[&Event]| Vec::from_iter(of.iter().map(|it| it.row.version));
            let is_valid =
                all.strip_suffix(got.as_slice()).is_some_and(|skipped| match self.cursor {
                    Some(cursor) if cursor == log.origin => skipped.is_empty(),
                    Some(_) => true,
                    None => {
                        let is_old = |put: &Exchange| {
                            put.response.is_ok() && put.ret_ns < self.first.call_ns
                        };
                        skipped
                            .iter()
                            .filter_map(|it| put_of(it))
                            .all(|put| put.call_ns <= opened_ns)
                            && !got.iter().filter_map(|it| put_of(it)).any(is_old)
                    }
                });
            if !is_valid {
                return Err(format!(
                    "got versions {:?} of {key}, of {:?}",
                    versions(&got),
                    versions(&all)
                ));
            }
        }
        Ok(())
    }
}
