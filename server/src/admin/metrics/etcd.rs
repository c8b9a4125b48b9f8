//! Writes the metrics of one store under etcd's names, for etcd's alerts and dashboards.
//!
//! Each series is a measurement of rdb. One that rdb has no equivalent of is left out.

use std::sync::Arc;

use api::metrics::{GroupMetrics, Metrics, PeerTraffic};
use api::quota::QuotaUsage;
use api::service::LocalStore;

use super::catalogue::{Metric, MetricType, metrics};
use super::exposition::{Exposition, Format};
use super::page::write_process;
use crate::metrics::store::{CODES, StoreMeters};
use crate::state::ServerState;

metrics! {
    VERSION: Gauge "etcd_server_version" ["server_version"],
        "Always 1. The label is the release of etcd that this node reports.";
    CLUSTER_VERSION: Gauge "etcd_cluster_version" ["cluster_version"],
        "Always 1. The label is that release without its patch number.";
    ID: Gauge "etcd_server_id" ["server_id"],
        "Always 1. The label is this node's member id, in hexadecimal.";
    HAS_LEADER: Gauge "etcd_server_has_leader" [],
        "1 if this node is in contact with a leader and a majority of the store's group, else 0.";
    IS_LEADER: Gauge "etcd_server_is_leader" [],
        "1 if this node leads the store's group, else 0.";
    LEADER_CHANGES: Counter "etcd_server_leader_changes_seen_total" [],
        "Changes of the group's leader that this node has seen.";
    COMMITTED: Gauge "etcd_server_proposals_committed_total" [],
        "The group's last log index that is known to be committed. An entry holds many writes.";
    APPLIED: Gauge "etcd_server_proposals_applied_total" [],
        "The group's last log index that this node has applied.";
    PENDING: Gauge "etcd_server_proposals_pending" [],
        "Writes to the group that wait at this node to be proposed.";
    FAILED: Counter "etcd_server_proposals_failed_total" [],
        "Writes to the group whose batch was rejected or got no response. Most are retried.";
    QUOTA: Gauge "etcd_server_quota_backend_bytes" [],
        "The store's quota, or storage.map_size if that is lower or there is no quota.";
    SIZE: Gauge "etcd_mvcc_db_total_size_in_bytes" [],
        "The store's size as its quota counts it, at least 1. History is trimmed, so not counted.";
    SIZE_IN_USE: Gauge "etcd_mvcc_db_total_size_in_use_in_bytes" [],
        "The same size, because a store needs no defragmentation.";
    KEYS: Gauge "etcd_debugging_mvcc_keys_total" [],
        "Keys in the store.";
    REVISION: Gauge "etcd_debugging_mvcc_current_revision" [],
        "The store's revision in this node's replica.";
    PUTS: Counter "etcd_mvcc_put_total" [],
        "Puts that this node has served, also in transactions. etcd counts each on all members.";
    DELETES: Counter "etcd_mvcc_delete_total" [],
        "Deletes of a key or a range, counted in the same way.";
    RANGES: Counter "etcd_mvcc_range_total" [],
        "Reads of a key or a range, counted in the same way.";
    TXNS: Counter "etcd_mvcc_txn_total" [],
        "Transactions with more than one compare or operation that this node has served.";
    WATCHERS: Gauge "etcd_debugging_mvcc_watcher_total" [],
        "Open watches of the store at this node.";
    WAL_FSYNC: Histogram "etcd_disk_wal_fsync_duration_seconds" [],
        "Time to write and sync one batch of the log, which all groups share.";
    BACKEND_COMMIT: Histogram "etcd_disk_backend_commit_duration_seconds" [],
        "Time to commit one transaction of the group's state to LMDB.";
    ROUND_TRIP: Histogram "etcd_network_peer_round_trip_time_seconds" ["To"],
        "Time from a hello message to the other node's response.";
    PEER_FAILURES: Counter "etcd_network_peer_sent_failures_total" ["To"],
        "Hello messages to which the other node did not respond.";
    PEER_SENT: Counter "etcd_network_peer_sent_bytes_total" ["To"],
        "Bytes sent to the other node, for all groups.";
    PEER_RECEIVED: Counter "etcd_network_peer_received_bytes_total" ["From"],
        "Bytes received from the other node, for all groups.";
    CLIENT_SENT: Counter "etcd_network_client_grpc_sent_bytes_total" [],
        "Bytes in the responses to the store's calls.";
    CLIENT_RECEIVED: Counter "etcd_network_client_grpc_received_bytes_total" [],
        "Bytes in the requests of the store's calls.";
    STARTED: Counter "grpc_server_started_total"
        ["grpc_method", "grpc_service", "grpc_type"],
        "Calls of etcd's API for the store, in gRPC or JSON, at any port of this node.";
    HANDLED: Counter "grpc_server_handled_total"
        ["grpc_code", "grpc_method", "grpc_service", "grpc_type"],
        "Those calls that have ended, by status.";
    HANDLING: Histogram "grpc_server_handling_seconds"
        ["grpc_method", "grpc_service", "grpc_type"],
        "Time from a call's headers to the end of its response.";
}

/// Writes the page. Blocks briefly on the disk.
pub(super) fn write(
    state: &ServerState,
    meters: &StoreMeters,
    store: &LocalStore,
    format: Format,
) -> String {
    let metrics = state.service.metrics();
    let gid = store.position.map(|position| position.group);
    let group = metrics.groups.iter().find(|group| Some(group.group) == gid);
    let mut page = Exposition::new(format);
    write_member(&mut page, state);
    write_consensus(&mut page, store, group);
    write_size(&mut page, store);
    write_operations(&mut page, meters);
    write_disk(&mut page, &metrics, group);
    write_peers(&mut page, &metrics.traffic);
    write_calls(&mut page, meters);
    write_process(&mut page);
    page.finish()
}

fn write_member(page: &mut Exposition, state: &ServerState) {
    let version = state.options.etcd_version;
    page.family(&VERSION).sample(&[&version.to_string()], 1_u8);
    page.family(&CLUSTER_VERSION).sample(&[&version.short()], 1_u8);
    page.family(&ID).sample(&[&format!("{:x}", state.service.status().node_id)], 1_u8);
}

fn write_operations(page: &mut Exposition, store: &StoreMeters) {
    page.family(&PUTS).sample(&[], store.puts.get());
    page.family(&DELETES).sample(&[], store.deletes.get());
    page.family(&RANGES).sample(&[], store.ranges.get());
    page.family(&TXNS).sample(&[], store.txns.get());
    page.family(&WATCHERS).sample(&[], Arc::strong_count(&store.watches) as u64 - 1);
}

fn write_consensus(page: &mut Exposition, store: &LocalStore, group: Option<&GroupMetrics>) {
    let raft = group.map(|group| &group.raft);
    page.family(&HAS_LEADER).sample(&[], u8::from(store.leader.is_some()));
    page.family(&IS_LEADER).sample(&[], u8::from(raft.is_some_and(|raft| raft.is_leader)));
    page.optional(&LEADER_CHANGES, raft.map(|raft| raft.leader_changes));
    page.optional(&COMMITTED, raft.map(|raft| raft.committed));
    page.optional(&APPLIED, raft.map(|raft| raft.applied));
    page.optional(&PENDING, raft.map(|raft| raft.pending));
    page.optional(&FAILED, raft.map(|raft| raft.failed));
}

fn write_size(page: &mut Exposition, store: &LocalStore) {
    // An alert divides by the size.
    let size = store.stats.map(|stats| QuotaUsage::new(store.bytes_max, stats).used_bytes.max(1));
    page.optional(&QUOTA, size.and(Some(store.bytes_max)));
    page.optional(&SIZE, size);
    page.optional(&SIZE_IN_USE, size);
    page.optional(&KEYS, store.stats.map(|stats| stats.rows));
    page.optional(&REVISION, size.and(Some(store.revision)));
}

fn write_disk(page: &mut Exposition, metrics: &Metrics, group: Option<&GroupMetrics>) {
    let mut syncs = page.family(&WAL_FSYNC);
    if let Some(log) = &metrics.log {
        syncs.distribution(&[], &log.sync);
    }
    let mut commits = page.family(&BACKEND_COMMIT);
    if let Some(group) = group {
        commits.distribution(&[], &group.state.commit);
    }
}

fn write_peers(page: &mut Exposition, peers: &[PeerTraffic]) {
    let id = |peer: &PeerTraffic| format!("{:x}", peer.node.0);
    let mut round_trips = page.family(&ROUND_TRIP);
    for peer in peers {
        round_trips.distribution(&[&id(peer)], &peer.round_trips);
    }
    let mut each_peer = |metric, read: fn(&PeerTraffic) -> u64| {
        let mut family = page.family(metric);
        for peer in peers {
            family.sample(&[&id(peer)], read(peer));
        }
    };
    each_peer(&PEER_FAILURES, |peer| peer.failed_hellos);
    each_peer(&PEER_SENT, |peer| peer.sent_bytes);
    each_peer(&PEER_RECEIVED, |peer| peer.received_bytes);
}

fn write_calls(page: &mut Exposition, store: &StoreMeters) {
    let sent: u64 = store.methods.iter().map(|meters| meters.sent_bytes.get()).sum();
    let received: u64 = store.methods.iter().map(|meters| meters.received_bytes.get()).sum();
    page.family(&CLIENT_SENT).sample(&[], sent);
    page.family(&CLIENT_RECEIVED).sample(&[], received);
    let mut started = page.family(&STARTED);
    for meters in &store.methods {
        started.sample(&[&meters.method, &meters.service, meters.kind], meters.started.get());
    }
    let mut handled = page.family(&HANDLED);
    for meters in &store.methods {
        for (code, count) in CODES.iter().zip(&meters.handled) {
            handled.sample(&[code, &meters.method, &meters.service, meters.kind], count.get());
        }
    }
    let mut took = page.family(&HANDLING);
    for meters in &store.methods {
        took.distribution(&[&meters.method, &meters.service, meters.kind], &meters.took.read());
    }
}
