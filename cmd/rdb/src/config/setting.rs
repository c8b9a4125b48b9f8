//! The table of all settings.
//!
//! The flags of `rdb node`, the environment variables, the keys of the configuration file, the
//! defaults, the output of `rdb config example` and the manual's tables are all derived from it.

use crate::config::value::{Kind, Value};

/// The definition of one setting.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    /// The TOML table that contains the setting.
    pub group: &'static str,
    /// The key within that table.
    pub key: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// The default value; `None` if the setting has no default, or a computed one.
    pub default: Option<&'static str>,
    /// An example value for a setting without a default.
    pub example: &'static str,
    /// The description shown in `--help` and in the example file.
    pub doc: &'static str,
}

macro_rules! settings {
    ($(
        $name:ident: $group:literal $key:literal, $kind:expr, $default:expr,
        $example:literal, $doc:literal;
    )*) => {
        $(
            #[doc = concat!("The setting `", $group, ".", $key, "`.")]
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
        "Name of this node. It must match the peer certificate and be listed in peer.seeds.";
    NODE_DATA_DIR: "node" "data_dir", Kind::Path, Some("rdb-data"), "",
        "Directory for the log, state and snapshots. Each node needs its own.";
    NODE_REQUIRE_AUTH: "node" "require_auth", Kind::Switch, Some("false"), "",
        "Until auth is enabled, serve only probes, monitoring and the operator's certificate, even \
         on loopback. This overrides node.open_access.";
    NODE_OPEN_ACCESS: "node" "open_access", Kind::Switch, None, "false",
        "Until auth is enabled, give every client full access. Otherwise a client must be on \
         loopback, or have a certificate. Set it on all nodes or on none.";
    NODE_STAY_DOWN: "node" "stay_down", Kind::Switch, Some("false"), "",
        "Instead of exiting with code 20 to 23, keep running without serving until stopped. This \
         prevents restart loops in containers, which are restarted whatever the exit code.";
    NODE_REJOIN: "node" "rejoin", Kind::Switch, Some("false"), "",
        "If this node was removed from its cluster, delete its data and join that cluster again as \
         a new node, instead of exiting with code 23. It first waits for a majority of every \
         group.";
    NODE_CONTROLLER: "node" "controller", Kind::Switch, Some("false"), "",
        "Store no data groups on this node. It only serves clients and takes part in the meta \
         group.";
    NODE_ZONE: "node" "zone", Kind::Text, None, "eu-1a",
        "Failure domain of this node, such as an availability zone or a rack. Each group is spread \
         over the zones. Set it on all nodes or on none.";

    HTTPS_LISTEN: "https" "listen", Kind::Address, Some("127.0.0.1:8080"), "",
        "Address to listen on for clients. Clients on other machines need auth, a certificate or \
         node.open_access.";
    HTTPS_ALSO_LISTEN: "https" "also_listen", Kind::Address, None, "127.0.0.1:8081",
        "Second address that serves the same routes, for clients that expect gRPC and HTTP on \
         separate ports.";
    HTTPS_ADVERTISED: "https" "advertised", Kind::List, None,
        "rdb_replica_0=node0.example:8080,rdb_replica_1=node1.example:8080",
        "Client addresses of the nodes, as name=host:port. The member list of etcd's API and the \
         dkv-compatible cluster status use them instead of the peer addresses.";
    HTTPS_CERT: "https" "cert", Kind::Path, None, "certs/rdb_replica_0.crt",
        "PEM file with the certificate chain that the node presents to clients.";
    HTTPS_KEY: "https" "key", Kind::Path, None, "certs/rdb_replica_0.key",
        "PEM file with the private key of https.cert. It must not be world-readable.";
    HTTPS_CLIENT_CA: "https" "client_ca", Kind::Path, None, "certs/ca.crt",
        "PEM file with the CA that signs proxy, administrator and client certificates. A proxy \
         that presents such a certificate may retry requests on other nodes, and is trusted to \
         identify its clients.";
    HTTPS_CLIENT_ONLY_CA: "https" "client_only_ca", Kind::Path, None, "certs/etcd-ca.crt",
        "PEM file with CAs that identify only ordinary clients, by common name, such as the CA of \
         a former etcd. Their certificates are never an operator, a node or the proxy.";
    HTTPS_CLIENT_ONLY_ROLE: "https" "client_only_role", Kind::Text, None, "app",
        "Role of every certificate of https.client_only_ca whose name is not registered, like \
         etcd's --client-cert-auth. Deleting a name then no longer revokes its certificate.";
    HTTPS_PLAIN: "https" "plain", Kind::Switch, Some("false"), "",
        "Serve clients without TLS. Use this only behind a proxy on the same machine.";

    HTTPS_DRAIN_NOTICE: "https" "drain_notice", Kind::Duration, Some("0ms"), "",
        "How long a stopping node reports that it is not ready before it stops accepting \
         connections. Set it to twice the proxy's health check interval. At most 10s.";
    HTTPS_ALLOWED_ORIGINS: "https" "allowed_origins", Kind::List, None,
        "https://admin.example,http://localhost:3000",
        "Web origins that may read and write from a browser (CORS), as scheme://host:port. Use * \
         to allow all origins.";

    ETCD_LISTEN: "etcd" "listen", Kind::List, None, "0.0.0.0:2379,events=0.0.0.0:2381",
        "Addresses that serve only etcd's API, as [COLLECTION=][http://]IP:PORT. The default \
         collection is etcd. A listener uses the TLS settings of the client port, unless it has \
         http://. Plaintext beyond loopback needs etcd.plaintext.";
    ETCD_TXN_OPS_MAX: "etcd" "txn_ops_max", Kind::Count, Some("128"), "",
        "Maximum number of compares, and of operations in each branch, in a transaction of etcd's \
         API, like etcd's --max-txn-ops. At most 16384.";
    ETCD_SERIALIZABLE: "etcd" "serializable", Kind::Choice(&["linearizable", "local"]),
        Some("linearizable"), "",
        "How etcd's serializable reads are served: linearizable like other reads, or local from \
         this node's replica, which needs no majority but may be stale.";
    ETCD_VERSION: "etcd" "version", Kind::Text, None, "3.7.0",
        "Release of etcd to report to its clients, which changes no behaviour. The default is \
         3.6.0.";
    ETCD_PLAINTEXT: "etcd" "plaintext", Kind::Switch, Some("false"), "",
        "Allow plaintext listeners in etcd.listen beyond loopback. Data and passwords then travel \
         unencrypted, so use this only on a private network.";
    ETCD_OPTIONAL: "etcd" "optional", Kind::Switch, Some("false"), "",
        "If an address in etcd.listen is unavailable, log a warning and start without it, instead \
         of exiting.";
    ETCD_PROGRESS_INTERVAL: "etcd" "progress_interval", Kind::Duration, Some("5s"), "",
        "How long a watch with progress_notify is quiet before it reports progress. From 100ms \
         to 24h.";

    PEER_LISTEN: "peer" "listen", Kind::Address, Some("0.0.0.0:7402"), "",
        "Address to listen on for other nodes. These connections always use mutual TLS.";
    PEER_ADVERTISE: "peer" "advertise", Kind::Text, None, "node0.example:7402",
        "Address at which other nodes reach this node, as host:port. It overrides this node's \
         entry in the seeds.";
    PEER_LEARN_ADDRESSES: "peer" "learn_addresses", Kind::Switch, Some("false"), "",
        "Has no effect, because nodes always fall back on the IP address at which they last saw \
         each other. It is accepted because earlier releases wrote it into generated files.";
    PEER_CA: "peer" "ca", Kind::Path, None, "certs/ca.crt",
        "PEM file with the CA that signs the nodes' certificates.";
    PEER_CERT: "peer" "cert", Kind::Path, None, "certs/rdb_replica_0.crt",
        "PEM file with the certificate that this node presents to other nodes. It must allow both \
         server and client authentication.";
    PEER_KEY: "peer" "key", Kind::Path, None, "certs/rdb_replica_0.key",
        "PEM file with the private key of peer.cert. It must not be world-readable.";
    PEER_SHARED_CERT: "peer" "shared_cert", Kind::Switch, Some("false"), "",
        "Let nodes share one certificate. It needs OU=node, and alternative names that cover each \
         node's name or host. Any holder of a node certificate can then act as any node.";
    PEER_SEEDS: "peer" "seeds", Kind::List, None,
        "rdb_replica_0=node0.example:7402,rdb_replica_1=node1.example:7402,\
         rdb_replica_2=node2.example:7402",
        "Nodes to contact, as name=host:port, including this node. To bootstrap a cluster, list \
         all initial members, at most 9, identically on each. To join a cluster, list any of its \
         members. The list is reloaded when the configuration file changes.";
    PEER_SEEDS_FILE: "peer" "seeds_file", Kind::Path, None, "seeds.txt",
        "File with seeds, used instead of or in addition to peer.seeds. Entries are separated by \
         commas or newlines, and # starts a comment. The file is reloaded when it changes.";

    CLUSTER_GROUPS: "cluster" "groups", Kind::Count, Some("2"), "",
        "Number of data groups in a new cluster, from 0 to 64. It must be the same on all initial \
         members. Use `rdbctl group` to add and remove groups later.";
    CLUSTER_REPLICAS: "cluster" "replicas", Kind::Count, Some("5"), "",
        "Number of replicas per group, from 1 to 9, if the cluster has enough nodes. Read only at \
         bootstrap; use `rdbctl cluster set` to change it later.";
    CLUSTER_REPLACE_AFTER: "cluster" "replace_after", Kind::Text, Some("10m"), "",
        "How long a node may be unreachable or failing before its replicas move to other nodes: \
         1s or more, or `never`. Read only at bootstrap; use `rdbctl cluster set` to change it \
         later.";
    CLUSTER_FINISH_UPGRADE_AFTER: "cluster" "finish_upgrade_after", Kind::Text, Some("24h"), "",
        "How long after the upgrade of the last node the cluster version rises, which ends the way \
         back to the previous release: a duration, or `never` to wait for \
         `rdbctl cluster finish-upgrade`. The value on the meta group's leader counts.";
    CLUSTER_INITIAL_MEMBERS: "cluster" "initial_members", Kind::List, None,
        "rdb_replica_0,rdb_replica_1,rdb_replica_2",
        "Names of the seeds that bootstrap a new cluster, the same on every node. The default is \
         all seeds. The other seeds must also respond as empty first, and then join.";
    CLUSTER_FOUNDING_DELAY: "cluster" "founding_delay", Kind::Duration, Some("3s"), "",
        "How long an empty node waits to be contacted by an existing cluster before it bootstraps \
         a new one. If this is too short, a wiped node may bootstrap a second cluster.";

    RAFT_HEARTBEAT: "raft" "heartbeat", Kind::Duration, Some("100ms"), "",
        "Interval at which a leader sends heartbeats to its followers.";
    RAFT_ELECTION_MIN: "raft" "election_min", Kind::Duration, Some("400ms"), "",
        "Minimum election timeout: how long a follower waits without a message from the leader \
         before it starts an election.";
    RAFT_ELECTION_MAX: "raft" "election_max", Kind::Duration, Some("800ms"), "",
        "Maximum election timeout. Each follower picks a random timeout between raft.election_min \
         and this value.";

    STORAGE_MAP_SIZE: "storage" "map_size", Kind::Size, None, "256GiB",
        "Size limit of the log, and of each group's state, for client writes. This reserves \
         address space, not disk space. The default is 256GiB, or 64GiB if the process has less \
         than 32TiB of address space.";
    STORAGE_MEMORY_BUDGET: "storage" "memory_budget", Kind::Size, None, "256MiB",
        "Memory that all groups of the node share for recent log entries, open transactions and \
         caches, at least 16MiB. The default is a quarter of limits.memory, up to 1GiB.";
    STORAGE_SNAPSHOT_LOG_BYTES: "storage" "snapshot_log_bytes", Kind::Size, Some("64MiB"), "",
        "A group takes a snapshot once its log has grown by this much, by the size of its last \
         snapshot, or by about the size of its state (half of a large one), whichever is largest. \
         A group without automatic snapshots purges this much log at a time.";
    STORAGE_SNAPSHOT_DISK_FRACTION: "storage" "snapshot_disk_fraction",
        Kind::Fraction, Some("10%"), "",
        "If a group's log and state exceed this fraction of the free disk space, the group takes \
         snapshots earlier: after one eighth of the usual log growth.";
    STORAGE_LOG_KEEP_ENTRIES: "storage" "log_keep_entries", Kind::Count, Some("1000"), "",
        "Number of log entries to keep after a snapshot, so that a slightly lagging follower can \
         catch up without a snapshot. Fewer are kept if the entries are large.";
    STORAGE_DISK_RESERVE: "storage" "disk_reserve", Kind::Size, Some("512MiB"), "",
        "Free disk space that a node needs to accept writes. Writes are rejected unless a majority \
         of the nodes has this much; reads and deletes continue.";
    STORAGE_DISK_FLOOR: "storage" "disk_floor", Kind::Size, Some("64MiB"), "",
        "Free disk space below which the node takes no more writes or deletes.";
    STORAGE_ON_DISK_FLOOR: "storage" "on_disk_floor", Kind::Choice(&["wait", "exit"]),
        Some("wait"), "",
        "What the node does below storage.disk_floor: wait and resume once there is space, or exit \
         with code 21.";
    STORAGE_AUTO_REPAIR: "storage" "auto_repair", Kind::Switch, Some("true"), "",
        "Replace a damaged log, state or snapshot, or a replica that has diverged, with a good \
         copy, instead of exiting with code 20. The third damage within 24 hours still stops the \
         node.";
    STORAGE_ALWAYS_VERIFY: "storage" "always_verify", Kind::Switch, Some("false"), "",
        "Verify the states at every start. Without it, a node that was stopped or killed serves \
         at once if its machine has not rebooted, and its states were verified within half of \
         storage.scrub_window.";
    STORAGE_SCRUB_WINDOW: "storage" "scrub_window", Kind::Duration, Some("24h"), "",
        "Period within which a running node rereads and verifies all of its data, from 1s to 720h.";

    BACKUP_TO: "backup" "to", Kind::Destination, None, "/var/backups/rdb",
        "Destination of scheduled backups: an existing directory outside node.data_dir, or \
         s3://BUCKET/PREFIX. Without it, this node takes no backups.";
    BACKUP_CONTINUOUS: "backup" "continuous", Kind::Switch, Some("false"), "",
        "Also store all new writes in backup.to every 5 s, so that any instant since the oldest \
         backup of backup.keep_last can be restored. The nodes should share that destination.";
    BACKUP_EVERY: "backup" "every", Kind::Duration, Some("1h"), "",
        "Time between backups, at least 5s. Nodes that share a destination take one between them.";
    BACKUP_OFFSET: "backup" "offset", Kind::Duration, Some("0ms"), "",
        "Backups start this long after each multiple of backup.every since 1970. With a backup \
         every 24h, an offset of 3h means 03:00 UTC.";
    BACKUP_KEEP_LAST: "backup" "keep_last", Kind::Count, Some("24"), "",
        "Number of the newest scheduled backups to keep, from 1 to 10000.";
    BACKUP_KEEP_DAILY: "backup" "keep_daily", Kind::Count, Some("14"), "",
        "Also keep the first backup of this many of the last UTC days that have one, up to 10000.";
    BACKUP_PRUNE: "backup" "prune", Kind::Switch, Some("true"), "",
        "Delete the backups beyond backup.keep_last and backup.keep_daily. If false, keep all.";
    BACKUP_RECIPIENTS: "backup" "recipients", Kind::Recipients, None, "",
        "Public keys of age (age1...) to encrypt backups to. Any one of their private keys \
         decrypts a backup; keep those off the nodes.";
    BACKUP_S3_ENDPOINT: "backup" "s3_endpoint", Kind::Endpoint, None, "https://s3.example:9000",
        "URL of an S3-compatible store other than AWS. Plain http:// needs a loopback address or \
         backup.recipients.";
    BACKUP_S3_REGION: "backup" "s3_region", Kind::Text, Some("us-east-1"), "",
        "Region of the bucket.";
    BACKUP_S3_CA: "backup" "s3_ca", Kind::Path, None, "certs/s3-ca.crt",
        "PEM file with the CA of backup.s3_endpoint, if the system does not trust it.";
    BACKUP_S3_CREDENTIALS: "backup" "s3_credentials", Kind::Credentials, Some("env"), "",
        "Source of the S3 credentials: `env` for AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
         `instance` for the machine's role, or a file with those variables, which is read for each \
         backup.";
    BACKUP_S3_ADDRESSING: "backup" "s3_addressing", Kind::Choice(&["path", "virtual"]),
        Some("path"), "",
        "Where URLs have the bucket: in the path, or before the endpoint's host name.";
    BACKUP_S3_ENCRYPTION: "backup" "s3_encryption", Kind::Choice(archive::SERVER_ENCRYPTIONS), None,
        "aws:kms",
        "Server-side encryption to request with each upload: AES256, aws:kms or aws:kms:dsse.";
    BACKUP_S3_KMS_KEY: "backup" "s3_kms_key", Kind::Text, None, "alias/backups",
        "Id or ARN of the KMS key for server-side encryption. By itself, it means aws:kms.";

    LIMITS_MEMORY: "limits" "memory", Kind::Size, None, "1GiB",
        "Memory of the node, without mapped files. All memory budgets derive from it. The default \
         is the limit of the node's cgroup, or 1GiB if there is none.";
    LIMITS_VALUE_BYTES_MAX: "limits" "value_bytes_max", Kind::Size, Some("1MiB"), "",
        "Maximum size of a value, at most 8MiB. Above 3MiB, configure gRPC clients to accept \
         responses larger than 4MiB.";
    LIMITS_CONNECTIONS_MAX: "limits" "connections_max", Kind::Count, Some("4096"), "",
        "Maximum number of concurrent client connections. Further ones are closed. Each watch \
         stream through the proxy takes one.";
    LIMITS_WATCHES_MAX: "limits" "watches_max", Kind::Count, None, "50000",
        "Maximum number of open watches. Further ones are rejected as busy. The default is 50000, \
         or fewer in proportion if limits.memory is below 1GiB.";
    LIMITS_REQUEST_TIMEOUT: "limits" "request_timeout", Kind::Duration, Some("5s"), "",
        "How long the node works on a request before it responds with an error. At most 10s.";

    RUNTIME_WORKERS: "runtime" "workers", Kind::Count, None, "4",
        "Number of threads that serve requests. The default is one per CPU core, up to four.";

    LOG_FORMAT: "log" "format", Kind::Choice(&["text", "json"]), Some("text"), "",
        "Log format: text or json.";
    LOG_LEVEL: "log" "level", Kind::Text, Some("info"), "",
        "Log level (error, warn, info, debug or trace), or filter directives such as \
         info,node=debug,raft=debug. openraft logs only errors, unless a directive names it. Nodes \
         write at most 100 debug and trace lines of their own per second.";
    LOG_SLOW_REQUEST: "log" "slow_request", Kind::Duration, Some("500ms"), "",
        "Duration from which a request is listed by `rdbctl slow`, and logged as a warning (at \
         most one per second). 0s disables both.";
    LOG_SLOW_KEYS: "log" "slow_keys", Kind::Switch, Some("false"), "",
        "Include the collection and the key in the warning about a slow request.";
}

impl Setting {
    /// The name used in messages, such as `raft.heartbeat`.
    pub fn name(&self) -> String {
        format!("{}.{}", self.group, self.key)
    }

    /// The flag without its leading dashes, such as `raft-election-min`.
    pub fn flag(&self) -> String {
        format!("{}-{}", self.group, self.key).replace('_', "-")
    }

    /// The environment variable, such as `RDB_RAFT_ELECTION_MIN`.
    pub fn variable(&self) -> String {
        format!("RDB_{}_{}", self.group, self.key).to_ascii_uppercase()
    }

    /// The parsed default value, if the setting has one.
    pub fn default_value(&self) -> Option<Value> {
        self.default.map(|text| {
            Value::from_text(self.kind, text).expect("a test checks that every default parses")
        })
    }

    /// Looks up a setting by its table and key.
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
