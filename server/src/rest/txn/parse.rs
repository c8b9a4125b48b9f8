//! Parses the JSON of a transaction. An error says where in the body it is, as in `then[2]`.

use api::row::{KeyRange, LeaseId};
use api::txn::{Compare, Keep, Operand, Push, RangeRead, Relation, Txn, TxnOp};
use api::{Condition, Operation};
use bytes::Bytes;
use serde::Deserialize;

use super::{Shape, Shapes, outline};
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::json;
use crate::rest::fields::{Encoding, Nullable, key_range};

const EXAMPLE: &str =
    r#"{"compare": [{"key": "a", "version": 7}], "then": [{"put": {"key": "a", "value": "2"}}]}"#;

const FORM: outline::Form = outline::Form {
    lists: &["compare", "then", "else"],
    arrays: "only compare, then, else and values are arrays",
    example: EXAMPLE,
};

/// A transaction: if all compares hold, `then` runs, and otherwise `else`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Txn"))]
#[serde(deny_unknown_fields)]
pub(crate) struct TxnBody {
    /// The conditions. All of them see the state before the transaction.
    #[serde(default)]
    compare: Vec<TxnCompare>,
    /// What runs if all conditions hold.
    #[serde(default)]
    then: Vec<TxnOperation>,
    /// What runs otherwise.
    #[serde(default, rename = "else")]
    otherwise: Vec<TxnOperation>,
}

/// A condition on every row in a range, which is `key`, or `prefix`, or `start` and `end`. It has
/// exactly one of `value`, `number`, `version`, `created`, `writes` and `lease`. Without a row, the
/// numbers compare as 0, and a comparison of values fails.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnCompare {
    /// The only key.
    key: Option<String>,
    /// The prefix of all keys.
    prefix: Option<String>,
    /// The first key, inclusive.
    start: Option<String>,
    /// The last key, exclusive.
    end: Option<String>,
    /// The comparison, with the row's field on the left. The default is `=`.
    #[cfg_attr(test, schemars(extend("enum" = ["=", "!=", "<", "<=", ">", ">=", null])))]
    op: Option<String>,
    /// Compares the value, as bytes.
    value: Option<String>,
    /// Compares the value, as a decimal integer. No `op` holds for any other value.
    number: Option<i64>,
    /// Compares the revision of the last write.
    version: Option<u64>,
    /// Compares the revision that created the row.
    created: Option<u64>,
    /// Compares the number of writes since the row was created.
    writes: Option<u64>,
    /// Compares the row's lease. `null` stands for no lease.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    lease: Nullable<String>,
    #[serde(default)]
    encoding: Encoding,
}

/// One operation of a transaction.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum TxnOperation {
    /// Reads one row.
    Get(TxnGet),
    /// Reads a page of rows.
    Range(TxnRange),
    /// Writes a row.
    Put(TxnWrite),
    /// Changes the value of an existing row, or its TTL or lease.
    Update(TxnUpdate),
    /// Appends to a row's value.
    Append(TxnWrite),
    /// Adds to a row's integer value.
    Increment(TxnIncrement),
    /// Creates rows under the next numbers of a counter.
    Push(TxnPush),
    /// Deletes rows.
    Delete(TxnDelete),
    /// Runs a nested transaction.
    Txn(TxnBody),
}

/// A read of one row.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnGet {
    /// The row's key.
    key: String,
    /// A past revision to read at.
    revision: Option<u64>,
    #[serde(default)]
    encoding: Encoding,
}

/// A read of the rows under `key`, or `prefix`, or from `start` to `end`; by default, of all rows.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnRange {
    /// The only key.
    key: Option<String>,
    /// The prefix of all keys.
    prefix: Option<String>,
    /// The first key, inclusive.
    start: Option<String>,
    /// The last key, exclusive.
    end: Option<String>,
    /// The most rows to return. The default is 1000.
    #[cfg_attr(test, schemars(range(min = 1, max = api::limits::RANGE_ROWS_MAX)))]
    limit: Option<u64>,
    /// A past revision to read at.
    revision: Option<u64>,
    /// Returns empty values.
    #[serde(default)]
    keys_only: bool,
    #[serde(default)]
    encoding: Encoding,
}

/// A put or an append.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnWrite {
    /// The row's key.
    key: String,
    /// The value to write or append.
    value: String,
    /// The row's TTL. An append applies it only if it creates the row.
    ttl_ms: Option<u64>,
    /// The lease to bind the row to, instead of a TTL.
    lease: Option<String>,
    /// Returns the row as it was before.
    #[serde(default)]
    previous: bool,
    #[serde(default)]
    encoding: Encoding,
}

/// A put of an existing row that keeps what it omits: the value, or the TTL or lease.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnUpdate {
    /// The row's key.
    key: String,
    /// The new value.
    value: Option<String>,
    /// The new TTL.
    ttl_ms: Option<u64>,
    /// The lease to bind the row to, instead of a TTL.
    lease: Option<String>,
    /// Returns the row as it was before.
    #[serde(default)]
    previous: bool,
    #[serde(default)]
    encoding: Encoding,
}

/// Increments a counter by the number of values, and creates an entry for each.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnPush {
    /// The counter's key. An entry's key adds a slash, and its number in 20 digits.
    key: String,
    /// The values of the entries.
    #[cfg_attr(test, schemars(length(min = 1)))]
    values: Vec<String>,
    /// The TTL of the entries.
    ttl_ms: Option<u64>,
    /// The lease to bind the entries to, instead of a TTL.
    lease: Option<String>,
    #[serde(default)]
    encoding: Encoding,
}

/// An increment.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnIncrement {
    /// The row's key.
    key: String,
    /// The amount to add. The default is 1.
    by: Option<i64>,
    /// The row's TTL, if the increment creates it.
    ttl_ms: Option<u64>,
    /// The lease to bind the row to, instead of a TTL.
    lease: Option<String>,
    /// Returns the row as it was before.
    #[serde(default)]
    previous: bool,
    #[serde(default)]
    encoding: Encoding,
}

/// A delete of the rows under `key`, or `prefix`, or from `start` to `end`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TxnDelete {
    /// The only key.
    key: Option<String>,
    /// The prefix of all keys.
    prefix: Option<String>,
    /// The first key, inclusive.
    start: Option<String>,
    /// The last key, exclusive.
    end: Option<String>,
    /// Returns the deleted rows.
    #[serde(default)]
    previous: bool,
    #[serde(default)]
    encoding: Encoding,
}

/// Parses a body into its transaction, and the shapes of its results.
pub(super) fn parse(body: &[u8]) -> Result<(Txn, Shapes), HttpError> {
    outline::check(body, &FORM)?;
    json::row::<TxnBody>(body, EXAMPLE)?.convert()
}

impl TxnBody {
    fn convert(self) -> Result<(Txn, Shapes), HttpError> {
        let compare = each("compare", self.compare, TxnCompare::convert)?;
        let branch = |name, ops| {
            each(name, ops, TxnOperation::convert).map(|converted| converted.into_iter().unzip())
        };
        let (then, then_shapes) = branch("then", self.then)?;
        let (otherwise, else_shapes) = branch("else", self.otherwise)?;
        Ok((Txn { compare, then, otherwise }, Shapes { then: then_shapes, otherwise: else_shapes }))
    }
}

/// Converts the items of a list, and adds an item's position to its error.
pub(in crate::rest) fn each<T, U>(
    list: &str,
    items: Vec<T>,
    convert: impl Fn(T) -> Result<U, HttpError>,
) -> Result<Vec<U>, HttpError> {
    let located = |index: usize, error: HttpError| HttpError {
        text: format!("{list}[{index}]: {}", error.text).into(),
        ..error
    };
    let items = items.into_iter().enumerate();
    items.map(|(index, item)| convert(item).map_err(|error| located(index, error))).collect()
}

impl TxnCompare {
    fn convert(self) -> Result<Compare, HttpError> {
        let range = required_range([self.key, self.prefix, self.start, self.end], self.encoding)?;
        let relation = match self.op.as_deref() {
            None | Some("=") => Relation::Equal,
            Some("!=") => Relation::NotEqual,
            Some("<") => Relation::Less,
            Some("<=") => Relation::LessOrEqual,
            Some(">") => Relation::Greater,
            Some(">=") => Relation::GreaterOrEqual,
            Some(_) => {
                return Err(HttpError::bad_request("op is unknown: give =, !=, <, <=, > or >="));
            }
        };
        let value = self.value.map(|value| self.encoding.decode(value, "value")).transpose()?;
        let operands = [
            value.map(Operand::Value),
            self.number.map(Operand::Number),
            self.version.map(Operand::Version),
            self.created.map(Operand::Created),
            self.writes.map(Operand::Writes),
            self.lease.map(lease).transpose()?.map(Operand::Lease),
        ];
        let mut given = operands.into_iter().flatten();
        let (Some(operand), None) = (given.next(), given.next()) else {
            let text = "give exactly one of value, number, version, created, writes and lease";
            return Err(HttpError::bad_request(text));
        };
        Ok(Compare { range, relation, operand })
    }
}

impl TxnOperation {
    fn convert(self) -> Result<(TxnOp, Shape), HttpError> {
        Ok(match self {
            Self::Get(TxnGet { key, revision, encoding }) => {
                let read = RangeRead { revision, ..RangeRead::key(row_key(key, encoding)?) };
                (TxnOp::Read(read), Shape::Get)
            }
            Self::Range(scan) => {
                let range = range([scan.key, scan.prefix, scan.start, scan.end], scan.encoding)?;
                let limit = u32::try_from(bounds::rows(scan.limit, "limit")?).unwrap_or(u32::MAX);
                let read = RangeRead {
                    range: range.unwrap_or_default(),
                    revision: scan.revision,
                    limit,
                    keys_only: scan.keys_only,
                };
                (TxnOp::Read(read), Shape::Other)
            }
            Self::Put(write) => {
                let put = |key, value| Operation::Put { key, value, condition: Condition::Always };
                (write.convert(put)?, Shape::Other)
            }
            Self::Update(update) => (update.convert()?, Shape::Other),
            Self::Push(push) => (push.convert()?, Shape::Other),
            Self::Append(write) => (write.convert(Operation::append)?, Shape::Other),
            Self::Increment(increment) => {
                let key = row_key(increment.key, increment.encoding)?;
                let by = increment.by.unwrap_or(1);
                let operation = Operation::Increment { key, by };
                let previous = increment.previous;
                let lifetime = bounds::lifetime(increment.ttl_ms, lease(increment.lease)?)?;
                (TxnOp::Write { operation, lifetime, keep: Keep::NOTHING, previous }, Shape::Other)
            }
            Self::Delete(delete) => {
                let range = required_range(
                    [delete.key, delete.prefix, delete.start, delete.end],
                    delete.encoding,
                )?;
                let shape = if delete.previous { Shape::DeleteWithPrevious } else { Shape::Other };
                (TxnOp::Delete { range, previous: delete.previous }, shape)
            }
            Self::Txn(nested) => {
                let (txn, shapes) = nested.convert()?;
                (TxnOp::Txn(txn), Shape::Txn(shapes))
            }
        })
    }
}

impl TxnWrite {
    fn convert(self, operation: fn(Bytes, Bytes) -> Operation) -> Result<TxnOp, HttpError> {
        let key = row_key(self.key, self.encoding)?;
        Ok(TxnOp::Write {
            keep: Keep::NOTHING,
            operation: operation(key, self.encoding.decode(self.value, "value")?),
            lifetime: bounds::lifetime(self.ttl_ms, lease(self.lease)?)?,
            previous: self.previous,
        })
    }
}

impl TxnUpdate {
    fn convert(self) -> Result<TxnOp, HttpError> {
        let key = row_key(self.key, self.encoding)?;
        let value = self.value.map(|value| self.encoding.decode(value, "value")).transpose()?;
        let lifetime = bounds::lifetime(self.ttl_ms, lease(self.lease)?)?;
        bounds::update(key, value, lifetime, self.previous)
    }
}

impl TxnPush {
    fn convert(self) -> Result<TxnOp, HttpError> {
        let values = self.values.into_iter().map(|value| self.encoding.decode(value, "a value"));
        Ok(TxnOp::Push(Push {
            key: self.encoding.decode(self.key, "key")?,
            values: values.collect::<Result<_, _>>()?,
            lifetime: bounds::lifetime(self.ttl_ms, lease(self.lease)?)?,
        }))
    }
}

fn row_key(key: String, encoding: Encoding) -> Result<Bytes, HttpError> {
    let key = encoding.decode(key, "key")?;
    bounds::row_key(&key, "key").map(|()| key)
}

fn lease(id: Option<String>) -> Result<Option<LeaseId>, HttpError> {
    id.map(|id| bounds::lease_id(&id, "lease")).transpose()
}

fn range(fields: [Option<String>; 4], encoding: Encoding) -> Result<Option<KeyRange>, HttpError> {
    let decode =
        |text: Option<String>, name| text.map(|text| encoding.decode(text, name)).transpose();
    let [key, prefix, start, end] = fields;
    let key = decode(key, "key")?;
    let prefix = decode(prefix, "prefix")?;
    key_range([key, prefix, decode(start, "start")?, decode(end, "end")?])
}

fn required_range(fields: [Option<String>; 4], encoding: Encoding) -> Result<KeyRange, HttpError> {
    let text = "the range is missing: give key, or prefix, or start and end";
    range(fields, encoding)?.ok_or_else(|| HttpError::bad_request(text))
}

#[cfg(test)]
mod tests {
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_rest_transactions() {
        let seeds = [
            EXAMPLE,
            r#"{"then":[{"push":{"key":"q","values":["]"]}},{"update":{"key":"a","ttl_ms":1}}]}"#,
            r#"{"compare":[{"prefix":"YQ==","op":"!=","lease":null,"encoding":"base64"}]}"#,
            r#"{"else":[{"txn":{"then":[{"get":{"key":"\"["}},{"range":{"limit":2}}]}}]}"#,
            r#"{"then":[{"increment":{"key":"n","by":-1,"lease":"1f"}},{"delete":{"prefix":""}}]}"#,
        ];
        let long = "x".repeat(2000);
        let words = ["{", "}", "[", "]", ":", ",", "\"", "\\", "{},", "0,", "null", "-1", &long];
        let target = Target::new("rest transactions", seeds).words(words);
        target.memory(|bytes| 16 * bytes + 1024 * outline::OBJECTS_MAX).run(|input| {
            match input.decode(parse) {
                Ok((txn, shapes)) => {
                    assert_eq!(txn.then.len(), shapes.then.len());
                    assert_eq!(txn.otherwise.len(), shapes.otherwise.len());
                    Taken::Read
                }
                Err(error) => Taken::refused(error.text),
            }
        });
    }
}
