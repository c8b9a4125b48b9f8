//! Serves `Kv.Txn`: converts a transaction from its message, and its results to theirs.

use api::limits::RANGE_ROWS_DEFAULT;
use api::row::{KeyRange, LeaseId};
use api::service::{Call, Transacted, Transaction};
use api::txn::{Compare, Keep, OpResult, Operand, Push, RangeRead, Relation, Txn, TxnOp};
use api::wire::kv;
use api::wire::kv::txn_op::Op;
use api::wire::kv::{compare, txn_result};
use api::{Condition, Operation};
use bytes::Bytes;
use prost::Message;
use tonic::Status;

use crate::framing::txn::check_counts;
use crate::grpc::fields::{self, lifetime};
use crate::grpc::methods::Routed;
use crate::grpc::status;
use crate::guard::Guard;
use crate::http::bounds;
use crate::http::error::HttpError;
use crate::options::Options;

/// Decodes the request, if its parts are not too many.
pub(super) fn decode(message: Bytes) -> Result<kv::TxnRequest, Status> {
    let reject = |text: String| status::from_error(&HttpError::bad_request(text));
    check_counts(&message).map_err(|invalid| reject(invalid.to_string()))?;
    kv::TxnRequest::decode(message).map_err(|error| reject(error.to_string()))
}

/// Runs a transaction.
pub(super) async fn run(
    guard: &Guard,
    call: Call,
    transaction: Transaction,
) -> Routed<kv::TxnResponse> {
    let Transacted { succeeded, revision, results, replay, route } =
        guard.txn(call, transaction).await?;
    let results_omitted = results.is_none();
    let results = self::results(results.unwrap_or_default(), revision);
    Ok((kv::TxnResponse { succeeded, revision, results, results_omitted, replay }, route))
}

/// Validates a request.
pub(super) fn request(
    message: kv::TxnRequest,
    options: &Options,
) -> Result<Transaction, HttpError> {
    let collection = fields::collection(message.collection)?;
    let txn = txn(message.txn.unwrap_or_default())?;
    bounds::transaction(collection, txn, options.value_bytes_max)
}

fn txn(message: kv::Transaction) -> Result<Txn, HttpError> {
    let ops = |ops: Vec<kv::TxnOp>| ops.into_iter().map(op).collect::<Result<_, _>>();
    Ok(Txn {
        compare: message.compare.into_iter().map(condition).collect::<Result<_, _>>()?,
        then: ops(message.then)?,
        otherwise: ops(message.otherwise)?,
    })
}

fn condition(message: kv::Compare) -> Result<Compare, HttpError> {
    let relation = match compare::Op::try_from(message.op) {
        Ok(compare::Op::Equal) => Relation::Equal,
        Ok(compare::Op::NotEqual) => Relation::NotEqual,
        Ok(compare::Op::Less) => Relation::Less,
        Ok(compare::Op::LessOrEqual) => Relation::LessOrEqual,
        Ok(compare::Op::Greater) => Relation::Greater,
        Ok(compare::Op::GreaterOrEqual) => Relation::GreaterOrEqual,
        Err(_) => return Err(HttpError::bad_request("the op of a compare is unknown")),
    };
    let operand = match message.operand {
        Some(compare::Operand::Value(value)) => Operand::Value(value),
        Some(compare::Operand::Number(number)) => Operand::Number(number),
        Some(compare::Operand::Version(version)) => Operand::Version(version),
        Some(compare::Operand::Created(revision)) => Operand::Created(revision),
        Some(compare::Operand::Writes(writes)) => Operand::Writes(writes),
        Some(compare::Operand::Lease(id)) => Operand::Lease(LeaseId::new(id)),
        None => {
            let text =
                "a compare has no operand: give value, number, version, created, writes or lease";
            return Err(HttpError::bad_request(text));
        }
    };
    Ok(Compare { range: required(message.keys, "compare")?, relation, operand })
}

fn op(message: kv::TxnOp) -> Result<TxnOp, HttpError> {
    let Some(op) = message.op else {
        let text = "an operation is empty: give get, range, put, update, append, increment, push, \
                    delete or txn";
        return Err(HttpError::bad_request(text));
    };

    Ok(match op {
        Op::Get(get) => {
            bounds::row_key(&get.key, "key")?;
            TxnOp::Read(RangeRead { revision: get.revision, ..RangeRead::key(get.key) })
        }
        Op::Range(kv::txn_op::Range { keys, limit, revision, keys_only }) => {
            let range = fields::keys(keys)?.unwrap_or_default();
            let default = u32::try_from(RANGE_ROWS_DEFAULT).unwrap_or(u32::MAX);
            let limit = if limit == 0 { default } else { limit };
            TxnOp::Read(RangeRead { range, revision, limit, keys_only })
        }
        Op::Put(kv::txn_op::Write { key, value, ttl_ms, lease, previous }) => {
            let operation = Operation::Put { key, value, condition: Condition::Always };
            TxnOp::Write {
                operation,
                lifetime: lifetime(ttl_ms, lease)?,
                keep: Keep::NOTHING,
                previous,
            }
        }
        Op::Append(kv::txn_op::Write { key, value, ttl_ms, lease, previous }) => {
            let operation = Operation::append(key, value);
            TxnOp::Write {
                operation,
                lifetime: lifetime(ttl_ms, lease)?,
                keep: Keep::NOTHING,
                previous,
            }
        }
        Op::Increment(kv::txn_op::Increment { key, by, ttl_ms, lease, previous }) => {
            let operation = Operation::Increment { key, by: by.unwrap_or(1) };
            TxnOp::Write {
                operation,
                lifetime: lifetime(ttl_ms, lease)?,
                keep: Keep::NOTHING,
                previous,
            }
        }
        Op::Update(kv::txn_op::Update { key, value, ttl_ms, lease, previous }) => {
            bounds::update(key, value, lifetime(ttl_ms, lease)?, previous)?
        }
        Op::Push(kv::txn_op::Push { key, values, ttl_ms, lease }) => {
            TxnOp::Push(Push { key, values, lifetime: lifetime(ttl_ms, lease)? })
        }
        Op::Delete(kv::txn_op::Delete { keys, previous }) => {
            TxnOp::Delete { range: required(keys, "delete")?, previous }
        }
        Op::Txn(nested) => TxnOp::Txn(txn(nested)?),
    })
}

fn required(keys: Option<kv::Keys>, owner: &str) -> Result<KeyRange, HttpError> {
    fields::keys(keys)?.ok_or_else(|| {
        HttpError::bad_request(format!("a {owner} has no keys: give key, prefix or span"))
    })
}

/// Converts the results of a branch. Every row that it wrote has the version `revision`.
fn results(of_branch: Vec<OpResult>, revision: u64) -> Vec<kv::TxnResult> {
    use txn_result::{Deleted, Nested, Read, Result as Kind, Written};
    let convert = |result| match result {
        OpResult::Read { rows, more } => Kind::Read(Read { rows: fields::rows(rows), more }),
        OpResult::Selected { .. } => unreachable!("only etcd's API selects"),
        OpResult::Written { value, previous } => {
            Kind::Written(Written { version: revision, value, previous: previous.map(fields::row) })
        }
        OpResult::Deleted { count, previous } => {
            Kind::Deleted(Deleted { count, previous: fields::rows(previous) })
        }
        OpResult::Txn(nested) => Kind::Txn(Nested {
            succeeded: nested.succeeded,
            results: results(nested.results, revision),
        }),
    };
    of_branch.into_iter().map(|result| kv::TxnResult { result: Some(convert(result)) }).collect()
}

#[cfg(test)]
mod tests {
    use api::limits::TXN_OPS_MAX;
    use fuzz::{Taken, Target};

    use super::*;

    #[test]
    fn fuzz_grpc_transactions() {
        let keys = Some(kv::Keys { kind: Some(kv::keys::Kind::Prefix("p".into())) });
        let operand = Some(compare::Operand::Version(7));
        let put = kv::txn_op::Write { key: "k".into(), value: "v".into(), ..Default::default() };
        let flat = kv::Transaction {
            compare: vec![kv::Compare { keys: keys.clone(), op: 0, operand }],
            then: vec![kv::TxnOp { op: Some(Op::Put(put)) }],
            otherwise: vec![kv::TxnOp {
                op: Some(Op::Delete(kv::txn_op::Delete { keys, previous: true })),
            }],
        };
        let then = vec![kv::TxnOp { op: Some(Op::Txn(flat.clone())) }];
        let seeds = [flat, kv::Transaction { then, ..Default::default() }]
            .map(|txn| kv::TxnRequest { collection: "c".into(), txn: Some(txn) }.encode_to_vec());
        // Fields that repeat are merged, so this adds empty operations to any request.
        let flood = "\x12\x02\x12\0".repeat(16 * TXN_OPS_MAX);
        let words = ["\x12\0", "\x0a\0", &flood];
        let options = Options::new("node".to_owned());
        let target = Target::new("grpc transactions", seeds).words(words);
        target.memory(|bytes| 2 * bytes + 1024 * TXN_OPS_MAX).run(|input| {
            let parsed = input.decode(|bytes| {
                request(decode(Bytes::copy_from_slice(bytes))?, &options)
                    .map_err(|error| status::from_error(&error))
            });
            parsed.map_or_else(|status| Taken::refused(status.message()), |_| Taken::Read)
        });
    }
}
