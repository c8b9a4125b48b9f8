//! The methods of etcd's API, with their paths in gRPC and in JSON.

use api::wire::etcd::{JSON_PATH, JSON_PATHS, json_route};

use super::error::Error;
use crate::auth::Need;

/// How messages are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    Json,
}

/// A method that rdb implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Range,
    RangeStream,
    Put,
    DeleteRange,
    Txn,
    Compact,
    Watch,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    LeaseTimeToLive,
    LeaseLeases,
    MemberList,
    Status,
    Alarm,
    Defragment,
    HashKv,
    Snapshot,
    Authenticate,
    AuthStatus,
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Leader,
    Observe,
    Resign,
}

/// Each method with its gRPC name, and its paths below `/v3/`.
const METHODS: [(Method, &str, &[&str]); 27] = [
    (Method::Range, "KV/Range", &["kv/range"]),
    (Method::RangeStream, "KV/RangeStream", &[]),
    (Method::Put, "KV/Put", &["kv/put"]),
    (Method::DeleteRange, "KV/DeleteRange", &["kv/deleterange"]),
    (Method::Txn, "KV/Txn", &["kv/txn"]),
    (Method::Compact, "KV/Compact", &["kv/compaction"]),
    (Method::Watch, "Watch/Watch", &["watch"]),
    (Method::LeaseGrant, "Lease/LeaseGrant", &["lease/grant"]),
    (Method::LeaseRevoke, "Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"]),
    (Method::LeaseKeepAlive, "Lease/LeaseKeepAlive", &["lease/keepalive"]),
    (
        Method::LeaseTimeToLive,
        "Lease/LeaseTimeToLive",
        &["lease/timetolive", "kv/lease/timetolive"],
    ),
    (Method::LeaseLeases, "Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"]),
    (Method::MemberList, "Cluster/MemberList", &["cluster/member/list"]),
    (Method::Status, "Maintenance/Status", &["maintenance/status"]),
    (Method::Alarm, "Maintenance/Alarm", &["maintenance/alarm"]),
    (Method::Defragment, "Maintenance/Defragment", &["maintenance/defragment"]),
    (Method::HashKv, "Maintenance/HashKV", &["maintenance/hashkv"]),
    (Method::Snapshot, "Maintenance/Snapshot", &["maintenance/snapshot"]),
    (Method::Authenticate, "Auth/Authenticate", &["auth/authenticate"]),
    (Method::AuthStatus, "Auth/AuthStatus", &["auth/status"]),
    (Method::Lock, "Lock/Lock", &["lock/lock"]),
    (Method::Unlock, "Lock/Unlock", &["lock/unlock"]),
    (Method::Campaign, "Election/Campaign", &["election/campaign"]),
    (Method::Proclaim, "Election/Proclaim", &["election/proclaim"]),
    (Method::Leader, "Election/Leader", &["election/leader"]),
    (Method::Observe, "Election/Observe", &["election/observe"]),
    (Method::Resign, "Election/Resign", &["election/resign"]),
];

/// What replaces the other methods: the starts of their gRPC and JSON paths, and the command.
const REPLACEMENTS: [(&str, &str, &str); 8] = [
    ("/etcdserverpb.Maintenance/MoveLeader", "/v3/maintenance/transfer", "rdbctl leaders balance"),
    ("/etcdserverpb.Cluster/MemberRemove", "/v3/cluster/member/remove", "rdbctl node remove"),
    ("/etcdserverpb.Cluster/", "/v3/cluster/", "rdbctl node"),
    ("/etcdserverpb.Auth/AuthEnable", "/v3/auth/enable", "rdbctl auth enable"),
    ("/etcdserverpb.Auth/User", "/v3/auth/user/", "rdbctl auth user"),
    ("/etcdserverpb.Auth/Role", "/v3/auth/role/", "rdbctl auth role"),
    ("/etcdserverpb.Auth/", "/v3/auth/", "rdbctl auth"),
    ("/etcdserverpb.Maintenance/Hash", "/v3/maintenance/hash", "etcdctl endpoint hashkv"),
];

pub(super) fn all() -> impl Iterator<Item = Method> {
    METHODS.iter().map(|(method, ..)| *method)
}

/// Every path of every method.
pub(super) fn paths() -> impl Iterator<Item = (String, Protocol, Method)> {
    METHODS.into_iter().flat_map(|(method, _, paths)| {
        let json = paths.iter().flat_map(move |path| {
            JSON_PATHS.map(|prefix| (format!("{prefix}{path}"), Protocol::Json, method))
        });
        json.chain([(method.grpc_path(), Protocol::Grpc, method)])
    })
}

/// The error for any other path. It names the method's replacement, if there is one.
pub(super) fn unimplemented(path: &str) -> Error {
    let path = json_route(path).map_or(path.to_owned(), |route| format!("{JSON_PATH}{route}"));
    let mut all = REPLACEMENTS.iter();
    let found = all.find(|(grpc, json, _)| path.starts_with(grpc) || path.starts_with(json));
    let advice = found.map(|(.., command)| format!("; use `{command}`"));
    Error::unimplemented(format!("{path}{}", advice.unwrap_or_default()))
}

impl Method {
    pub(super) fn grpc_path(self) -> String {
        let (service, name) = self.names();
        let package = match service {
            "Election" => "v3electionpb",
            "Lock" => "v3lockpb",
            _ => "etcdserverpb",
        };
        format!("/{package}.{service}/{name}")
    }

    /// The names of its service and of itself in `etcd.proto`.
    pub(super) fn names(self) -> (&'static str, &'static str) {
        let row = METHODS.iter().find(|(method, ..)| *method == self);
        row.and_then(|(_, name, _)| name.split_once('/')).expect("every method is in the table")
    }

    /// Its label `op` in metrics.
    pub(super) fn op(self) -> &'static str {
        match self {
            Self::Range | Self::RangeStream => "range",
            Self::Put => "put",
            Self::DeleteRange => "delete",
            Self::Txn => "txn",
            Self::Compact => "compact",
            Self::Watch => "watch",
            Self::LeaseGrant
            | Self::LeaseRevoke
            | Self::LeaseKeepAlive
            | Self::LeaseTimeToLive
            | Self::LeaseLeases => "lease",
            Self::HashKv | Self::Snapshot => "cluster",
            Self::MemberList | Self::Status | Self::Alarm | Self::Defragment => "cluster",
            Self::Authenticate | Self::AuthStatus => "auth",
            Self::Lock
            | Self::Unlock
            | Self::Campaign
            | Self::Proclaim
            | Self::Leader
            | Self::Observe
            | Self::Resign => "lock",
        }
    }

    /// Whether it may change keys, leases or history.
    pub(super) fn writes(self) -> bool {
        use Method::{Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Txn};
        matches!(self, Put | DeleteRange | Txn | Compact | LeaseGrant | LeaseRevoke)
            || matches!(
                self,
                Self::Lock | Self::Unlock | Self::Campaign | Self::Proclaim | Self::Resign
            )
    }

    /// What it requires before its request is read.
    pub(super) fn need(self) -> Need {
        match self {
            // Patroni lists the members before it authenticates.
            Self::MemberList | Self::Authenticate | Self::AuthStatus => Need::Nothing,
            Self::LeaseKeepAlive => Need::Renewal,
            Self::Range
            | Self::RangeStream
            | Self::Put
            | Self::DeleteRange
            | Self::Txn
            | Self::Compact
            | Self::Watch
            | Self::Lock
            | Self::Unlock
            | Self::Campaign
            | Self::Proclaim
            | Self::Leader
            | Self::Observe
            | Self::Resign
            | Self::LeaseGrant
            | Self::LeaseRevoke
            | Self::LeaseTimeToLive
            | Self::LeaseLeases
            | Self::HashKv
            | Self::Snapshot
            | Self::Status
            | Self::Alarm
            | Self::Defragment => Need::Any,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::json;
    use crate::metrics::requests::ETCD_OPS;

    fn method_at(wanted: &str) -> Result<Method, Error> {
        let found = paths().find(|(path, ..)| path == wanted);
        found.map(|(.., method)| method).ok_or_else(|| unimplemented(wanted))
    }

    #[test]
    fn every_method_has_its_paths_its_messages_and_a_label() {
        for (method, _, paths) in METHODS {
            assert_eq!(method_at(&method.grpc_path()).ok(), Some(method));
            for path in paths {
                assert_eq!(method_at(&format!("/v3/{path}")).ok(), Some(method));
                assert_eq!(method_at(&format!("/v3beta/{path}")).ok(), Some(method));
            }
            assert_eq!(json::to_protobuf(method, b"{}").ok(), Some(bytes::Bytes::new()));
            assert!(ETCD_OPS.contains(&method.op()));
        }
    }

    #[test]
    fn another_method_is_unimplemented_and_names_its_replacement() {
        for (path, end) in [
            ("/etcdserverpb.Maintenance/Hash", "; use `etcdctl endpoint hashkv`"),
            ("/v3/auth/user/add", "; use `rdbctl auth user`"),
            ("/etcdserverpb.Maintenance/Downgrade", "/etcdserverpb.Maintenance/Downgrade"),
        ] {
            let (code, text) = method_at(path).unwrap_err().status();
            assert_eq!(code, tonic::Code::Unimplemented);
            assert!(text.ends_with(end), "{text}");
        }
    }
}
