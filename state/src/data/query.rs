//! Serves a [`Query`] from one view.

use api::limits::{ETCD_WRITE_RESULT_BYTES_MAX, TXN_OPS_HARD_MAX, TXN_RESULT_BYTES_MAX};
use api::query::{Query, QueryError, Read, ReadOutput, Reply, Stats};
use api::row::KeyRange;
use api::txn::{OpResult, RangeRead, Txn, TxnOp, TxnOutcome, TxnResults};
use api::{CollectionId, RowKind, ShardId, ShardSet};
use bytes::Bytes;
use disk::Fault;
use runtime::account;

use super::history::changes::ChangeRequest;
use super::history::past::{Point, end_of};
use super::txn::results::{Failed, ResultReader};
use crate::format::counts::Counts;
use crate::format::key::Partition;
use crate::format::seal::Record;
use crate::format::shards::Shard;
use crate::format::system;
use crate::format::system_rows::Metadata;
use crate::read::view::View;
use crate::rows::partition::PartitionReader;

impl From<QueryError> for Failed {
    fn from(error: QueryError) -> Self {
        Self::Query(error)
    }
}

impl View {
    /// Reads the requested shards that this group serves. It may block on the disk.
    pub fn query(&self, query: &Query) -> Result<Result<Reply, QueryError>, Fault> {
        match self.serve(query) {
            Ok(reply) => Ok(Ok(reply)),
            Err(Failed::Query(error)) => Ok(Err(error)),
            Err(Failed::Fault(fault)) => Err(fault),
        }
    }

    fn serve(&self, Query { collection, shards, read }: &Query) -> Result<Reply, Failed> {
        let served = *shards & self.summary().served();
        let first = served.iter().next().ok_or(QueryError::NotOwner)?;
        if self.fence(*collection)?.is_some() {
            return Err(QueryError::Dropping.into());
        }

        // An ordered collection has only this one shard.
        let reader = self.reader(Partition { shard: first, collection: *collection });
        let metadata =
            self.rows.summary.metadata(reader.partition).filter(|metadata| metadata.ordered);
        if metadata.is_some_and(|metadata| metadata.loading) {
            return Err(QueryError::Loading.into());
        }

        let now_ms = &|| self.shard_now_ms(first);
        let found = match read {
            Read::Stats => {
                let oldest_revision = metadata.map_or(0, |metadata| metadata.oldest_revision());
                ReadOutput::Stats(Stats { oldest_revision, ..self.stats(*collection, served)? })
            }
            Read::Count { range, revision } => ReadOutput::Count(self.count(
                *collection,
                served,
                range,
                point(metadata, *revision)?,
            )?),
            Read::Rows(read) => {
                let (rows, more) = reader.page_at(read, point(metadata, read.revision)?, now_ms)?;
                ReadOutput::Rows { rows, more }
            }
            Read::Delimited { read, delimiter } => {
                let point = point(metadata, read.revision)?;
                let (rows, more) = reader.delimited_page_at((read, delimiter), point, now_ms)?;
                ReadOutput::Rows { rows, more }
            }
            Read::Locks(filter) => ReadOutput::Locks(reader.list_locks(filter, now_ms)?),
            Read::Txn { txn, outcome } => {
                ReadOutput::Txn(txn_results(reader, txn, outcome.as_ref(), now_ms)?)
            }
            Read::Leases { after } => {
                let (leases, more) = reader.list_leases(*after, now_ms())?;
                ReadOutput::Leases { leases, more }
            }
            Read::Lease { id, keys } => {
                if *keys {
                    account::charge(reader.lease_keys_bytes(*id)?)?;
                }
                ReadOutput::Lease(reader.describe_lease(*id, *keys, now_ms())?)
            }
            Read::Changes { range, after, previous }
            | Read::RetainedChanges { range, after, previous } => {
                let request = ChangeRequest {
                    collection: *collection,
                    range,
                    after: after.as_ref(),
                    previous: *previous,
                    retained: matches!(read, Read::RetainedChanges { .. }),
                };
                self.changes(&request, &self.sequences(served)?)??
            }
        };

        // Reading the position decodes the membership too, which costs more than a short read.
        let applied = match read {
            Read::Txn { .. } => None,
            _ => system::read_position(&self.tables, &self.txn)?.last,
        };
        Ok(Reply {
            served,
            applied: applied.map_or(0, |entry| entry.index),
            term: applied.map_or(0, |entry| entry.leader_id.term),
            revision: metadata.map_or(0, |metadata| metadata.revision),
            found,
        })
    }

    /// Returns each of these served shards with its sequence.
    fn sequences(&self, shards: ShardSet) -> Result<Vec<(ShardId, u64)>, Fault> {
        let read = |shard| Shard::read(&self.tables, &self.txn, shard);
        shards.iter().map(|shard| Ok((shard, read(shard)?.unwrap_or_default().sequence))).collect()
    }

    fn stats(&self, collection: CollectionId, shards: ShardSet) -> Result<Stats, Fault> {
        let counts = |kind| self.sum_counts(collection.with_kind(kind), shards);
        let user = counts(RowKind::User)?;
        Ok(Stats {
            rows: user.rows,
            bytes: user.bytes,
            history_bytes: counts(RowKind::Change)?.bytes + counts(RowKind::Undo)?.bytes,
            leases: counts(RowKind::Lease)?.rows,
            ..Stats::default()
        })
    }

    fn sum_counts(&self, id: CollectionId, shards: ShardSet) -> Result<Counts, Fault> {
        let occupied = shards & self.summary().occupancy.occupied(id);
        let add = |sum: Counts, shard| Ok(sum.plus(self.shard_counts(shard, id)?));
        occupied.iter().try_fold(Counts::default(), add)
    }

    fn count(
        &self,
        collection: CollectionId,
        shards: ShardSet,
        range: &KeyRange,
        point: Point,
    ) -> Result<u64, Fault> {
        if point.is_none() && *range == KeyRange::default() {
            return Ok(self.sum_counts(collection, shards)?.rows);
        }

        // A shard that is empty now may have had rows in the past.
        let occupied = self.summary().occupancy.occupied(collection);
        let shards = if point.is_none() { shards & occupied } else { shards };
        let count = |shard| self.reader(Partition { shard, collection }).count_at(range, point);
        shards.iter().map(count).sum()
    }
}

/// Reads the results of a transaction that had this outcome, or evaluates a read-only one.
fn txn_results(
    reader: PartitionReader<'_>,
    txn: &Txn,
    outcome: Option<&TxnOutcome>,
    now_ms: &dyn Fn() -> u64,
) -> Result<TxnResults, Failed> {
    // Operations are numbered in 16 bits, and the decoder of queries has no such limit.
    if txn.all_ops().count() > TXN_OPS_HARD_MAX {
        return Err(QueryError::TooLarge.into());
    }
    let results = |bytes_max| ResultReader { reader, now_ms, bytes_max };
    match (outcome, lone_get(txn)) {
        (Some(outcome), _) => results(ETCD_WRITE_RESULT_BYTES_MAX).read(txn, outcome),
        (None, Some(key)) => get(reader, key, now_ms),
        (None, None) => results(TXN_RESULT_BYTES_MAX).evaluate(txn),
    }
}

/// The key of a transaction that only reads one current row, which is how etcd's API gets a key.
fn lone_get(txn: &Txn) -> Option<&Bytes> {
    match (&txn.compare[..], &txn.then[..], &txn.otherwise[..]) {
        (
            [],
            [TxnOp::Read(RangeRead { range, revision: None, limit: 1.., keys_only: false })],
            [],
        ) => range.as_key(),
        _ => None,
    }
}

/// Evaluates a [`lone_get`] with one lookup.
fn get(
    reader: PartitionReader<'_>,
    key: &[u8],
    now_ms: &dyn Fn() -> u64,
) -> Result<TxnResults, Failed> {
    let row = reader.get(RowKind::User, key)?.map(|row| row.to_api(key, now_ms));
    if row.as_ref().is_some_and(|row| row.ttl_ms == Some(0)) {
        return Err(QueryError::Due.into());
    }
    let read = OpResult::Read { rows: row.into_iter().collect(), more: false };
    Ok(TxnResults { succeeded: true, results: vec![read] })
}

/// The point at which a client's `revision` is read, if it may be.
fn point(metadata: Option<Metadata>, revision: Option<u64>) -> Result<Point, QueryError> {
    let Some(revision) = revision else { return Ok(None) };
    let metadata = metadata.ok_or(QueryError::NoHistory)?;
    match (metadata.oldest_revision(), metadata.revision) {
        (oldest, _) if revision < oldest => Err(QueryError::Compacted { oldest }),
        (_, current) if revision > current => Err(QueryError::FutureRevision { current }),
        (_, current) => Ok(end_of(revision).filter(|_| revision < current)),
    }
}
