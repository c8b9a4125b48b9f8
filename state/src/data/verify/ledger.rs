//! Matches rows with their counterparts in any order, without a lookup.
//!
//! Each side of a relation books an amount on an account: a row with a TTL adds to the account of
//! its expiry entry, for example, and that entry subtracts. The ledger keeps only the sum of all
//! amounts, each weighted with a hash of its account. That is zero if all accounts are balanced,
//! and otherwise with a probability of about 2^-128.

use api::{CollectionId, ShardId};
use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

use crate::format::counts::Counts;
use crate::format::key::Partition;

/// A kind of account.
#[derive(Clone, Copy)]
pub(super) enum Relation {
    /// A keyed change and its undo row (HISTORY-1).
    Undo,
    /// A row and its expiry entry (TTL-1).
    Expiry,
    /// A row and its place in its lease's list (LEASE-1).
    LeaseKey,
    /// The rows of a lease, and their number in its record.
    LeaseRows,
    /// The same for their size.
    LeaseBytes,
    /// A row and its index entry (K4).
    Index,
    /// The rows of a partition, and its counts (K3).
    Counts,
}

/// One of the two sides of a relation.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Debit,
    Credit,
}

/// The weighted sum of all bookings.
#[derive(Default)]
pub(super) struct Ledger(u128);

impl Ledger {
    /// Books `amount` on the account that a relation, a partition and a key name.
    pub(super) fn book(
        &mut self,
        side: Side,
        (relation, partition, key): (Relation, Partition, &[u8]),
        amount: u128,
    ) {
        let Partition { shard, collection } = partition;
        let seed = (relation as u64) << 48 | u64::from(shard.0) << 32 | u64::from(collection.0);
        // An odd weight turns no amount into zero.
        let weighted = amount.wrapping_mul(xxh3_128_with_seed(key, seed) | 1);
        self.0 = match side {
            Side::Debit => self.0.wrapping_add(weighted),
            Side::Credit => self.0.wrapping_sub(weighted),
        };
    }

    /// Books the counts of some rows, or those that are stored for their partition.
    pub(super) fn book_counts(&mut self, side: Side, partition: Partition, counts: Counts) {
        let Counts { rows, bytes, digest } = counts;
        for (field, amount) in [(b"r", rows.into()), (b"b", bytes.into()), (b"d", digest)] {
            self.book(side, (Relation::Counts, partition, field), amount);
        }
    }

    /// Books an index entry, or the one that a row should have.
    pub(super) fn book_entry(&mut self, side: Side, key: &[u8], value: &[u8]) {
        let nowhere = Partition { shard: ShardId(0), collection: CollectionId::NONE };
        self.book(side, (Relation::Index, nowhere, key), xxh3_128(value) | 1);
    }

    pub(super) fn is_balanced(&self) -> bool {
        self.0 == 0
    }
}
