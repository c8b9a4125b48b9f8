//! Bounds the memory for decoding a transaction, rdb's or etcd's.
//!
//! An empty operation takes two bytes in a message, and about a hundred times that once it is
//! decoded. So the parts of a transaction are counted first.

use api::limits::{BODY_BYTES_FRAME, TXN_BYTES_MAX, TXN_DEPTH_MAX, TXN_OPS_MAX};
use api::txn::InvalidTxn;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The longest request: its keys and values, and the other fields of its compares and operations.
pub(crate) const MESSAGE_BYTES_MAX: usize = TXN_BYTES_MAX + 128 * TXN_OPS_MAX + BODY_BYTES_FRAME;

/// The numbers of the fields that hold a transaction or its parts.
const REQUEST_TXN: u32 = 2;
const TXN_COMPARE: u32 = 1;
const TXN_THEN: u32 = 2;
const TXN_OTHERWISE: u32 = 3;
const OP_TXN: &[u32] = &[7];
const OP_PUSH: &[u32] = &[8];
const PUSH_VALUES: u32 = 2;

/// Why a transaction must not be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Undecodable {
    /// prost decodes all of a field before it notices that the field exceeds its message, so the
    /// parts in such a field would escape the count.
    #[error("failed to decode Protobuf message: a field of the transaction is malformed")]
    Malformed,
    #[error(transparent)]
    Invalid(#[from] InvalidTxn),
}

/// Checks the number of compares and operations in an encoded request, and their depth.
pub(crate) fn check_counts(request: &[u8]) -> Result<(), Undecodable> {
    let mut counts =
        Counts { nested: OP_TXN, push: OP_PUSH, ops_max: TXN_OPS_MAX, ..Counts::default() };
    fields(request, &[REQUEST_TXN]).try_for_each(|txn| counts.add(txn?, 1))
}

/// Like [`check_counts`], for one of etcd's transactions. It has no pushes, another field for a
/// `nested` transaction, and another limit.
pub(crate) fn check_txn(
    txn: &[u8],
    nested: &'static [u32],
    ops_max: usize,
) -> Result<(), Undecodable> {
    Counts { nested, ops_max, ..Counts::default() }.add(txn, 1)
}

#[derive(Default)]
struct Counts {
    nested: &'static [u32],
    push: &'static [u32],
    ops_max: usize,
    compares: usize,
    ops: usize,
    pushed_values: usize,
}

impl Counts {
    fn add(&mut self, txn: &[u8], depth: usize) -> Result<(), Undecodable> {
        if depth > TXN_DEPTH_MAX {
            return Err(InvalidTxn::TooDeep.into());
        }
        let ops = || fields(txn, &[TXN_THEN, TXN_OTHERWISE]);
        self.compares += fields(txn, &[TXN_COMPARE]).count();
        self.ops += ops().count();
        if self.compares.max(self.ops) > self.ops_max {
            return Err(InvalidTxn::TooManyOps.into());
        }
        for op in ops() {
            let op = op?;
            fields(op, self.push).try_for_each(|push| self.add_push(push?))?;
            fields(op, self.nested).try_for_each(|txn| self.add(txn?, depth + 1))?;
        }
        Ok(())
    }

    fn add_push(&mut self, push: &[u8]) -> Result<(), Undecodable> {
        self.pushed_values += fields(push, &[PUSH_VALUES]).count();
        if self.pushed_values > self.ops_max {
            return Err(InvalidTxn::TooManyOps.into());
        }
        Ok(())
    }
}

/// Returns the contents of the embedded messages with these field numbers. An error ends them.
pub(crate) fn fields<'m>(
    mut message: &'m [u8],
    numbers: &'static [u32],
) -> impl Iterator<Item = Result<&'m [u8], Undecodable>> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let Some((number, content)) = split_field(&mut message) else {
                message = &[];
                return Some(Err(Undecodable::Malformed));
            };
            if numbers.contains(&number) {
                return Some(Ok(content));
            }
        }
        None
    })
}

/// Removes the first field. Returns its number, and its content if it is length-delimited.
fn split_field<'m>(message: &mut &'m [u8]) -> Option<(u32, &'m [u8])> {
    let (number, wire_type) = decode_key(message).ok()?;
    if wire_type != WireType::LengthDelimited {
        skip_field(wire_type, number, message, DecodeContext::default()).ok()?;
        return Some((number, &[]));
    }
    let length = usize::try_from(decode_varint(message).ok()?).ok()?;
    Some((number, message.split_off(..length)?))
}

#[cfg(test)]
mod tests {
    use api::wire::kv;
    use api::wire::kv::txn_op::Op;
    use prost::Message;

    use super::*;

    fn checked(txn: kv::Transaction) -> Result<(), Undecodable> {
        check_counts(&kv::TxnRequest { collection: "c".into(), txn: Some(txn) }.encode_to_vec())
    }

    fn nested(txn: kv::Transaction) -> kv::Transaction {
        let otherwise = vec![kv::TxnOp { op: Some(Op::Txn(txn)) }];
        kv::Transaction { otherwise, ..Default::default() }
    }

    #[test]
    fn a_nested_transaction_that_exceeds_its_operation_is_rejected() {
        // An operation of two bytes, which declare a transaction of two more.
        assert_eq!(check_txn(b"\x12\x02\x3a\x02\x12\0", OP_TXN, 2), Err(Undecodable::Malformed));
        assert_eq!(check_txn(b"\x12\x04\x3a\x02\x12\0", OP_TXN, 2), Ok(()));
    }

    #[test]
    fn pushed_values_are_counted() {
        let two_pushes = |count| {
            let push = kv::txn_op::Push { values: vec!["".into(); count], ..Default::default() };
            let then = vec![kv::TxnOp { op: Some(Op::Push(push)) }; 2];
            checked(nested(kv::Transaction { then, ..Default::default() }))
        };
        assert_eq!(two_pushes(TXN_OPS_MAX / 2), Ok(()));
        assert_eq!(two_pushes(TXN_OPS_MAX / 2 + 1), Err(InvalidTxn::TooManyOps.into()));
    }

    #[test]
    fn parts_are_counted_at_every_depth() {
        let flat = |compares, ops| kv::Transaction {
            compare: vec![kv::Compare::default(); compares],
            then: vec![kv::TxnOp::default(); ops],
            otherwise: Vec::new(),
        };
        assert_eq!(checked(flat(TXN_OPS_MAX, TXN_OPS_MAX)), Ok(()));
        assert_eq!(checked(nested(flat(TXN_OPS_MAX + 1, 0))), Err(InvalidTxn::TooManyOps.into()));
        assert_eq!(checked(nested(flat(0, TXN_OPS_MAX))), Err(InvalidTxn::TooManyOps.into()));
        let deepest = (1..TXN_DEPTH_MAX).fold(flat(0, 0), |txn, _| nested(txn));
        assert_eq!(checked(deepest.clone()), Ok(()));
        assert_eq!(checked(nested(deepest)), Err(InvalidTxn::TooDeep.into()));
    }
}
