//! One collection's exchanges and audited changes, indexed for the checkers.

use std::collections::BTreeMap;

use super::protocol::{AUDITOR, Event, Exchange, Put, Request, StoredRow};

/// The rows of a collection, by key.
pub(super) type CollectionState = BTreeMap<String, StoredRow>;

/// What a history shows of one collection.
#[derive(Debug)]
pub struct Log<'h> {
    pub(super) is_ordered: bool,
    /// The collection's exchanges. Those of one client are in the order in which it made them.
    pub(super) exchanges: Vec<&'h Exchange>,
    /// The cursor that the audit started at, when the collection was empty.
    pub(super) origin: &'h str,
    /// All changes, as the audit delivered them.
    pub(super) changes: Vec<&'h Event>,
    /// Each put with its exchange, by its value.
    pub(super) puts: BTreeMap<&'h str, (&'h Put, &'h Exchange)>,
    /// When each change first reached a watcher, by key and version.
    seen_ns: BTreeMap<(&'h str, u64), u64>,
}

impl<'h> Log<'h> {
    /// Splits exchanges by collection. A collection without an audit yields an error.
    pub(super) fn all(exchanges: &'h [Exchange]) -> Vec<Result<Self, String>> {
        let mut by_name: BTreeMap<&str, Vec<&Exchange>> = BTreeMap::new();
        for exchange in exchanges {
            by_name.entry(&exchange.collection).or_default().push(exchange);
        }
        let log = |(name, its)| Self::new(its).ok_or_else(|| format!("{name} has no audit"));
        by_name.into_iter().map(log).collect()
    }

    fn new(exchanges: Vec<&'h Exchange>) -> Option<Self> {
        let is_ordered = exchanges.iter().any(|it| it.request == Request::Create { ordered: true });
        let audit = || exchanges.iter().copied().filter(|it| it.client == AUDITOR);
        let Request::Watch { cursor: Some(origin), .. } = &audit().next()?.request else {
            return None;
        };
        let messages = audit().flat_map(|it| it.response.messages());
        let changes = messages.flat_map(|message| &message.events).collect();
        let (mut puts, mut seen_ns) = (BTreeMap::new(), BTreeMap::new());
        for &exchange in &exchanges {
            let its = exchange.request.puts().into_iter();
            puts.extend(its.map(|put| (put.value.as_str(), (put, exchange))));
            for message in exchange.response.messages() {
                for Event { row, .. } in &message.events {
                    let seen = seen_ns.entry((row.key.as_str(), row.version)).or_insert(u64::MAX);
                    *seen = message.at_ns.min(*seen);
                }
            }
        }
        Some(Self { is_ordered, exchanges, origin, changes, puts, seen_ns })
    }

    /// When a client first received this change. The change happened before that.
    pub(super) fn seen_ns(&self, change: &Event) -> u64 {
        self.seen_ns
            .get(&(change.row.key.as_str(), change.row.version))
            .copied()
            .unwrap_or(u64::MAX)
    }

    /// The changes of an ordered collection, grouped by revision.
    pub(super) fn revisions(&self) -> impl Iterator<Item = &[&'h Event]> {
        self.changes.chunk_by(|one, other| one.row.version == other.row.version)
    }

    /// The change that replaced or deleted each row, by the row's key and version.
    pub(super) fn successors(&self) -> BTreeMap<(&'h str, u64), &'h Event> {
        let entry = |change: &&'h Event| {
            change.previous.as_ref().map(|row| ((row.key.as_str(), row.version), *change))
        };
        self.changes.iter().filter_map(entry).collect()
    }

    /// The rows after all changes.
    pub(super) fn last_state(&self) -> CollectionState {
        let mut state = CollectionState::new();
        for change in &self.changes {
            apply(&mut state, change);
        }
        state
    }
}

/// Makes a change, and returns the row that was there.
pub(super) fn apply(
    state: &mut CollectionState,
    Event { cause, row, .. }: &Event,
) -> Option<StoredRow> {
    match cause {
        None => state.insert(row.key.clone(), row.clone()),
        Some(_) => state.remove(&row.key),
    }
}
