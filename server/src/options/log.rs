//! The server's log settings, and its access to the log of its process.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use api::activity::LogLevel;

/// What the server logs, and where.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The duration from which a request is slow. With zero, none is.
    pub slow_request: Duration,
    /// Whether the warning about a slow request has its collection and keys.
    pub slow_keys: bool,
    /// The log of the process, if it has one.
    pub logger: Option<Arc<dyn Logger>>,
}

/// The log of the process. No method may wait for its output.
pub trait Logger: Debug + Send + Sync {
    /// Returns the setting `log.level`.
    fn configured_level(&self) -> &str;

    /// Sets the level of rdb's own crates, or restores the configured one.
    fn override_level(&self, level: Option<LogLevel>);

    /// Returns the latest warnings and errors except slow requests, the oldest first.
    fn recent_warnings(&self) -> Vec<String>;
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { slow_request: Duration::from_millis(500), slow_keys: false, logger: None }
    }
}
