//! The commands of the meta group, and their encoding in its log.
//!
//! The meta group stores the cluster's id, its nodes and groups, the owner of each shard, the
//! collections and the auth store. Its commands use the same [`Header`] and the same rules for
//! request ids as data commands.

mod result;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::auth;
use crate::auth::audit::{Act, ActOutcome, Actor};
use crate::backup::Restore;
use crate::codec::{Malformed, Reader, put_bytes};
use crate::command::Header;
use crate::encode::Encode;
use crate::id::{
    ClusterId, CollectionId, ConfigVersion, Fingerprint, GroupId, Incarnation, NodeId,
};
use crate::reshard::Reshard;
use crate::topology::{self, TopologyChange};
use crate::{collection, encode_enum, encode_struct};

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
    /// Reports the highest version that a group can have given to a collection that is being
    /// dropped. Requires cluster version 7.
    ReportVersions {
        /// The group.
        group: GroupId,
        /// The group has fenced all drops that began up to this config.
        config: ConfigVersion,
        /// The highest sequence of the group's shards, after those fences.
        highest: u64,
        /// The same, of only the shards of the ordered collections among those drops.
        ordered: u64,
    },
    /// Adds a record to the audit log, and changes nothing else. Requires cluster version 7.
    Report {
        /// What the command's actor has done.
        act: Act,
        /// Whether that has taken effect.
        outcome: ActOutcome,
    },
}

/// The tags that [`MetaCommand::grows_state`] looks for.
const OPERATION_CREATE_COLLECTION: u8 = 2;
const OPERATION_INDEX_VALUES: u8 = 6;
const OPERATION_COLLECTION: u8 = 11;

encode_enum!(MetaOperation {
    1 => Bootstrap { cluster, shards, groups, members },
    OPERATION_CREATE_COLLECTION => CreateCollection { name },
    3 => BeginDrop { name },
    4 => AckFence { collection, group },
    5 => AckSwept { collection, group },
    OPERATION_INDEX_VALUES => IndexValues { collection },
    7 => Change(change),
    8 => Reshard(reshard),
    9 => Auth(change),
    10 => Restore(step),
    OPERATION_COLLECTION => Collection(change),
    12 => ReportVersions { group, config, highest, ordered },
    13 => Report { act, outcome },
});

encode_struct!(Member { name, peer, incarnation });

/// Implements [`Encode`] for types that are stored as a byte string of JSON.
macro_rules! encode_as_json {
    ($($type:ty),*) => {$(
        impl Encode for $type {
            fn put(&self, to: &mut BytesMut) {
                put_bytes(to, &topology::encode(self));
            }

            fn take(reader: &mut Reader) -> Result<Self, Malformed> {
                topology::decode(&reader.bytes(stringify!($type))?)
            }
        }
    )*};
}

encode_as_json!(
    TopologyChange,
    Reshard,
    auth::Change,
    Restore,
    collection::CatalogChange,
    Actor,
    Act
);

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
        self.operation.put(&mut buf);
        if let Some(wall_ms) = self.wall_ms {
            buf.put_u8(WALL_TIME);
            buf.put_u64(wall_ms);
        }
        self.actor.iter().for_each(|actor| actor.put(&mut buf));
        buf.freeze()
    }

    /// Decodes what [`Self::encode`] wrote.
    pub fn decode(encoded: Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(encoded);
        let header = Header::decode(&mut reader)?;
        let operation = MetaOperation::take(&mut reader)?;
        let mut wall_ms = None;
        if reader.peek() == Some(WALL_TIME) {
            reader.u8("wall time")?;
            wall_ms = Some(reader.u64("wall time")?);
        }
        let actor = (!reader.is_empty()).then(|| Actor::take(&mut reader)).transpose()?;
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
        let mut operation = self.clone();
        // The proposer chooses the voters, and may choose different ones for a retry.
        if let Self::Reshard(Reshard::AddGroup(group)) = &mut operation {
            group.voters.clear();
        }
        Fingerprint(xxh3_64(&operation.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::RequestClass;
    use crate::id::{RequestId, ShardId};

    #[test]
    fn the_bytes_of_a_report_never_change() {
        let act = Act::Compact { name: "c".to_owned(), revision: 7 };
        let operation = MetaOperation::Report { act, outcome: ActOutcome::Done };
        let json = br#"{"action":"compact","detail":{"name":"c","revision":7}}"#;
        assert_eq!(operation.to_bytes(), [b"\x0d\0\0\0\x37", &json[..], b"\x01"].concat());
        assert_eq!(MetaOperation::from_bytes(operation.to_bytes()), Ok(operation));
    }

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
