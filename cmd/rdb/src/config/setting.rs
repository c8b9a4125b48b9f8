//! Setting: what may an operator set?
//!
//! One table. The flags of `rdb node`, the environment variables, the keys of
//! the file, `rdb config example` and its defaults are all read from it.

use crate::config::value::{Kind, Value};

/// One thing an operator may set.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    /// The TOML table it stands in.
    pub group: &'static str,
    /// Its key there.
    pub key: &'static str,
    /// What it holds.
    pub kind: Kind,
    /// What it holds when nobody sets it; `None` if it is then absent or computed.
    pub default: Option<&'static str>,
    /// A value to show where there is no default.
    pub example: &'static str,
    /// Why one would set it.
    pub doc: &'static str,
}

macro_rules! settings {
    ($(
        $name:ident: $group:literal $key:literal, $kind:expr, $default:expr,
        $example:literal, $doc:literal;
    )*) => {
        $(
            #[doc = $doc]
            pub const $name: Setting = Setting {
                group: $group,
                key: $key,
                kind: $kind,
                default: $default,
                example: $example,
                doc: $doc,
            };
        )*

        /// Every setting, in the order of the example file.
        pub const ALL: &[Setting] = &[$($name),*];
    };
}

settings! {
    NODE_NAME: "node" "name", Kind::Text, None, "rdb_replica_0",
        "This node's name. Must be the name in its peer certificate and stand in peer.seeds.";
    NODE_DATA_DIR: "node" "data_dir", Kind::Path, Some("rdb-data"), "",
        "Where log, state and snapshots are kept. One node per directory.";
    NODE_STAY_DOWN: "node" "stay_down", Kind::Switch, Some("false"), "",
        "In place of an end with exit code 20 to 23, stay without serving until told to stop. \
         For containers, which are started again whatever the code.";
    NODE_CONTROLLER: "node" "controller", Kind::Switch, Some("false"), "",
        "Hold no data group: only answer clients, and take part in the meta group.";

    HTTPS_LISTEN: "https" "listen", Kind::Address, Some("127.0.0.1:8080"), "",
        "Where clients connect. Until `rdbctl auth enable`, whoever reaches it may do everything.";
    HTTPS_ALSO_LISTEN: "https" "also_listen", Kind::Address, None, "127.0.0.1:8081",
        "A second address with the same routes, for clients that expect gRPC and HTTP apart.";
    HTTPS_ADVERTISED: "https" "advertised", Kind::List, None,
        "rdb_replica_0=node0.example:8080,rdb_replica_1=node1.example:8080",
        "Where clients reach the nodes, as name=host:port, for dkv's cluster status to show in \
         place of their peer addresses.";
    HTTPS_CERT: "https" "cert", Kind::Path, None, "certs/rdb_replica_0.crt",
        "Certificate chain for clients, PEM.";
    HTTPS_KEY: "https" "key", Kind::Path, None, "certs/rdb_replica_0.key",
        "Private key of https.cert, PEM, not readable by others.";
    HTTPS_CLIENT_CA: "https" "client_ca", Kind::Path, None, "certs/ca.crt",
        "The authority of the certificates of the proxy, the operator and clients, PEM. A proxy \
         that shows one may retry requests at other nodes, and say who its clients are.";
    HTTPS_PLAIN: "https" "plain", Kind::Switch, Some("false"), "",
        "Serve clients without TLS. Only behind a proxy on the same machine.";

    HTTPS_DRAIN_NOTICE: "https" "drain_notice", Kind::Duration, Some("0ms"), "",
        "How long a node that is told to stop says that it is not ready before it takes no more \
         connections: two intervals of the proxy's health check; 10s at most.";
    HTTPS_ALLOWED_ORIGINS: "https" "allowed_origins", Kind::List, None,
        "https://admin.example,http://localhost:3000",
        "Origins of web pages on other hosts that may read and write (CORS), as \
         scheme://host:port; * allows all.";

    PEER_LISTEN: "peer" "listen", Kind::Address, Some("0.0.0.0:7402"), "",
        "Where the other nodes connect, always with mutual TLS.";
    PEER_ADVERTISE: "peer" "advertise", Kind::Text, None, "node0.example:7402",
        "Where the other nodes reach this one, as host:port. Takes the place of its own entry in \
         the seeds.";
    PEER_CA: "peer" "ca", Kind::Path, None, "certs/ca.crt",
        "The authority that signs the nodes' certificates, PEM.";
    PEER_CERT: "peer" "cert", Kind::Path, None, "certs/rdb_replica_0.crt",
        "This node's certificate for peers, for server and client use, PEM.";
    PEER_KEY: "peer" "key", Kind::Path, None, "certs/rdb_replica_0.key",
        "Private key of peer.cert, PEM, not readable by others.";
    PEER_SEEDS: "peer" "seeds", Kind::List, None,
        "rdb_replica_0=node0.example:7402,rdb_replica_1=node1.example:7402,\
         rdb_replica_2=node2.example:7402",
        "Nodes as name=host:port, this one included. To found a cluster: all founders, the same on \
         each. To join one: any of its nodes. Read again when the configuration file changes.";
    PEER_SEEDS_FILE: "peer" "seeds_file", Kind::Path, None, "seeds.txt",
        "A file with seeds, instead of or beside peer.seeds: separated by commas or lines, with # \
         for comments. Read again when it changes.";

    CLUSTER_GROUPS: "cluster" "groups", Kind::Count, Some("2"), "",
        "Data groups at founding, the same on all founders; 0 to 64. Later: `rdbctl group`.";
    CLUSTER_REPLICAS: "cluster" "replicas", Kind::Count, Some("5"), "",
        "Replicas of each group, if there are so many nodes; 1 to 9. Read at founding only; \
         `rdbctl cluster set` changes it.";
    CLUSTER_REPLACE_AFTER: "cluster" "replace_after", Kind::Text, Some("10m"), "",
        "How long a node may be silent before others take its replicas: 1s or more, or never. Read \
         at founding only; `rdbctl cluster set` changes it.";
    CLUSTER_FOUNDING_DELAY: "cluster" "founding_delay", Kind::Duration, Some("3s"), "",
        "How long an empty node waits for a member's greeting before it founds a cluster. With \
         less, a wiped node may found a second one.";

    RAFT_HEARTBEAT: "raft" "heartbeat", Kind::Duration, Some("100ms"), "",
        "How often a leader tells its followers that it is there.";
    RAFT_ELECTION_MIN: "raft" "election_min", Kind::Duration, Some("400ms"), "",
        "The shortest silence of a leader after which a follower stands for election.";
    RAFT_ELECTION_MAX: "raft" "election_max", Kind::Duration, Some("800ms"), "",
        "The longest such silence. Each follower draws its own in between.";

    STORAGE_MAP_SIZE: "storage" "map_size", Kind::Size, Some("64GiB"), "",
        "How much clients may fill the log with, and the state of each group. Address space, not \
         disk.";
    STORAGE_SNAPSHOT_LOG_BYTES: "storage" "snapshot_log_bytes", Kind::Size, Some("64MiB"), "",
        "A group takes a snapshot after this much log, or at least as much as the last snapshot \
         has, if that is more.";
    STORAGE_SNAPSHOT_DISK_FRACTION: "storage" "snapshot_disk_fraction",
        Kind::Fraction, Some("10%"), "",
        "A group whose log and state exceed this part of the free disk takes snapshots earlier: \
         after an eighth of that log.";
    STORAGE_LOG_KEEP_ENTRIES: "storage" "log_keep_entries", Kind::Count, Some("1000"), "",
        "Entries kept in the log behind a snapshot, so that a follower a little behind needs no \
         snapshot; fewer if they are long.";
    STORAGE_DISK_RESERVE: "storage" "disk_reserve", Kind::Size, Some("512MiB"), "",
        "Below this much free disk the node has no room for writes. They are refused unless a \
         majority of the nodes has room; reads and deletes go on.";
    STORAGE_DISK_FLOOR: "storage" "disk_floor", Kind::Size, Some("64MiB"), "",
        "Below this much free disk the node stops, with exit code 21.";
    STORAGE_SCRUB_WINDOW: "storage" "scrub_window", Kind::Duration, Some("24h"), "",
        "Within it, a running node reads everything on its disk again and checks it; 1s to 720h.";

    LIMITS_VALUE_BYTES_MAX: "limits" "value_bytes_max", Kind::Size, Some("1MiB"), "",
        "The longest value a client may write; 8MiB at most. Above 3MiB, tell gRPC clients to take \
         answers of more than 4MiB.";
    LIMITS_CONNECTIONS_MAX: "limits" "connections_max", Kind::Count, Some("4096"), "",
        "Client connections at once. Further ones are closed at once.";
    LIMITS_REQUEST_TIMEOUT: "limits" "request_timeout", Kind::Duration, Some("5s"), "",
        "How long the node works on a request before it answers; 10s at most.";

    RUNTIME_WORKERS: "runtime" "workers", Kind::Count, None, "4",
        "Threads that serve requests. By default one per core, four at most.";

    LOG_FORMAT: "log" "format", Kind::Choice(&["text", "json"]), Some("text"), "",
        "How log lines look: text or json.";
    LOG_LEVEL: "log" "level", Kind::Text, Some("info,openraft=error"), "",
        "What is logged: error, warn, info, debug, trace, or directives such as info,raft=debug.";
}

impl Setting {
    /// Its name in messages: `raft.heartbeat`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}.{}", self.group, self.key)
    }

    /// Its flag, without the dashes in front: `raft-election-min`.
    #[must_use]
    pub fn flag(&self) -> String {
        format!("{}-{}", self.group, self.key).replace('_', "-")
    }

    /// Its environment variable: `RDB_RAFT_ELECTION_MIN`.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("RDB_{}_{}", self.group, self.key).to_ascii_uppercase()
    }

    /// What it holds when nobody sets it.
    #[must_use]
    pub fn default_value(&self) -> Option<Value> {
        self.default.map(|text| {
            Value::from_text(self.kind, text).expect("a test reads every default of the table")
        })
    }

    /// The setting of that name.
    #[must_use]
    pub fn find(group: &str, key: &str) -> Option<&'static Self> {
        ALL.iter().find(|setting| setting.group == group && setting.key == key)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn defaults_and_examples_are_valid() {
        for setting in ALL {
            let shown = setting.default.unwrap_or(setting.example);
            Value::from_text(setting.kind, shown).unwrap();
            assert!(setting.default.is_none() || setting.example.is_empty());
        }
    }

    #[test]
    fn names_are_unique_in_every_spelling() {
        let variables: BTreeSet<_> = ALL.iter().map(Setting::variable).collect();
        let flags: BTreeSet<_> = ALL.iter().map(Setting::flag).collect();
        assert_eq!((variables.len(), flags.len()), (ALL.len(), ALL.len()));
    }
}
