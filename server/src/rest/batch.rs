//! Serves `/v1/batch`, which carries many independent requests for rows of either layout.
//!
//! Each operation runs like a request of its own, as on a gRPC stream, and so has its own
//! permissions, limits and request id.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use api::limits::{TXN_OPS_MAX, TXN_RESULT_BYTES_MAX};
use api::service::{Call, Consistency, ErrorCode, Get, Row, Write, WriteResult};
use api::wire::error::Problem;
use api::{Applied, Condition, Operation};
use axum::http::StatusCode;
use bytes::Bytes;
use futures::{StreamExt, stream};
use runtime::budget::Reservation;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::fields::{Encoding, JsonRow};
use super::txn::outline;
use super::txn::parse::each;
use crate::call::Access;
use crate::guard::Guard;
use crate::http::body::Kind;
use crate::http::bounds::{self, PLAIN};
use crate::http::error::HttpError;
use crate::http::json;
use crate::http::reply::Reply;
use crate::request::Request;

const EXAMPLE: &str = r#"{"ops": [{"get": {"key": "a"}}, {"put": {"key": "b", "value": "2"}}]}"#;

const FORM: outline::Form =
    outline::Form { lists: &["ops"], arrays: "only ops is an array", example: EXAMPLE };

/// How many operations run at a time. They share their log entries and read rounds.
const CONCURRENT_MAX: usize = 128;

/// Operations that run independently of each other, in any order.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Batch"))]
#[serde(deny_unknown_fields)]
pub(crate) struct BatchBody {
    /// The operations.
    #[cfg_attr(test, schemars(length(max = TXN_OPS_MAX)))]
    ops: Vec<BatchOperation>,
}

/// One operation of a batch.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum BatchOperation {
    /// Reads a row.
    Get(BatchKey),
    /// Writes a row.
    Put(BatchPut),
    /// Deletes a row.
    Delete(BatchKey),
}

/// Names one row.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct BatchKey {
    /// The row's key.
    key: String,
    #[serde(default)]
    encoding: Encoding,
}

/// A put.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct BatchPut {
    /// The row's key.
    key: String,
    /// The value to write.
    value: String,
    /// The row's TTL.
    ttl_ms: Option<u64>,
    #[serde(default)]
    encoding: Encoding,
}

/// The response to a batch in which no write has an unknown outcome.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct BatchResponse<'r> {
    /// One result for each operation.
    results: Vec<BatchResult<'r>>,
}

/// The result of one operation.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
enum BatchResult<'r> {
    /// The result of `get`.
    Get {
        /// The row, or `null` if there is none.
        row: Option<JsonRow<'r>>,
    },
    /// The result of `put`.
    Written {
        /// The row's new version.
        version: u64,
    },
    /// The result of `delete`.
    Deleted {
        /// 1 if there was a row, and otherwise 0.
        deleted: u64,
    },
    /// The operation has failed, and was not applied.
    Failed {
        /// What a request for this operation alone would have got.
        error: Problem<'r>,
    },
}

/// An operation that is within the limits.
enum Checked {
    Get(Get),
    Write(Write),
}

/// What an operation has returned.
enum Done {
    Found { row: Option<Row>, _memory: Reservation },
    Written(WriteResult),
}

/// What the operations of one batch share.
struct Batch {
    guard: Arc<Guard>,
    call: Call,
    started: Instant,
    row_bytes: AtomicUsize,
}

/// Handles `POST /v1/batch/C`.
pub(crate) async fn run(mut request: Request<'_>) -> Result<Reply, HttpError> {
    request.query(&[])?;
    let collection = request.collection()?;
    let value_bytes_max = request.state().options.value_bytes_max;
    let ops = parse(&request.body(Kind::Json).await?, &collection, value_bytes_max)?;

    let writes = ops.iter().any(|op| matches!(op, Checked::Write(_)));
    let ran = request.run_as(Access::write_if(writes), |guard, call| async move {
        let batch = Batch { guard, call, started: Instant::now(), row_bytes: AtomicUsize::new(0) };
        let running = ops.into_iter().enumerate().map(|(index, op)| batch.execute(index, op));
        let results: Vec<_> = stream::iter(running).buffered(CONCURRENT_MAX).collect().await;
        respond(&results, &batch.guard).map_err(|error| error.unknown_if(writes))
    });
    ran.await
}

fn parse(body: &[u8], collection: &str, value_bytes_max: usize) -> Result<Vec<Checked>, HttpError> {
    outline::check(body, &FORM)?;
    let BatchBody { ops } = json::row(body, EXAMPLE)?;
    if ops.len() > TXN_OPS_MAX {
        return Err(HttpError::bad_request(format!(
            "a batch has at most {TXN_OPS_MAX} operations"
        )));
    }
    each("ops", ops, |op| op.check(collection.to_owned(), value_bytes_max))
}

impl BatchOperation {
    fn check(self, collection: String, value_bytes_max: usize) -> Result<Checked, HttpError> {
        let condition = Condition::Always;
        let (operation, ttl_ms) = match self {
            Self::Get(row) => {
                let consistency = Consistency::Linearizable;
                let get = Get { collection, key: row.decode()?, revision: None, consistency };
                return Ok(Checked::Get(get));
            }
            Self::Put(BatchPut { key, value, ttl_ms, encoding }) => {
                let key = encoding.decode(key, "key")?;
                (Operation::Put { key, value: encoding.decode(value, "value")?, condition }, ttl_ms)
            }
            Self::Delete(row) => (Operation::Delete { key: row.decode()?, condition }, None),
        };

        let write = bounds::write(collection, operation, value_bytes_max, &PLAIN)?;
        bounds::with_lifetime(write, bounds::lifetime(ttl_ms, None)?).map(Checked::Write)
    }
}

impl BatchKey {
    fn decode(self) -> Result<Bytes, HttpError> {
        let key = self.encoding.decode(self.key, "key")?;
        bounds::row_key(&key, "key").map(|()| key)
    }
}

impl Batch {
    async fn execute(&self, index: usize, op: Checked) -> Result<Done, HttpError> {
        let timeout = self.call.timeout.saturating_sub(self.started.elapsed());
        if timeout.is_zero() {
            return Err(HttpError::busy(
                "busy: the batch's time was up before this operation began",
            ));
        }
        let request_id = self.call.request_id.map(|id| id.for_step(&index.to_string()));
        let call = Call { request_id, timeout, ..self.call.clone() };

        let guard = self.guard.for_part()?;
        let _permit = guard.state.permit(guard.pool)?;
        match op {
            Checked::Write(write) => Ok(Done::Written(guard.write(call, write).await?.0.result)),
            Checked::Get(get) => {
                self.add_row_bytes(0)?;
                let row = guard.get(call, get).await?.row;
                self.add_row_bytes(row.as_ref().map_or(0, Row::memory_bytes))?;
                Ok(Done::Found { row, _memory: guard.account().take() })
            }
        }
    }

    /// Fails once the rows that were read exceed the size of a response.
    fn add_row_bytes(&self, bytes: usize) -> Result<(), HttpError> {
        if self.row_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= TXN_RESULT_BYTES_MAX {
            return Ok(());
        }
        let text =
            format!("the batch's rows exceed {TXN_RESULT_BYTES_MAX} bytes; read this one again");
        Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, text))
    }
}

/// If any outcome is unknown, the whole request fails, so that it is retried under the same ids.
fn respond(results: &[Result<Done, HttpError>], guard: &Guard) -> Result<Reply, HttpError> {
    let results = results.iter().map(|result| match result {
        Ok(Done::Found { row, .. }) => {
            Ok(BatchResult::Get { row: row.as_ref().map(JsonRow::from) })
        }
        Ok(Done::Written(WriteResult::Deleted { .. })) => Ok(BatchResult::Deleted { deleted: 1 }),
        Ok(Done::Written(WriteResult::NotFound)) => Ok(BatchResult::Deleted { deleted: 0 }),
        Ok(Done::Written(stored)) => Ok(BatchResult::Written { version: stored.version() }),
        Err(error) if error.applied == Applied::No => {
            Ok(BatchResult::Failed { error: error.problem() })
        }
        Err(unknown) => Err(unknown.clone()),
    });
    let response = BatchResponse { results: results.collect::<Result<_, _>>()? };
    Ok(Reply::large_json(&response, guard.account())?)
}
