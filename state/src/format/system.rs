//! Stores the owner and the applied position of a group's state.
//!
//! The `system` table has these fixed keys, each with a sealed value:
//!
//! * `format` -> `version:1`
//! * `cluster` -> `cluster id:16`
//! * `group` -> `group id:4`
//! * `applied` -> `term:8 | node:8 | index:8`
//! * `membership` -> `has id:1 | term:8 | node:8 | index:8 | peer::Membership`
//!
//! The table also holds the group time and the dedup floors, which `time` and `dedup` write.
//!
//! `applied` and `membership` change in the same transaction that applies their entries (G1).

use std::path::Path;

use api::codec::{Malformed, Reader};
use api::wire::peer;
use api::{ClusterId, GroupId, NodeId};
use bytes::Bytes;
use disk::Fault;
use disk::fault::OrFault;
use prost::Message;

use super::membership::{self, LogId, StoredMembership};
use super::seal;
use super::tables::Tables;
use crate::overlay::{RoTxn, RwTxn};

/// The version of the state's disk format.
pub(crate) const FORMAT: u8 = 4;

const KEY_FORMAT: &[u8] = b"format";
const KEY_CLUSTER: &[u8] = b"cluster";
const KEY_GROUP: &[u8] = b"group";
const KEY_APPLIED: &[u8] = b"applied";
const KEY_MEMBERSHIP: &[u8] = b"membership";

/// The format and owner of a group's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The version of the disk format.
    pub format: u8,
    /// The cluster that the state belongs to.
    pub cluster: ClusterId,
    /// The group that the state belongs to.
    pub group: GroupId,
}

/// The applied position of a group's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedPosition {
    /// The last applied entry.
    pub last: Option<LogId>,
    /// The last applied membership.
    pub membership: StoredMembership,
}

/// Reads the state's format and owner. Returns `None` if they were never written.
pub(crate) fn read_origin(tables: &Tables, txn: &RoTxn<'_>) -> Result<Option<Origin>, Fault> {
    let read = |key| -> Result<Option<Reader>, Fault> {
        let body = seal::read(tables.system, txn, key, tables.path())?;
        Ok(body.map(|body| Reader::new(Bytes::copy_from_slice(body))))
    };

    let format = read(KEY_FORMAT)?;
    let cluster = read(KEY_CLUSTER)?;
    let group = read(KEY_GROUP)?;
    let (Some(mut format), Some(mut cluster), Some(mut group)) = (format, cluster, group) else {
        return Ok(None);
    };

    let mut decode = || -> Result<Origin, Malformed> {
        Ok(Origin {
            format: format.u8("format")?,
            cluster: ClusterId(cluster.array("cluster id")?),
            group: GroupId(group.u32("group id")?),
        })
    };
    decode().map(Some).map_err(|error| malformed(&error, tables.path()))
}

/// Writes the state's format and owner. This is done once, when the state is created.
pub(crate) fn write_origin(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    origin: &Origin,
) -> Result<(), Fault> {
    put(tables, txn, KEY_FORMAT, vec![origin.format])?;
    put(tables, txn, KEY_CLUSTER, origin.cluster.0.to_vec())?;
    put(tables, txn, KEY_GROUP, origin.group.0.to_be_bytes().to_vec())
}

/// Reads the applied position.
pub(crate) fn read_position(tables: &Tables, txn: &RoTxn<'_>) -> Result<AppliedPosition, Fault> {
    let applied = seal::read(tables.system, txn, KEY_APPLIED, tables.path())?;
    let membership = seal::read(tables.system, txn, KEY_MEMBERSHIP, tables.path())?;
    let decode = || -> Result<AppliedPosition, Malformed> {
        let mut position = AppliedPosition::default();
        if let Some(body) = applied {
            let mut reader = Reader::new(Bytes::copy_from_slice(body));
            position.last = Some(read_log_id(&mut reader)?);
            reader.end()?;
        }
        if let Some(body) = membership {
            position.membership = decode_membership(Bytes::copy_from_slice(body))?;
        }
        Ok(position)
    };
    decode().map_err(|error| malformed(&error, tables.path()))
}

/// Writes the id of the last applied entry.
pub(crate) fn write_applied(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    last: &LogId,
) -> Result<(), Fault> {
    let mut body = Vec::with_capacity(32);
    put_log_id(&mut body, last);
    put(tables, txn, KEY_APPLIED, body)
}

/// Writes the last applied membership.
pub(crate) fn write_membership(
    tables: &Tables,
    txn: &mut RwTxn<'_>,
    membership: &StoredMembership,
) -> Result<(), Fault> {
    put(tables, txn, KEY_MEMBERSHIP, encode_membership(membership))
}

/// Encodes a membership as `has id:1 | term:8 | node:8 | index:8 | peer::Membership`.
pub(crate) fn encode_membership(stored: &StoredMembership) -> Vec<u8> {
    let mut body = Vec::new();
    put_optional_log_id(&mut body, stored.log_id().as_ref());
    body.extend(membership::encode(stored.membership()).encode_to_vec());
    body
}

/// Decodes the output of [`encode_membership`].
pub(crate) fn decode_membership(body: Bytes) -> Result<StoredMembership, Malformed> {
    // A `Reader` only reads whole fields, so slice off the message that follows the id.
    let short = Malformed::Short { field: "membership" };
    if body.len() < OPTIONAL_LOG_ID_BYTES {
        return Err(short);
    }
    let message = body.slice(OPTIONAL_LOG_ID_BYTES..);
    let id = read_optional_log_id(&mut Reader::new(body))?;
    let message = peer::Membership::decode(message).map_err(|_| short.clone())?;
    let membership = membership::decode(message).map_err(|_| short)?;
    Ok(StoredMembership::new(id, membership))
}

const OPTIONAL_LOG_ID_BYTES: usize = 1 + 24;

/// Appends `has id:1 | term:8 | node:8 | index:8`, which is all zeros if there is no id.
pub(crate) fn put_optional_log_id(body: &mut Vec<u8>, id: Option<&LogId>) {
    body.push(u8::from(id.is_some()));
    put_log_id(body, &id.copied().unwrap_or_else(|| membership::log_id(0, NodeId(0), 0)));
}

/// Reads a log id written by [`put_optional_log_id`].
pub(crate) fn read_optional_log_id(reader: &mut Reader) -> Result<Option<LogId>, Malformed> {
    let present = reader.u8("log id flag")?;
    let id = read_log_id(reader)?;
    match present {
        0 => Ok(None),
        1 => Ok(Some(id)),
        tag => Err(Malformed::UnknownTag { field: "log id flag", tag: tag.into() }),
    }
}

fn put_log_id(body: &mut Vec<u8>, id: &LogId) {
    body.extend_from_slice(&id.leader_id.term.to_be_bytes());
    body.extend_from_slice(&id.leader_id.node_id.0.to_be_bytes());
    body.extend_from_slice(&id.index.to_be_bytes());
}

fn read_log_id(reader: &mut Reader) -> Result<LogId, Malformed> {
    let term = reader.u64("term")?;
    let node = NodeId(reader.u64("node id")?);
    Ok(membership::log_id(term, node, reader.u64("index")?))
}

fn put(tables: &Tables, txn: &mut RwTxn<'_>, key: &[u8], body: Vec<u8>) -> Result<(), Fault> {
    tables.system.put(txn, key, &seal::seal(key, body)).or_fault("write system row", tables.path())
}

fn malformed(error: &Malformed, path: &Path) -> Fault {
    Fault::corrupt("read system rows", path, error.to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use api::Member;
    use fuzz::{Taken, Target};

    use super::*;

    /// An empty membership, a simple one, and a joint one.
    fn memberships() -> [StoredMembership; 3] {
        let member = |id: u64| {
            let (name, peer) = (format!("rdb_replica_{id}"), format!("localhost:{}", 7420 + id));
            (NodeId(id), Member { name, peer, ..Member::default() })
        };
        let members: BTreeMap<_, _> = (1..=3).map(member).collect();
        let voters = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        let of = |configs| membership::Membership::new(configs, members.clone()).unwrap();
        let at = |index| Some(membership::log_id(2, NodeId(1), index));
        [
            StoredMembership::default(),
            StoredMembership::new(at(5), of(vec![voters(&[1, 2])])),
            StoredMembership::new(at(9), of(vec![voters(&[1, 2]), voters(&[2, 3])])),
        ]
    }

    #[test]
    fn fuzz_stored_memberships() {
        let seeds = memberships().map(|stored| encode_membership(&stored));
        let memory = |bytes| 128 * bytes + 8192;
        Target::new("stored memberships", seeds).memory(memory).run(|input| {
            let encoded = Bytes::copy_from_slice(input.bytes);
            match input.decode(|_| decode_membership(encoded)) {
                Ok(stored) => {
                    let again = Bytes::from(encode_membership(&stored));
                    assert_eq!(decode_membership(again), Ok(stored));
                    Taken::Read
                }
                Err(why) => Taken::refused(why),
            }
        });
    }
}
