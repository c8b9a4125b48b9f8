//! The commands of the meta group, and their encoding in its log.
//!
//! The meta group stores the cluster's id, its nodes and groups, the owner of each shard, the
//! collections and the auth store. Its commands use the same [`Header`] and the same rules for
//! request ids as data commands.

mod result;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::auth::{self, audit::Actor};
use crate::backup::Restore;
use crate::codec::{Malformed, Reader, put_bytes};
use crate::collection;
use crate::command::Header;
use crate::id::{ClusterId, CollectionId, Fingerprint, GroupId, Incarnation, NodeId};
use crate::reshard::Reshard;
use crate::topology::{self, TopologyChange};

pub use result::{
    AuthResult, BeginDrop, CollectionResult, CreateCollection, MetaRequest, ReshardResult,
    TopologyResult,
};

/// The identity and address of a node, as the other nodes know them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    /// The name in the node's certificate.
    pub name: String,
    /// The `host:port` of the node's peer listener.
    pub peer: String,
    /// The incarnation of the data directory that was admitted under this name.
    pub incarnation: Incarnation,
}

impl Member {
    /// Returns whether both are the same incarnation of the same node. The address is ignored.
    pub fn is_same(&self, other: &Self) -> bool {
        self.name == other.name && self.incarnation == other.incarnation
    }
}

/// A request to change the meta group's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaCommand {
    /// The request's id and issue time. The shard and the collection are 0.
    pub header: Header,
    /// The change to make.
    pub operation: MetaOperation,
    /// The caller, if the audit log should record the command. Requires cluster version 3.
    pub actor: Option<Actor>,
    /// The wall time, if the issue time is ahead of it. Requires cluster version 5.
    pub wall_ms: Option<u64>,
}

/// What a meta command does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetaOperation {
    /// Bootstraps the cluster by writing its first state. Repeating it has no effect.
    Bootstrap {
        /// The new cluster's id.
        cluster: ClusterId,
        /// The number of shards, which must be [`SHARDS`](crate::limits::SHARDS).
        shards: u16,
        /// The number of data groups, which may be 0. They are numbered from 1, and the shards are
        /// divided evenly among them.
        groups: u32,
        /// The initial members.
        members: Vec<(NodeId, Member)>,
    },
    /// Creates a collection, unless a live one of this name exists.
    CreateCollection {
        /// The collection's name.
        name: String,
    },
    /// Starts dropping the collection that currently has this name.
    BeginDrop {
        /// The collection's name.
        name: String,
    },
    /// Reports that a group no longer serves a collection that is being dropped. The collection is
    /// dropped once all groups have reported.
    AckFence {
        /// The collection that is being dropped.
        collection: CollectionId,
        /// The group that fenced it.
        group: GroupId,
    },
    /// Reports that a group has deleted all its rows of a dropped collection.
    AckSwept {
        /// The dropped collection.
        collection: CollectionId,
        /// The group that swept it.
        group: GroupId,
    },
    /// Makes every group build and maintain a value index of the collection.
    IndexValues {
        /// The collection that is searched by value.
        collection: CollectionId,
    },
    /// Changes nodes, replicas or settings.
    Change(TopologyChange),
    /// Changes groups, pins or moves.
    Reshard(Reshard),
    /// Changes roles, tokens or certificates.
    Auth(auth::Change),
    /// Restores the catalogue and the auth store from a backup.
    Restore(Restore),
    /// Creates a collection with settings, or changes them. Requires cluster version 4.
    Collection(collection::CatalogChange),
}

const OPERATION_BOOTSTRAP: u8 = 1;
const OPERATION_CREATE_COLLECTION: u8 = 2;
const OPERATION_BEGIN_DROP: u8 = 3;
const OPERATION_ACK_FENCE: u8 = 4;
const OPERATION_ACK_SWEPT: u8 = 5;
const OPERATION_INDEX_VALUES: u8 = 6;
const OPERATION_CHANGE: u8 = 7;
const OPERATION_RESHARD: u8 = 8;
const OPERATION_AUTH: u8 = 9;
const OPERATION_RESTORE: u8 = 10;
const OPERATION_COLLECTION: u8 = 11;

/// Precedes [`MetaCommand::wall_ms`]. The length of an actor never starts with this byte.
const WALL_TIME: u8 = 0xff;

impl MetaCommand {
    /// Returns the wall time of the command, which dates tokens and audit records.
    pub fn time_ms(&self) -> u64 {
        self.wall_ms.unwrap_or(self.header.issued_at_ms)
    }

    /// Encodes the command for the log.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::new();
        self.header.encode(&mut buf);
        self.operation.encode(&mut buf);
        if let Some(wall_ms) = self.wall_ms {
            buf.put_u8(WALL_TIME);
            buf.put_u64(wall_ms);
        }
        self.actor.iter().for_each(|actor| put_bytes(&mut buf, &topology::encode(actor)));
        buf.freeze()
    }

    /// Decodes what [`Self::encode`] wrote.
    pub fn decode(encoded: Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(encoded);
        let header = Header::decode(&mut reader)?;
        let operation = MetaOperation::decode(&mut reader)?;
        let mut wall_ms = None;
        if reader.peek() == Some(WALL_TIME) {
            reader.u8("wall time")?;
            wall_ms = Some(reader.u64("wall time")?);
        }
        let actor = (!reader.is_empty()).then(|| topology::decode(&reader.bytes("actor")?));
        let actor = actor.transpose()?;
        reader.end()?;
        Ok(Self { header, operation, actor, wall_ms })
    }

    /// Returns whether an encoded command is a client's request that may make the state larger.
    /// Drops and the commands that they depend on do not count, so they still run on a full disk.
    pub fn grows_state(encoded: &[u8]) -> bool {
        let operation = encoded.get(Header::ENCODED_BYTES);
        // A change of settings may shorten a history, so only a creation counts.
        let creates = || {
            encoded
                .get(Header::ENCODED_BYTES + 5..)
                .is_some_and(|json| json.starts_with(br#"{"create""#))
        };
        matches!(operation, Some(&(OPERATION_CREATE_COLLECTION | OPERATION_INDEX_VALUES)))
            || (operation == Some(&OPERATION_COLLECTION) && creates())
    }
}

impl MetaOperation {
    /// Hashes the operation, to distinguish a retry from a reused request id.
    pub fn fingerprint(&self) -> Fingerprint {
        let mut buf = BytesMut::new();
        let mut operation = self.clone();
        // The proposer chooses the voters, and may choose different ones for a retry.
        if let Self::Reshard(Reshard::AddGroup(group)) = &mut operation {
            group.voters.clear();
        }
        operation.encode(&mut buf);
        Fingerprint(xxh3_64(&buf))
    }

    fn encode(&self, buf: &mut BytesMut) {
        match self {
            Self::Bootstrap { cluster, shards, groups, members } => {
                buf.put_u8(OPERATION_BOOTSTRAP);
                buf.put_slice(&cluster.0);
                buf.put_u16(*shards);
                buf.put_u32(*groups);
                encode_members(members, buf);
            }
            Self::CreateCollection { name } => {
                buf.put_u8(OPERATION_CREATE_COLLECTION);
                put_bytes(buf, name.as_bytes());
            }
            Self::BeginDrop { name } => {
                buf.put_u8(OPERATION_BEGIN_DROP);
                put_bytes(buf, name.as_bytes());
            }
            Self::AckFence { collection, group } => {
                buf.put_u8(OPERATION_ACK_FENCE);
                buf.put_u32(collection.0);
                buf.put_u32(group.0);
            }
            Self::AckSwept { collection, group } => {
                buf.put_u8(OPERATION_ACK_SWEPT);
                buf.put_u32(collection.0);
                buf.put_u32(group.0);
            }
            Self::Change(change) => {
                buf.put_u8(OPERATION_CHANGE);
                put_bytes(buf, &topology::encode(change));
            }
            Self::Reshard(reshard) => {
                buf.put_u8(OPERATION_RESHARD);
                put_bytes(buf, &topology::encode(reshard));
            }
            Self::Auth(change) => {
                buf.put_u8(OPERATION_AUTH);
                put_bytes(buf, &topology::encode(change));
            }
            Self::Restore(step) => {
                buf.put_u8(OPERATION_RESTORE);
                put_bytes(buf, &topology::encode(step));
            }
            Self::Collection(change) => {
                buf.put_u8(OPERATION_COLLECTION);
                put_bytes(buf, &topology::encode(change));
            }
            Self::IndexValues { collection } => {
                buf.put_u8(OPERATION_INDEX_VALUES);
                buf.put_u32(collection.0);
            }
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, Malformed> {
        let tag = reader.u8("meta operation")?;
        Ok(match tag {
            OPERATION_BOOTSTRAP => Self::Bootstrap {
                cluster: ClusterId(reader.array("cluster id")?),
                shards: reader.u16("shards")?,
                groups: reader.u32("groups")?,
                members: decode_members(reader)?,
            },
            OPERATION_CREATE_COLLECTION => Self::CreateCollection { name: reader.text("name")? },
            OPERATION_BEGIN_DROP => Self::BeginDrop { name: reader.text("name")? },
            OPERATION_ACK_FENCE => Self::AckFence {
                collection: CollectionId(reader.u32("collection")?),
                group: GroupId(reader.u32("group")?),
            },
            OPERATION_ACK_SWEPT => Self::AckSwept {
                collection: CollectionId(reader.u32("collection")?),
                group: GroupId(reader.u32("group")?),
            },
            OPERATION_INDEX_VALUES => {
                Self::IndexValues { collection: CollectionId(reader.u32("collection")?) }
            }
            OPERATION_RESHARD => Self::Reshard(topology::decode(&reader.bytes("reshard")?)?),
            OPERATION_AUTH => Self::Auth(topology::decode(&reader.bytes("auth change")?)?),
            OPERATION_RESTORE => Self::Restore(topology::decode(&reader.bytes("restore")?)?),
            OPERATION_COLLECTION => Self::Collection(topology::decode(&reader.bytes("settings")?)?),
            OPERATION_CHANGE => Self::Change(topology::decode(&reader.bytes("change")?)?),
            _ => return Err(Malformed::UnknownTag { field: "meta operation", tag: tag.into() }),
        })
    }
}

/// Appends a list of members: a count, and then each one's id, name, peer address and incarnation.
///
/// # Panics
///
/// If there are 2^32 members or more, which no limit of the system allows.
pub fn encode_members(members: &[(NodeId, Member)], buf: &mut BytesMut) {
    let count = u32::try_from(members.len()).expect("limits keep the list of members short");
    buf.put_u32(count);
    for (id, member) in members {
        buf.put_u64(id.0);
        put_bytes(buf, member.name.as_bytes());
        put_bytes(buf, member.peer.as_bytes());
        buf.put_slice(&member.incarnation.0);
    }
}

/// Decodes a list of members from the front of `reader`.
pub fn decode_members(reader: &mut Reader) -> Result<Vec<(NodeId, Member)>, Malformed> {
    let count = reader.u32("member count")?;
    let mut members = Vec::new();
    for _ in 0..count {
        let id = NodeId(reader.u64("node id")?);
        let member = Member {
            name: reader.text("node name")?,
            peer: reader.text("peer address")?,
            incarnation: Incarnation(reader.array("incarnation")?),
        };
        members.push((id, member));
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::RequestClass;
    use crate::id::{RequestId, ShardId};

    #[test]
    fn every_meta_command_has_its_known_bytes_and_decodes_to_itself() {
        let member = Member {
            name: "n".to_owned(),
            peer: "h:1".to_owned(),
            incarnation: Incarnation([4; 16]),
        };
        let operations = [
            MetaOperation::Bootstrap {
                cluster: ClusterId([1; 16]),
                shards: 1024,
                groups: 2,
                members: vec![(NodeId(1), member)],
            },
            MetaOperation::CreateCollection { name: "c".to_owned() },
            MetaOperation::BeginDrop { name: "c".to_owned() },
            MetaOperation::AckFence { collection: CollectionId(1), group: GroupId(2) },
            MetaOperation::AckSwept { collection: CollectionId(1), group: GroupId(2) },
            MetaOperation::IndexValues { collection: CollectionId(1) },
        ];
        let member = [b"\0\0\0\0\0\0\0\x01\0\0\0\x01n\0\0\0\x03h:1", &[4; 16][..]].concat();
        let bootstrap = [&[1; 17][..], b"\x04\0\0\0\0\x02\0\0\0\x01", &member].concat();
        let known: [&[u8]; 6] = [
            &bootstrap,
            b"\x02\0\0\0\x01c",
            b"\x03\0\0\0\x01c",
            b"\x04\0\0\0\x01\0\0\0\x02",
            b"\x05\0\0\0\x01\0\0\0\x02",
            b"\x06\0\0\0\x01",
        ];
        for (operation, bytes) in operations.into_iter().zip(known) {
            let header = Header {
                id: RequestId([2; 16]),
                class: RequestClass::Internal,
                issued_at_ms: 5,
                fingerprint: Fingerprint(6),
                shard: ShardId(0),
                collection: CollectionId(0),
            };
            let command = MetaCommand { header, operation, actor: None, wall_ms: Some(4) };
            let encoded = command.encode();
            assert_eq!(&encoded[Header::ENCODED_BYTES..encoded.len() - 9], bytes);
            let grows = matches!(
                command.operation,
                MetaOperation::CreateCollection { .. } | MetaOperation::IndexValues { .. }
            );
            assert_eq!(MetaCommand::grows_state(&encoded), grows);
            assert_eq!(MetaCommand::decode(encoded), Ok(command));
        }
    }
}
