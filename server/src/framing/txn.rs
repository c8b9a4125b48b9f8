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

/// Checks the number of compares and operations in an encoded request, and their depth.
pub(crate) fn check_counts(request: &[u8]) -> Result<(), InvalidTxn> {
    let mut counts = Counts { nested: OP_TXN, ..Counts::default() };
    fields(request, &[REQUEST_TXN]).try_for_each(|txn| counts.add(txn, 1))
}

/// Like [`check_counts`], for one of etcd's transactions. It differs only in the field of an
/// operation that holds a `nested` one.
pub(crate) fn check_txn(txn: &[u8], nested: &'static [u32]) -> Result<(), InvalidTxn> {
    Counts { nested, ..Counts::default() }.add(txn, 1)
}

#[derive(Default)]
struct Counts {
    nested: &'static [u32],
    compares: usize,
    ops: usize,
}

impl Counts {
    fn add(&mut self, txn: &[u8], depth: usize) -> Result<(), InvalidTxn> {
        if depth > TXN_DEPTH_MAX {
            return Err(InvalidTxn::TooDeep);
        }
        let ops = || fields(txn, &[TXN_THEN, TXN_OTHERWISE]);
        self.compares += fields(txn, &[TXN_COMPARE]).count();
        self.ops += ops().count();
        if self.compares.max(self.ops) > TXN_OPS_MAX {
            return Err(InvalidTxn::TooManyOps);
        }
        let nested = self.nested;
        ops().flat_map(|op| fields(op, nested)).try_for_each(|txn| self.add(txn, depth + 1))
    }
}

/// Returns the contents of the embedded messages with these field numbers. It ends at a malformed
/// field, where decoding fails too.
fn fields<'m>(mut message: &'m [u8], numbers: &'static [u32]) -> impl Iterator<Item = &'m [u8]> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let (number, wire_type) = decode_key(&mut message).ok()?;
            if wire_type == WireType::LengthDelimited && numbers.contains(&number) {
                let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
                return message.split_off(..length);
            }
            skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use api::wire::kv;
    use api::wire::kv::txn_op::Op;
    use prost::Message;

    use super::*;

    fn checked(txn: kv::Transaction) -> Result<(), InvalidTxn> {
        check_counts(&kv::TxnRequest { collection: "c".into(), txn: Some(txn) }.encode_to_vec())
    }

    fn nested(txn: kv::Transaction) -> kv::Transaction {
        let otherwise = vec![kv::TxnOp { op: Some(Op::Txn(txn)) }];
        kv::Transaction { otherwise, ..Default::default() }
    }

    #[test]
    fn parts_are_counted_at_every_depth() {
        let flat = |compares, ops| kv::Transaction {
            compare: vec![kv::Compare::default(); compares],
            then: vec![kv::TxnOp::default(); ops],
            otherwise: Vec::new(),
        };
        assert_eq!(checked(flat(TXN_OPS_MAX, TXN_OPS_MAX)), Ok(()));
        assert_eq!(checked(nested(flat(TXN_OPS_MAX + 1, 0))), Err(InvalidTxn::TooManyOps));
        assert_eq!(checked(nested(flat(0, TXN_OPS_MAX))), Err(InvalidTxn::TooManyOps));
        let deepest = (1..TXN_DEPTH_MAX).fold(flat(0, 0), |txn, _| nested(txn));
        assert_eq!(checked(deepest.clone()), Ok(()));
        assert_eq!(checked(nested(deepest)), Err(InvalidTxn::TooDeep));
    }
}
