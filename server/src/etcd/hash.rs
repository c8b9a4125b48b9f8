//! Implements `Maintenance.HashKV`, by which operators compare replicas.
//!
//! A node reads from its own replica if it has one, so the hash is of what that replica serves. It
//! covers the keys at one revision and no history, so a compaction does not change it.

use std::sync::Arc;

use api::row::KeyRange;
use api::txn::{OpResult, RangeRead, Txn, TxnOp};
use api::wire::etcd::{HashKvRequest, HashKvResponse, KeyValue};
use xxhash_rust::xxh3::Xxh3Default;

use super::error::Error;
use super::session::Session;
use crate::call::Access;

/// The most keys that are read at a time.
const PAGE_KEYS: u32 = 1_000;

pub(super) async fn hash_kv(
    session: &Arc<Session>,
    request: HashKvRequest,
) -> Result<HashKvResponse, Error> {
    let described = session.run_creating(Access::Read, |session, call, name| async move {
        session.guard.describe_store(call, name).await
    });
    let described = described.await?;
    let current = described.revision.unwrap_or_default();
    let revision = if request.revision > 0 { request.revision.cast_unsigned() } else { current };

    let mut hasher = Box::new(Xxh3Default::new());
    let mut unread = Some(KeyRange::default());
    let mut first_read_at = None;
    while let Some(range) = unread {
        let read =
            RangeRead { range, revision: Some(revision), limit: PAGE_KEYS, keys_only: false };
        let txn = Txn { then: vec![TxnOp::Read(read)], ..Txn::default() };
        let done = session.continue_txn(txn, first_read_at).await?;
        first_read_at.get_or_insert(done.revision);
        let Some(OpResult::Read { rows, more }) = done.results.and_then(|mut all| all.pop()) else {
            return Err(Error::results_lost());
        };

        unread = rows.last().filter(|_| more).map(|last| KeyRange::default().after(&last.key));
        rows.into_iter().for_each(|row| add(&mut hasher, &row.into()));
    }

    Ok(HashKvResponse {
        header: session.store.header(current),
        hash: (hasher.digest() >> 32) as u32,
        compact_revision: described.stats.oldest_revision.cast_signed(),
        hash_revision: revision.cast_signed(),
    })
}

/// Nodes of different releases are compared with each other, so this must not change.
fn add(hasher: &mut Xxh3Default, pair: &KeyValue) {
    for number in [pair.create_revision, pair.mod_revision, pair.version, pair.lease] {
        hasher.update(&number.to_be_bytes());
    }
    for bytes in [&pair.key, &pair.value] {
        hasher.update(&(bytes.len() as u64).to_be_bytes());
        hasher.update(bytes);
    }
}
