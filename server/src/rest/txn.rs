//! Serves `/v1/txn`. [`parse`] reads the transaction, and this module renders its results.

pub(crate) mod outline;
pub(crate) mod parse;

use std::borrow::Cow;

use api::txn::OpResult;
use serde::Serialize;

use super::fields::{Encoding, JsonRow};
use crate::call::Access;
use crate::http::body::Kind;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::http::header;
use crate::http::reply::Reply;
use crate::request::Request;

/// The response to a transaction that ran, whichever branch it took.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct TxnResponse<'r> {
    /// Whether the compares held, so that `then` ran.
    succeeded: bool,
    /// The collection's revision afterwards.
    revision: u64,
    /// One result for each operation of the branch that ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    results: Option<Vec<TxnResult<'r>>>,
    /// Replaces `results` if the transaction committed, but its results could not be read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    results_omitted: bool,
}

/// The result of one operation.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
enum TxnResult<'r> {
    /// The result of `get`.
    Get {
        /// The row, or `null` if there is none.
        row: Option<JsonRow<'r>>,
    },
    /// The result of `range`.
    Range {
        /// The rows, in key order.
        rows: Vec<JsonRow<'r>>,
        /// Whether the range has rows after these.
        more: bool,
    },
    /// The result of `put`, `update`, `append`, `increment` or `push`.
    Written {
        /// The row's new version.
        version: u64,
        /// The new value after `append` or `increment`, or the last number of a `push`, if the
        /// principal may read it.
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<Cow<'r, str>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        encoding: Option<Encoding>,
        /// The row as it was before, if there was one and the operation requested it.
        #[serde(skip_serializing_if = "Option::is_none")]
        previous: Option<JsonRow<'r>>,
    },
    /// The result of `delete`.
    Deleted {
        /// The number of deleted rows.
        deleted: u64,
        /// The deleted rows, if the operation requested them.
        #[serde(skip_serializing_if = "Option::is_none")]
        previous: Option<Vec<JsonRow<'r>>>,
    },
    /// The result of a nested `txn`.
    Txn {
        /// Whether its compares held.
        succeeded: bool,
        /// One result for each operation of the branch that ran.
        results: Vec<TxnResult<'r>>,
    },
}

/// Handles `POST /v1/txn/C`.
pub(crate) async fn run(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let collection = request.collection()?;
    let (txn, shapes) = parse::parse(&request.body(Kind::Json).await?)?;
    let value_bytes_max = request.guard.state.options.value_bytes_max;
    let transaction = bounds::transaction(collection, txn, value_bytes_max)?;

    let writes = !transaction.txn().is_read_only();
    let ran = request.run_as(Access::write_if(writes), |guard, call| async move {
        let done = guard.txn(call, transaction).await?;
        let succeeded = done.succeeded;
        let revision = done.revision;
        let results =
            done.results.as_ref().map(|results| shapes.render(succeeded, results, revision));
        let results_omitted = results.is_none();
        let response = TxnResponse { succeeded, revision, results, results_omitted };
        let mut reply = match Reply::large_json(&response, guard.account()) {
            Err(_) if writes => {
                Reply::json(&TxnResponse { results: None, results_omitted: true, ..response })
            }
            rendered => rendered?,
        };
        done.route.iter().for_each(|route| header::insert_route(&mut reply.headers, route));
        Ok(reply.replay(done.replay))
    });
    ran.await
}

/// What each operation of a transaction's branches returns.
#[derive(Default)]
struct Shapes {
    then: Vec<Shape>,
    otherwise: Vec<Shape>,
}

/// What the JSON of a result depends on, besides the result itself.
enum Shape {
    /// A `get`, which the service does not tell apart from a `range` of one key.
    Get,
    /// A `delete` that returns the deleted rows.
    DeleteWithPrevious,
    Txn(Shapes),
    Other,
}

impl Shapes {
    fn render<'r>(
        &self,
        succeeded: bool,
        results: &'r [OpResult],
        revision: u64,
    ) -> Vec<TxnResult<'r>> {
        let shapes = if succeeded { &self.then } else { &self.otherwise };
        shapes.iter().zip(results).map(|(shape, result)| shape.render(result, revision)).collect()
    }
}

impl Shape {
    fn render<'r>(&self, result: &'r OpResult, revision: u64) -> TxnResult<'r> {
        match (self, result) {
            (Self::Get, OpResult::Read { rows, .. }) => {
                TxnResult::Get { row: rows.first().map(JsonRow::from) }
            }
            (_, OpResult::Read { rows, more }) => {
                TxnResult::Range { rows: rows.iter().map(JsonRow::from).collect(), more: *more }
            }
            (_, OpResult::Selected { .. }) => unreachable!("only etcd's API selects"),
            (_, OpResult::Written { value, previous }) => {
                let encoding = Encoding::for_fields(value);
                TxnResult::Written {
                    version: revision,
                    value: value.as_ref().map(|value| encoding.encode(value)),
                    encoding: value.as_ref().map(|_| encoding),
                    previous: previous.as_ref().map(JsonRow::from),
                }
            }
            (shape, OpResult::Deleted { count, previous }) => TxnResult::Deleted {
                deleted: *count,
                previous: matches!(shape, Self::DeleteWithPrevious)
                    .then(|| previous.iter().map(JsonRow::from).collect()),
            },
            (shape, OpResult::Txn(nested)) => {
                let shapes =
                    if let Self::Txn(shapes) = shape { shapes } else { &Shapes::default() };
                let results = shapes.render(nested.succeeded, &nested.results, revision);
                TxnResult::Txn { succeeded: nested.succeeded, results }
            }
        }
    }
}
