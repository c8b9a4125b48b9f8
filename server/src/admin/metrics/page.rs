//! Maps the node's measurements to the metrics of the catalogue.

use api::cluster::{GroupState, NodeState, Overview, WarningCode};
use api::health::{EndpointResponse, Report};
use api::metrics::Distribution;
use api::metrics::{GroupMetrics, Metrics};
use api::quota::QuotaUsage;
use api::stall::{Stage, Stall};
use api::status::{AuthStatus, Diagnostics, Status};
use api::{GroupId, ShardSet};
use runtime::memory::NodeMemory;

use super::catalogue::{self as metric, Metric};
use super::exposition::{Exposition, Format};
use crate::admin::health;
use crate::clock;
use crate::http::auth_codes::AUTH_ERRORS;
use crate::metrics::counters::Counters;
use crate::state::ServerState;

/// Collects all metrics, and writes the page. Blocks briefly on the disk.
pub(super) fn write(state: &ServerState, format: Format) -> String {
    let metrics = state.service.metrics();
    let mut page = Exposition::new(format);
    write_node(&mut page, state);
    let status = state.service.status();
    let diagnostics = state.service.diagnostics();
    write_stalls(&mut page, &status.node, &diagnostics);
    write_requests(&mut page, state, &metrics);
    page.family(&metric::LOW_SPACE_HISTORIES).sample(&[], diagnostics.low_space_histories.len());
    page.family(&metric::SHORT_HISTORIES).sample(&[], diagnostics.short_histories.len());
    write_quotas(&mut page, &diagnostics);
    write_backups(&mut page, &diagnostics);
    write_auth(&mut page, state);
    write_connections(&mut page, &state.counters);
    write_certificates(&mut page, state);
    write_cluster(&mut page, &status);
    write_zones(&mut page, status, diagnostics.clone());
    write_peers(&mut page, &metrics, &diagnostics);
    write_consensus(&mut page, &metrics);
    write_storage(&mut page, &metrics);
    write_repairs(&mut page, &diagnostics);
    write_comparisons(&mut page, &diagnostics);
    write_memory(&mut page, &state.options.memory);
    write_process(&mut page);
    page.finish()
}

fn write_node(page: &mut Exposition, state: &ServerState) {
    page.family(&metric::BUILD).sample(&[env!("CARGO_PKG_VERSION")], 1);
    page.family(&metric::SERVER_START).sample(&[], state.started_ms as f64 / 1e3);
    let mut checks = page.family(&metric::HEALTH);
    for check in health::checks(state) {
        checks.sample(&["readyz", check.name], u8::from(check.failure.is_none()));
    }
}

fn write_stalls(page: &mut Exposition, node: &str, diagnostics: &Diagnostics) {
    let mut write = |metric: &'static Metric, value: fn(&Stall) -> f64| {
        let mut family = page.family(metric);
        for stage in Stage::ALL {
            let own = diagnostics.stalls.iter().filter(|stall| stall.node == node);
            let values = own.filter(|stall| stall.stage == *stage).map(value);
            family.sample(&[stage.name()], values.fold(0.0, f64::max));
        }
    };
    write(&metric::STALLED, |stall| stall.waited_ms as f64 / 1e3);
    write(&metric::AT_FAULT, |stall| stall.at_fault.into());
}

fn write_repairs(page: &mut Exposition, diagnostics: &Diagnostics) {
    let finished = diagnostics.repairs.iter().filter(|repair| repair.finished).count();
    let mut family = page.family(&metric::REPAIRS);
    family.sample(&["running"], diagnostics.repairs.len() - finished);
    family.sample(&["finished"], finished);
}

fn write_comparisons(page: &mut Exposition, diagnostics: &Diagnostics) {
    let mut ages = page.family(&metric::REPLICAS_EQUAL_AGE);
    for (gid, comparison) in &diagnostics.comparisons {
        if let Some(age_ms) = comparison.equal_age_ms {
            ages.sample(&[&gid.to_string()], age_ms as f64 / 1e3);
        }
    }

    let mut differ = page.family(&metric::REPLICAS_DIFFER);
    for (gid, comparison) in &diagnostics.comparisons {
        differ.sample(&[&gid.to_string()], u8::from(comparison.difference.is_some()));
    }
    page.family(&metric::LOST_WRITES).sample(&[], diagnostics.lost_writes.len());
}

fn write_quotas(page: &mut Exposition, diagnostics: &Diagnostics) {
    let mut write = |metric: &'static Metric, value: fn(&QuotaUsage) -> u64| {
        let mut family = page.family(metric);
        for (name, usage) in &diagnostics.quotas {
            family.sample(&[name], value(usage));
        }
    };
    write(&metric::QUOTA, |usage| usage.max_bytes);
    write(&metric::QUOTA_USED, |usage| usage.used_bytes);
    write(&metric::QUOTA_EXCEEDED, |usage| usage.exceeded.into());
}

fn write_backups(page: &mut Exposition, diagnostics: &Diagnostics) {
    let backups = diagnostics.backups.clone().unwrap_or_default();
    let taken_ms = backups.last.map_or(0, |last| last.taken_ms);
    page.family(&metric::BACKUP_LAST_SUCCESS).sample(&[], taken_ms as f64 / 1e3);
    page.family(&metric::BACKUP_PERIOD).sample(&[], backups.every_ms as f64 / 1e3);

    let continuous = backups.continuous;
    page.family(&metric::BACKUP_CONTINUOUS).sample(&[], u64::from(continuous.is_some()));
    let point_ms = continuous.and_then(|continuous| continuous.recovery_point_ms).unwrap_or(0);
    page.family(&metric::BACKUP_RECOVERY_POINT).sample(&[], point_ms as f64 / 1e3);

    page.family(&metric::BACKUP_FAILURES).sample(&[], backups.failures);
}

fn write_requests(page: &mut Exposition, state: &ServerState, metrics: &Metrics) {
    let apis = [
        ("command", &state.requests),
        ("etcd", &state.etcd_requests),
        ("grpc", &state.grpc_requests),
        ("rest", &state.rest_requests),
    ];
    let mut ended = page.family(&metric::REQUESTS);
    for (api, requests) in apis {
        requests.read(|op, by_code, _| {
            for (code, count) in by_code {
                ended.sample(&[api, op, code], count);
            }
        });
    }
    let mut took = page.family(&metric::REQUEST_DURATION);
    for (api, requests) in apis {
        requests.read(|op, _, distribution| {
            took.distribution(&[api, op], &distribution);
        });
    }
    let in_flight = state.calls_in_flight();
    page.family(&metric::REQUESTS_IN_FLIGHT).sample(&[], in_flight);
    page.family(&metric::REQUEST_PANICS).sample(&[], state.counters.panics.get());
    each_group(page, &metric::REQUESTS_FORWARDED, metrics, |group| group.raft.forwarded);
    page.family(&metric::WATCHES).sample(&[], state.open_watches());
    page.family(&metric::WATCH_EVENTS).sample(&[], state.counters.watch_events.get());
}

fn write_memory(page: &mut Exposition, memory: &NodeMemory) {
    page.family(&metric::MEMORY_LIMIT).sample(&[], memory.limit_bytes);
    let budgets = [
        ("requests", &memory.requests),
        ("responses", &memory.responses),
        ("events", &memory.events),
    ];
    let mut sizes = page.family(&metric::MEMORY_BUDGET);
    sizes.sample(&["storage"], memory.storage_bytes);
    sizes.sample(&["log_queue"], memory.log_queue_bytes);
    for (name, budget) in budgets {
        sizes.sample(&[name], budget.capacity());
    }
    let mut reserved = page.family(&metric::MEMORY_RESERVED);
    for (name, budget) in budgets {
        reserved.sample(&[name], budget.used());
    }
}

fn write_auth(page: &mut Exposition, state: &ServerState) {
    let AuthStatus { enabled, open, may_be_old, .. } = state.auth_status();
    page.family(&metric::AUTH_ENABLED).sample(&[], u8::from(enabled));
    page.family(&metric::AUTH_OPEN).sample(&[], u8::from(open));
    page.family(&metric::AUTH_OLD).sample(&[], u8::from(may_be_old));
    let mut errors = page.family(&metric::AUTH_REFUSED);
    for (code, count) in AUTH_ERRORS.iter().zip(&state.auth_errors) {
        errors.sample(&[code.as_str()], count.get());
    }
}

fn write_connections(page: &mut Exposition, counters: &Counters) {
    page.family(&metric::CONNECTIONS_ACCEPTED).sample(&[], counters.accepted.get());
    page.family(&metric::CONNECTIONS_REFUSED)
        .sample(&["full"], counters.refused_full.get())
        .sample(&["peer"], counters.refused_peer.get());
    page.family(&metric::CONNECTIONS_CUT)
        .sample(&["slow"], counters.cut_slow.get())
        .sample(&["drain"], counters.cut_drain.get());
    page.family(&metric::ACCEPT_ERRORS).sample(&[], counters.accept_errors.get());
    page.family(&metric::HANDSHAKES_FAILED).sample(&[], counters.handshakes_failed.get());
}

fn write_certificates(page: &mut Exposition, state: &ServerState) {
    let mut expiry = page.family(&metric::CERTIFICATE_EXPIRY);
    for (role, valid_until) in state.expiries.read() {
        expiry.sample(&[role.name()], valid_until.unix_seconds());
    }
}

fn write_cluster(page: &mut Exposition, status: &Status) {
    // A removed node gets no more updates, so its view would raise alerts forever.
    let overview = status.cluster.as_ref();
    let overview = overview
        .filter(|overview| overview.nodes.iter().any(|node| node.node_id == status.node_id));
    page.optional(&metric::CLUSTER_VERSION, overview.map(|overview| overview.version));

    let mut nodes = page.family(&metric::NODES);
    if let Some(overview) = overview {
        for state in NodeState::ALL {
            let count = overview.nodes.iter().filter(|node| node.state == *state).count();
            nodes.sample(&[&state.to_string()], count);
        }
    }
    page.optional(&metric::STEPS, overview.map(|overview| overview.steps.len()));

    let mut groups = page.family(&metric::GROUPS);
    if let Some(overview) = overview {
        for state in GroupState::ALL {
            let data = overview.groups.iter().filter(|group| group.gid != GroupId::META.0);
            groups
                .sample(&[&state.to_string()], data.filter(|group| group.state == *state).count());
        }
    }
    page.optional(&metric::SHARDS, overview.map(shards_pending));

    let mut warnings = page.family(&metric::WARNINGS);
    if let Some(overview) = overview {
        for code in WarningCode::ALL {
            let count = overview.warnings.iter().filter(|warning| warning.code == *code).count();
            warnings.sample(&[&code.to_string()], count);
        }
    }
}

/// Assesses the zones like `/v1/health`, but from this node's view alone.
fn write_zones(page: &mut Exposition, status: Status, diagnostics: Diagnostics) {
    let own = EndpointResponse { endpoint: String::new(), status: Ok(status), diagnostics };
    let report = Report::from_responses(vec![own]);
    page.optional(&metric::DATA_ZONES, (!report.zones.is_empty()).then(|| report.data_zones()));
    let mut at_risk = page.family(&metric::ZONE_GROUPS_AT_RISK);
    for zone in &report.zones {
        at_risk.sample(&[&zone.name], zone.groups_at_risk.len());
    }
}

/// A shard that moves twice counts once.
fn shards_pending(overview: &Overview) -> usize {
    overview.transfers.iter().fold(ShardSet::default(), |all, transfer| all | transfer.shards).len()
}

fn write_peers(page: &mut Exposition, metrics: &Metrics, diagnostics: &Diagnostics) {
    let mut reachable = page.family(&metric::PEER_REACHABLE);
    for (peer, is_reachable) in &metrics.peers {
        reachable.sample(&[peer], u8::from(*is_reachable));
    }
    let mut round_trips = page.family(&metric::PEER_ROUND_TRIP);
    for (peer, latency) in &diagnostics.peers {
        round_trips.sample(&[peer], latency.round_trip().as_secs_f64());
    }
    let mut offsets = page.family(&metric::PEER_CLOCK_OFFSET);
    for (peer, latency) in &diagnostics.peers {
        offsets.sample(&[peer], latency.clock_offset_ms as f64 / 1e3);
    }
    page.family(&metric::FOREIGN_PEERS).sample(&[], diagnostics.foreign_nodes.len());
}

fn write_consensus(page: &mut Exposition, metrics: &Metrics) {
    each_group(page, &metric::HAS_LEADER, metrics, |group| group.raft.has_leader.into());
    each_group(page, &metric::IS_LEADER, metrics, |group| group.raft.is_leader.into());
    each_group(page, &metric::TERM, metrics, |group| group.raft.term);
    each_group(page, &metric::LEADER_CHANGES, metrics, |group| group.raft.leader_changes);
    each_group(page, &metric::COMMITTED, metrics, |group| group.raft.committed);
    each_group(page, &metric::APPLIED, metrics, |group| group.raft.applied);
    let mut lags = page.family(&metric::COMMIT_LAG);
    for group in &metrics.groups {
        for (peer, lag) in &group.raft.lags {
            lags.sample(&[&group.group.to_string(), peer], lag);
        }
    }
    each_group(page, &metric::PROPOSALS_PENDING, metrics, |group| group.raft.pending as u64);
    each_group(page, &metric::PROPOSALS_FAILED, metrics, |group| group.raft.failed);
    each_distribution(page, &metric::WRITE_WAIT, metrics, |group| &group.raft.write_waits);
    each_distribution(page, &metric::WRITE_BATCH, metrics, |group| &group.raft.write_batches);
    each_distribution(page, &metric::COMMIT, metrics, |group| &group.raft.commits);
    each_distribution(page, &metric::READ_WAIT, metrics, |group| &group.raft.read_waits);
    let behind = |group: &GroupMetrics| group.raft.log_bytes_behind_snapshot;
    each_group(page, &metric::LOG_BEHIND_SNAPSHOT, metrics, behind);
}

fn write_storage(page: &mut Exposition, metrics: &Metrics) {
    let mut syncs = page.family(&metric::WAL_FSYNC);
    if let Some(log) = &metrics.log {
        syncs.distribution(&[], &log.sync);
    }
    let mut batches = page.family(&metric::WAL_BATCH);
    if let Some(log) = &metrics.log {
        batches.distribution(&[], &log.entries);
    }
    each_distribution(page, &metric::APPLY, metrics, |group| &group.state.apply);
    each_distribution(page, &metric::SNAPSHOT_BUILD, metrics, |group| &group.state.build);
    each_distribution(page, &metric::SNAPSHOT_INSTALL, metrics, |group| &group.state.install);
    let mut sizes = page.family(&metric::SNAPSHOT_SIZE);
    for group in &metrics.groups {
        if let Some(bytes) = group.state.snapshot_bytes {
            sizes.sample(&[&group.group.to_string()], bytes);
        }
    }
    let deferred = |group: &GroupMetrics| group.state.builds_deferred;
    each_group(page, &metric::SNAPSHOTS_DEFERRED, metrics, deferred);
    let failed = |group: &GroupMetrics| group.raft.arrivals_failed;
    each_group(page, &metric::SNAPSHOT_ARRIVALS_FAILED, metrics, failed);
    write_disk(page, metrics);
}

fn write_disk(page: &mut Exposition, metrics: &Metrics) {
    let states = || metrics.groups.iter().map(|group| &group.state);
    // A sum that lacks one of its parts would be a wrong number.
    let state_bytes = states().map(|state| state.used_bytes).sum::<Option<u64>>();
    let has_groups = !metrics.groups.is_empty();
    let mut used = page.family(&metric::STORAGE_USED);
    if let Some(bytes) = metrics.log.as_ref().and_then(|log| log.used_bytes) {
        used.sample(&["log"], bytes);
    }
    if let Some(bytes) = state_bytes.filter(|_| has_groups) {
        used.sample(&["state"], bytes);
        used.sample(&["snapshots"], states().filter_map(|s| s.snapshot_bytes).sum::<u64>());
    }
    let Metrics { space, scrub, .. } = metrics;
    page.optional(&metric::STORAGE_FREE, space.map(|space| space.free_bytes));
    page.optional(&metric::STORAGE_RESERVE, space.map(|space| space.reserve_bytes));
    page.optional(&metric::SCRUB_ROWS, scrub.map(|scrub| scrub.rows));
    page.optional(&metric::SCRUB_PASSES, scrub.map(|scrub| scrub.passes));
    page.optional(
        &metric::SCRUB_LAST,
        scrub.and_then(|scrub| scrub.last_pass_ms).map(|ms| ms / 1_000),
    );
}

pub(super) fn write_process(page: &mut Exposition) {
    let process = platform::usage::Usage::read();
    let now = clock::now_seconds();
    page.optional(&metric::CPU, process.map(|process| process.cpu_seconds));
    page.optional(&metric::MEMORY, process.map(|process| process.resident_bytes));
    page.optional(&metric::DESCRIPTORS, process.map(|process| process.descriptors));
    page.optional(&metric::DESCRIPTORS_MAX, process.and_then(|process| process.descriptors_max));
    page.optional(&metric::THREADS, process.map(|process| process.threads));
    page.optional(&metric::PROCESS_START, process.map(|process| now - process.age_seconds));
}

/// Writes one integer sample per group.
fn each_group(
    page: &mut Exposition,
    metric: &'static Metric,
    metrics: &Metrics,
    read: fn(&GroupMetrics) -> u64,
) {
    let mut family = page.family(metric);
    for group in &metrics.groups {
        family.sample(&[&group.group.to_string()], read(group));
    }
}

/// Writes one histogram per group.
fn each_distribution(
    page: &mut Exposition,
    metric: &'static Metric,
    metrics: &Metrics,
    read: fn(&GroupMetrics) -> &Distribution,
) {
    let mut family = page.family(metric);
    for group in &metrics.groups {
        family.distribution(&[&group.group.to_string()], read(group));
    }
}
