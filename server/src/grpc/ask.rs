//! Ask: every call of `rdb.v1`, from its message to the service and back.
//!
//! Whatever reaches the service is within all limits (H1).

use api::outcome::Value;
use api::service::{
    Bounds, Call, Consistency, Get, Range, Route, Row, Scan, Service, Write, Written,
};
use api::wire::kv;
use api::wire::kv::kv_server::Kv;
use api::wire::kv::put_request::Condition as Given;
use api::wire::kv::stream_request::Action;
use api::wire::kv::write_response::Result as Done;
use api::{Condition, Operation, Verdict};
use bytes::Bytes;
use futures::future::Either;
use tonic::{Request, Response, Streaming};

use crate::auth::Guard;
use crate::bounds;
use crate::grpc::{Answers, Calls, Reply, status};
use crate::metrics::requests::{MISMATCH, OK};
use crate::options::Options;
use crate::refused::Refused;

/// What metrics call the messages.
pub(crate) const OPS: [&str; 6] = ["put", "delete", "append", "increment", "get", "range"];

/// A message's name in [`OPS`], and its request to the service if it is valid.
pub(super) type Checked<A> = (&'static str, Result<A, Refused>);

/// An answer, and the place of the row that it is about.
type Routed<A> = Result<(A, Option<Route>), Refused>;

#[tonic::async_trait]
impl<S: Service> Kv for Calls<S> {
    type StreamStream = Answers;

    async fn put(&self, request: Request<kv::PutRequest>) -> Reply<kv::WriteResponse> {
        self.unary(request.map(|message| ("put", put(message, &self.0.options)))).await
    }

    async fn delete(&self, request: Request<kv::DeleteRequest>) -> Reply<kv::WriteResponse> {
        self.unary(request.map(|message| ("delete", delete(message)))).await
    }

    async fn append(&self, request: Request<kv::AppendRequest>) -> Reply<kv::WriteResponse> {
        self.unary(request.map(|message| ("append", append(message, &self.0.options)))).await
    }

    async fn increment(&self, request: Request<kv::IncrementRequest>) -> Reply<kv::WriteResponse> {
        self.unary(request.map(|message| ("increment", increment(message)))).await
    }

    async fn get(&self, request: Request<kv::GetRequest>) -> Reply<kv::GetResponse> {
        self.unary(request.map(|message| ("get", get(message)))).await
    }

    async fn range(&self, request: Request<kv::RangeRequest>) -> Reply<kv::RangeResponse> {
        self.unary(request.map(|message| ("range", range(message)))).await
    }

    async fn stream(&self, request: Request<Streaming<kv::StreamRequests>>) -> Reply<Answers> {
        self.open(request).map(Response::new).map_err(|refused| status::of(&refused))
    }
}

/// Validates one request of a stream.
pub(super) fn streamed(action: Action, options: &Options) -> Either<Checked<Write>, Checked<Get>> {
    match action {
        Action::Put(message) => Either::Left(("put", put(message, options))),
        Action::Delete(message) => Either::Left(("delete", delete(message))),
        Action::Append(message) => Either::Left(("append", append(message, options))),
        Action::Increment(message) => Either::Left(("increment", increment(message))),
        Action::Get(message) => Either::Right(("get", get(message))),
    }
}

fn put(message: kv::PutRequest, options: &Options) -> Result<Write, Refused> {
    let (key, value) = (key(message.key)?, value(message.value, options.value_bytes_max)?);
    let condition = match message.condition {
        None => Condition::Always,
        Some(Given::IfVersion(version)) => Condition::version(version),
        Some(Given::IfValue(expected)) => {
            bounds::value(expected.len(), options.value_bytes_max, "if_value")?;
            Condition::Value(expected)
        }
    };
    write(message.collection, Operation::Put { key, value, condition })
}

fn delete(message: kv::DeleteRequest) -> Result<Write, Refused> {
    let condition = bounds::delete_condition(message.if_version, "if_version")?;
    write(message.collection, Operation::Delete { key: key(message.key)?, condition })
}

fn append(message: kv::AppendRequest, options: &Options) -> Result<Write, Refused> {
    let (key, value) = (key(message.key)?, value(message.value, options.value_bytes_max)?);
    write(message.collection, Operation::Append { key, value, bytes_max: options.append_max() })
}

fn increment(message: kv::IncrementRequest) -> Result<Write, Refused> {
    let (key, by) = (key(message.key)?, message.by.unwrap_or(1));
    write(message.collection, Operation::Increment { key, by })
}

fn write(collection: String, operation: Operation) -> Result<Write, Refused> {
    bounds::collection(&collection, "collection")?;
    Ok(Write { collection, operation })
}

fn get(message: kv::GetRequest) -> Result<Get, Refused> {
    bounds::collection(&message.collection, "collection")?;
    let (key, consistency) = (key(message.key)?, consistency(message.stale));
    Ok(Get { collection: message.collection, key, consistency })
}

fn range(message: kv::RangeRequest) -> Result<Scan, Refused> {
    let kv::RangeRequest { collection, start, end, prefix, limit, cursor, stale } = message;
    bounds::collection(&collection, "collection")?;
    for (bound, field) in [(&start, "start"), (&end, "end"), (&prefix, "prefix")] {
        bounds::key(bound.len(), field)?;
    }
    let range = Range::Keys(Bounds { start, end: (!end.is_empty()).then_some(end), prefix });
    let limit = bounds::rows((limit != 0).then_some(limit.into()), "limit")?;
    let cursor = (!cursor.is_empty()).then_some(cursor);
    Ok(Scan { collection, range, limit, cursor, consistency: consistency(stale) })
}

/// A validated request to the service.
pub(super) trait Ask: Send + 'static {
    /// The message that answers it.
    type Answer: Send + 'static;
    /// Whether it may change anything.
    const WRITES: bool = false;

    /// Calls the service.
    fn ask(
        self,
        guard: &Guard<impl Service>,
        call: Call,
    ) -> impl Future<Output = Routed<Self::Answer>> + Send;

    /// The answer's label `code` in metrics.
    fn code(_answer: &Self::Answer) -> &'static str {
        OK
    }
}

impl Ask for Write {
    type Answer = kv::WriteResponse;
    const WRITES: bool = true;

    async fn ask(self, guard: &Guard<impl Service>, call: Call) -> Routed<Self::Answer> {
        // Clones share the bytes.
        let operation = self.operation.clone();
        answer(&operation, guard.write(call, self).await?.0)
    }

    fn code(answer: &Self::Answer) -> &'static str {
        if answer.result() == Done::Mismatch { MISMATCH } else { OK }
    }
}

impl Ask for Get {
    type Answer = kv::GetResponse;

    async fn ask(self, guard: &Guard<impl Service>, call: Call) -> Routed<Self::Answer> {
        let found = guard.get(call, self).await?;
        Ok((kv::GetResponse { row: found.row.map(row) }, found.route))
    }
}

impl Ask for Scan {
    type Answer = kv::RangeResponse;

    async fn ask(self, guard: &Guard<impl Service>, call: Call) -> Routed<Self::Answer> {
        let page = guard.scan(call, self).await?;
        let rows = page.rows.into_iter().map(row).collect();
        Ok((kv::RangeResponse { rows, cursor: page.cursor.unwrap_or_default() }, None))
    }
}

fn answer(operation: &Operation, written: Written) -> Routed<kv::WriteResponse> {
    let Written { outcome, replay, route } = written;
    Refused::by_verdict(operation, outcome.verdict)?;
    let result = match outcome.verdict {
        Verdict::Done | Verdict::Already => Done::Done,
        Verdict::NotFound => Done::NotFound,
        Verdict::Mismatch | Verdict::Conflict | Verdict::TooLarge => Done::Mismatch,
    };
    let value_left_out = outcome.value == Value::Omitted;
    let value = match outcome.value {
        Value::Bytes(bytes) => Some(bytes),
        Value::None | Value::Omitted => None,
    };
    let (result, version) = (result.into(), outcome.version);
    Ok((kv::WriteResponse { result, version, value, value_left_out, replay }, route))
}

pub(crate) fn key(key: Bytes) -> Result<Bytes, Refused> {
    if key.is_empty() {
        return Err(Refused::bad_request("key is missing or empty: give the row's key"));
    }
    bounds::key(key.len(), "key")?;
    Ok(key)
}

fn value(value: Bytes, most: usize) -> Result<Bytes, Refused> {
    bounds::value(value.len(), most, "value")?;
    Ok(value)
}

fn consistency(stale: bool) -> Consistency {
    if stale { Consistency::Stale } else { Consistency::Linearizable }
}

fn row(row: Row) -> kv::Row {
    let Row { key, value, version } = row;
    kv::Row { key, value, version }
}
