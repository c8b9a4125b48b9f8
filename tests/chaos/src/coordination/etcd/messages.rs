//! Translates between the oracle's requests and etcd's messages.
//!
//! `with_ttl` has the values that were put with a TTL, which etcd's API does not show.

use std::collections::BTreeSet;
use std::fmt::Debug;

use api::row::LeaseId;
use api::wire::etcd::compare::{CompareResult, CompareTarget, TargetUnion};
use api::wire::etcd::event::EventType;
use api::wire::etcd::{self as wire, request_op, response_op};
use oracle::coordination::protocol::{
    Cause, Compare, Event, Keys, Lifetime, OpResult, Operand, Put, Relation, Response, StoredRow,
    Txn, TxnOp,
};
use tonic::{Code, Status};

/// The `key` and the `range_end` of these keys. The workload's keys are ASCII.
pub(super) fn bounds(keys: &Keys) -> (Vec<u8>, Vec<u8>) {
    match keys {
        Keys::Key(key) => (key.clone().into(), Vec::new()),
        Keys::Prefix(prefix) => match prefix.as_bytes().split_last() {
            Some((last, rest)) => (prefix.clone().into(), [rest, &[last + 1]].concat()),
            None => (vec![0], vec![0]),
        },
    }
}

pub(super) fn range(keys: &Keys, revision: Option<u64>) -> wire::RangeRequest {
    let ((key, end), revision) = (bounds(keys), revision.unwrap_or(0).cast_signed());
    wire::RangeRequest { key: key.into(), range_end: end.into(), revision, ..Default::default() }
}

pub(super) fn put(put: &Put, prev_kv: bool) -> Result<wire::PutRequest, Response> {
    let lease = match &put.lifetime {
        Lifetime::Forever => 0,
        Lifetime::Lease(lease) => lease_number(lease)?,
        Lifetime::TtlMs(_) => return Err(inexpressible(put)),
    };
    let (key, value) = (put.key.clone().into(), put.value.clone().into());
    Ok(wire::PutRequest { key, value, lease, prev_kv, ..Default::default() })
}

pub(super) fn delete(keys: &Keys) -> wire::DeleteRangeRequest {
    let (key, end) = bounds(keys);
    wire::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: true }
}

pub(super) fn txn(txn: &Txn) -> Result<wire::TxnRequest, Response> {
    let branch = |ops: &[TxnOp]| ops.iter().map(op).collect::<Result<_, _>>();
    let compare = txn.compare.iter().map(compare).collect::<Result<_, _>>()?;
    Ok(wire::TxnRequest { compare, success: branch(&txn.then)?, failure: branch(&txn.otherwise)? })
}

fn op(op: &TxnOp) -> Result<wire::RequestOp, Response> {
    use request_op::Request::{RequestDeleteRange, RequestPut, RequestRange, RequestTxn};
    let request = match op {
        TxnOp::Range { keys, revision } => RequestRange(range(keys, *revision)),
        TxnOp::Put { put: it, previous } => RequestPut(put(it, *previous)?),
        TxnOp::Delete(keys) => RequestDeleteRange(delete(keys)),
        TxnOp::Txn(nested) => RequestTxn(txn(nested)?),
        TxnOp::Increment(_) | TxnOp::Push { .. } | TxnOp::Update { .. } => {
            return Err(inexpressible(op));
        }
    };
    Ok(wire::RequestOp { request: Some(request) })
}

fn compare(Compare { keys, relation, operand }: &Compare) -> Result<wire::Compare, Response> {
    let result = match relation {
        Relation::Equal => CompareResult::Equal,
        Relation::NotEqual => CompareResult::NotEqual,
        Relation::Less => CompareResult::Less,
        Relation::Greater => CompareResult::Greater,
    };
    let (target, operand) = match operand.clone() {
        Operand::Value(it) => (CompareTarget::Value, TargetUnion::Value(it.into())),
        Operand::Number(_) => return Err(inexpressible(operand)),
        Operand::Version(it) => (CompareTarget::Mod, TargetUnion::ModRevision(it.cast_signed())),
        Operand::Writes(it) => (CompareTarget::Version, TargetUnion::Version(it.cast_signed())),
        Operand::Created(it) => {
            (CompareTarget::Create, TargetUnion::CreateRevision(it.cast_signed()))
        }
    };
    let (key, end) = bounds(keys);
    Ok(wire::Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        range_end: end.into(),
        target_union: Some(operand),
    })
}

/// The results of a transaction whose ranges have no limit, and whose deletes return their rows.
pub(super) fn results(
    done: &wire::TxnResponse,
    with_ttl: &BTreeSet<String>,
) -> Result<Vec<OpResult>, Response> {
    use response_op::Response::{ResponseDeleteRange, ResponsePut, ResponseRange, ResponseTxn};
    let has = |count: i64, kvs: &[wire::KeyValue]| count.cast_unsigned() == kvs.len() as u64;
    let result = |op: &wire::ResponseOp| {
        let kvs = match &op.response {
            Some(ResponseRange(it)) if has(it.count, &it.kvs) && !it.more => it.kvs.as_slice(),
            Some(ResponsePut(it)) => it.prev_kv.as_slice(),
            Some(ResponseDeleteRange(it)) if has(it.deleted, &it.prev_kvs) => &it.prev_kvs,
            Some(ResponseTxn(it)) => {
                let results = results(it, with_ttl)?;
                return Ok(OpResult::Txn { succeeded: it.succeeded, results });
            }
            _ => return Err(Response::Rejected(format!("{op:?} is inconsistent"))),
        };
        Ok(OpResult::Rows(rows(kvs, with_ttl)))
    };
    done.responses.iter().map(result).collect()
}

pub(super) fn event(event: &wire::Event, with_ttl: &BTreeSet<String>) -> Event {
    Event {
        cause: (event.r#type() == EventType::Delete).then_some(Cause::Unstated),
        row: event.kv.as_ref().map(|kv| row(kv, with_ttl)).unwrap_or_default(),
        previous: event.prev_kv.as_ref().map(|kv| row(kv, with_ttl)),
    }
}

pub(super) fn rows(kvs: &[wire::KeyValue], with_ttl: &BTreeSet<String>) -> Vec<StoredRow> {
    kvs.iter().map(|kv| row(kv, with_ttl)).collect()
}

fn row(kv: &wire::KeyValue, with_ttl: &BTreeSet<String>) -> StoredRow {
    let [key, value] = [&kv.key, &kv.value].map(|it| String::from_utf8_lossy(it).into_owned());
    StoredRow {
        has_ttl: with_ttl.contains(&value),
        key,
        value,
        version: kv.mod_revision.cast_unsigned(),
        created: kv.create_revision.cast_unsigned(),
        writes: kv.version.cast_unsigned(),
        lease: lease_text(kv.lease),
    }
}

pub(super) fn revision_of(header: Option<wire::ResponseHeader>) -> u64 {
    header.unwrap_or_default().revision.cast_unsigned()
}

/// A lease's id as the native API writes it, or `None` for 0.
pub(super) fn lease_text(id: i64) -> Option<String> {
    LeaseId::new(id.cast_unsigned()).map(String::from)
}

pub(super) fn lease_number(lease: &str) -> Result<i64, Response> {
    let id: LeaseId = lease.parse().map_err(|_| inexpressible(&lease))?;
    Ok(id.get().cast_signed())
}

pub(super) fn inexpressible(what: &impl Debug) -> Response {
    Response::Rejected(format!("{what:?} has no translation to etcd's API"))
}

/// Interprets an error. Only `rdb-applied` shows that a request had no effect.
pub(super) fn failure(status: &Status) -> Response {
    let field = |name| status.metadata().get(name).and_then(|value| value.to_str().ok());
    let (code, why) = (field("rdb-code"), format!("{:?} {}", status.code(), status.message()));
    let is_rejected = match status.code() {
        // etcd uses this code for a missing token too.
        Code::InvalidArgument => code != Some("unauthenticated"),
        Code::PermissionDenied | Code::Unimplemented | Code::OutOfRange => true,
        // The gRPC library uses this code for a broken connection too.
        Code::Internal => code.is_some(),
        _ => false,
    };
    if is_rejected {
        return Response::Rejected(why);
    }
    Response::from_error(code.unwrap_or_default(), field("rdb-applied") != Some("no"), why)
}
