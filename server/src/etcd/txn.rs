//! Implements the methods of `KV` that write. `Put` and `DeleteRange` are transactions too.

use std::sync::Arc;

use api::row::{Lifetime, Row};
use api::txn::{Compare, Keep, OpResult, Operand, Relation, Txn, TxnOp};
use api::wire::etcd::compare::{CompareResult, CompareTarget, TargetUnion};
use api::wire::etcd::request_op::Request;
use api::wire::etcd::response_op::Response;
use api::wire::etcd::{self as wire, RequestOp, ResponseHeader, ResponseOp};
use api::{Condition, Operation};
use bytes::Bytes;
use tonic::Code;

use super::error::{
    COMPACTED, EMPTY_KEY, Error, KEY_NOT_FOUND, LEASE_PROVIDED, TOO_MANY_OPS, VALUE_PROVIDED,
};
use super::keys;
use super::selection::Selection;
use super::session::Session;
use crate::call::Access;

pub(super) async fn put(
    session: &Arc<Session>,
    request: wire::PutRequest,
) -> Result<wire::PutResponse, Error> {
    match single(session, Request::RequestPut(request)).await? {
        (header, Some(Response::ResponsePut(put))) => Ok(wire::PutResponse { header, ..put }),
        _ => Err(Error::results_lost()),
    }
}

pub(super) async fn delete(
    session: &Arc<Session>,
    request: wire::DeleteRangeRequest,
) -> Result<wire::DeleteRangeResponse, Error> {
    match single(session, Request::RequestDeleteRange(request)).await? {
        (header, Some(Response::ResponseDeleteRange(deleted))) => {
            Ok(wire::DeleteRangeResponse { header, ..deleted })
        }
        _ => Err(Error::results_lost()),
    }
}

async fn single(
    session: &Arc<Session>,
    request: Request,
) -> Result<(Option<ResponseHeader>, Option<Response>), Error> {
    let success = vec![RequestOp { request: Some(request) }];
    let mut done = txn(session, wire::TxnRequest { success, ..Default::default() }).await?;
    Ok((done.header, done.responses.pop().and_then(|op| op.response)))
}

pub(super) async fn txn(
    session: &Arc<Session>,
    request: wire::TxnRequest,
) -> Result<wire::TxnResponse, Error> {
    if is_serializable(&request) {
        session.set_serializable();
    }
    let ops_max = session.store.state.options.etcd_txn_ops_max;
    let done = session.txn(to_txn(&request, ops_max)?).await?;
    let results = done.results.ok_or_else(Error::results_lost)?;
    let before = done.revision - u64::from(results.iter().any(is_change));
    let mut revisions = Revisions { current: before, after: done.revision };
    let is_compound = request.compare.len() + results.len() > 1;
    let response = revisions.response(request, done.succeeded, results)?;

    if let Some(meters) = &session.store.meters {
        meters.txns.add_many(is_compound.into());
        super::meter::count_operations(meters, &response);
    }
    Ok(wire::TxnResponse { header: session.store.header(done.revision), ..response })
}

pub(super) async fn compact(
    session: &Arc<Session>,
    request: wire::CompactionRequest,
) -> Result<wire::CompactionResponse, Error> {
    let revision =
        u64::try_from(request.revision).map_err(|_| Error::new(Code::OutOfRange, COMPACTED))?;
    let compacted = session.run_creating(Access::Write, move |session, call, name| async move {
        session.guard.compact_store(call, name, revision).await
    });
    Ok(wire::CompactionResponse { header: session.store.header(compacted.await?.revision) })
}

/// Whether it has operations, and all of them are serializable ranges.
fn is_serializable(request: &wire::TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure).peekable();
    ops.peek().is_some()
        && ops.all(
            |op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable),
        )
}

/// `ops_max` limits the length of each list. A nested transaction may use what is left of it.
fn to_txn(request: &wire::TxnRequest, ops_max: usize) -> Result<Txn, Error> {
    let wire::TxnRequest { compare, success, failure } = request;
    let longest = compare.len().max(success.len()).max(failure.len());
    let left = ops_max.checked_sub(longest).ok_or_else(|| Error::invalid(TOO_MANY_OPS))?;
    let branch = |ops: &[RequestOp]| ops.iter().map(|op| to_op(op, left)).collect::<Result<_, _>>();
    Ok(Txn {
        compare: compare.iter().cloned().map(to_compare).collect::<Result<_, _>>()?,
        then: branch(success)?,
        otherwise: branch(failure)?,
    })
}

fn to_op(op: &RequestOp, ops_max: usize) -> Result<TxnOp, Error> {
    Ok(match op.request.as_ref().ok_or_else(|| Error::invalid(KEY_NOT_FOUND))? {
        Request::RequestRange(range) => {
            let selection = Selection::new(range.clone())?;
            TxnOp::Select(selection.read(selection.limit, usize::MAX))
        }
        Request::RequestPut(put) => to_put(put.clone())?,
        Request::RequestDeleteRange(delete) => TxnOp::Delete {
            range: keys::range(delete.key.clone(), delete.range_end.clone())?,
            previous: delete.prev_kv,
        },
        Request::RequestTxn(nested) => TxnOp::Txn(to_txn(nested, ops_max)?),
    })
}

fn to_put(request: wire::PutRequest) -> Result<TxnOp, Error> {
    let wire::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = request;
    let checks = [
        (key.is_empty(), EMPTY_KEY),
        (ignore_value && !value.is_empty(), VALUE_PROVIDED),
        (ignore_lease && lease != 0, LEASE_PROVIDED),
    ];
    if let Some((_, text)) = checks.into_iter().find(|(fails, _)| *fails) {
        return Err(Error::invalid(text));
    }

    Ok(TxnOp::Write {
        operation: Operation::Put { key, value, condition: Condition::Always },
        lifetime: keys::lease(lease).map_or(Lifetime::Forever, Lifetime::Lease),
        keep: Keep { value: ignore_value, lifetime: ignore_lease },
        previous: prev_kv,
    })
}

fn to_compare(compare: wire::Compare) -> Result<Compare, Error> {
    let range = keys::range(compare.key, compare.range_end)?;
    let (Ok(result), Ok(target)) =
        (CompareResult::try_from(compare.result), CompareTarget::try_from(compare.target))
    else {
        return Err(Error::invalid("a compare has an unknown result or target"));
    };

    let relation = match result {
        CompareResult::Equal => Relation::Equal,
        CompareResult::NotEqual => Relation::NotEqual,
        CompareResult::Less => Relation::Less,
        CompareResult::Greater => Relation::Greater,
    };

    // A row's numbers are never negative, so such a compare always or never holds.
    let number = |operand: fn(u64) -> Operand, number: i64| match u64::try_from(number) {
        Ok(number) => (relation, operand(number)),
        Err(_) if relation.holds(&0, &number) => (Relation::GreaterOrEqual, operand(0)),
        Err(_) => (Relation::Less, operand(0)),
    };
    let (relation, operand) = match (target, compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(writes))) => {
            number(Operand::Writes, writes)
        }
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(revision))) => {
            number(Operand::Created, revision)
        }
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(revision))) => {
            number(Operand::Version, revision)
        }
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => {
            (relation, Operand::Value(value))
        }
        (CompareTarget::Lease, Some(TargetUnion::Lease(id))) => {
            (relation, Operand::Lease(keys::lease(id)))
        }
        (CompareTarget::Version, _) => number(Operand::Writes, 0),
        (CompareTarget::Create, _) => number(Operand::Created, 0),
        (CompareTarget::Mod, _) => number(Operand::Version, 0),
        (CompareTarget::Value, _) => (relation, Operand::Value(Bytes::new())),
        (CompareTarget::Lease, _) => (relation, Operand::Lease(None)),
    };
    Ok(Compare { range, relation, operand })
}

fn is_change(result: &OpResult) -> bool {
    match result {
        OpResult::Read { .. } | OpResult::Selected { .. } => false,
        OpResult::Written { .. } => true,
        OpResult::Deleted { count, .. } => *count > 0,
        OpResult::Txn(nested) => nested.results.iter().any(is_change),
    }
}

/// Numbers the responses of a transaction's operations. They have the new revision from the first
/// change on, and the previous one until then.
struct Revisions {
    current: u64,
    after: u64,
}

impl Revisions {
    fn response(
        &mut self,
        request: wire::TxnRequest,
        succeeded: bool,
        results: Vec<OpResult>,
    ) -> Result<wire::TxnResponse, Error> {
        let ops = if succeeded { request.success } else { request.failure };
        let responses = ops.into_iter().zip(results).map(|(op, result)| {
            Ok(ResponseOp { response: Some(self.op_response(op.request, result)?) })
        });
        let responses = responses.collect::<Result<_, Error>>()?;
        Ok(wire::TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses })
    }

    fn op_response(&mut self, op: Option<Request>, result: OpResult) -> Result<Response, Error> {
        if !matches!(result, OpResult::Txn(_)) && is_change(&result) {
            self.current = self.after;
        }
        let revision = self.current.cast_signed();
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });

        Ok(match (op, result) {
            (Some(Request::RequestRange(range)), OpResult::Selected { rows, count }) => {
                let response = selected(&Selection::new(range)?, rows, count);
                Response::ResponseRange(wire::RangeResponse { header, ..response })
            }
            (_, OpResult::Written { previous, .. }) => {
                let prev_kv = previous.map(wire::KeyValue::from);
                Response::ResponsePut(wire::PutResponse { header, prev_kv })
            }
            (_, OpResult::Deleted { count, previous }) => {
                let prev_kvs = previous.into_iter().map(wire::KeyValue::from).collect();
                let deleted = count.cast_signed();
                Response::ResponseDeleteRange(wire::DeleteRangeResponse {
                    header,
                    deleted,
                    prev_kvs,
                })
            }
            (Some(Request::RequestTxn(nested)), OpResult::Txn(done)) => {
                Response::ResponseTxn(self.response(nested, done.succeeded, done.results)?)
            }
            _ => return Err(Error::results_lost()),
        })
    }
}

fn selected(selection: &Selection, rows: Vec<Row>, count: u64) -> wire::RangeResponse {
    let has_unread = count > rows.len() as u64 && !selection.count_only;
    let pairs = rows.into_iter().map(wire::KeyValue::from);
    let mut kvs: Vec<_> = pairs.filter(|pair| selection.passes(pair)).collect();
    let more = selection.keep_first(&mut kvs) || has_unread;
    selection.strip(&mut kvs);
    wire::RangeResponse { header: None, kvs, more, count: count.cast_signed() }
}

#[cfg(test)]
mod tests {
    use api::limits::TXN_OPS_MAX;
    use fuzz::{Taken, Target};
    use prost::Message;

    use super::*;
    use crate::etcd::dispatch::NESTED_TXN;
    use crate::etcd::inbox::decode;
    use crate::framing::txn::check_txn;
    use crate::options::ETCD_TXN_OPS_DEFAULT;

    #[test]
    fn fuzz_etcd_transactions() {
        let op = |request| RequestOp { request: Some(request) };
        let put = wire::PutRequest { key: "k".into(), lease: 7, ..Default::default() };
        let range = wire::RangeRequest {
            key: "a".into(),
            range_end: "z".into(),
            limit: 2,
            sort_order: 1,
            ..Default::default()
        };
        let target_union = Some(TargetUnion::Version(-1));
        let flat = wire::TxnRequest {
            compare: vec![wire::Compare { key: "k".into(), target_union, ..Default::default() }],
            success: vec![op(Request::RequestPut(put))],
            failure: vec![op(Request::RequestRange(range))],
        };
        let success = vec![op(Request::RequestTxn(flat.clone()))];
        let seeds = [flat, wire::TxnRequest { success, ..Default::default() }]
            .map(|txn| txn.encode_to_vec());
        let flood = "\x12\0".repeat(16 * TXN_OPS_MAX);
        let words = ["\x12\0", "\x0a\0", &flood];
        let target = Target::new("etcd transactions", seeds).words(words);
        target.memory(|bytes| 2 * bytes + 1024 * TXN_OPS_MAX).run(|input| {
            let parsed = input.decode(|bytes| {
                check_txn(bytes, NESTED_TXN, TXN_OPS_MAX)?;
                to_txn(&decode(Bytes::copy_from_slice(bytes))?, ETCD_TXN_OPS_DEFAULT)
            });
            parsed.map_or_else(Taken::refused, |_| Taken::Read)
        });
    }
}
