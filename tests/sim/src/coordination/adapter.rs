//! Translates between the oracle's requests and a node's service.

use std::time::Duration;

use api::collection::{History, Layout, Retention, Settings};
use api::limits::VALUE_BYTES_DEFAULT;
use api::row::{KeyRange, LeaseId, Lifetime, Row};
use api::service::{
    Bounds, Call, Consistency, Data, Get, Grant, LockLease, LockName, LockRequest, OutsideId,
    Range, RequestError, Scan, Transacted, Transaction, WatchRequest,
};
use api::txn::{Compare, Keep, OpResult, Operand, Push, RangeRead, Relation, Txn, TxnOp};
use api::watch::{Cause, Event, EventKind};
use api::{Applied, Condition, Operation, RequestId};
use bytes::Bytes;
use futures::StreamExt;
use oracle::coordination::protocol::{self, Keys, Message, Put, Request, Response};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::client::now_ns;
use crate::frontend::{text, valid_write};

/// So few that a list has several pages.
const PAGE_ROWS: usize = 4;

/// More than a collection of the workload has.
const RANGE_ROWS: u32 = 1_000;

/// A request as it is sent to a node.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Envelope {
    /// The collection's name.
    pub collection: String,
    /// What to do.
    pub request: Request,
    /// The idempotency key.
    pub id: String,
    /// The request's timeout.
    pub timeout_ms: u64,
}

/// Performs a request.
pub async fn perform(service: &impl Data, envelope: Envelope) -> Response {
    let Envelope { collection, request, id, timeout_ms } = envelope;
    let request_id = Some(OutsideId::Client(RequestId::from_idempotency_key(id.as_bytes())));
    let call = Call { request_id, ..Call::within(Duration::from_millis(timeout_ms)) };
    dispatch(service, call, collection, request).await.unwrap_or_else(|error| failed(&error))
}

fn failed(error: &RequestError) -> Response {
    Response::from_error(
        error.code().as_str(),
        error.applied() == Applied::Unknown,
        error.to_string(),
    )
}

async fn dispatch(
    service: &impl Data,
    call: Call,
    collection: String,
    request: Request,
) -> Result<Response, RequestError> {
    let done = match request {
        Request::Create { ordered } => {
            service.create_collection(call, collection, Some(settings(ordered))).await.map(drop)
        }
        Request::Put(put) => {
            let (operation, lifetime) = operation(put);
            let write = valid_write(&collection, operation).with_lifetime(lifetime);
            let written = service.write(call, write.expect("the lifetime is valid")).await?;
            return Ok(Response::Version(written.result.version()));
        }
        Request::Delete { key } => {
            let delete = Operation::Delete { key: key.into(), condition: Condition::Always };
            let written = service.write(call, valid_write(&collection, delete)).await?;
            return Ok(Response::Version(written.result.version()));
        }
        Request::Get { key } => {
            let (key, consistency) = (key.into(), Consistency::Linearizable);
            let found = service.get(call, Get { collection, key, revision: None, consistency });
            return Ok(Response::Row(found.await?.row.as_ref().map(row)));
        }
        Request::List { revision } => return list(service, call, collection, revision).await,
        Request::Txn(asked) => {
            let valid = Transaction::new(collection, txn(asked), VALUE_BYTES_DEFAULT);
            let Transacted { succeeded, revision, results, .. } =
                service.txn(call, valid.expect("the transaction is valid")).await?;
            let results = results.map(|results| results.iter().map(result).collect());
            return Ok(Response::Txn { succeeded, revision, results });
        }
        Request::Grant { ttl_ms } => {
            let grant = Grant { id: None, ttl_ms, owner: String::new() };
            let granted = service.grant_lease(call, collection, grant).await?;
            return Ok(Response::Lease(granted.id.to_string()));
        }
        Request::Renew { lease } => {
            service.renew_lease(call, collection, lease_id(&lease)).await.map(drop)
        }
        Request::Revoke { lease } => {
            service.revoke_lease(call, collection, lease_id(&lease)).await.map(drop)
        }
        Request::Leases => {
            let leases = service.list_leases(call, collection).await?;
            return Ok(Response::Leases(leases.iter().map(|lease| lease.id.to_string()).collect()));
        }
        Request::Lock { name, lease, wait } => {
            let lock = LockName { collection, name: name.into() };
            let (lease, value) = (LockLease::Existing(lease_id(&lease)), Bytes::new());
            let state = service.lock(call, LockRequest { lock, lease, value, wait }).await?;
            return Ok(Response::Token(state.token));
        }
        Request::Unlock { name, lease } => {
            let lock = LockName { collection, name: name.into() };
            service.unlock(call, lock, lease_id(&lease)).await.map(drop)
        }
        Request::Watch { prefix, cursor, for_ms } => {
            let request = WatchRequest::new(collection, KeyRange::prefix(prefix.into()), cursor);
            return watch(service, call, request, Duration::from_millis(for_ms)).await;
        }
    };
    done.map(|()| Response::Done)
}

/// The settings of a collection whose history no jump of a clock can trim.
pub fn settings(ordered: bool) -> Settings {
    let layout = if ordered { Layout::Ordered } else { Layout::Hashed };
    let history = History::Kept(Retention { max_age_ms: None, ..layout.default_retention() });
    Settings { layout, history }
}

/// Opens a watch, and collects its messages for `duration`.
pub async fn watch(
    service: &impl Data,
    call: Call,
    request: WatchRequest,
    duration: Duration,
) -> Result<Response, RequestError> {
    let mut stream = service.watch(call, request).await?;
    let (deadline, mut messages) = (Instant::now() + duration, Vec::new());
    while let Ok(Some(next)) = timeout_at(deadline, stream.next()).await {
        let message = match next {
            Ok(message) => message,
            Err(error) => return Ok(failed(&error).after(messages)),
        };
        let events = message.events.iter().map(|it| event(it)).collect();
        messages.push(Message { at_ns: now_ns(), cursor: message.cursor, events });
    }
    Ok(Response::Messages(messages))
}

async fn list(
    service: &impl Data,
    call: Call,
    collection: String,
    revision: Option<u64>,
) -> Result<Response, RequestError> {
    let (range, consistency) = (Range::Keys(Bounds::default()), Consistency::Linearizable);
    let mut scan = Scan {
        collection,
        range,
        projection: Default::default(),
        limit: PAGE_ROWS,
        cursor: None,
        revision,
        consistency,
    };
    let mut rows = Vec::new();
    loop {
        let page = service.scan(call.clone(), scan.clone()).await?;
        rows.extend(page.rows.iter().map(row));
        scan.cursor = page.cursor;
        if scan.cursor.is_none() {
            return Ok(Response::Rows { rows, revision: page.revision });
        }
    }
}

fn lease_id(text: &str) -> LeaseId {
    text.parse().expect("a node granted the lease")
}

fn operation(Put { key, value, lifetime }: Put) -> (Operation, Lifetime) {
    let lifetime = match lifetime {
        protocol::Lifetime::Forever => Lifetime::Forever,
        protocol::Lifetime::TtlMs(ms) => Lifetime::Ttl(ms),
        protocol::Lifetime::Lease(lease) => Lifetime::Lease(lease_id(&lease)),
    };
    (
        Operation::Put { key: key.into(), value: value.into(), condition: Condition::Always },
        lifetime,
    )
}

fn key_range(keys: Keys) -> KeyRange {
    match keys {
        Keys::Key(key) => KeyRange::key(key.into()),
        Keys::Prefix(prefix) => KeyRange::prefix(prefix.into()),
    }
}

fn txn(protocol::Txn { compare: compares, then, otherwise }: protocol::Txn) -> Txn {
    let [then, otherwise] = [then, otherwise].map(|ops| ops.into_iter().map(txn_op).collect());
    Txn { compare: compares.into_iter().map(compare).collect(), then, otherwise }
}

fn compare(protocol::Compare { keys, relation, operand }: protocol::Compare) -> Compare {
    let relation = match relation {
        protocol::Relation::Equal => Relation::Equal,
        protocol::Relation::NotEqual => Relation::NotEqual,
        protocol::Relation::Less => Relation::Less,
        protocol::Relation::Greater => Relation::Greater,
    };
    let operand = match operand {
        protocol::Operand::Value(value) => Operand::Value(value.into()),
        protocol::Operand::Version(version) => Operand::Version(version),
        protocol::Operand::Created(created) => Operand::Created(created),
        protocol::Operand::Writes(writes) => Operand::Writes(writes),
        protocol::Operand::Number(number) => Operand::Number(number),
    };
    Compare { range: key_range(keys), relation, operand }
}

fn txn_op(op: protocol::TxnOp) -> TxnOp {
    match op {
        protocol::TxnOp::Range { keys, revision } => {
            let range = key_range(keys);
            TxnOp::Read(RangeRead { range, revision, limit: RANGE_ROWS, keys_only: false })
        }
        protocol::TxnOp::Put { put, previous } => {
            let (operation, lifetime) = operation(put);
            TxnOp::Write { operation, lifetime, keep: Keep::NOTHING, previous }
        }
        protocol::TxnOp::Increment(key) => {
            let operation = Operation::Increment { key: key.into(), by: 1 };
            TxnOp::Write {
                operation,
                lifetime: Lifetime::Forever,
                keep: Keep::NOTHING,
                previous: false,
            }
        }
        protocol::TxnOp::Push { key, values } => {
            let values = values.into_iter().map(Into::into).collect();
            TxnOp::Push(Push { key: key.into(), values, lifetime: Lifetime::Forever })
        }
        protocol::TxnOp::Update { key, value, lease } => {
            let keep = Keep { value: value.is_none(), lifetime: lease.is_none() };
            let lifetime = lease.map_or(protocol::Lifetime::Forever, protocol::Lifetime::Lease);
            let value = value.unwrap_or_default();
            let (operation, lifetime) = operation(Put { key, value, lifetime });
            TxnOp::Write { operation, lifetime, keep, previous: false }
        }
        protocol::TxnOp::Delete(keys) => TxnOp::Delete { range: key_range(keys), previous: true },
        protocol::TxnOp::Txn(nested) => TxnOp::Txn(txn(nested)),
    }
}

fn result(of: &OpResult) -> protocol::OpResult {
    match of {
        OpResult::Read { rows, .. }
        | OpResult::Selected { rows, .. }
        | OpResult::Deleted { previous: rows, .. } => {
            protocol::OpResult::Rows(rows.iter().map(row).collect())
        }
        OpResult::Written { value: Some(value), .. } => protocol::OpResult::Value(text(value)),
        OpResult::Written { previous, .. } => {
            protocol::OpResult::Rows(previous.iter().map(row).collect())
        }
        OpResult::Txn(nested) => {
            let results = nested.results.iter().map(result).collect();
            protocol::OpResult::Txn { succeeded: nested.succeeded, results }
        }
    }
}

fn row(row: &Row) -> protocol::StoredRow {
    let lineage = row.lineage.unwrap_or_default();
    protocol::StoredRow {
        key: text(&row.key),
        value: text(&row.value),
        version: row.version,
        created: lineage.created,
        writes: lineage.writes,
        lease: lineage.lease.map(String::from),
        has_ttl: row.ttl_ms.is_some(),
    }
}

fn event(event: &Event) -> protocol::Event {
    let cause = match event.kind {
        EventKind::Put => None,
        EventKind::Delete(Cause::Client) => Some(protocol::Cause::Client),
        EventKind::Delete(Cause::Ttl) => Some(protocol::Cause::Ttl),
        EventKind::Delete(Cause::Lease) => Some(protocol::Cause::Lease),
    };
    protocol::Event { cause, row: row(&event.row), previous: event.previous.as_ref().map(row) }
}
