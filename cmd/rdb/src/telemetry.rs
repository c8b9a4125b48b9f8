//! Sends log lines and panics to stderr, as text or JSON.

mod recent;
mod verbosity;

use std::backtrace::Backtrace;
use std::fmt::Debug;
use std::panic::{self, PanicHookInfo};
use std::sync::Arc;

use api::activity::LogLevel;
use server::options::Logger;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::writer::MakeWriterExt;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

use crate::config::{Log, LogFormat};
use crate::log_queue::{self, LogWriter};
use recent::RecentWarnings;
use verbosity::DebugLimit;

/// Fragments of the errors that openraft logs when a group is stopped with calls in flight. A group
/// that stops because of a fault logs that fault in a different message.
const ORDERLY_STOP: [&str; 7] = [
    ": raft stopped",
    "failed to receive from RaftCore",
    " to RaftCore; when:",
    "with_raft_state: rx recv error",
    "failed to send apply complete event",
    // The worker outlives a stopped group. A running group logs the worker's error again.
    "state machine worker failed",
    "sm::Worker may have shutdown",
];

/// Drops the [`ORDERLY_STOP`] errors. Groups stop at every shutdown and whenever a replica moves.
struct QuietStops;

impl<S: Subscriber> Layer<S> for QuietStops {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let mut is_stop = false;
        if *metadata.level() == Level::ERROR && metadata.target().starts_with("openraft") {
            event.record(&mut |_: &Field, value: &dyn Debug| {
                let text = format!("{value:?}");
                is_stop |= ORDERLY_STOP.iter().any(|words| text.contains(words));
            });
        }
        !is_stop
    }
}

/// What `/v1/log` reads and changes.
#[derive(Debug)]
struct ProcessLog {
    configured_level: String,
    filter_handle: reload::Handle<EnvFilter, Registry>,
    warnings: RecentWarnings,
}

impl Logger for ProcessLog {
    fn configured_level(&self) -> &str {
        &self.configured_level
    }

    fn override_level(&self, level: Option<LogLevel>) {
        let filter = verbosity::filter(&self.configured_level, level);
        self.filter_handle.reload(filter).expect("the global subscriber is never dropped");
    }

    fn recent_warnings(&self) -> Vec<String> {
        self.warnings.lines()
    }
}

/// Starts logging to stderr, and makes a panic on any thread abort the process. Restarting a node
/// is safer than letting it run without one of its tasks.
///
/// # Panics
///
/// Panics if called twice, or with a log level that configuration validation would reject.
pub fn start(log: &Log) -> Arc<dyn Logger> {
    log_queue::start().expect("a new process can start a thread");
    let (filter, filter_handle) = reload::Layer::new(verbosity::filter(&log.level, None));
    let filtered = Registry::default().with(filter).with(QuietStops).with(DebugLimit::default());

    let warnings = RecentWarnings::default();
    let lines = fmt::layer().with_ansi(false).with_writer((|| LogWriter).and(warnings.writer()));
    match log.format {
        LogFormat::Text => filtered.with(lines).init(),
        LogFormat::Json => filtered.with(lines.json().flatten_event(true)).init(),
    }

    panic::set_hook(Box::new(abort_on_panic));
    Arc::new(ProcessLog { configured_level: log.level.clone(), filter_handle, warnings })
}

fn abort_on_panic(panic: &PanicHookInfo<'_>) {
    let place = panic.location().map(ToString::to_string).unwrap_or_default();
    let message = panic.payload_as_str().unwrap_or("no message");
    let thread = std::thread::current();
    tracing::error!(
        place,
        thread = thread.name().unwrap_or("unnamed"),
        backtrace = %Backtrace::force_capture(),
        "panic: {message}"
    );
    log_queue::flush();
    std::process::abort();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_orderly_stop_of_a_group_is_no_error_but_a_fault_is() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let lines = fmt().with_writer(Arc::new(log.reopen().unwrap())).finish().with(QuietStops);
        tracing::subscriber::with_default(lines, || {
            for why in ["raft stopped", "panicked"] {
                tracing::error!(target: "openraft::raft::stream_append", "RaftCore stopped: {why}");
            }
            tracing::error!(
                target: "openraft::core::sm::worker",
                error = "the store is closed",
                "state machine worker failed"
            );
            tracing::error!(target: "node::shared", "cannot open: raft stopped");
        });
        let log = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(log.lines().count(), 2, "{log}");
        assert!(log.contains("stopped: panicked") && log.contains("cannot open"), "{log}");
    }
}
