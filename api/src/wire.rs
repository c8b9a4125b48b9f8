//! The generated protobuf messages of clients, peers and the gateway, and their conversions.
//!
//! Ids, errors and headers are converted only here. Raft's own messages are converted in the `raft`
//! crate, which is the only one that knows openraft.

mod codec;
mod endless;
pub mod error;
pub mod headers;
#[cfg(feature = "schema")]
pub mod schema;

use std::time::Duration;

use crate::id::{ClusterId, GroupId, Incarnation, NodeId};
use crate::meta::Member;
use crate::row::Row;
use crate::service::Unavailable;
pub use endless::is_endless;
pub use generated::{dkv, etcd, etcd_election, etcd_lock, gateway, kv, peer};

#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::pedantic,
    reason = "generated code; its documentation is the files of api/proto"
)]
mod generated {
    // Generated code refers to other packages by their names.
    use etcd as etcdserverpb;

    /// Messages and services of `proto/dkv.proto`.
    pub mod dkv {
        tonic::include_proto!("dkv.v0");

        /// The path prefix of its methods.
        pub const PATH: &str = "/dkv.v0.";
    }

    /// Messages and services of `proto/etcd.proto`.
    pub mod etcd {
        tonic::include_proto!("etcdserverpb");

        /// The path prefixes of etcd's gRPC services, including those that rdb does not implement.
        pub const GRPC_PATHS: [&str; 3] = ["/etcdserverpb.", "/v3lockpb.", "/v3electionpb."];

        /// The path prefix of etcd's JSON gateway.
        pub const JSON_PATH: &str = "/v3/";

        /// [`JSON_PATH`], and the alias that older clients use.
        pub const JSON_PATHS: [&str; 2] = [JSON_PATH, "/v3beta/"];

        /// The part of a path below the JSON gateway's prefix.
        pub fn json_route(path: &str) -> Option<&str> {
            JSON_PATHS.iter().find_map(|prefix| path.strip_prefix(prefix))
        }

        /// Whether the path belongs to etcd's API, in gRPC or in JSON.
        pub fn is_route(path: &str) -> bool {
            is_grpc(path)
                || json_route(path).is_some()
                || matches!(path, "/version" | "/health")
                || ["/readyz/", "/livez/"].iter().any(|checks| path.starts_with(checks))
        }

        /// Whether the path is that of one of etcd's gRPC calls.
        pub fn is_grpc(path: &str) -> bool {
            GRPC_PATHS.iter().any(|start| path.starts_with(start))
        }

        /// Whether the response may be quiet, and never end. A keepalive in JSON ends with its
        /// request.
        pub fn is_endless(path: &str) -> bool {
            const GRPC: [&str; 6] = [
                "/etcdserverpb.Watch/Watch",
                "/etcdserverpb.Lease/LeaseKeepAlive",
                "/etcdserverpb.Maintenance/Snapshot",
                "/v3electionpb.Election/Campaign",
                "/v3electionpb.Election/Observe",
                "/v3lockpb.Lock/Lock",
            ];
            const JSON: [&str; 5] = [
                "watch",
                "maintenance/snapshot",
                "election/campaign",
                "election/observe",
                "lock/lock",
            ];
            GRPC.contains(&path) || json_route(path).is_some_and(|route| JSON.contains(&route))
        }

        /// The collection that is served unless the port or a header selects another.
        pub const DEFAULT_STORE: &str = "etcd";

        /// The encoded descriptors of `etcd.proto`.
        pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/etcd.bin"));
    }

    /// Messages and services of `proto/etcd_election.proto`.
    pub mod etcd_election {
        tonic::include_proto!("v3electionpb");
    }

    /// Messages and services of `proto/etcd_lock.proto`.
    pub mod etcd_lock {
        tonic::include_proto!("v3lockpb");
    }

    /// Messages and services of `proto/gateway.proto`.
    pub mod gateway {
        tonic::include_proto!("rdb.gateway.v1");
    }

    /// Messages and services of `proto/kv.proto`.
    pub mod kv {
        tonic::include_proto!("rdb.v1");

        /// The path prefix of the methods of all its services.
        pub const PACKAGE_PATH: &str = "/rdb.v1.";

        /// The encoded descriptors of `kv.proto` and `dkv.proto`, for gRPC reflection.
        pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/kv.bin"));
    }

    /// Messages and services of `proto/peer.proto`.
    pub mod peer {
        tonic::include_proto!("rdb.peer.v1");
    }
}

/// A peer message in which a required field is missing or has the wrong length.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("peer message has no valid {field}")]
pub struct BadMessage {
    /// The field's name.
    pub field: &'static str,
}

impl From<Row> for etcd::KeyValue {
    fn from(row: Row) -> Self {
        let lineage = row.lineage.unwrap_or_default();
        Self {
            key: row.key,
            create_revision: lineage.created.cast_signed(),
            mod_revision: row.version.cast_signed(),
            version: lineage.writes.cast_signed(),
            value: row.value,
            lease: lineage.lease.map_or(0, |id| id.get().cast_signed()),
        }
    }
}

impl peer::Route {
    /// A route from one node to another within a group.
    pub fn between(cluster: ClusterId, group: GroupId, from: NodeId, to: NodeId) -> Self {
        Self {
            cluster: bytes::Bytes::copy_from_slice(&cluster.0),
            group: group.0,
            from: from.0,
            to: to.0,
            process: 0,
        }
    }
}

impl From<(NodeId, &Member)> for peer::Member {
    fn from((id, member): (NodeId, &Member)) -> Self {
        Self {
            id: id.0,
            name: member.name.clone(),
            peer: member.peer.clone(),
            incarnation: bytes::Bytes::copy_from_slice(&member.incarnation.0),
        }
    }
}

impl TryFrom<peer::Member> for (NodeId, Member) {
    type Error = BadMessage;

    fn try_from(member: peer::Member) -> Result<Self, BadMessage> {
        let incarnation = Incarnation::try_from(&*member.incarnation)
            .map_err(|_| BadMessage { field: "incarnation" })?;
        let id = NodeId(member.id);
        Ok((id, Member { name: member.name, peer: member.peer, incarnation }))
    }
}

impl From<&Unavailable> for peer::Refused {
    fn from(unavailable: &Unavailable) -> Self {
        use peer::refused::Reason;
        let of = |reason: Reason| Self { reason: reason.into(), ..Self::default() };
        match *unavailable {
            Unavailable::NoLeader { group } => Self { group: group.0, ..of(Reason::NoLeader) },
            Unavailable::NotLeader { group, leader } => {
                let leader = leader.map_or(0, |node| node.0);
                Self { group: group.0, leader, ..of(Reason::NotLeader) }
            }
            Unavailable::Busy { group } => Self { group: group.0, ..of(Reason::Busy) },
            Unavailable::Expired { group, waited } => {
                Self { group: group.0, waited_ms: millis(waited), ..of(Reason::Expired) }
            }
            Unavailable::Unknown { group, waited } => {
                Self { group: group.0, waited_ms: millis(waited), ..of(Reason::Unknown) }
            }
            Unavailable::DiskFull { free_bytes, reserve_bytes } => {
                Self { free_bytes, reserve_bytes, ..of(Reason::DiskFull) }
            }
            // A leader reports this in the result of the command instead.
            Unavailable::NoSpaceForRequest => of(Reason::DiskFull),
            Unavailable::MapFull { used_bytes, map_bytes } => {
                Self { used_bytes, map_bytes, ..of(Reason::MapFull) }
            }
            Unavailable::NotReady { ref reason } => {
                Self { detail: reason.clone(), ..of(Reason::NotReady) }
            }
            Unavailable::Stopping => of(Reason::Stopping),
        }
    }
}

impl From<peer::Refused> for Unavailable {
    /// A reason that this release does not know becomes an unknown outcome, which is the only claim
    /// that is true whatever the reason means.
    fn from(refused: peer::Refused) -> Self {
        use peer::refused::Reason;
        let group = GroupId(refused.group);
        let waited = Duration::from_millis(refused.waited_ms);
        match refused.reason() {
            Reason::NoLeader => Self::NoLeader { group },
            Reason::NotLeader => {
                let leader = (refused.leader != 0).then_some(NodeId(refused.leader));
                Self::NotLeader { group, leader }
            }
            Reason::Busy => Self::Busy { group },
            Reason::Expired => Self::Expired { group, waited },
            Reason::Unknown | Reason::Unspecified => Self::Unknown { group, waited },
            Reason::DiskFull => Self::DiskFull {
                free_bytes: refused.free_bytes,
                reserve_bytes: refused.reserve_bytes,
            },
            Reason::MapFull => {
                Self::MapFull { used_bytes: refused.used_bytes, map_bytes: refused.map_bytes }
            }
            Reason::NotReady => Self::NotReady { reason: refused.detail },
            Reason::Stopping => Self::Stopping,
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_survive_the_wire() {
        let group = GroupId(2);
        let waited = Duration::from_millis(30);
        let errors = [
            Unavailable::NoLeader { group },
            Unavailable::NotLeader { group, leader: Some(NodeId(3)) },
            Unavailable::NotLeader { group, leader: None },
            Unavailable::Busy { group },
            Unavailable::Expired { group, waited },
            Unavailable::Unknown { group, waited },
            Unavailable::DiskFull { free_bytes: 1, reserve_bytes: 2 },
            Unavailable::MapFull { used_bytes: 7, map_bytes: 8 },
            Unavailable::NotReady { reason: "empty".to_owned() },
            Unavailable::Stopping,
        ];
        for unavailable in errors {
            assert_eq!(Unavailable::from(peer::Refused::from(&unavailable)), unavailable);
        }
    }
}
