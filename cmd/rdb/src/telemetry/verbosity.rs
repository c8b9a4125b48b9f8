//! Decides which lines are logged: by their level, and by the rate of those below `info`.

use std::time::{Duration, Instant};

use api::activity::LogLevel;
use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{EnvFilter, Layer};

/// The targets of rdb's own crates. An override leaves libraries alone, because they log raw bytes.
const OWN_TARGETS: [&str; 7] =
    ["archive::", "control::", "raft::", "rdb::", "server::", "state::", "wal::"];

/// Clients cause debug and trace lines, and must not fill the disk with them.
const DEBUG_LINES_PER_SECOND: u32 = 100;

/// Returns the filter for a valid `log.level`, with another level for rdb's own crates.
pub(super) fn filter(configured: &str, own_level: Option<LogLevel>) -> EnvFilter {
    let mut directives = vec![configured.to_owned()];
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
    fn admit(&self, now: Instant) -> bool {
        let mut current = self.current.lock();
        current.take_if(|second| now.duration_since(second.start) >= Duration::from_secs(1));

        let second = current.get_or_insert(Second { start: now, lines: 0 });
        second.lines = second.lines.saturating_add(1);
        second.lines <= DEBUG_LINES_PER_SECOND
    }
}

impl<S: Subscriber> Layer<S> for DebugLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let line = event.metadata();
        let is_own = OWN_TARGETS.iter().any(|target| line.target().starts_with(target));
        !is_own || *line.level() <= Level::INFO || self.admit(Instant::now())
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
        let passed = (0..3000).filter(|ms| limit.admit(start + Duration::from_millis(*ms)));
        assert_eq!(passed.count(), 300);
    }
}
