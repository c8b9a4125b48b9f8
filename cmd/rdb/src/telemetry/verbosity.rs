//! Decides which lines are logged: by their level, and by the rate of those below `info`.

use std::time::{Duration, Instant};

use api::activity::LogLevel;
use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{EnvFilter, Layer};

/// The targets of rdb's own crates. An override leaves libraries alone, because they log raw bytes.
const OWN_TARGETS: [&str; 8] =
    ["archive::", "control::", "node::", "raft::", "rdb::", "server::", "state::", "wal::"];

/// Clients cause debug and trace lines, and must not fill the disk with them.
const DEBUG_LINES_PER_SECOND: u32 = 100;

/// Lines about clients stop at this count, which leaves room for the rare ones about the cluster.
const CLIENT_LINES_PER_SECOND: u32 = 90;

/// Returns the filter for a valid `log.level`, with another level for rdb's own crates.
pub(super) fn filter(configured: &str, own_level: Option<LogLevel>) -> EnvFilter {
    let mut directives = vec![configured.to_owned()];
    // At `info`, openraft logs every heartbeat.
    if !configured.contains("openraft") && !configured.eq_ignore_ascii_case("off") {
        directives.push("openraft=error".to_owned());
    }
    if let Some(level) = own_level {
        directives.extend(OWN_TARGETS.map(|target| format!("{target}={}", level.name())));
    }
    EnvFilter::builder().parse(directives.join(",")).expect("the log level was validated")
}

/// Drops rdb's own debug and trace lines beyond [`DEBUG_LINES_PER_SECOND`].
#[derive(Default)]
pub(super) struct DebugLimit {
    /// Held for a comparison only.
    current: Mutex<Option<Second>>,
}

struct Second {
    start: Instant,
    lines: u32,
}

impl DebugLimit {
    fn admit(&self, target: &str, now: Instant) -> bool {
        let mut current = self.current.lock();
        current.take_if(|second| now.duration_since(second.start) >= Duration::from_secs(1));

        let second = current.get_or_insert(Second { start: now, lines: 0 });
        let is_about_client = target.starts_with("server::");
        let lines_max =
            if is_about_client { CLIENT_LINES_PER_SECOND } else { DEBUG_LINES_PER_SECOND };
        let has_room = second.lines < lines_max;
        second.lines += u32::from(has_room);
        has_room
    }
}

impl<S: Subscriber> Layer<S> for DebugLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let line = event.metadata();
        let is_own = OWN_TARGETS.iter().any(|target| line.target().starts_with(target));
        !is_own || *line.level() <= Level::INFO || self.admit(line.target(), Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use tracing::enabled;
    use tracing_subscriber::Registry;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn an_override_changes_only_the_level_of_our_own_crates() {
        let subscriber = Registry::default().with(filter("info,wal=warn", Some(LogLevel::Debug)));
        tracing::subscriber::with_default(subscriber, || {
            assert!(enabled!(target: "wal::writer", Level::DEBUG));
            assert!(!enabled!(target: "wal::writer", Level::TRACE));
            assert!(enabled!(target: "walkdir", Level::WARN));
            assert!(!enabled!(target: "walkdir", Level::DEBUG));
            assert!(!enabled!(target: "h2::codec", Level::DEBUG));
        });
    }

    #[test]
    fn a_hundred_debug_lines_pass_in_each_second() {
        let limit = DebugLimit::default();
        let start = Instant::now();
        for now in [start, start + Duration::from_secs(1)] {
            let passed = |target| (0..1000).filter(|_| limit.admit(target, now)).count();
            assert_eq!([passed("server::activity"), passed("raft::request")], [90, 10]);
        }
    }

    #[test]
    fn openraft_logs_only_errors_unless_it_is_named() {
        assert!(filter("info", None).to_string().contains("openraft=error"));
        assert!(!filter("info,openraft=debug", None).to_string().contains("openraft=error"));
    }
}
