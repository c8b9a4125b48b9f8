//! Validates the merged settings and builds the [`Config`].
//!
//! There is no other way to build one. Validation reports all errors, not only the first.
//! [`files`] reads the disk, and everything else is pure.

mod access;
mod backup;
mod checker;
mod memory;
mod storage;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::cluster::Settings;
use api::limits;
use api::service::Consistency;
use api::topology::Zone;
use certificates::Files;
use server::options::LogOptions;
use tracing_subscriber::EnvFilter;

use crate::config::etcd::{self, Etcd};
use crate::config::merge::Origin;
use crate::config::seeds::{SeedSources, Seeds};
use crate::config::setting::{self, Setting};
use crate::config::value::{self, Value};
use crate::config::{Config, Https, Log, LogFormat, Merged, Peer, Problems, suggestion};
use checker::Checker;

// Draining must end before a service manager gives up and sends SIGKILL.
const DRAIN_NOTICE_MAX: Duration = Duration::from_secs(10);
const WORKERS_DEFAULT_MAX: usize = 4;
const WORKERS_MAX: u64 = 1024;
const CONNECTIONS_MAX: u64 = 65_536;

/// Far more watches than one node can serve.
const WATCHES_MAX: u64 = 1_000_000;
const HEARTBEATS_PER_ELECTION: u32 = 3;
const VALUE_BYTES_MIN: u64 = 1 << 10;
// The OS assigns ports from this one upwards to outgoing connections.
const EPHEMERAL_PORTS_START: u16 = 32_768;

/// Builds the config, and returns warnings about settings that are valid but probably mistakes.
/// If `peer.seeds_file` is set, the config has no seeds yet: get them from [`SeedSources::read`].
pub fn config(merged: &Merged) -> Result<(Config, Vec<String>), Problems> {
    let check = &mut Checker { merged, problems: Vec::new() };
    let name = name(check);
    let zone = zone(check);
    let data = check.required(&setting::NODE_DATA_DIR, path).unwrap_or_default();
    let peer = peer(check, &name);
    let seeds = seeds(check, &peer.seeds);
    let groups = check.within(&setting::CLUSTER_GROUPS, 0..=u64::from(limits::GROUPS_MAX));
    let groups = u32::try_from(groups).unwrap_or(1);

    let drain_notice = drain_notice(check);
    let allowed_origins = origins(check);
    let https = https(check);
    let etcd = etcd(check, &https, &peer);
    let timers = timers(check);
    let storage = storage::options(check, groups);
    let advertised = advertised(check);
    let memory = memory::budgets(check);

    let server = server::Options {
        memory: memory.clone(),
        watches_max: memory::watches_max(check, &memory),
        drain_notice,
        allowed_origins,
        before_auth: access::before_auth(check),
        backup_recipients: backup::recipients(check).iter().map(ToString::to_string).collect(),
        is_unoptimized: cli::optimization::IS_OFF,
        has_client_only_ca: peer.tls.client_only_ca.is_some(),
        advertised,
        etcd_txn_ops_max: etcd_txn_ops_max(check),
        etcd_version: etcd_version(check).unwrap_or_default(),
        etcd_serializable: etcd_serializable(check),
        log: slow_requests(check),
        ..request_limits(check, &name)
    };

    let workers = workers(check);
    let log = log(check);
    let settings = cluster_settings(check);
    let backup = backup::settings(check, &data);
    let founding_delay = check.duration(&setting::CLUSTER_FOUNDING_DELAY);
    let finish_upgrade_after = finish_upgrade_after(check);
    let initial_members = initial_members(check);
    if !check.problems.is_empty() {
        return Err(Problems(std::mem::take(&mut check.problems)));
    }

    let node = node::Options {
        name,
        data,
        seeds,
        groups,
        settings,
        founding_delay,
        finish_upgrade_after,
        rejoin: check.is_on(&setting::NODE_REJOIN),
        initial_members,
        restoring: None,
        bootstrap_veto: None,
        controller: check.is_on(&setting::NODE_CONTROLLER),
        zone,
        etcd_stores: etcd.listeners.iter().map(|listener| listener.collection.clone()).collect(),
        timers,
        request_timeout: server.request_timeout,
        storage,
        memory,
    };

    let stay_down = check.is_on(&setting::NODE_STAY_DOWN);
    let s3 = s3_options(merged);
    let settings = merged.clone();
    let config =
        Config { node, server, stay_down, https, etcd, peer, backup, s3, workers, log, settings };
    let warnings = warnings(&config, merged);
    Ok((config, warnings))
}

/// Returns the settings `backup.s3_*`, which depend on no others.
pub(crate) fn s3_options(merged: &Merged) -> archive::S3Options {
    backup::s3(&Checker { merged, problems: Vec::new() })
}

/// Returns the setting `backup.recipients`, which applies without `backup.to` too.
pub(crate) fn recipients(merged: &Merged) -> Vec<archive::Recipient> {
    backup::recipients(&Checker { merged, problems: Vec::new() })
}

/// Returns the files of certificates and keys, each with its setting.
pub(crate) fn certificate_files(config: &Config) -> impl Iterator<Item = (Setting, &Path)> {
    let peer = &config.peer.tls;
    let https = config.https.tls.as_ref();
    let named = [
        (setting::PEER_CA, peer.ca_bundle.as_ref()),
        (setting::PEER_CERT, Some(&peer.chain)),
        (setting::PEER_KEY, Some(&peer.key)),
        (setting::HTTPS_CERT, https.map(|tls| &tls.chain)),
        (setting::HTTPS_KEY, https.map(|tls| &tls.key)),
        (setting::HTTPS_CLIENT_CA, https.and_then(|tls| tls.ca_bundle.as_ref())),
        (setting::HTTPS_CLIENT_ONLY_CA, peer.client_only_ca.as_ref()),
    ];
    named.into_iter().filter_map(|(setting, path)| Some((setting, path?.as_path())))
}

/// Checks that the certificate and key files can be opened, and that no key is world-readable.
pub fn files(config: &Config) -> Result<(), Problems> {
    let mut problems = Vec::new();
    for (setting, path) in certificate_files(config) {
        let name = setting.name();
        let shown = path.display();
        if let Err(error) = File::open(path) {
            let is_denied = error.kind() == ErrorKind::PermissionDenied;
            let remedy = if is_denied { "; give it to the node's user with `chown`" } else { "" };
            problems.push(format!("{name}: cannot open {shown}: {error}{remedy}"));
        }
        let is_key = [setting::PEER_KEY, setting::HTTPS_KEY].contains(&setting);
        if is_key && fs::metadata(path).is_ok_and(|file| file.mode() & 0o007 != 0) {
            problems.push(format!(
                "{name}: {shown} is world-readable; run `chmod 600 {shown}`, or for a Kubernetes \
                 Secret, set the volume's `defaultMode: 0440` and the pod's `fsGroup`"
            ));
        }
    }

    if problems.is_empty() { Ok(()) } else { Err(Problems(problems)) }
}

fn name(check: &mut Checker<'_>) -> String {
    let Some(name) = check.required(&setting::NODE_NAME, text) else { return String::new() };
    if !is_name(&name) {
        let reason = format!(
            "invalid name `{name}`: use 1 to 63 characters from a-z A-Z 0-9 _ . -; the name must \
             also be valid in a certificate, so its last part cannot be a number, as in 1 or db.1"
        );
        check.reject(&setting::NODE_NAME, &reason);
    }
    name
}

fn zone(check: &mut Checker<'_>) -> Option<Zone> {
    let name = check.optional(&setting::NODE_ZONE, text).filter(|name| !name.is_empty())?;
    let zone = name.parse::<Zone>();
    zone.map_err(|error| check.reject(&setting::NODE_ZONE, &error.to_string())).ok()
}

fn drain_notice(check: &mut Checker<'_>) -> Duration {
    let notice = check.duration(&setting::HTTPS_DRAIN_NOTICE);
    if notice > DRAIN_NOTICE_MAX {
        let reason = format!("{notice:?} must be at most {DRAIN_NOTICE_MAX:?}");
        check.reject(&setting::HTTPS_DRAIN_NOTICE, &reason);
    }
    notice
}

fn origins(check: &mut Checker<'_>) -> Vec<String> {
    let origins = check.optional(&setting::HTTPS_ALLOWED_ORIGINS, list).unwrap_or_default();
    for origin in origins.iter().filter(|origin| !is_origin(origin)) {
        let reason = format!("invalid origin `{origin}`: expected scheme://host:port or *");
        check.reject(&setting::HTTPS_ALLOWED_ORIGINS, &reason);
    }
    origins
}

fn https(check: &mut Checker<'_>) -> Https {
    let tls = (!check.is_on(&setting::HTTPS_PLAIN)).then(|| Files {
        chain: check.required(&setting::HTTPS_CERT, path).unwrap_or_default(),
        key: check.required(&setting::HTTPS_KEY, path).unwrap_or_default(),
        ca_bundle: check.optional(&setting::HTTPS_CLIENT_CA, path),
        client_only_ca: check.optional(&setting::HTTPS_CLIENT_ONLY_CA, path),
    });
    let also = &setting::HTTPS_ALSO_LISTEN;
    let also_listen = check.merged.value(also).map(|_| check.address(also));

    let role = &setting::HTTPS_CLIENT_ONLY_ROLE;
    let client_only_role = check.optional(role, text).filter(|role| !role.is_empty());
    if client_only_role.is_some() && check.merged.value(&setting::HTTPS_CLIENT_ONLY_CA).is_none() {
        check.reject(role, "needs https.client_only_ca");
    }
    Https { listen: check.address(&setting::HTTPS_LISTEN), also_listen, tls, client_only_role }
}

fn etcd(check: &mut Checker<'_>, https: &Https, peer: &Peer) -> Etcd {
    let entries = check.optional(&setting::ETCD_LISTEN, list).unwrap_or_default();
    let allows_plaintext = check.is_on(&setting::ETCD_PLAINTEXT);
    let (listeners, errors) = etcd::listeners(&entries, https, peer, allows_plaintext);
    for error in errors {
        check.reject(&setting::ETCD_LISTEN, &error);
    }
    Etcd { listeners, optional: check.is_on(&setting::ETCD_OPTIONAL) }
}

/// Both branches of a transaction must fit the log format.
fn etcd_txn_ops_max(check: &mut Checker<'_>) -> usize {
    let count = check.within(&setting::ETCD_TXN_OPS_MAX, 1..=limits::TXN_OPS_HARD_MAX as u64 / 2);
    usize::try_from(count).unwrap_or(1)
}

fn etcd_serializable(check: &mut Checker<'_>) -> Consistency {
    match check.optional(&setting::ETCD_SERIALIZABLE, text).as_deref() {
        Some("local") => Consistency::Stale,
        _ => Consistency::Linearizable,
    }
}

fn etcd_version(check: &mut Checker<'_>) -> Option<server::options::EtcdVersion> {
    let parsed = check.optional(&setting::ETCD_VERSION, text)?.parse();
    parsed.map_err(|why| check.reject(&setting::ETCD_VERSION, why)).ok()
}

fn advertised(check: &mut Checker<'_>) -> BTreeMap<String, String> {
    let entries = check.optional(&setting::HTTPS_ADVERTISED, list).unwrap_or_default();
    for entry in entries.iter().filter(|entry| named_address(entry).is_none()) {
        check.reject(&setting::HTTPS_ADVERTISED, &format!("`{entry}` is not name=host:port"));
    }
    let named = entries.iter().filter_map(|entry| named_address(entry));
    named.map(|(name, address)| (name.to_owned(), address.to_owned())).collect()
}

fn is_origin(text: &str) -> bool {
    let host = text.split_once("://").map(|(_, host)| host);
    text == "*" || host.is_some_and(|host| !host.is_empty() && !host.contains('/'))
}

fn peer(check: &mut Checker<'_>, name: &str) -> Peer {
    let tls = Files {
        ca_bundle: check.required(&setting::PEER_CA, path),
        // Peers do not trust it. Loading checks that it cannot issue their certificates.
        client_only_ca: check.optional(&setting::HTTPS_CLIENT_ONLY_CA, path),
        chain: check.required(&setting::PEER_CERT, path).unwrap_or_default(),
        key: check.required(&setting::PEER_KEY, path).unwrap_or_default(),
    };

    let advertise =
        check.optional(&setting::PEER_ADVERTISE, text).filter(|address| !address.is_empty());
    if let Some(advertise) = advertise.as_ref().filter(|address| !is_host_and_port(address)) {
        check.reject(&setting::PEER_ADVERTISE, &format!("`{advertise}` is not host:port"));
    }
    let seeds = SeedSources {
        name: name.to_owned(),
        listed: check.optional(&setting::PEER_SEEDS, list).unwrap_or_default(),
        listed_in: match check.merged.origin(&setting::PEER_SEEDS) {
            Some(Origin::File(path)) => Some(path.clone()),
            _ => None,
        },
        file: check.optional(&setting::PEER_SEEDS_FILE, path),
        advertise,
    };

    Peer {
        listen: check.address(&setting::PEER_LISTEN),
        seeds,
        tls,
        shared_cert: check.is_on(&setting::PEER_SHARED_CERT),
    }
}

/// Splits `name=host:port` into name and address. Returns `None` if either is invalid.
pub(crate) fn named_address(text: &str) -> Option<(&str, &str)> {
    text.split_once('=').filter(|(name, address)| is_name(name) && is_host_and_port(address))
}

fn seeds(check: &mut Checker<'_>, sources: &SeedSources) -> Seeds {
    if sources.file.is_some() || check.required(&setting::PEER_SEEDS, list).is_none() {
        return Seeds::new();
    }
    sources.merge(&sources.listed, "").unwrap_or_else(|Problems(problems)| {
        check.problems.extend(problems);
        Seeds::new()
    })
}

fn initial_members(check: &mut Checker<'_>) -> Vec<String> {
    let names = check.optional(&setting::CLUSTER_INITIAL_MEMBERS, list).unwrap_or_default();
    for name in names.iter().filter(|name| !is_name(name)) {
        check.reject(&setting::CLUSTER_INITIAL_MEMBERS, &format!("`{name}` is not a node name"));
    }
    names
}

fn cluster_settings(check: &mut Checker<'_>) -> Settings {
    let replicas = check.within(&setting::CLUSTER_REPLICAS, 1..=limits::REPLICAS_MAX as u64);
    let after = check.optional(&setting::CLUSTER_REPLACE_AFTER, text).unwrap_or_default();
    let min = Duration::from_millis(limits::REPLACE_AFTER_MIN_MS);
    let duration = value::duration(&after).ok().filter(|duration| *duration >= min);
    if duration.is_none() && after != "never" {
        let reason =
            format!("`{after}` must be `never` or a duration of {min:?} or more, such as 10m");
        check.reject(&setting::CLUSTER_REPLACE_AFTER, &reason);
    }
    Settings {
        replicas: usize::try_from(replicas).ok(),
        replace_after_ms: duration.and_then(|duration| duration.as_millis().try_into().ok()),
    }
}

fn finish_upgrade_after(check: &mut Checker<'_>) -> Option<Duration> {
    let after = check.optional(&setting::CLUSTER_FINISH_UPGRADE_AFTER, text).unwrap_or_default();
    let duration = value::duration(&after).ok();
    if duration.is_none() && after != "never" {
        let reason = format!("`{after}` must be `never` or a duration, such as 24h or 0s");
        check.reject(&setting::CLUSTER_FINISH_UPGRADE_AFTER, &reason);
    }
    duration
}

fn timers(check: &mut Checker<'_>) -> raft::Timers {
    let heartbeat = check.duration(&setting::RAFT_HEARTBEAT);
    let min = check.duration(&setting::RAFT_ELECTION_MIN);
    let max = check.duration(&setting::RAFT_ELECTION_MAX);

    if heartbeat < Duration::from_millis(1) {
        check.reject(&setting::RAFT_HEARTBEAT, "must be 1ms or more");
    }
    if min < heartbeat.saturating_mul(HEARTBEATS_PER_ELECTION) {
        let reason = format!(
            "{min:?} is less than three heartbeats of {heartbeat:?}: one late heartbeat would \
             trigger an election"
        );
        check.reject(&setting::RAFT_ELECTION_MIN, &reason);
    }
    if max <= min {
        let reason = format!(
            "{max:?} must be greater than raft.election_min ({min:?}), so that followers time out \
             at different times"
        );
        check.reject(&setting::RAFT_ELECTION_MAX, &reason);
    }

    raft::Timers { heartbeat, election_min: min, election_max: max }
}

fn request_limits(check: &mut Checker<'_>, name: &str) -> server::Options {
    let hard = limits::VALUE_BYTES_HARD_MAX as u64;
    let value = check.within(&setting::LIMITS_VALUE_BYTES_MAX, VALUE_BYTES_MIN..=hard);
    let connections = check.within(&setting::LIMITS_CONNECTIONS_MAX, 1..=CONNECTIONS_MAX);

    let request_timeout = check.duration(&setting::LIMITS_REQUEST_TIMEOUT);
    if request_timeout.is_zero() || request_timeout > limits::REQUEST_TIMEOUT_MAX {
        let max = limits::REQUEST_TIMEOUT_MAX;
        let reason = format!("{request_timeout:?} must be positive and at most {max:?}");
        check.reject(&setting::LIMITS_REQUEST_TIMEOUT, &reason);
    }

    let etcd_progress_interval = check.duration(&setting::ETCD_PROGRESS_INTERVAL);
    if !(Duration::from_millis(100)..=Duration::from_hours(24)).contains(&etcd_progress_interval) {
        check.reject(&setting::ETCD_PROGRESS_INTERVAL, "must be from 100ms to 24h");
    }

    server::Options {
        etcd_progress_interval,
        value_bytes_max: usize::try_from(value).unwrap_or(limits::VALUE_BYTES_DEFAULT),
        connections_max: usize::try_from(connections).unwrap_or(usize::MAX),
        request_timeout,
        ..server::Options::new(name.to_owned())
    }
}

fn workers(check: &mut Checker<'_>) -> usize {
    if check.merged.value(&setting::RUNTIME_WORKERS).is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        return cores.min(WORKERS_DEFAULT_MAX);
    }
    usize::try_from(check.within(&setting::RUNTIME_WORKERS, 1..=WORKERS_MAX)).unwrap_or(1)
}

fn log(check: &mut Checker<'_>) -> Log {
    let level = check.optional(&setting::LOG_LEVEL, text).unwrap_or_default();
    // The filter would treat a misspelled level as a module name, and log nothing else.
    let words = level.split(',').map(str::trim);
    for (word, meant) in words.filter_map(|word| Some((word, suggestion::near_level(word)?))) {
        check.reject(&setting::LOG_LEVEL, &format!("unknown level `{word}`; use {meant}"));
    }
    if let Err(error) = EnvFilter::builder().parse(&level) {
        check.reject(&setting::LOG_LEVEL, &format!("`{level}`: {error}"));
    }
    let format = match check.optional(&setting::LOG_FORMAT, text).as_deref() {
        Some("json") => LogFormat::Json,
        _ => LogFormat::Text,
    };
    Log { format, level }
}

fn slow_requests(check: &Checker<'_>) -> LogOptions {
    LogOptions {
        slow_request: check.duration(&setting::LOG_SLOW_REQUEST),
        slow_keys: check.is_on(&setting::LOG_SLOW_KEYS),
        logger: None,
    }
}

fn warnings(config: &Config, merged: &Merged) -> Vec<String> {
    let mut warnings = Vec::new();
    let main =
        [(setting::HTTPS_LISTEN, config.https.listen), (setting::PEER_LISTEN, config.peer.listen)];
    let etcd =
        config.etcd.listeners.iter().map(|listener| (setting::ETCD_LISTEN, listener.address));
    for (setting, address) in main.into_iter().chain(etcd) {
        if address.port() >= EPHEMERAL_PORTS_START {
            warnings.push(format!(
                "{}: port {} is in the ephemeral range, so an outgoing connection may hold it \
                 after a restart; use a port below {EPHEMERAL_PORTS_START}",
                setting.name(),
                address.port()
            ));
        }
    }

    let listens = [config.https.listen].into_iter().chain(config.https.also_listen);
    for listen in
        listens.filter(|address| config.https.tls.is_none() && !address.ip().is_loopback())
    {
        warnings.push(format!("https.plain: {listen} serves clients without TLS"));
    }
    if config.https.tls.is_none() && merged.value(&setting::HTTPS_CERT).is_some() {
        warnings.push("https.cert: ignored because https.plain is true".to_owned());
    }
    if config.https.client_only_role.as_deref() == Some(api::auth::ADMIN) {
        let effect = "every certificate of https.client_only_ca administers the whole cluster";
        warnings.push(format!("https.client_only_role: {effect}; prefer a role for the store"));
    }
    warnings
}

pub(crate) fn is_name(name: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
    (1..=63).contains(&name.len()) && name.bytes().all(allowed) && certificates::is_dns_name(name)
}

fn is_host_and_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        let bare_v6 = host.contains(':') && !(host.starts_with('[') && host.ends_with(']'));
        let blank = host.is_empty() || host.contains(char::is_whitespace);
        !blank && !bare_v6 && port.parse::<u16>().is_ok_and(|port| port != 0)
    })
}

fn text(value: &Value) -> Option<String> {
    if let Value::Text(text) = value { Some(text.clone()) } else { None }
}

fn path(value: &Value) -> Option<PathBuf> {
    if let Value::Path(path) = value { std::path::absolute(path).ok() } else { None }
}

fn list(value: &Value) -> Option<Vec<String>> {
    if let Value::List(items) = value { Some(items.clone()) } else { None }
}

#[cfg(test)]
mod tests;
