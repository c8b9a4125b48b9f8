//! Executes the requests of `rdb.v1.Kv`: validates each message, calls the service, and converts
//! the result.
//!
//! Every request that reaches the service is within all limits (H1).

use api::outcome::Value;
use api::row::{KeyRange, Lifetime};
use api::service::{
    Bounds, Call, Count, Get, Range, Route, Scan, Transaction, Write, WriteResult, Written,
};
use api::wire::kv;
use api::wire::kv::put_request::Condition as Given;
use api::wire::kv::stream_request::Action;
use api::wire::kv::write_response::Result as Done;
use api::{Condition, Operation};
use bytes::Bytes;
use futures::future::Either;
use prost::Message;

use crate::call::Access;
use crate::grpc::fields::{self, consistency, lifetime};
use crate::grpc::txn;
use crate::guard::Guard;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::metrics::requests::{MISMATCH, OK};
use crate::options::Options;

/// A message's `op` label in metrics, and its request to the service if it is valid.
pub(crate) type Checked<A> = (&'static str, Result<A, HttpError>);

/// A response, and where its row was served.
pub(super) type Routed<A> = Result<(A, Option<Route>), HttpError>;

/// Validates one request of a stream.
pub(super) fn streamed(action: Action, options: &Options) -> Either<Checked<Write>, Checked<Get>> {
    match action {
        Action::Put(message) => Either::Left(("put", put(message, options))),
        Action::Delete(message) => Either::Left(("delete", delete(message, options))),
        Action::Append(message) => Either::Left(("append", append(message, options))),
        Action::Increment(message) => Either::Left(("increment", increment(message, options))),
        Action::Get(message) => Either::Right(("get", get(message))),
    }
}

pub(super) fn put(message: kv::PutRequest, options: &Options) -> Result<Write, HttpError> {
    let kv::PutRequest { collection, key, value, condition, ttl_ms, lease } = message;
    let condition = match condition {
        None => Condition::Always,
        Some(Given::IfVersion(version)) => Condition::version(version),
        Some(Given::IfValue(expected)) => Condition::Value(expected),
    };
    write(collection, Operation::Put { key, value, condition }, lifetime(ttl_ms, lease)?, options)
}

pub(super) fn delete(message: kv::DeleteRequest, options: &Options) -> Result<Write, HttpError> {
    let condition = bounds::delete_condition(message.if_version, "if_version")?;
    let operation = Operation::Delete { key: message.key, condition };
    write(message.collection, operation, Lifetime::Forever, options)
}

pub(super) fn append(message: kv::AppendRequest, options: &Options) -> Result<Write, HttpError> {
    let kv::AppendRequest { collection, key, value, ttl_ms, lease } = message;
    write(collection, Operation::append(key, value), lifetime(ttl_ms, lease)?, options)
}

pub(super) fn increment(
    message: kv::IncrementRequest,
    options: &Options,
) -> Result<Write, HttpError> {
    let kv::IncrementRequest { collection, key, by, ttl_ms, lease } = message;
    let operation = Operation::Increment { key, by: by.unwrap_or(1) };
    write(collection, operation, lifetime(ttl_ms, lease)?, options)
}

fn write(
    collection: String,
    operation: Operation,
    lifetime: Lifetime,
    options: &Options,
) -> Result<Write, HttpError> {
    let write = bounds::write(collection, operation, options.value_bytes_max, &bounds::PLAIN)?;
    bounds::with_lifetime(write, lifetime)
}

pub(super) fn get(message: kv::GetRequest) -> Result<Get, HttpError> {
    bounds::collection(&message.collection, "collection")?;
    bounds::row_key(&message.key, "key")?;
    Ok(Get {
        collection: message.collection,
        key: message.key,
        revision: message.revision,
        consistency: consistency(message.stale),
    })
}

pub(super) fn range(message: kv::RangeRequest) -> Result<Scan, HttpError> {
    let kv::RangeRequest { collection, start, end, prefix, limit, cursor, revision, .. } = message;
    bounds::collection(&collection, "collection")?;
    let projection = bounds::projection(&prefix, message.delimiter, message.keys_only)?;
    let range = Range::Keys(key_bounds(start, end, prefix)?);
    let limit = bounds::rows((limit != 0).then_some(limit.into()), "limit")?;
    let cursor = (!cursor.is_empty()).then_some(cursor);
    let consistency = consistency(message.stale);
    Ok(Scan { collection, range, projection, limit, cursor, revision, consistency })
}

pub(super) fn count(message: kv::CountRequest) -> Result<Count, HttpError> {
    let kv::CountRequest { collection, start, end, prefix, stale, revision } = message;
    bounds::collection(&collection, "collection")?;
    let range = KeyRange::from(&key_bounds(start, end, prefix)?);
    Ok(Count { collection, range, revision, consistency: consistency(stale) })
}

fn key_bounds(start: Bytes, end: Bytes, prefix: Bytes) -> Result<Bounds, HttpError> {
    Ok(Bounds {
        start: fields::bound(start, "start")?,
        end: fields::upper_bound(end)?,
        prefix: fields::bound(prefix, "prefix")?,
    })
}

/// A validated request to the service.
pub(crate) trait KvRequest: Send + 'static {
    /// The response message.
    type Response: Message + 'static;
    /// Whether it may change anything.
    const ACCESS: Access = Access::Read;

    /// Calls the service.
    fn execute(
        self,
        guard: &Guard,
        call: Call,
    ) -> impl Future<Output = Routed<Self::Response>> + Send;

    /// Returns the response's label `code` in metrics.
    fn code(_response: &Self::Response) -> &'static str {
        OK
    }
}

impl KvRequest for Write {
    type Response = kv::WriteResponse;
    const ACCESS: Access = Access::Write;

    async fn execute(self, guard: &Guard, call: Call) -> Routed<Self::Response> {
        let lifetime = self.lifetime();
        Ok(write_response(guard.write(call, self).await?.0, lifetime))
    }

    fn code(response: &Self::Response) -> &'static str {
        if response.result() == Done::Mismatch { MISMATCH } else { OK }
    }
}

impl KvRequest for Get {
    type Response = kv::GetResponse;

    async fn execute(self, guard: &Guard, call: Call) -> Routed<Self::Response> {
        let revision = self.revision;
        let found = guard.get(call, self).await?;
        Ok((kv::GetResponse { row: found.row.map(fields::row), revision }, found.route))
    }
}

impl KvRequest for Scan {
    type Response = kv::RangeResponse;

    async fn execute(self, guard: &Guard, call: Call) -> Routed<Self::Response> {
        let projection = self.projection.clone();
        let mut page = guard.scan(call, self).await?;
        let prefixes = page.take_prefixes(&projection);
        let rows = fields::rows(page.rows);
        let cursor = page.cursor.unwrap_or_default();
        Ok((kv::RangeResponse { rows, cursor, revision: page.revision, prefixes }, None))
    }
}

impl KvRequest for Count {
    type Response = kv::CountResponse;

    async fn execute(self, guard: &Guard, call: Call) -> Routed<Self::Response> {
        let counted = guard.count(call, self).await?;
        Ok((kv::CountResponse { count: counted.rows, revision: counted.revision }, None))
    }
}

impl KvRequest for Transaction {
    type Response = kv::TxnResponse;
    const ACCESS: Access = Access::Write;

    async fn execute(self, guard: &Guard, call: Call) -> Routed<Self::Response> {
        txn::run(guard, call, self).await
    }

    fn code(response: &Self::Response) -> &'static str {
        if response.succeeded { OK } else { MISMATCH }
    }
}

fn write_response(
    Written { result, replay, route }: Written,
    lifetime: Lifetime,
) -> (kv::WriteResponse, Option<Route>) {
    let version = result.version();
    let value_left_out = *result.value() == Value::Omitted;
    let value = match result.value() {
        Value::Bytes(bytes) => Some(bytes.clone()),
        Value::None | Value::Omitted => None,
    };
    let result = match result {
        WriteResult::Stored { .. }
        | WriteResult::Unchanged { .. }
        | WriteResult::Deleted { .. } => Done::Done,
        WriteResult::NotFound => Done::NotFound,
        WriteResult::Mismatch { .. } => Done::Mismatch,
    };
    let (ttl_ms, lease) = match (result, lifetime) {
        (Done::Done, Lifetime::Ttl(ms)) => (Some(ms), None),
        (Done::Done, Lifetime::Lease(id)) => (None, Some(id.get())),
        _ => (None, None),
    };
    let result = result.into();
    (kv::WriteResponse { result, version, value, value_left_out, replay, ttl_ms, lease }, route)
}
