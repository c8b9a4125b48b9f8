//! Validates the fields of a `/command` request.
//!
//! In a [`CheckedCommand`], every name and value is within its limit, and every field that could
//! change the meaning belongs to the action. An error names the field, and says how to fix it.

use api::collection::Layout;
use api::limits::KEY_BYTES_MAX;
use api::service::{Bounds, Consistency, ErrorCode, Range, Write};
use api::{Condition, Operation};
use bytes::Bytes;

use crate::command::parse::{Expected, Fields, Text};
use crate::http::bounds::{self, FieldNames};
use crate::http::error::HttpError;

/// A request within all limits.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CheckedCommand {
    /// Empty for an action on all collections.
    pub(crate) collection: String,
    pub(crate) action: Action,
    pub(crate) consistency: Consistency,
}

/// What a request does.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Write(Write),
    /// The row under a key.
    Get {
        key: Bytes,
    },
    /// The row that was put by value.
    GetValue {
        key: Bytes,
        value: Bytes,
    },
    Scan {
        range: Range,
        limit: usize,
        cursor: Option<String>,
    },
    Create(Option<Layout>),
    Drop,
    List,
}

/// One value of the field `action`.
pub(crate) struct Verb {
    pub(crate) name: &'static str,
    /// The label `op` in metrics.
    pub(crate) op: &'static str,
    /// Whether it may change anything.
    pub(crate) writes: bool,
    /// The fields that it takes besides `collection`, `value` and `consistency`.
    takes: &'static [&'static str],
    build: Build,
}

/// Validates the fields of one verb.
type Build = fn(&Draft<'_>) -> Result<Action, HttpError>;

const FIELD_NAMES: FieldNames = FieldNames {
    collection: "payload.collection",
    key: "payload.key",
    value: "payload.value",
    expected: "payload.expected",
};

/// The only verb that names no collection.
const LIST: &str = "list collections";

/// Every action of `/command`. Parsing, error messages and metrics all follow this table.
pub(crate) const VERBS: &[Verb] = &[
    Verb::write("put", &["key", "if_version", "ttl_ms", "lease"], |draft| {
        draft.write(draft.put()?)
    }),
    Verb::read("get", &["key"], |draft| draft.get()),
    Verb::write("delete", &["key", "if_version"], |draft| draft.write(draft.delete()?)),
    Verb::write("append", &["key", "ttl_ms", "lease"], |draft| draft.write(draft.append()?)),
    Verb::write("increment", &["key", "by", "ttl_ms", "lease"], |draft| {
        draft.write(draft.increment()?)
    }),
    Verb::write("cas", &["key", "if_version", "expected", "ttl_ms", "lease"], |draft| {
        draft.write(draft.cas()?)
    }),
    Verb::read("range", &["key", "end", "prefix", "limit", "cursor"], |draft| draft.range()),
    Verb::read("find", &["limit", "cursor"], |draft| {
        draft.scan(Range::Value(draft.searched(draft.value()?)?))
    }),
    Verb {
        op: "create_collection",
        ..Verb::write("create collection", &["layout"], |draft| {
            Ok(Action::Create(draft.fields.layout))
        })
    },
    Verb { op: "drop_collection", ..Verb::write("drop collection", &[], |_| Ok(Action::Drop)) },
    Verb { op: "list_collections", ..Verb::read(LIST, &[], |_| Ok(Action::List)) },
];

impl Verb {
    const fn read(name: &'static str, takes: &'static [&'static str], build: Build) -> Self {
        Self { name, op: name, writes: false, takes, build }
    }

    const fn write(name: &'static str, takes: &'static [&'static str], build: Build) -> Self {
        Self { writes: true, ..Self::read(name, takes, build) }
    }

    /// Looks up the field `action`.
    pub(crate) fn for_action(action: Option<&str>) -> Result<&'static Self, HttpError> {
        VERBS.iter().find(|verb| Some(verb.name) == action).ok_or_else(|| {
            let (code, problem) = match action {
                None | Some("") => (ErrorCode::BadRequest, "missing"),
                Some(_) => (ErrorCode::UnknownAction, "unknown"),
            };
            let shown =
                |name: &str| if name.contains(' ') { format!("{name:?}") } else { name.into() };
            let names: Vec<_> = VERBS.iter().map(|verb| shown(verb.name)).collect();
            let text = format!("action is {problem}: give one of {}", names.join(", "));
            HttpError { code, ..HttpError::bad_request(text) }
        })
    }
}

/// Validates the `fields` of a request for `verb`, which were parsed from `body`.
/// `requested` is the consistency in the query.
pub(crate) fn check(
    verb: &Verb,
    fields: Fields<'_>,
    body: &Bytes,
    value_bytes_max: usize,
    requested: Option<Consistency>,
) -> Result<CheckedCommand, HttpError> {
    only_fields_of(verb, &fields)?;
    let consistency = match fields.consistency.as_deref() {
        Some(name) => bounds::consistency(name, requested)?,
        None => requested.unwrap_or_default(),
    };
    let mut collection = "";
    if verb.name != LIST {
        collection = fields.collection.as_deref().unwrap_or_default();
        bounds::collection(collection, "payload.collection")?;
    }
    let action = (verb.build)(&Draft { collection, fields: &fields, body, value_bytes_max })?;
    Ok(CheckedCommand { collection: collection.to_owned(), action, consistency })
}

/// Rejects fields that the action does not take. Ignoring one is dangerous: `drop collection` with
/// a key was probably meant to delete a row.
fn only_fields_of(verb: &Verb, fields: &Fields<'_>) -> Result<(), HttpError> {
    let given = [
        ("key", fields.key.is_some()),
        ("expected", fields.expected != Expected::Missing),
        ("if_version", fields.if_version.is_some()),
        ("end", fields.end.is_some()),
        ("prefix", fields.prefix.is_some()),
        ("limit", fields.limit.is_some()),
        ("cursor", fields.cursor.is_some()),
        ("ttl_ms", fields.ttl_ms.is_some()),
        ("lease", fields.lease.is_some()),
        ("by", fields.by.is_some()),
        ("layout", fields.layout.is_some()),
    ];
    for (name, given) in given {
        if given && !verb.takes.contains(&name) {
            let text = format!("{name} means nothing to this action: leave it out");
            return Err(HttpError::bad_request(text));
        }
    }
    Ok(())
}

/// The input for validating one request.
struct Draft<'b> {
    collection: &'b str,
    fields: &'b Fields<'b>,
    body: &'b Bytes,
    value_bytes_max: usize,
}

impl Draft<'_> {
    fn write(&self, operation: Operation) -> Result<Action, HttpError> {
        let lease = self.fields.lease.as_deref().map(|id| bounds::lease_id(id, "payload.lease"));
        let lifetime = bounds::lifetime(self.fields.ttl_ms, lease.transpose()?)?;
        let collection = self.collection.to_owned();
        let write = bounds::write(collection, operation, self.value_bytes_max, &FIELD_NAMES)?;
        bounds::with_lifetime(write, lifetime).map(Action::Write)
    }

    fn put(&self) -> Result<Operation, HttpError> {
        let value = self.value()?;
        let Some(key) = self.key()? else {
            return Ok(Operation::PutValue { key: self.key_of(&value)?, value });
        };
        let condition = self.fields.if_version.map_or(Condition::Always, Condition::version);
        Ok(Operation::Put { key, value, condition })
    }

    fn get(&self) -> Result<Action, HttpError> {
        Ok(match self.key_or_value()? {
            Wanted::Key(key) => {
                bounds::key(key.len(), FIELD_NAMES.key)?;
                Action::Get { key }
            }
            Wanted::Value(value) => {
                Action::GetValue { key: self.key_of(&value)?, value: self.searched(value)? }
            }
        })
    }

    fn delete(&self) -> Result<Operation, HttpError> {
        Ok(match self.key_or_value()? {
            Wanted::Value(value) => Operation::DeleteValue { key: self.key_of(&value)?, value },
            Wanted::Key(key) => Operation::Delete {
                key,
                condition: bounds::delete_condition(self.fields.if_version, "payload.if_version")?,
            },
        })
    }

    fn append(&self) -> Result<Operation, HttpError> {
        Ok(Operation::append(self.needed_key()?, self.value()?))
    }

    fn increment(&self) -> Result<Operation, HttpError> {
        let key = self.needed_key()?;
        if self.fields.value.as_deref().is_some_and(|value| !value.is_empty()) {
            return Err(HttpError::bad_request("increment takes payload.by, and no payload.value"));
        }
        Ok(Operation::Increment { key, by: self.fields.by.unwrap_or(1) })
    }

    fn cas(&self) -> Result<Operation, HttpError> {
        let key = self.needed_key()?;
        let value = self.value()?;
        let condition = match (&self.fields.expected, self.fields.if_version) {
            (Expected::Missing, None) => {
                return Err(HttpError::bad_request(
                    "payload.expected is missing: give the present value, null for no row, \
                     or payload.if_version",
                ));
            }
            (Expected::Missing, Some(version)) => Condition::version(version),
            (_, Some(_)) => {
                return Err(HttpError::bad_request(
                    "payload.expected and payload.if_version are both given: give one",
                ));
            }
            (Expected::Null, None) => Condition::Absent,
            (Expected::Value(expected), None) => Condition::Value(expected.bytes(self.body)),
        };
        Ok(Operation::Put { key, value, condition })
    }

    fn range(&self) -> Result<Action, HttpError> {
        let Fields { key, value, end, prefix, .. } = self.fields;
        let by_key = key.is_some();
        let start = match (key, value) {
            (Some(_), Some(value)) if !value.is_empty() => {
                return Err(HttpError::bad_request(
                    "payload.key and payload.value are both given: \
                     give key to read by key, value to read by value",
                ));
            }
            (Some(key), _) => Some(key),
            (None, value) => value.as_ref(),
        };
        let bound = |text: Option<&Text<'_>>, name| match text {
            None => Ok(None),
            Some(text) if by_key => self.key_bound(text, name).map(Some),
            Some(text) => self.bounded(text, name).map(Some),
        };
        let start_name = if by_key { "payload.key" } else { "payload.value" };
        let bounds = Bounds {
            start: bound(start, start_name)?.unwrap_or_default(),
            end: bound(end.as_ref(), "payload.end")?,
            prefix: bound(prefix.as_ref(), "payload.prefix")?.unwrap_or_default(),
        };
        self.scan(if by_key { Range::Keys(bounds) } else { Range::Values(bounds) })
    }

    fn scan(&self, range: Range) -> Result<Action, HttpError> {
        let limit = bounds::rows(self.fields.limit, "payload.limit")?;
        // The service validates the cursor, and the body limit bounds its length.
        let cursor = self.fields.cursor.as_deref().filter(|cursor| !cursor.is_empty());
        let cursor = cursor.map(str::to_owned);
        Ok(Action::Scan { range, limit, cursor })
    }

    /// Selects the row by key or by value, never both.
    fn key_or_value(&self) -> Result<Wanted, HttpError> {
        let value = self.fields.value.as_deref().unwrap_or_default();
        match (self.key()?, value.is_empty()) {
            (Some(key), true) => Ok(Wanted::Key(key)),
            (None, false) => self.value().map(Wanted::Value),
            (Some(_), false) => Err(HttpError::bad_request(
                "payload.key and payload.value are both given: give one",
            )),
            (None, true) => Err(HttpError::bad_request(
                "payload.value is missing or empty: give a value, or a payload.key",
            )),
        }
    }

    /// The key of a row that is addressed by its value. Such a request takes no version.
    fn key_of(&self, value: &[u8]) -> Result<Bytes, HttpError> {
        match self.fields.if_version {
            None => Ok(api::shard::key_of_value(self.collection, value)),
            Some(_) => Err(HttpError::bad_request(
                "payload.if_version is given without payload.key: give the key as well",
            )),
        }
    }

    fn needed_key(&self) -> Result<Bytes, HttpError> {
        self.key()?.ok_or_else(|| {
            HttpError::bad_request("payload.key is missing: this action needs the row's key")
        })
    }

    fn key(&self) -> Result<Option<Bytes>, HttpError> {
        match &self.fields.key {
            None => Ok(None),
            Some(key) if key.is_empty() => Err(HttpError::bad_request(format!(
                "payload.key is empty: give 1 to {KEY_BYTES_MAX} bytes, or leave it out"
            ))),
            Some(key) => Ok(Some(key.bytes(self.body))),
        }
    }

    fn key_bound(&self, text: &Text<'_>, name: &str) -> Result<Bytes, HttpError> {
        bounds::key(text.len(), name)?;
        Ok(text.bytes(self.body))
    }

    fn value(&self) -> Result<Bytes, HttpError> {
        match &self.fields.value {
            Some(value) if !value.is_empty() => Ok(value.bytes(self.body)),
            _ => Err(HttpError::bad_request(
                "payload.value is missing or empty: give a value of at least one byte",
            )),
        }
    }

    /// Checks a value that a read searches for.
    fn searched(&self, value: Bytes) -> Result<Bytes, HttpError> {
        bounds::value(value.len(), self.value_bytes_max, FIELD_NAMES.value).map(|()| value)
    }

    fn bounded(&self, value: &Text<'_>, name: &str) -> Result<Bytes, HttpError> {
        bounds::value(value.len(), self.value_bytes_max, name)?;
        Ok(value.bytes(self.body))
    }
}

/// How a request selects its row.
enum Wanted {
    Key(Bytes),
    Value(Bytes),
}

#[cfg(test)]
mod tests;
