//! What clients do on each node, and what it logs: the JSON of `/v1/top`, `/v1/slow` and `/v1/log`.

use std::ops::AddAssign;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long an override of the log settings lasts by default.
pub const LOG_OVERRIDE_DEFAULT: Duration = Duration::from_secs(600);

/// The longest override of the log settings, so that a forgotten one cannot fill a disk.
pub const LOG_OVERRIDE_MAX: Duration = Duration::from_secs(3600);

/// The reports of all nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "{R}s"))]
pub struct Reports<R> {
    /// All nodes, sorted by name.
    pub nodes: Vec<NodeReport<R>>,
}

/// The report of one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Node{R}"))]
pub struct NodeReport<R> {
    /// The node's name.
    pub name: String,
    /// Its report. `None` if the node did not respond.
    pub report: Option<R>,
}

/// The load that clients have recently sent to a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TopReport {
    /// The time that the report covers: 10 to 20 seconds, or less after a start.
    pub window_ms: u64,
    /// The totals of each client and operation, the longest duration first.
    pub usage: Vec<ClientUsage>,
    /// Up to 20 keys, the most requested first.
    pub keys: Vec<HotKey>,
}

/// The totals of the requests that share their labels.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClientUsage {
    /// Who requested what.
    #[serde(flatten)]
    pub labels: Labels,
    /// What it took.
    #[serde(flatten)]
    pub totals: Totals,
}

/// Who requested what. A label is `None` if it is unknown, or if too many clients are active.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Labels {
    /// The principal, such as `token:app`. `None` while auth is disabled.
    pub principal: Option<String>,
    /// The client's IP address.
    pub address: Option<String>,
    /// The collection's name.
    pub collection: Option<String>,
    /// The operation, such as `get`, `range` or `txn`.
    pub op: Option<String>,
}

/// The cost of some requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Totals {
    /// The number of requests that ended.
    pub requests: u64,
    /// Those that failed, were rejected, or lost their client.
    pub errors: u64,
    /// Their time, without uploads, downloads, and waits for locks or events.
    pub duration_ms: f64,
    /// The rows that they returned, counted or changed.
    pub rows: u64,
    /// The size of the keys and values in writes and transactions.
    pub bytes_in: u64,
    /// The size of the keys and values in responses and events.
    pub bytes_out: u64,
}

/// A key that gets many requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HotKey {
    /// The collection's name.
    pub collection: String,
    /// The key, cut to 128 bytes.
    pub key: String,
    /// How the key is written.
    pub encoding: KeyEncoding,
    /// The number of its requests, estimated from a sample.
    pub requests: u64,
}

/// How the keys in one object are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum KeyEncoding {
    /// UTF-8.
    Text,
    /// Base64 with padding, because one of them is not UTF-8.
    Base64,
}

/// A node's slow requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SlowReport {
    /// The last 256 that took at least `log.slow_request`, the newest first.
    pub requests: Vec<SlowRequest>,
}

/// One slow request. Whatever is unknown is `None`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SlowRequest {
    /// Its number among the slow requests since the node started. The node's log has the same one.
    pub id: u64,
    /// When it ended, in milliseconds since 1970.
    pub at_ms: u64,
    /// Its time, without uploads, downloads, and waits for locks or events.
    pub duration_ms: f64,
    /// Its API: `command`, `rest`, `grpc` or `etcd`.
    pub api: String,
    /// Its result: `ok`, `mismatch`, `client_gone`, or an error code.
    pub code: String,
    /// Who requested what.
    #[serde(flatten)]
    pub labels: Labels,
    /// Its key, or the start of its first range, cut to 128 bytes.
    pub key: Option<String>,
    /// The exclusive end of that range, cut to 128 bytes. It is empty if the range has no end.
    pub end: Option<String>,
    /// How `key` and `end` are written.
    pub encoding: Option<KeyEncoding>,
    /// The group that has its rows, if a single one does.
    pub group: Option<u64>,
    /// The rows that it returned, counted or changed.
    pub rows: u64,
    /// The size of the keys and values in a write or a transaction.
    pub bytes_in: u64,
    /// The size of the keys and values in its response.
    pub bytes_out: u64,
}

/// A node's log settings, and its latest warnings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogReport {
    /// The level of the override, or else `log.level`.
    pub level: String,
    /// The duration from which a request is slow. With 0, none is.
    pub slow_request_ms: u64,
    /// The time until the override ends. `None` if there is none.
    pub remaining_ms: Option<u64>,
    /// The last 200 warnings and errors except slow requests, the oldest first, each cut to 1 KiB.
    pub lines: Vec<String>,
}

/// A temporary change of a node's log settings. It replaces an earlier one, so `{}` resets them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogOverride {
    /// The level of rdb's own code. Libraries keep theirs.
    pub level: Option<LogLevel>,
    /// The duration from which a request is slow. With 0, none is.
    pub slow_request_ms: Option<u64>,
    /// How long the change lasts: ten minutes by default, and an hour at most.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 3_600_000)))]
    pub for_ms: Option<u64>,
}

/// How much a node logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum LogLevel {
    /// Changes of state, warnings and errors.
    Info,
    /// Also failed requests, connections and retries.
    Debug,
    /// Also every other request.
    Trace,
}

/// The response to an override of the log settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogOverridden {
    /// The node whose settings have changed.
    pub node: String,
}

impl<R> Reports<R> {
    /// The reports that were received, each with its node's name.
    pub fn received(&self) -> impl Iterator<Item = (&str, &R)> {
        self.nodes.iter().filter_map(|node| Some((node.name.as_str(), node.report.as_ref()?)))
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.errors += other.errors;
        self.duration_ms += other.duration_ms;
        self.rows += other.rows;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
    }
}

impl LogLevel {
    /// The level's name in JSON and in `log.level`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}
