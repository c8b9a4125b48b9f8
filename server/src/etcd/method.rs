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

/// The advice for the other methods, by the starts of their paths below `/etcdserverpb.` and
/// `/v3/`. The first match applies.
const ADVICE: [(&str, &str, &str); 10] = [
    (
        "Maintenance/MoveLeader",
        "maintenance/transfer",
        "a node hands over when it stops, and `rdbctl node drain NAME` keeps it from leading",
    ),
    (
        "Maintenance/Downgrade",
        "maintenance/downgrade",
        "restart the nodes on the previous release, before `rdbctl cluster finish-upgrade`",
    ),
    ("Maintenance/Hash", "maintenance/hash", "use `etcdctl endpoint hashkv`"),
    (
        "Cluster/MemberAdd",
        "cluster/member/add",
        "a node joins when it starts on an empty directory with a member in peer.seeds",
    ),
    (
        "Cluster/MemberRemove",
        "cluster/member/remove",
        "run `rdbctl node drain NAME` and `rdbctl node remove NAME`, with the member's name",
    ),
    (
        "Cluster/",
        "cluster/",
        "rdb chooses its voters itself, and a node announces its address in peer.advertise when it \
         starts",
    ),
    ("Auth/AuthEnable", "auth/enable", "use `rdbctl auth enable`"),
    (
        "Auth/AuthDisable",
        "auth/disable",
        "auth cannot be disabled again, but `rdbctl auth role put anonymous` can admit everyone",
    ),
    ("Auth/User", "auth/user/", "use `rdbctl auth user`"),
    ("Auth/Role", "auth/role/", "use `rdbctl auth role`"),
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

/// The error for any other path. It says what to do instead, if the method is known.
pub(super) fn unimplemented(path: &str) -> Error {
    let route = json_route(path);
    let method = path.strip_prefix("/etcdserverpb.");
    let found = ADVICE.iter().find(|(grpc, json, _)| {
        method.is_some_and(|method| method.starts_with(grpc))
            || route.is_some_and(|route| route.starts_with(json))
    });

    let path = route.map_or(path.to_owned(), |route| format!("{JSON_PATH}{route}"));
    let advice = found.map(|(.., advice)| format!("; {advice}"));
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
            ("/etcdserverpb.Auth/AuthDisable", "can admit everyone"),
            ("/v3/cluster/member/promote", "when it starts"),
            ("/etcdserverpb.KV/Other", "/etcdserverpb.KV/Other"),
        ] {
            let (code, text) = method_at(path).unwrap_err().status();
            assert_eq!(code, tonic::Code::Unimplemented);
            assert!(text.ends_with(end), "{text}");
        }
    }
}
