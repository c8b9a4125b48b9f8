//! Transactions in an ordered collection: `if all compares hold { then } else { otherwise }`.
//!
//! All compares, nested ones included, see the state before the transaction. A read sees the writes
//! that precede it in the transaction. All writes share one revision.

mod check;
mod push;
mod result;

use bytes::Bytes;

use crate::command::Operation;
use crate::row::{KeyRange, LeaseId, Lifetime};
use crate::{encode_enum, encode_struct};

pub use check::InvalidTxn;
pub use push::Push;
pub use result::{OpResult, TxnOutcome, TxnResults};

/// A transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// The conditions. Without any, `then` runs.
    pub compare: Vec<Compare>,
    /// What runs if all conditions hold.
    pub then: Vec<TxnOp>,
    /// What runs otherwise.
    pub otherwise: Vec<TxnOp>,
}

encode_struct!(Txn { compare, then, otherwise });

/// A condition that must hold for every row in a range.
///
/// If the range has no row, the numbers compare as 0, and a comparison of values fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The rows.
    pub range: KeyRange,
    /// How the row's field must relate to the operand.
    pub relation: Relation,
    /// The field, with the value that it is compared to.
    pub operand: Operand,
}

encode_struct!(Compare { range, relation, operand });

/// The comparison of a [`Compare`], with the row's field on the left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// `=`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

encode_enum!(Relation {
    1 => Equal,
    2 => NotEqual,
    3 => Less,
    4 => LessOrEqual,
    5 => Greater,
    6 => GreaterOrEqual,
});

impl Relation {
    /// Whether the relation holds between two values.
    pub fn holds<T: Ord + ?Sized>(self, left: &T, right: &T) -> bool {
        match self {
            Self::Equal => left == right,
            Self::NotEqual => left != right,
            Self::Less => left < right,
            Self::LessOrEqual => left <= right,
            Self::Greater => left > right,
            Self::GreaterOrEqual => left >= right,
        }
    }
}

/// A field of a row, with the value that it is compared to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operand {
    /// The value, compared as bytes.
    Value(Bytes),
    /// The revision of the last write.
    Version(u64),
    /// The revision that created the row.
    Created(u64),
    /// The number of writes since it was created.
    Writes(u64),
    /// The lease that it is bound to.
    Lease(Option<LeaseId>),
    /// The value, parsed as an increment does. No relation holds if it is not a number.
    Number(i64),
}

encode_enum!(Operand {
    1 => Value(value),
    2 => Version(version),
    3 => Created(revision),
    4 => Writes(writes),
    5 => Lease(lease),
    6 => Number(number),
});

/// One operation in a branch of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOp {
    /// Reads rows.
    Read(RangeRead),
    /// Reads rows, and counts all that are in the range. Unlike a page, the result ends only at the
    /// read's limit, which may be any number.
    Select(RangeRead),
    /// Writes a row.
    Write {
        /// An unconditional put, an append or an increment.
        operation: Operation,
        /// How long the row lives.
        lifetime: Lifetime,
        /// What a put leaves as it is.
        keep: Keep,
        /// Whether the result includes the row as it was before.
        previous: bool,
    },
    /// Creates rows under the next numbers of a counter.
    Push(Push),
    /// Deletes rows.
    Delete {
        /// The rows.
        range: KeyRange,
        /// Whether the result includes the deleted rows.
        previous: bool,
    },
    /// Runs a nested transaction.
    Txn(Txn),
}

encode_enum!(TxnOp {
    1 => Read(read),
    2 => Write { operation, lifetime, keep, previous },
    3 => Delete { range, previous },
    4 => Txn(txn),
    5 => Select(read),
    6 => Push(push),
});

/// The parts of a row that a put leaves as they are. If there are any, the row must exist, or the
/// transaction is rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keep {
    /// Whether the value stays.
    pub value: bool,
    /// Whether the TTL or lease stays.
    pub lifetime: bool,
}

encode_struct!(Keep { value, lifetime });

impl Keep {
    /// A put that replaces the whole row.
    pub const NOTHING: Self = Self { value: false, lifetime: false };
}

/// A read of one page of an ordered collection, in key order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRead {
    /// The keys.
    pub range: KeyRange,
    /// A past revision to read at, instead of the current state.
    pub revision: Option<u64>,
    /// The most rows. A page also ends at [`RANGE_BYTES_MAX`](crate::limits::RANGE_BYTES_MAX).
    pub limit: u32,
    /// Whether the values are left out.
    pub keys_only: bool,
}

encode_struct!(RangeRead { range, revision, limit, keys_only });

impl RangeRead {
    /// Reads the current row under `key`.
    pub fn key(key: Bytes) -> Self {
        Self { range: KeyRange::key(key), revision: None, limit: 1, keys_only: false }
    }
}

impl Txn {
    /// The operations of the branch that runs if the compares hold, or of the other.
    pub fn branch(&self, succeeded: bool) -> &[TxnOp] {
        if succeeded { &self.then } else { &self.otherwise }
    }

    /// This transaction and all that are nested in either of its branches. Every request calls this
    /// many times, so it allocates only for nested ones.
    fn with_nested(&self) -> impl Iterator<Item = &Self> {
        let mut nested: Vec<_> = self.children().collect();
        let mut next = 0;
        while let Some(&txn) = nested.get(next) {
            nested.extend(txn.children());
            next += 1;
        }
        std::iter::once(self).chain(nested)
    }

    fn children(&self) -> impl Iterator<Item = &Self> {
        let ops = self.then.iter().chain(&self.otherwise);
        ops.filter_map(|op| if let TxnOp::Txn(nested) = op { Some(nested) } else { None })
    }

    /// The operations of both branches, at any depth.
    pub fn all_ops(&self) -> impl Iterator<Item = &TxnOp> {
        self.with_nested().flat_map(|txn| txn.then.iter().chain(&txn.otherwise))
    }

    /// The pushes of both branches, at any depth.
    pub fn all_pushes(&self) -> impl Iterator<Item = &Push> {
        self.all_ops().filter_map(|op| if let TxnOp::Push(push) = op { Some(push) } else { None })
    }

    /// The number of operations in both branches. A push counts once for each of its entries.
    pub fn op_count(&self) -> usize {
        let count = |op: &TxnOp| if let TxnOp::Push(push) = op { push.values.len() } else { 1 };
        self.all_ops().map(count).sum()
    }

    /// The compares, at any depth.
    pub fn all_compares(&self) -> impl Iterator<Item = &Compare> {
        self.with_nested().flat_map(|txn| &txn.compare)
    }

    /// The keys that its compares and operations name singly, not as part of a range.
    pub fn single_keys(&self) -> impl Iterator<Item = &Bytes> {
        let in_ops = self.all_ops().filter_map(|op| match op {
            TxnOp::Read(RangeRead { range, .. })
            | TxnOp::Select(RangeRead { range, .. })
            | TxnOp::Delete { range, .. } => range.as_key(),
            TxnOp::Write { operation, .. } => Some(operation.key()),
            TxnOp::Push(push) => Some(&push.key),
            TxnOp::Txn(_) => None,
        });
        self.all_compares().filter_map(|compare| compare.range.as_key()).chain(in_ops)
    }

    /// Whether neither branch can change a row.
    pub fn is_read_only(&self) -> bool {
        self.all_ops().all(|op| matches!(op, TxnOp::Read(_) | TxnOp::Select(_) | TxnOp::Txn(_)))
    }

    /// Whether either branch writes a row.
    pub fn grows_state(&self) -> bool {
        self.all_ops().any(|op| matches!(op, TxnOp::Write { .. } | TxnOp::Push(_)))
    }

    /// The length of all its keys and values.
    pub fn bytes(&self) -> usize {
        let compares = self.all_compares().map(|Compare { range, operand, .. }| match operand {
            Operand::Value(value) => range.bytes() + value.len(),
            _ => range.bytes(),
        });
        let ops = self.all_ops().map(|op| match op {
            TxnOp::Read(RangeRead { range, .. })
            | TxnOp::Select(RangeRead { range, .. })
            | TxnOp::Delete { range, .. } => range.bytes(),
            TxnOp::Write { operation, .. } => operation.size(),
            TxnOp::Push(push) => push.bytes(),
            TxnOp::Txn(_) => 0,
        });
        compares.chain(ops).sum()
    }

    /// Sets the limit on the result of every append.
    #[must_use]
    pub(crate) fn with_append_limit(mut self, limit: u32) -> Self {
        for op in self.then.iter_mut().chain(&mut self.otherwise) {
            match op {
                TxnOp::Write { operation: Operation::Append { bytes_max, .. }, .. } => {
                    *bytes_max = limit;
                }
                TxnOp::Txn(nested) => *nested = std::mem::take(nested).with_append_limit(limit),
                _ => {}
            }
        }
        self
    }
}
