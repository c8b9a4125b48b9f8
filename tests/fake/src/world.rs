//! The collections and rows of the in-memory node.

use std::collections::{BTreeMap, HashMap};

use api::collection::{Layout, Settings};
use api::outcome::Value;
use api::row::{Lifetime, Lineage, Row};
use api::service::RequestError;
use api::{Fingerprint, Operation, Outcome, RequestId, Verdict};
use bytes::Bytes;

/// The value and the version under each key.
pub(crate) type Rows = BTreeMap<Bytes, (Bytes, u64)>;

#[derive(Default)]
pub(crate) struct World {
    pub(crate) collections: BTreeMap<String, Rows>,
    /// The settings of the collections that were created explicitly.
    pub(crate) settings: BTreeMap<String, Settings>,
    /// The quotas, which are reported but not enforced.
    pub(crate) quotas: BTreeMap<String, Option<u64>>,
    /// The lifetime of each version that was written with one. Nothing ever expires.
    pub(crate) lifetimes: HashMap<u64, Lifetime>,
    pub(crate) version: u64,
    pub(crate) seen: HashMap<RequestId, (Fingerprint, Outcome)>,
}

impl World {
    pub(crate) fn settings(&self, name: &str) -> Result<Settings, RequestError> {
        if !self.collections.contains_key(name) {
            return Err(RequestError::NoSuchCollection { name: name.to_owned() });
        }
        Ok(self.settings.get(name).copied().unwrap_or_default())
    }

    /// The revision that a read of an ordered collection reports. The rows are always current.
    pub(crate) fn revision(&self, collection: &str, requested: Option<u64>) -> Option<u64> {
        let is_ordered = self.settings.get(collection)?.layout == Layout::Ordered;
        is_ordered.then(|| requested.unwrap_or(self.version))
    }

    /// A row as a read returns it. In an ordered collection, every write counts as the row's first.
    pub(crate) fn row(&self, collection: &str, key: &Bytes, stored: &(Bytes, u64)) -> Row {
        let (value, version) = stored.clone();
        let (ttl_ms, lease) = match self.lifetimes.get(&version) {
            Some(Lifetime::Ttl(ms)) => (Some(*ms), None),
            Some(Lifetime::Lease(id)) => (None, Some(*id)),
            Some(Lifetime::Forever) | None => (None, None),
        };
        let is_ordered = lease.is_some() || self.revision(collection, None).is_some();
        let lineage = is_ordered.then_some(Lineage { created: version, writes: 1, lease });
        Row { key: key.clone(), value, version, ttl_ms, lineage }
    }

    pub(crate) fn apply(&mut self, collection: &str, operation: &Operation) -> Outcome {
        if !operation.creates_row() && !self.collections.contains_key(collection) {
            let holds = operation.condition().is_none_or(|condition| condition.holds(None));
            return Outcome::bare(if holds { Verdict::NotFound } else { Verdict::Mismatch }, 0);
        }

        let rows = self.collections.entry(collection.to_owned()).or_default();
        let present = rows.get(operation.key()).cloned();
        let version = present.as_ref().map_or(0, |(_, version)| *version);
        let carrying = |verdict, value: Option<Bytes>| Outcome {
            verdict,
            number: version,
            value: value.map_or(Value::None, Value::Bytes),
        };
        let value = present.map(|(value, _)| value);

        let (write, result) = match operation {
            Operation::Put { condition, .. } | Operation::Delete { condition, .. }
                if !condition.holds(value.as_deref().map(|value| (version, value))) =>
            {
                return carrying(Verdict::Mismatch, value);
            }
            Operation::Put { value, .. } => (value.clone(), None),
            Operation::PutValue { value: new, .. } => match value {
                Some(old) if old == *new => return carrying(Verdict::Already, None),
                Some(_) => return carrying(Verdict::Conflict, None),
                None => (new.clone(), None),
            },
            Operation::Delete { key, .. } => {
                rows.remove(key);
                let verdict = if value.is_some() { Verdict::Done } else { Verdict::NotFound };
                return carrying(verdict, value);
            }
            Operation::DeleteValue { key, value: old } => {
                let verdict = match value {
                    None => Verdict::NotFound,
                    Some(present) if present == *old => Verdict::Done,
                    Some(_) => return carrying(Verdict::Conflict, None),
                };
                rows.remove(key);
                return carrying(verdict, None);
            }
            Operation::Append { value: more, bytes_max, .. } => {
                let whole = [&*value.unwrap_or_default(), more].concat();
                if whole.len() > *bytes_max as usize {
                    return carrying(Verdict::TooLarge, None);
                }
                let whole = Bytes::from(whole);
                (whole.clone(), Some(whole))
            }
            Operation::Increment { by, .. } => {
                let text = String::from_utf8_lossy(value.as_deref().unwrap_or(b"0"));
                let sum = match text.parse().map(|number: i64| number.checked_add(*by)) {
                    Ok(Some(sum)) => Bytes::from(sum.to_string()),
                    Ok(None) => return carrying(Verdict::TooLarge, None),
                    Err(_) => return carrying(Verdict::Conflict, None),
                };
                (sum.clone(), Some(sum))
            }
        };

        self.version += 1;
        rows.insert(operation.key().clone(), (write, self.version));
        let value = result.map_or(Value::None, Value::Bytes);
        Outcome { verdict: Verdict::Done, number: self.version, value }
    }
}
