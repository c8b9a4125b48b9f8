//! Reads and writes a group's facts: its vote, its last purged log id and its committed log id.
//!
//! Facts are stored in table `groups`. A vote's body is the codec's encoding. A log id's body is
//! `index:8 | codec's encoding`, so that an inspector without the codec can still determine which
//! entries a log holds.

use bytes::{BufMut, Bytes, BytesMut};
use openraft::RaftTypeConfig;
use openraft::alias::{LogIdOf, VoteOf};

use api::GroupId;
use disk::Fault;

use crate::codec::Codec;
use crate::key::{Fact, Key};
use crate::record::{self, BadRecord};
use crate::store::{Change, Store, Table};

/// The initial capacity for a log id or a vote. A longer one only costs a second allocation.
const BODY_BYTES: usize = 40;

/// Returns the change that saves a vote.
pub(crate) fn save_vote<C: RaftTypeConfig>(
    gid: GroupId,
    codec: &impl Codec<C>,
    vote: &VoteOf<C>,
) -> Change {
    save(gid, Fact::Vote, |body| codec.encode_vote(vote, body))
}

/// Returns the change that saves the purged or committed log id.
pub(crate) fn save_log_id<C: RaftTypeConfig>(
    gid: GroupId,
    codec: &impl Codec<C>,
    fact: Fact,
    log_id: &LogIdOf<C>,
) -> Change {
    save(gid, fact, |body| {
        body.put_u64(log_id.index);
        codec.encode_log_id(log_id, body);
    })
}

/// A record that may be missing or damaged.
pub(crate) type Stored<T> = Option<Result<T, BadRecord>>;

/// Reads the body of a fact.
pub(crate) fn read(store: &dyn Store, gid: GroupId, fact: Fact) -> Result<Stored<Bytes>, Fault> {
    let key = Key::fact(gid, fact);
    let Some(record) = store.get(Table::Groups, &key)? else { return Ok(None) };
    Ok(Some(record::unseal(key.as_slice(), &record).map(|body| record.slice_ref(body))))
}

/// Returns the last purged index, if its record exists and is intact.
pub(crate) fn purged_index(store: &dyn Store, gid: GroupId) -> Result<Option<u64>, Fault> {
    let body = read(store, gid, Fact::Purged)?.and_then(Result::ok);
    Ok(body.as_ref().and_then(split_index).map(|(index, _)| index))
}

/// Splits the body of a log id into its index and the codec's encoding. `None` if it is too short.
pub(crate) fn split_index(body: &Bytes) -> Option<(u64, Bytes)> {
    let index = u64::from_be_bytes(*body.first_chunk::<8>()?);
    Some((index, body.slice(8..)))
}

fn save(gid: GroupId, fact: Fact, write: impl FnOnce(&mut BytesMut)) -> Change {
    let key = Key::fact(gid, fact);
    Change::Put { table: Table::Groups, key, record: record::seal(&key, BODY_BYTES, write) }
}
