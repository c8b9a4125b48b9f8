//! Builds and runs transactions on an ordered collection.
//!
//! A transaction checks its comparisons, and then runs one of two lists of operations. All its
//! writes take effect atomically, at one revision.
//!
//! ```no_run
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! use client::Keys;
//! use client::txn::{Compare, Op, Relation, Txn};
//!
//! let txn = Txn::new()
//!     .when(Compare::version(Keys::key("a"), Relation::Equal, 7))
//!     .then(Op::put("a", "2"))
//!     .then(Op::delete(Keys::prefix("tmp/")))
//!     .otherwise(Op::get("a"));
//! let outcome = client.txn("jobs", &txn).await?;
//! println!("succeeded: {}, revision: {}", outcome.succeeded, outcome.revision);
//! # Ok(())
//! # }
//! ```

use std::time::Duration;

use api::row::LeaseId;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::{Map, Value, json};

use crate::attempt::Received;
use crate::entry::{Encoding, Entry, millis};
use crate::error::Error;
use crate::handle::Client;
use crate::keys::Keys;
use crate::manage::RestRequest;
use crate::response::{header, json};

type Object = Map<String, Value>;

/// A transaction. Run it with [`Client::txn`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    compare: Vec<Value>,
    then: Vec<Value>,
    otherwise: Vec<Value>,
}

/// A condition that every selected row must meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare(Object);

/// How a row's field must relate to the operand of a [`Compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relation {
    /// The field equals the operand.
    Equal,
    /// The field differs from the operand.
    NotEqual,
    /// The field is less than the operand.
    Less,
    /// The field is at most the operand.
    LessOrEqual,
    /// The field is greater than the operand.
    Greater,
    /// The field is at least the operand.
    GreaterOrEqual,
}

/// One operation of a transaction. The cluster rejects options that do not apply to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    name: &'static str,
    fields: Object,
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outcome {
    /// Whether all comparisons held, so that the `then` branch ran.
    pub succeeded: bool,
    /// The collection's revision after the transaction.
    pub revision: u64,
    /// One result for each operation of the branch that ran.
    ///
    /// `None` means that the transaction ran, but the response omits its results, for example
    /// because it is a replay and they were too large for the cluster to remember.
    pub results: Option<Vec<OpResult>>,
    /// Whether an earlier attempt of the same request had already run the transaction.
    pub replay: bool,
}

/// The result of one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpResult {
    /// The row that a get found.
    Get(Option<Entry>),
    /// The result of a range.
    #[non_exhaustive]
    Range {
        /// The rows, in key order.
        rows: Vec<Entry>,
        /// Whether the range has more rows.
        more: bool,
    },
    /// The result of a put, an update, an append, an increment or a push.
    #[non_exhaustive]
    Written {
        /// The row's new version.
        version: u64,
        /// The new value after an append or an increment, or the last number of a push.
        value: Option<Bytes>,
        /// The row before the write, if it existed and [`Op::previous`] was set.
        previous: Option<Entry>,
    },
    /// The result of a delete.
    #[non_exhaustive]
    Deleted {
        /// The number of deleted rows.
        rows: u64,
        /// The deleted rows, if [`Op::previous`] was set.
        previous: Vec<Entry>,
    },
    /// The result of a nested transaction.
    #[non_exhaustive]
    Txn {
        /// Whether its comparisons held.
        succeeded: bool,
        /// The results of the branch that ran.
        results: Vec<OpResult>,
    },
}

impl Txn {
    /// Creates a transaction without comparisons or operations.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a comparison.
    #[must_use]
    pub fn when(mut self, compare: Compare) -> Self {
        self.compare.push(compare.0.into());
        self
    }

    /// Adds an operation that runs if all comparisons hold.
    #[must_use]
    pub fn then(mut self, op: Op) -> Self {
        self.then.push(json!({op.name: op.fields}));
        self
    }

    /// Adds an operation that runs if a comparison fails.
    #[must_use]
    pub fn otherwise(mut self, op: Op) -> Self {
        self.otherwise.push(json!({op.name: op.fields}));
        self
    }

    fn object(&self) -> Object {
        let lists = [("compare", &self.compare), ("then", &self.then), ("else", &self.otherwise)];
        lists.into_iter().map(|(name, list)| (name.to_owned(), list.clone().into())).collect()
    }
}

impl Compare {
    /// Compares the value, in byte order, so `"9"` is above `"10"`. See [`Self::number`].
    #[must_use]
    pub fn value(keys: Keys, relation: Relation, value: impl AsRef<[u8]>) -> Self {
        Self::new(&keys.explicit().with("value", value), relation)
    }

    /// Compares the value as a decimal integer, which is 0 for a missing row. No relation holds
    /// for any other value.
    #[must_use]
    pub fn number(keys: Keys, relation: Relation, number: i64) -> Self {
        Self::field(keys, relation, "number", number.into())
    }

    /// Compares the revision of the last write, which is 0 for a missing row.
    #[must_use]
    pub fn version(keys: Keys, relation: Relation, version: u64) -> Self {
        Self::field(keys, relation, "version", version.into())
    }

    /// Compares the revision that created the row, which is 0 for a missing row.
    #[must_use]
    pub fn created(keys: Keys, relation: Relation, created: u64) -> Self {
        Self::field(keys, relation, "created", created.into())
    }

    /// Compares the number of writes since the row was created, which is 0 for a missing row.
    #[must_use]
    pub fn writes(keys: Keys, relation: Relation, writes: u64) -> Self {
        Self::field(keys, relation, "writes", writes.into())
    }

    /// Compares the lease that the row is bound to.
    #[must_use]
    pub fn lease(keys: Keys, relation: Relation, lease: Option<LeaseId>) -> Self {
        Self::field(keys, relation, "lease", json!(lease))
    }

    fn field(keys: Keys, relation: Relation, name: &str, operand: Value) -> Self {
        let mut compare = Self::new(&keys.explicit(), relation);
        compare.0.insert(name.to_owned(), operand);
        compare
    }

    fn new(bytes: &Keys, relation: Relation) -> Self {
        let symbol = match relation {
            Relation::Equal => "=",
            Relation::NotEqual => "!=",
            Relation::Less => "<",
            Relation::LessOrEqual => "<=",
            Relation::Greater => ">",
            Relation::GreaterOrEqual => ">=",
        };
        let mut fields = encode(bytes);
        fields.insert("op".to_owned(), symbol.into());
        Self(fields)
    }
}

impl Op {
    /// Reads one row.
    #[must_use]
    pub fn get(key: impl AsRef<[u8]>) -> Self {
        Self::new("get", &Keys::key(key))
    }

    /// Reads the selected rows.
    #[must_use]
    pub fn range(keys: Keys) -> Self {
        Self::new("range", &keys)
    }

    /// Writes a row.
    #[must_use]
    pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::new("put", &Keys::key(key).with("value", value))
    }

    /// Changes the value of an existing row. It keeps its TTL or lease, unless [`Self::ttl`] or
    /// [`Self::lease`] sets another. If the row is missing, the code is `no_such_key`.
    #[must_use]
    pub fn update(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::new("update", &Keys::key(key).with("value", value))
    }

    /// Gives an existing row a new TTL, and keeps its value.
    #[must_use]
    pub fn update_ttl(key: impl AsRef<[u8]>, ttl: Duration) -> Self {
        Self::new("update", &Keys::key(key)).ttl(ttl)
    }

    /// Binds an existing row to a lease, and keeps its value.
    #[must_use]
    pub fn update_lease(key: impl AsRef<[u8]>, lease: LeaseId) -> Self {
        Self::new("update", &Keys::key(key)).lease(lease)
    }

    /// Increments the row `key` by the number of values, and creates an entry for each, such as
    /// `key/00000000000000000001`. A TTL or lease applies only to the entries.
    #[must_use]
    pub fn push(key: impl AsRef<[u8]>, values: impl IntoIterator<Item: AsRef<[u8]>>) -> Self {
        let values: Vec<_> = values.into_iter().collect();
        let mut fields = values.iter().map(AsRef::as_ref).chain([key.as_ref()]);
        let is_text = fields.all(|bytes| str::from_utf8(bytes).is_ok());
        let encode = |bytes: &[u8]| {
            if is_text {
                String::from_utf8_lossy(bytes).into_owned()
            } else {
                STANDARD.encode(bytes)
            }
        };

        Self { name: "push", fields: Object::new() }
            .with("key", encode(key.as_ref()))
            .with("values", values.iter().map(|value| encode(value.as_ref())).collect::<Value>())
            .with("encoding", if is_text { "text" } else { "base64" })
    }

    /// Appends to a row's value.
    #[must_use]
    pub fn append(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self::new("append", &Keys::key(key).with("value", value))
    }

    /// Adds `by` to the decimal integer in a row.
    #[must_use]
    pub fn increment(key: impl AsRef<[u8]>, by: i64) -> Self {
        Self::new("increment", &Keys::key(key)).with("by", by)
    }

    /// Deletes the selected rows.
    #[must_use]
    pub fn delete(keys: Keys) -> Self {
        Self::new("delete", &keys.explicit())
    }

    /// Runs a nested transaction.
    #[must_use]
    pub fn txn(txn: &Txn) -> Self {
        Self { name: "txn", fields: txn.object() }
    }

    /// Gives a written row a TTL, as [`Client::with_ttl`] does.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with("ttl_ms", millis(ttl))
    }

    /// Binds a written row to a lease, as [`Client::with_lease`] does.
    #[must_use]
    pub fn lease(self, lease: LeaseId) -> Self {
        self.with("lease", lease.to_string())
    }

    /// Makes a write or a delete return the rows as they were before it.
    #[must_use]
    pub fn previous(self) -> Self {
        self.with("previous", true)
    }

    /// Makes a get or a range read a past revision.
    #[must_use]
    pub fn revision(self, revision: u64) -> Self {
        self.with("revision", revision)
    }

    /// Limits the number of rows that a range returns.
    #[must_use]
    pub fn limit(self, rows: usize) -> Self {
        self.with("limit", rows)
    }

    /// Makes a range return rows with empty values.
    #[must_use]
    pub fn keys_only(self) -> Self {
        self.with("keys_only", true)
    }

    fn new(name: &'static str, bytes: &Keys) -> Self {
        Self { name, fields: encode(bytes) }
    }

    fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }
}

impl Client {
    /// Runs a transaction. A missing collection is created with the ordered layout.
    ///
    /// A failed comparison is not an error: see [`Outcome::succeeded`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Rejected`] with the code `needs_ordered` if the collection is hashed, or
    /// `duplicate_key` if a branch writes a key twice.
    pub async fn txn(&self, collection: &str, txn: &Txn) -> Result<Outcome, Error> {
        let received = self.post_txn(collection, txn.object().into()).await?;
        let replay = header(&received.headers, "rdb-replay").unwrap_or_default();
        outcome(json(&received.body)?, replay)
            .map_err(|error| Error::Garbled { message: error.to_string() })
    }

    /// Runs a transaction in the JSON format of `POST /v1/txn`, and returns the response's body.
    pub async fn txn_json(&self, collection: &str, txn: Value) -> Result<Value, Error> {
        json(&self.post_txn(collection, txn).await?.body)
    }

    async fn post_txn(&self, collection: &str, body: Value) -> Result<Received, Error> {
        let path = ["txn", collection];
        let request = RestRequest::new("txn", Method::POST, &path).ordered(collection);
        self.exchange(RestRequest { body, ..request }).await
    }
}

/// Encodes byte fields as text if all of them are UTF-8, and otherwise as base64.
fn encode(bytes: &Keys) -> Object {
    let fields = || bytes.bounds().iter().map(|(name, bytes)| ((*name).to_owned(), bytes));
    let text = fields().map(|(name, bytes)| Some((name, str::from_utf8(bytes).ok()?.into())));
    text.collect::<Option<Object>>().unwrap_or_else(|| {
        let encoded = fields().map(|(name, bytes)| (name, STANDARD.encode(bytes).into()));
        encoded.chain([("encoding".to_owned(), "base64".into())]).collect()
    })
}

/// Removes and parses a field. A missing field counts as null.
fn take<T: DeserializeOwned>(object: &mut Object, name: &str) -> serde_json::Result<T> {
    serde_json::from_value(object.remove(name).unwrap_or_default())
}

fn outcome(mut body: Object, replay: bool) -> serde_json::Result<Outcome> {
    let is_omitted = take::<Option<bool>>(&mut body, "results_omitted")?.unwrap_or_default();
    Ok(Outcome {
        succeeded: take(&mut body, "succeeded")?,
        revision: take(&mut body, "revision")?,
        results: if is_omitted { None } else { Some(results(&mut body)?) },
        replay,
    })
}

fn results(txn: &mut Object) -> serde_json::Result<Vec<OpResult>> {
    take::<Vec<Object>>(txn, "results")?.iter_mut().map(result).collect()
}

/// Parses a result. Its fields reveal the kind of operation.
fn result(fields: &mut Object) -> serde_json::Result<OpResult> {
    Ok(if fields.contains_key("succeeded") {
        OpResult::Txn { succeeded: take(fields, "succeeded")?, results: results(fields)? }
    } else if fields.contains_key("row") {
        OpResult::Get(take(fields, "row")?)
    } else if fields.contains_key("rows") {
        OpResult::Range { rows: take(fields, "rows")?, more: take(fields, "more")? }
    } else if fields.contains_key("deleted") {
        let previous = take::<Option<_>>(fields, "previous")?.unwrap_or_default();
        OpResult::Deleted { rows: take(fields, "deleted")?, previous }
    } else {
        let encoding = take::<Option<Encoding>>(fields, "encoding")?.unwrap_or_default();
        let value = take::<Option<String>>(fields, "value")?.map(|value| encoding.decode(value));
        let value = value.transpose().map_err(serde_json::Error::custom)?;
        OpResult::Written {
            version: take(fields, "version")?,
            value,
            previous: take(fields, "previous")?,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(body: Value) -> serde_json::Result<Outcome> {
        outcome(serde_json::from_value(body)?, false)
    }

    #[test]
    fn one_binary_field_switches_its_object_to_base64() {
        let txn = Txn::new()
            .when(Compare::lease(Keys::all(), Relation::NotEqual, None))
            .then(Op::put("a", [0xff]).ttl(Duration::from_micros(1_500)))
            .otherwise(Op::delete(Keys::range("a", "b")).previous());
        let expected = json!({
            "compare": [{"prefix": "", "lease": null, "op": "!="}],
            "then": [{"put": {"key": "YQ==", "value": "/w==", "encoding": "base64", "ttl_ms": 2}}],
            "else": [{"delete": {"start": "a", "end": "b", "previous": true}}],
        });
        assert_eq!(Value::from(txn.object()), expected);
    }

    #[test]
    fn omitted_results_differ_from_empty_results() {
        let omitted = parse(json!({"succeeded": true, "revision": 3, "results_omitted": true}));
        assert_eq!(omitted.unwrap().results, None);
        let empty = parse(json!({"succeeded": true, "revision": 3, "results": []}));
        assert_eq!(empty.unwrap().results, Some(Vec::new()));
        assert!(parse(json!({"succeeded": true, "revision": 3})).is_err());
    }

    #[test]
    fn every_kind_of_result_is_parsed() {
        let results = json!([
            {"row": null},
            {"rows": [{"key": "YQ==", "value": "/w==", "encoding": "base64", "version": 2}],
             "more": true},
            {"version": 3, "value": "7", "encoding": "text"},
            {"succeeded": false, "results": [{"deleted": 2}]},
        ]);
        let outcome = parse(json!({"succeeded": true, "revision": 3, "results": results})).unwrap();
        let row =
            Entry { key: "a".into(), value: vec![255].into(), version: 2, ..Entry::default() };
        let deleted = OpResult::Deleted { rows: 2, previous: Vec::new() };
        let expected = [
            OpResult::Get(None),
            OpResult::Range { rows: vec![row], more: true },
            OpResult::Written { version: 3, value: Some("7".into()), previous: None },
            OpResult::Txn { succeeded: false, results: vec![deleted] },
        ];
        assert_eq!(outcome.results.unwrap(), expected);
    }
}
