//! Validates a transaction by itself, without looking at any row.

use bytes::Bytes;

use super::{Operand, Push, RangeRead, Txn, TxnOp};
use crate::command::{Condition, Operation};
use crate::limits::{
    KEY_BYTES_MAX, RANGE_ROWS_MAX, TTL_MS_MAX, TXN_BYTES_MAX, TXN_DEPTH_MAX, TXN_OPS_HARD_MAX,
    TXN_OPS_MAX,
};
use crate::row::{KeyRange, Lifetime};

/// Why a transaction cannot run in any state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTxn {
    /// It has too many operations or compares.
    #[error(
        "a transaction has at most {TXN_OPS_MAX} operations and {TXN_OPS_MAX} compares; \
         each pushed value is an operation"
    )]
    TooManyOps,
    /// It is nested too deeply.
    #[error("transactions nest at most {TXN_DEPTH_MAX} deep")]
    TooDeep,
    /// Its keys and values are too large in total.
    #[error("a transaction has at most {TXN_BYTES_MAX} bytes of keys and values")]
    TooLarge,
    /// One of its branches could write a key twice, or write and delete it.
    #[error("one branch changes the key {:?} twice", String::from_utf8_lossy(.0))]
    DuplicateKey(Bytes),
    /// A key is empty or too long.
    #[error("a key has 1 to {KEY_BYTES_MAX} bytes")]
    Key,
    /// A value is longer than the node allows.
    #[error("a value is too large: at most {0} bytes")]
    Value(usize),
    /// A read asks for no rows, or for too many.
    #[error("the limit of a range must be in 1..={RANGE_ROWS_MAX}")]
    Limit,
    /// A TTL is zero or too long.
    #[error("ttl_ms must be in 1..={TTL_MS_MAX}")]
    Ttl,
    /// A write has a condition of its own, or addresses its row by value.
    #[error("a write in a transaction is a put, an append or an increment, without a condition")]
    Operation,
    /// A push has no values.
    #[error("a push has at least one value")]
    EmptyPush,
    /// The key of a push is empty, or leaves no room for the numbers.
    #[error("the key of a push has 1 to {} bytes", Push::KEY_BYTES_MAX)]
    PushKey,
}

/// What a list of operations may change. Each change has the number of its operation in the list.
#[derive(Default)]
struct Changes<'t> {
    writes: Vec<(&'t Bytes, usize)>,
    deletes: Vec<(&'t KeyRange, usize)>,
}

impl Txn {
    /// The number of its operations or of its compares, whichever is larger.
    pub(crate) fn width(&self) -> usize {
        self.op_count().max(self.all_compares().count())
    }

    /// Checks the rules that are part of the log format.
    pub(crate) fn check(&self) -> Result<(), InvalidTxn> {
        self.check_up_to(TXN_OPS_HARD_MAX)
    }

    fn check_up_to(&self, ops_max: usize) -> Result<(), InvalidTxn> {
        // The outcome has a byte for each nested transaction, and must be kept whole for retries.
        let nested = self.with_nested().count() - 1;
        if self.width() > ops_max || nested > TXN_OPS_MAX {
            return Err(InvalidTxn::TooManyOps);
        }
        if self.bytes() > TXN_BYTES_MAX {
            return Err(InvalidTxn::TooLarge);
        }
        self.all_compares().try_for_each(|compare| check_range(&compare.range))?;
        self.all_ops().try_for_each(check_op)?;
        self.changes(1).map(drop)
    }

    /// Checks the transaction, and applies the node's limits.
    pub(crate) fn validated(
        self,
        value_bytes_max: usize,
        ops_max: usize,
    ) -> Result<Self, InvalidTxn> {
        self.check_up_to(ops_max.min(TXN_OPS_HARD_MAX))?;
        let compared = self.all_compares().filter_map(|compare| match &compare.operand {
            Operand::Value(value) => Some(value),
            _ => None,
        });
        let written = self.all_ops().filter_map(|op| match op {
            TxnOp::Write { operation, .. } => operation.value(),
            _ => None,
        });
        let pushed = self.all_pushes().flat_map(|push| &push.values);
        if compared.chain(written).chain(pushed).any(|value| value.len() > value_bytes_max) {
            return Err(InvalidTxn::Value(value_bytes_max));
        }
        Ok(self.with_append_limit(u32::try_from(value_bytes_max).unwrap_or(u32::MAX)))
    }

    /// Returns what either branch may change. Only one of them runs, so they may overlap.
    fn changes(&self, depth: usize) -> Result<Changes<'_>, InvalidTxn> {
        if depth > TXN_DEPTH_MAX {
            return Err(InvalidTxn::TooDeep);
        }
        let mut either = branch_changes(&self.then, depth)?;
        either.extend(branch_changes(&self.otherwise, depth)?, 0);
        Ok(either)
    }
}

fn branch_changes(ops: &[TxnOp], depth: usize) -> Result<Changes<'_>, InvalidTxn> {
    let mut changes = Changes::default();
    for (number, op) in ops.iter().enumerate() {
        match op {
            TxnOp::Read(_) | TxnOp::Select(_) => {}
            TxnOp::Write { operation, .. } => changes.writes.push((operation.key(), number)),
            TxnOp::Push(push) => changes.writes.push((&push.key, number)),
            TxnOp::Delete { range, .. } => changes.deletes.push((range, number)),
            TxnOp::Txn(nested) => changes.extend(nested.changes(depth + 1)?, number),
        }
    }

    changes.writes.sort_unstable();
    match changes.conflict() {
        Some(key) => Err(InvalidTxn::DuplicateKey(key.clone())),
        None => Ok(changes),
    }
}

impl<'t> Changes<'t> {
    /// Adds the changes of a nested list, which is the operation `number` of this one.
    fn extend(&mut self, nested: Self, number: usize) {
        self.writes.extend(nested.writes.into_iter().map(|(key, _)| (key, number)));
        self.deletes.extend(nested.deletes.into_iter().map(|(range, _)| (range, number)));
    }

    /// Returns a key that one operation writes, and another writes or deletes. The writes must be
    /// sorted.
    fn conflict(&self) -> Option<&'t Bytes> {
        // The places where one operation's run of keys follows another's.
        let neighbours = self.writes.iter().zip(self.writes.iter().skip(1));
        let turns = neighbours.filter(|(last, next)| last.1 != next.1);
        let turns = Vec::from_iter(turns.map(|(last, next)| (last.0, next.0)));
        if let Some((key, _)) = turns.iter().find(|(last, next)| last == next) {
            return Some(key);
        }

        self.deletes.iter().find_map(|(range, deleter)| {
            let before = self.writes.partition_point(|(key, _)| **key < range.start);
            let &(first, writer) = self.writes.get(before)?;

            // A nested transaction may write in one branch what it deletes in the other.
            let after_own = || turns.get(turns.partition_point(|(last, _)| *last < first));
            let foreign = if writer == *deleter { after_own()?.1 } else { first };
            range.contains(foreign).then_some(foreign)
        })
    }
}

fn check_op(op: &TxnOp) -> Result<(), InvalidTxn> {
    match op {
        TxnOp::Read(RangeRead { limit, .. })
            if !(1..=RANGE_ROWS_MAX).contains(&(*limit as usize)) =>
        {
            Err(InvalidTxn::Limit)
        }
        TxnOp::Read(RangeRead { range, .. })
        | TxnOp::Select(RangeRead { range, .. })
        | TxnOp::Delete { range, .. } => check_range(range),
        TxnOp::Write { lifetime: Lifetime::Ttl(ms), .. }
        | TxnOp::Push(Push { lifetime: Lifetime::Ttl(ms), .. })
            if !(1..=TTL_MS_MAX).contains(ms) =>
        {
            Err(InvalidTxn::Ttl)
        }
        TxnOp::Write { operation, .. } => match operation {
            _ if !(1..=KEY_BYTES_MAX).contains(&operation.key().len()) => Err(InvalidTxn::Key),
            Operation::Put { condition: Condition::Always, .. }
            | Operation::Append { .. }
            | Operation::Increment { .. } => Ok(()),
            _ => Err(InvalidTxn::Operation),
        },
        TxnOp::Push(push) if push.values.is_empty() => Err(InvalidTxn::EmptyPush),
        TxnOp::Push(push) if !(1..=Push::KEY_BYTES_MAX).contains(&push.key.len()) => {
            Err(InvalidTxn::PushKey)
        }
        TxnOp::Push(_) | TxnOp::Txn(_) => Ok(()),
    }
}

/// A bound may be one byte longer than a key, so that a range can start or end right after any key.
fn check_range(range: &KeyRange) -> Result<(), InvalidTxn> {
    let longest = range.start.len().max(range.end.as_ref().map_or(0, Bytes::len));
    if longest > KEY_BYTES_MAX + 1 { Err(InvalidTxn::Key) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &'static str) -> TxnOp {
        let operation =
            Operation::Put { key: key.into(), value: "v".into(), condition: Condition::Always };
        TxnOp::Write {
            operation,
            lifetime: Lifetime::Forever,
            keep: crate::txn::Keep::NOTHING,
            previous: false,
        }
    }

    fn delete(prefix: &'static str) -> TxnOp {
        TxnOp::Delete { range: KeyRange::prefix(prefix.into()), previous: false }
    }

    fn txn(then: Vec<TxnOp>, otherwise: Vec<TxnOp>) -> Txn {
        Txn { compare: Vec::new(), then, otherwise }
    }

    #[test]
    fn a_key_changes_at_most_once_in_whichever_branch_runs() {
        let either = || TxnOp::Txn(txn(vec![put("a")], vec![put("a")]));
        for valid in [
            txn(vec![put("a")], vec![put("a")]),
            txn(vec![delete("a"), delete("ab"), put("b")], vec![]),
            txn(vec![either(), put("b")], vec![either()]),
        ] {
            assert_eq!(valid.check(), Ok(()));
        }
        for invalid in [
            txn(vec![], vec![put("a"), put("a")]),
            txn(vec![put("a"), delete("")], vec![]),
            txn(vec![delete("a"), either()], vec![]),
            txn(vec![either(), either()], vec![]),
        ] {
            assert_eq!(invalid.check(), Err(InvalidTxn::DuplicateKey("a".into())));
        }
    }

    #[test]
    fn a_branch_is_valid_exactly_if_each_pair_of_its_operations_is() {
        let nested = |then, otherwise| TxnOp::Txn(txn(then, otherwise));
        // Each operation, with the keys that it may write and those that it may delete.
        let ops = [
            (put("a"), "a", ""),
            (put("b"), "b", ""),
            (put("c"), "c", ""),
            (delete("a"), "", "a"),
            (delete("c"), "", "c"),
            (delete(""), "", "abc"),
            (nested(vec![put("a")], vec![put("a")]), "a", ""),
            (nested(vec![put("b")], vec![delete("b")]), "b", "b"),
            (nested(vec![put("a"), put("b")], vec![delete("")]), "ab", "abc"),
            (nested(vec![delete("")], vec![put("c"), put("a")]), "ac", "abc"),
        ];

        for number in 0..1_000 {
            let chosen = [number / 100, number / 10 % 10, number % 10].map(|index| &ops[index]);
            let pairs = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
            let conflicts = pairs.into_iter().any(|(one, other)| {
                let (_, written, deleted) = chosen[other];
                chosen[one].1.chars().any(|key| written.contains(key) || deleted.contains(key))
            });

            let branch = txn(Vec::from_iter(chosen.map(|(op, ..)| op.clone())), vec![]);
            assert_eq!(branch.check().is_err(), conflicts, "{branch:?}");
        }
    }

    #[test]
    fn a_wide_transaction_needs_a_higher_limit() {
        let wide = |ops| txn(vec![delete("a"); ops], vec![]);
        assert_eq!(wide(TXN_OPS_MAX + 1).validated(1, TXN_OPS_MAX), Err(InvalidTxn::TooManyOps));
        let nested = |count| txn(vec![TxnOp::Txn(Txn::default()); count], vec![]).check();
        assert_eq!(nested(TXN_OPS_MAX), Ok(()));
        assert_eq!(nested(TXN_OPS_MAX + 1), Err(InvalidTxn::TooManyOps));
    }

    #[test]
    fn each_entry_of_a_push_counts_towards_the_limits() {
        let push = |key_bytes, count, value_bytes| {
            let key = vec![b'a'; key_bytes].into();
            let values = vec![Bytes::from(vec![0; value_bytes]); count];
            TxnOp::Push(Push { key, values, lifetime: Lifetime::Forever })
        };
        for (ops, expected) in [
            (vec![push(1_515, 1_000, 0)], Ok(())),
            (vec![push(1_516, 1, 0)], Err(InvalidTxn::PushKey)),
            (vec![push(1, 0, 0)], Err(InvalidTxn::EmptyPush)),
            (vec![push(1, 1_000, 0), put("b")], Err(InvalidTxn::TooManyOps)),
            (vec![push(1, 1_000, 12_000)], Ok(())),
            (vec![push(1_000, 1_000, 12_000)], Err(InvalidTxn::TooLarge)),
            (vec![push(1, 1, 12_001)], Err(InvalidTxn::Value(12_000))),
            (vec![push(1, 1, 0), put("a")], Err(InvalidTxn::DuplicateKey("a".into()))),
        ] {
            assert_eq!(txn(ops, vec![]).validated(12_000, TXN_OPS_MAX).map(drop), expected);
        }
    }

    #[test]
    fn the_size_and_depth_of_a_transaction_are_limited() {
        let wide = |ops| txn(vec![delete("a"); ops], vec![]).check();
        assert_eq!(
            (wide(TXN_OPS_HARD_MAX), wide(TXN_OPS_HARD_MAX + 1)),
            (Ok(()), Err(InvalidTxn::TooManyOps))
        );
        let deep =
            |depth| (1..depth).fold(Txn::default(), |it, _| txn(vec![TxnOp::Txn(it)], vec![]));
        assert_eq!(deep(TXN_DEPTH_MAX).check(), Ok(()));
        assert_eq!(deep(TXN_DEPTH_MAX + 1).check(), Err(InvalidTxn::TooDeep));
        assert_eq!(txn(vec![put("a")], vec![]).validated(0, 1), Err(InvalidTxn::Value(0)));
    }
}
