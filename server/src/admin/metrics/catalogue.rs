//! Defines every metric's name, type, labels and help text.
//!
//! Names are stable, because dashboards and alerts rely on them. They follow
//! prometheus.io/docs/practices/naming: base units, the unit as a suffix, and `_total` for
//! counters.

/// One metric.
#[derive(Debug)]
pub(crate) struct Metric {
    /// The name in queries. A histogram's three series add a suffix to it.
    pub(crate) name: &'static str,
    pub(crate) kind: MetricType,
    pub(crate) labels: &'static [&'static str],
    pub(crate) help: &'static str,
}

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MetricType {
    /// A value that only grows while the process runs.
    Counter,
    /// A value that goes up and down.
    Gauge,
    /// Observations, counted in buckets.
    Histogram,
    /// The constant 1, with the information in its labels.
    Info,
}

impl MetricType {
    /// Returns the name in `# TYPE` lines.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
            Self::Info => "info",
        }
    }
}

impl Metric {
    /// Returns the name without its type's suffix, which is the family's name in OpenMetrics.
    pub(crate) fn family(&self) -> &'static str {
        let suffix = match self.kind {
            MetricType::Counter => "_total",
            MetricType::Info => "_info",
            MetricType::Gauge | MetricType::Histogram => "",
        };
        self.name.strip_suffix(suffix).unwrap_or(self.name)
    }

    /// Returns the unit, if the name ends in one.
    pub(crate) fn unit(&self) -> Option<&'static str> {
        let unit = |unit: &&&str| self.family().rsplit('_').next() == Some(unit);
        ["bytes", "entries", "seconds"].iter().find(unit).copied()
    }
}

macro_rules! metrics {
    ($($id:ident: $kind:ident $name:literal [$($label:literal),*], $help:literal;)*) => {
        $(pub(crate) const $id: Metric = Metric {
            name: $name,
            kind: MetricType::$kind,
            labels: &[$($label),*],
            help: $help,
        };)*

        /// Every metric, in the order of the page.
        #[cfg(test)]
        pub(crate) const ALL: &[Metric] = &[$($id),*];
    };
}

pub(super) use metrics;

metrics! {
    BUILD: Info "rdb_build_info" ["version"],
        "The version of the running build.";
    SERVER_START: Gauge "rdb_server_start_timestamp_seconds" [],
        "When the client API server started, in Unix time.";
    HEALTH: Gauge "rdb_healthcheck" ["type", "name"],
        "1 if the check passes, else 0. The type readyz marks the checks of /readyz.";
    STALLED: Gauge "rdb_stalled_seconds" ["stage"],
        "For how long the node's work has stood still at this stage, or 0 if it is not stalled.";
    AT_FAULT: Gauge "rdb_at_fault" ["stage"],
        "1 if the node has stepped aside in a group because of a stall at this stage, else 0.";

    REQUESTS: Counter "rdb_requests_total" ["api", "op", "code"],
        "Requests handled, by API, operation and result: ok, mismatch, or the error code.";
    REQUEST_DURATION: Histogram "rdb_request_duration_seconds" ["api", "op"],
        "Time from receiving a request's headers to its response, whatever the result.";
    REQUESTS_IN_FLIGHT: Gauge "rdb_requests_in_flight" [],
        "Requests that the node is processing.";
    REQUEST_PANICS: Counter "rdb_request_panics_total" [],
        "Requests whose handler panicked. Each one is a bug.";
    REQUESTS_FORWARDED: Counter "rdb_requests_forwarded_total" ["group"],
        "Writes forwarded to the group's leader on another node.";
    WATCHES: Gauge "rdb_watches_open" [],
        "Open watches, including those of a lock's holder.";
    WATCH_EVENTS: Counter "rdb_watch_events_total" [],
        "Changes delivered to watches. A change counts once for each watch that receives it.";
    LOW_SPACE_HISTORIES: Gauge "rdb_history_low_space_collections" [],
        "Collections led here whose history is trimmed early for lack of disk or map space.";
    SHORT_HISTORIES: Gauge "rdb_history_short_collections" [],
        "Collections led here whose size limit leaves less than ten minutes of history.";
    QUOTA: Gauge "rdb_collection_quota_bytes" ["collection"],
        "The quota of each collection that has one.";
    QUOTA_USED: Gauge "rdb_collection_quota_used_bytes" ["collection"],
        "The size of the rows and leases that count against the quota.";
    QUOTA_EXCEEDED: Gauge "rdb_collection_quota_exceeded" ["collection"],
        "1 while the collection rejects writes because of its quota.";

    BACKUP_LAST_SUCCESS: Gauge "rdb_backup_last_success_timestamp_seconds" [],
        "When the newest scheduled backup in the node's destination was taken, or 0.";
    BACKUP_PERIOD: Gauge "rdb_backup_period_seconds" [],
        "The time between scheduled backups, or 0 if the node takes none.";
    BACKUP_CONTINUOUS: Gauge "rdb_backup_continuous" [],
        "1 if the node has backup.continuous.";
    BACKUP_RECOVERY_POINT: Gauge "rdb_backup_recovery_point_timestamp_seconds" [],
        "The time before which the continuous backup has all acknowledged writes, or 0.";
    BACKUP_FAILURES: Counter "rdb_backup_failures_total" [],
        "Failed attempts to take a scheduled backup or to delete old ones.";

    AUTH_ENABLED: Gauge "rdb_auth_enabled" [],
        "1 if auth is enabled, else 0.";
    AUTH_OPEN: Gauge "rdb_auth_open" [],
        "1 if the client port listens beyond loopback and gives everyone full access, else 0.";
    AUTH_OLD: Gauge "rdb_auth_rights_old" [],
        "1 if the node has had no contact with a majority of the meta group for 30 s, else 0.";
    AUTH_REFUSED: Counter "rdb_auth_refused_total" ["code"],
        "Requests rejected for their credentials, their permissions or their role's limits.";

    CONNECTIONS_ACCEPTED: Counter "rdb_connections_accepted_total" [],
        "Client connections accepted.";
    CONNECTIONS_REFUSED: Counter "rdb_connections_refused_total" ["reason"],
        "Client connections rejected at the total limit (full) or the limit per address (peer).";
    CONNECTIONS_CUT: Counter "rdb_connections_cut_total" ["reason"],
        "Client connections aborted because the peer was too slow (slow) or at shutdown (drain).";
    ACCEPT_ERRORS: Counter "rdb_connection_accept_errors_total" [],
        "Errors while accepting connections, such as running out of file descriptors.";
    HANDSHAKES_FAILED: Counter "rdb_tls_handshakes_failed_total" [],
        "TLS handshakes of clients that failed or took too long.";
    CERTIFICATE_EXPIRY: Gauge "rdb_tls_cert_expiry_timestamp_seconds" ["role"],
        "When the certificate in use or a CA above it expires, in Unix time: the one for clients \
         (https), the one for nodes (peer), and the one that the proxy presented last (proxy).";

    CLUSTER_VERSION: Gauge "rdb_cluster_version" [],
        "The topology version that this node knows. It grows with every change of nodes, groups, \
         replicas or settings.";
    NODES: Gauge "rdb_cluster_nodes" ["state"],
        "Nodes of the cluster by state, as this node knows them.";
    STEPS: Gauge "rdb_cluster_steps_pending" [],
        "Steps that remain until every replica is in its planned place.";
    GROUPS: Gauge "rdb_cluster_groups" ["state"],
        "Data groups of the cluster by state, as this node knows them.";
    SHARDS: Gauge "rdb_cluster_shards_pending" [],
        "Shards that are moving to another group, or waiting to move.";
    WARNINGS: Gauge "rdb_cluster_warnings" ["code"],
        "Conditions that need an operator, by code; rdbctl status shows the messages.";
    DATA_ZONES: Gauge "rdb_cluster_data_zones" [],
        "Zones with a node that may hold data, whether or not it is reachable.";
    ZONE_GROUPS_AT_RISK: Gauge "rdb_zone_groups_at_risk" ["zone"],
        "Groups that would have no majority of reachable voters without the zone.";

    PEER_REACHABLE: Gauge "rdb_peer_reachable" ["peer"],
        "1 if the other node responded to this node's last hello message, else 0.";
    PEER_ROUND_TRIP: Gauge "rdb_peer_round_trip_seconds" ["peer"],
        "The shortest round trip to the other node in the last five seconds.";
    PEER_CLOCK_OFFSET: Gauge "rdb_peer_clock_offset_seconds" ["peer"],
        "The other node's clock minus this node's, accurate to half the round trip.";
    FOREIGN_PEERS: Gauge "rdb_foreign_peers" [],
        "Nodes of another cluster that exchanged hellos with this node in the last five seconds.";
    HAS_LEADER: Gauge "rdb_raft_has_leader" ["group"],
        "1 if this node is in contact with a leader and a majority of the group, else 0.";
    IS_LEADER: Gauge "rdb_raft_is_leader" ["group"],
        "1 if this node leads the group, else 0.";
    TERM: Gauge "rdb_raft_term" ["group"],
        "The group's current term.";
    LEADER_CHANGES: Counter "rdb_raft_leader_changes_total" ["group"],
        "Changes of the group's leader that this node has seen.";
    COMMITTED: Gauge "rdb_raft_committed_index" ["group"],
        "The last log index that this node knows to be committed.";
    APPLIED: Gauge "rdb_raft_applied_index" ["group"],
        "The last log index that this node has applied.";
    COMMIT_LAG: Gauge "rdb_raft_commit_lag_entries" ["group", "peer"],
        "On the group's leader: committed entries that the other node is not known to have.";
    PROPOSALS_PENDING: Gauge "rdb_raft_proposals_pending" ["group"],
        "Writes that wait at this node to be proposed.";
    PROPOSALS_FAILED: Counter "rdb_raft_proposals_failed_total" ["group"],
        "Writes whose batch was rejected or got no response. Most are retried.";
    WRITE_WAIT: Histogram "rdb_write_queue_duration_seconds" ["group"],
        "Time that a write waits in the queue before it joins a batch.";
    WRITE_BATCH: Histogram "rdb_write_batch_duration_seconds" ["group"],
        "Time from submitting a batch of writes to its results, including forwarding.";
    COMMIT: Histogram "rdb_raft_commit_duration_seconds" ["group"],
        "On the group's leader: time from proposing an entry until a majority has it on disk.";
    READ_WAIT: Histogram "rdb_read_index_duration_seconds" ["group"],
        "Time that a linearizable read waits for a majority to confirm the leader.";
    LOG_BEHIND_SNAPSHOT: Gauge "rdb_raft_log_behind_snapshot_bytes" ["group"],
        "Bytes of log written since the last snapshot began, or since the node started.";

    WAL_FSYNC: Histogram "rdb_wal_fsync_duration_seconds" [],
        "Time to write and sync one batch of the log, which all groups share.";
    WAL_BATCH: Histogram "rdb_wal_batch_entries" [],
        "Log entries per synced batch; 0 for a batch of votes only.";
    APPLY: Histogram "rdb_apply_duration_seconds" ["group"],
        "Time to apply one batch of entries, including any wait for a checkpoint.";

    SNAPSHOT_BUILD: Histogram "rdb_snapshot_build_duration_seconds" ["group"],
        "Time to copy, compress and store a snapshot.";
    SNAPSHOT_INSTALL: Histogram "rdb_snapshot_install_duration_seconds" ["group"],
        "Time to replace the state with a received snapshot.";
    SNAPSHOT_SIZE: Gauge "rdb_snapshot_bytes" ["group"],
        "Size of the newest snapshot, compressed.";
    SNAPSHOTS_DEFERRED: Counter "rdb_snapshot_builds_deferred_total" ["group"],
        "Snapshots that were due but postponed for lack of disk space.";
    SNAPSHOT_ARRIVALS_FAILED: Counter "rdb_snapshot_arrivals_failed_total" ["group"],
        "Snapshot transfers from the leader that were interrupted or rejected.";

    STORAGE_USED: Gauge "rdb_storage_used_bytes" ["part"],
        "Bytes in the log and in all states, free pages excluded, and in the newest snapshots.";
    STORAGE_FREE: Gauge "rdb_storage_free_bytes" [],
        "Free space on the file system of the data directory.";
    STORAGE_RESERVE: Gauge "rdb_storage_reserve_bytes" [],
        "Free space below which this node's disk counts as full (setting storage.disk_reserve).";

    SCRUB_ROWS: Counter "rdb_scrub_rows_total" [],
        "Rows and log entries that the scrubber has read and found intact.";
    SCRUB_PASSES: Counter "rdb_scrub_passes_total" [],
        "Complete passes of the scrubber over all data.";
    SCRUB_LAST: Gauge "rdb_scrub_last_pass_timestamp_seconds" [],
        "When the scrubber finished its last pass, in Unix time; absent before the first.";
    REPAIRS: Gauge "rdb_storage_repairs" ["phase"],
        "Damaged files that the node has found in the last 24 hours, or still repairs.";
    REPLICAS_EQUAL_AGE: Gauge "rdb_replicas_equal_age_seconds" ["group"],
        "Time since the replica was last found equal to the other voters; absent before that.";
    REPLICAS_DIFFER: Gauge "rdb_replicas_differ" ["group"],
        "Whether the replica differs from another voter; absent until it has been compared.";
    LOST_WRITES: Gauge "rdb_lost_writes_folders" [],
        "Folders in which the node keeps acknowledged writes that their group may have lost.";

    MEMORY_LIMIT: Gauge "rdb_memory_limit_bytes" [],
        "The memory limit that the node's budgets derive from.";
    MEMORY_BUDGET: Gauge "rdb_memory_budget_bytes" ["budget"],
        "Size of each memory budget: requests, responses, events, storage and log_queue.";
    MEMORY_RESERVED: Gauge "rdb_memory_reserved_bytes" ["budget"],
        "Memory in use of the budgets for requests, responses and events.";
    CPU: Counter "process_cpu_seconds_total" [],
        "User and system CPU time that the process has used.";
    MEMORY: Gauge "process_resident_memory_bytes" [],
        "Resident memory of the process, including cached pages of mapped files.";
    DESCRIPTORS: Gauge "process_open_fds" [],
        "Open file descriptors.";
    DESCRIPTORS_MAX: Gauge "process_max_fds" [],
        "The most file descriptors the process may open.";
    THREADS: Gauge "process_threads" [],
        "Threads of the process.";
    PROCESS_START: Gauge "process_start_time_seconds" [],
        "When the process started, in Unix time.";
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::{env, fs};

    use super::*;
    use crate::admin::metrics::etcd;

    const UPDATE_COMMAND: &str = "UPDATE_DOCS=1 cargo xtask test reference_matches";

    const HEADER: &str = "| metric | type | unit | labels | meaning |\n|---|---|---|---|---|\n";

    fn render_table(metrics: &[Metric]) -> String {
        let rows = metrics.iter().map(|metric| {
            let labels: Vec<_> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
            format!(
                "| `{}` | {} | {} | {} | {} |",
                metric.name,
                metric.kind.name(),
                metric.unit().unwrap_or_default(),
                labels.join(", "),
                metric.help
            )
        });
        format!("{HEADER}{}", rows.collect::<Vec<_>>().join("\n"))
    }

    /// `UPDATE_DOCS=1` rewrites the page's tables instead.
    #[test]
    fn the_metrics_reference_matches_the_catalogue() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
        let page = fs::read_to_string(path).unwrap();

        let mut blocks: Vec<String> = page.trim_end().split("\n\n").map(str::to_owned).collect();
        let mut tables = blocks.iter_mut().filter(|block| block.starts_with(HEADER));
        for metrics in [ALL, etcd::ALL] {
            *tables.next().expect("the page has a table for each port") = render_table(metrics);
        }
        let expected = blocks.join("\n\n") + "\n";

        if env::var_os("UPDATE_DOCS").is_some() {
            fs::write(path, &expected).unwrap();
        } else {
            assert!(page == expected, "{path} is out of date; run `{UPDATE_COMMAND}`");
        }
    }

    #[test]
    fn names_follow_their_rules() {
        let names: BTreeSet<_> = ALL.iter().map(|metric| metric.name).collect();
        assert_eq!(names.len(), ALL.len(), "duplicate name");
        for metric in ALL {
            let name = metric.name;
            assert!(name.starts_with("rdb_") || name.starts_with("process_"), "{name}");
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'), "{name}");
            assert_eq!(name.ends_with("_total"), metric.kind == MetricType::Counter, "{name}");
            assert_eq!(name.ends_with("_info"), metric.kind == MetricType::Info, "{name}");
            assert!(metric.help.ends_with('.'), "{name}");
            assert!(!metric.help.contains(['\n', '|', '\\', '"']), "{name}");
        }
    }
}
