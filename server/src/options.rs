//! The server's settings and fixed limits.
//!
//! Zero never means "no limit": [`Options::validate`] rejects it.

mod etcd_version;
mod log;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use api::limits::{
    BODY_BYTES_FRAME, BODY_BYTES_PER_VALUE_BYTE, ETCD_REQUEST_BYTES_MAX, REQUEST_TIMEOUT_DEFAULT,
    REQUEST_TIMEOUT_MAX, TXN_OPS_MAX, VALUE_BYTES_DEFAULT, VALUE_BYTES_HARD_MAX,
    WATCH_PROGRESS_INTERVAL,
};
use api::service::Consistency;
use api::status::BeforeAuth;
use runtime::memory::NodeMemory;

pub use etcd_version::EtcdVersion;
pub use log::{LogOptions, Logger};

/// The default limit on open connections. Each costs a task, two buffers and a file descriptor.
pub const CONNECTIONS_DEFAULT: usize = 10_000;

/// The default limit on connections from one peer. A proxy needs many, but no single peer may
/// take them all.
pub const CONNECTIONS_PER_PEER_DEFAULT: usize = 5_000;

/// The default number of spare connections.
pub const CONNECTIONS_SPARE_DEFAULT: usize = 512;

/// A role's shares of this many, on nine nodes, are less than the last eighth of a proxy's watches.
const CONNECTIONS_RATIONED_MAX: usize = 512;

/// The default limit on concurrent calls to the service. Further requests get `busy`.
pub const REQUESTS_DEFAULT: usize = 8_192;

/// The default limit on open watches. Further ones get `busy`. One principal may open half of them.
pub const WATCHES_DEFAULT: usize = 50_000;

/// etcd's default limit on the length of a transaction's lists.
pub const ETCD_TXN_OPS_DEFAULT: usize = 128;

/// The default time for which a stopping node lets requests finish.
pub const DRAIN_TIME_DEFAULT: Duration = Duration::from_secs(10);

/// The longest request head (HTTP/1.1) or header list (HTTP/2). Real ones need 2 KiB.
pub const HEADER_BYTES_MAX: usize = 32 << 10;

/// The most concurrent requests on one HTTP/2 connection. A client queues further ones.
pub const STREAMS_MAX: u32 = 4096;

/// The most open gRPC request streams, over all connections. Each costs a task and a few hundred
/// KiB of queued responses. Further streams get `busy`.
pub const GRPC_STREAMS_MAX: usize = 1024;

/// The most concurrent scrapes. Each holds a thread, for a long time if the disk stalls.
pub(crate) const SCRAPES_MAX: usize = 2;

/// The most reads of `/health` at a time. Further ones wait, so that callers without credentials
/// cannot fill the queues that clients' reads need.
pub(crate) const HEALTH_READS_MAX: usize = 16;

/// The most requests without credentials that may be slow. It fits the logins after a restart.
pub(crate) const SLOW_PUBLIC_REQUESTS_MAX: usize = 1024;

/// The most streams that a peer may reset before the node accepts them. All of a client's calls may
/// time out while the node pauses. More count as a rapid reset attack.
pub const RESET_STREAMS_MAX: usize = STREAMS_MAX as usize;

/// The most streams that the node resets for a peer's protocol errors before it disconnects.
pub const ERROR_RESET_STREAMS_MAX: usize = 256;

/// How often a quiet HTTP/2 connection is pinged.
pub const PING_INTERVAL: Duration = Duration::from_secs(20);

/// How long the peer may take to acknowledge a ping.
pub const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the server waits past a call's deadline for the service's own result.
pub const RESPONSE_GRACE: Duration = Duration::from_millis(500);

/// How long a closing connection may take to finish its open requests.
pub const CLOSE_GRACE: Duration = Duration::from_secs(15);

const _: () = assert!(
    CLOSE_GRACE.as_millis() > REQUEST_TIMEOUT_MAX.as_millis() + RESPONSE_GRACE.as_millis(),
    "a connection that reaches its maximum age can finish its last request"
);

/// The server's settings.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's name, for `Rdb-Served-By`.
    pub node: String,
    /// The node's memory budgets.
    pub memory: NodeMemory,
    /// The longest value a client may write.
    pub value_bytes_max: usize,
    /// The longest list of compares or operations in one of etcd's transactions.
    pub etcd_txn_ops_max: usize,
    /// The consistency of the reads that etcd's clients mark as `serializable`.
    pub etcd_serializable: Consistency,
    /// The release of etcd to report.
    pub etcd_version: EtcdVersion,
    /// How long a request may take. A client may request a shorter timeout.
    pub request_timeout: Duration,
    /// The most concurrent calls to the service.
    pub requests_max: usize,
    /// The most open watches, including those of a lock's holder.
    pub watches_max: usize,
    /// The most open connections.
    pub connections_max: usize,
    /// The most open connections from one peer, which is an IPv4 address or an IPv6 /64.
    pub connections_per_peer_max: usize,
    /// The connections beyond both limits that keep a full node reachable behind a proxy.
    pub connections_spare: usize,
    /// How long an etcd watch with `progress_notify` is quiet before it reports progress.
    pub etcd_progress_interval: Duration,
    /// How long a stopping node reports "not ready" before it stops accepting connections, so that
    /// a proxy can reroute first. May be zero.
    pub drain_notice: Duration,
    /// Origins of web pages on other hosts that may read and write (CORS).
    pub allowed_origins: Vec<String>,
    /// The client address of each node, by name, for dkv's status and etcd's member list.
    pub advertised: BTreeMap<String, String>,
    /// Whom the server serves while auth is disabled.
    pub before_auth: BeforeAuth,
    /// The public keys that backups are encrypted to. Only those who may take a backup learn them,
    /// because they allow forging one.
    pub backup_recipients: Vec<String>,
    /// Whether the program was compiled without optimization, which its status reports.
    pub is_unoptimized: bool,
    /// Whether `https.client_only_ca` is set, so that clients are expected to have certificates.
    pub has_client_only_ca: bool,
    /// The file for the one-time admin code, if no certificate can identify the operator.
    pub admin_code_file: Option<PathBuf>,
    /// How long a stopping node lets requests finish, after `drain_notice`.
    pub drain_time: Duration,
    /// The timeouts of a connection.
    pub timeouts: Timeouts,
    /// The files of the web console.
    pub console: ConsoleFiles,
    /// The log settings.
    pub log: LogOptions,
}

/// The files to serve under `/console/`: each one's path below that, and its content.
pub type ConsoleFiles = &'static [(&'static str, &'static str)];

/// The timeouts for each phase of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The TLS handshake.
    pub handshake: Duration,
    /// A request's headers, counted from their first byte.
    pub header: Duration,
    /// A request's body, counted from the end of its headers.
    pub body: Duration,
    /// An idle connection. Longer than clients keep theirs, because closing first could drop a
    /// request that is already on its way.
    pub idle: Duration,
    /// How long a request may go without traffic in either direction, or a response without the
    /// peer reading any of it.
    pub stall: Duration,
    /// The maximum age of a connection, so that an old certificate is not used forever. An older
    /// connection takes no new requests, but its watches continue.
    pub age: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            handshake: Duration::from_secs(5),
            header: Duration::from_secs(10),
            body: Duration::from_secs(30),
            idle: Duration::from_secs(360),
            // Longer than the longest request timeout plus its grace period.
            stall: Duration::from_secs(30),
            age: Duration::from_secs(3600),
        }
    }
}

/// An invalid setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name} {problem}")]
pub struct BadOption {
    /// The setting.
    pub name: &'static str,
    /// What is wrong with the value, and what is allowed.
    pub problem: String,
}

impl Options {
    /// The number of connections, the last ones, that the proxy's streams get only within a share.
    pub(crate) fn connections_rationed(&self) -> usize {
        (self.connections_max / 8).min(CONNECTIONS_RATIONED_MAX)
    }

    /// Returns the default options for the node with this name.
    pub fn new(node: impl Into<String>) -> Self {
        Self {
            node: node.into(),
            memory: NodeMemory::default(),
            value_bytes_max: VALUE_BYTES_DEFAULT,
            etcd_txn_ops_max: ETCD_TXN_OPS_DEFAULT,
            etcd_version: EtcdVersion::default(),
            etcd_serializable: Consistency::Linearizable,
            request_timeout: REQUEST_TIMEOUT_DEFAULT,
            requests_max: REQUESTS_DEFAULT,
            watches_max: WATCHES_DEFAULT,
            connections_max: CONNECTIONS_DEFAULT,
            connections_per_peer_max: CONNECTIONS_PER_PEER_DEFAULT,
            connections_spare: CONNECTIONS_SPARE_DEFAULT,
            etcd_progress_interval: WATCH_PROGRESS_INTERVAL,
            drain_notice: Duration::ZERO,
            allowed_origins: Vec::new(),
            advertised: BTreeMap::new(),
            before_auth: BeforeAuth::default(),
            backup_recipients: Vec::new(),
            is_unoptimized: false,
            has_client_only_ca: false,
            admin_code_file: None,
            drain_time: DRAIN_TIME_DEFAULT,
            timeouts: Timeouts::default(),
            console: &[],
            log: LogOptions::default(),
        }
    }

    /// Returns the size limit of a request body, which follows from that of a value.
    pub fn body_bytes_max(&self) -> usize {
        body_bytes_max(self.value_bytes_max)
    }

    /// Returns the size limit of a request in etcd's API, and of a value in a bulk load.
    pub(crate) fn etcd_bytes_max(&self) -> usize {
        ETCD_REQUEST_BYTES_MAX.max(self.value_bytes_max)
    }

    /// Returns the most operations in all lists of one of etcd's transactions together.
    pub(crate) fn etcd_total_ops_max(&self) -> usize {
        TXN_OPS_MAX.max(2 * self.etcd_txn_ops_max)
    }

    /// Checks every setting against its bounds.
    pub fn validate(&self) -> Result<(), BadOption> {
        let visible = !self.node.is_empty() && self.node.bytes().all(|b| b.is_ascii_graphic());
        check(visible, "node", "must be a name of visible ASCII characters")?;
        let fits = (1..=VALUE_BYTES_HARD_MAX).contains(&self.value_bytes_max);
        check(fits, "value_bytes_max", &format!("must be in 1..={VALUE_BYTES_HARD_MAX}"))?;
        let short = self.request_timeout <= REQUEST_TIMEOUT_MAX;
        check(short, "request_timeout", &format!("must be at most {REQUEST_TIMEOUT_MAX:?}"))?;

        for (name, count) in [
            ("requests_max", self.requests_max),
            ("watches_max", self.watches_max),
            ("connections_max", self.connections_max),
            ("connections_per_peer_max", self.connections_per_peer_max),
            ("connections_spare", self.connections_spare),
        ] {
            check(count > 0, name, "must be at least 1; it cannot be unlimited")?;
        }

        for (name, duration) in [
            ("request_timeout", self.request_timeout),
            ("drain_time", self.drain_time),
            ("etcd_progress_interval", self.etcd_progress_interval),
            ("handshake timeout", self.timeouts.handshake),
            ("header timeout", self.timeouts.header),
            ("body timeout", self.timeouts.body),
            ("idle timeout", self.timeouts.idle),
            ("stall timeout", self.timeouts.stall),
            ("connection age", self.timeouts.age),
        ] {
            check(!duration.is_zero(), name, "must be positive")?;
        }
        Ok(())
    }
}

fn check(holds: bool, name: &'static str, problem: &str) -> Result<(), BadOption> {
    if holds { Ok(()) } else { Err(BadOption { name, problem: problem.to_owned() }) }
}

pub(crate) const fn body_bytes_max(value_bytes_max: usize) -> usize {
    value_bytes_max * BODY_BYTES_PER_VALUE_BYTE + BODY_BYTES_FRAME
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Options::new("n1").validate(), Ok(()));
    }

    #[test]
    fn zero_is_never_no_limit() {
        let zeroes: [fn(&mut Options); 6] = [
            |o| o.value_bytes_max = 0,
            |o| o.request_timeout = Duration::ZERO,
            |o| o.requests_max = 0,
            |o| o.connections_max = 0,
            |o| o.connections_per_peer_max = 0,
            |o| o.timeouts.idle = Duration::ZERO,
        ];
        for zero in zeroes {
            let mut options = Options::new("n1");
            zero(&mut options);
            assert!(options.validate().is_err(), "{options:?}");
        }
    }

    #[test]
    fn names_that_no_header_can_carry_are_rejected() {
        for name in ["", "a b", "a\nb", "n\u{fc}"] {
            assert!(Options::new(name).validate().is_err(), "{name:?}");
        }
    }
}
