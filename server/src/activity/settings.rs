//! The log level and the threshold for slow requests, which an operator can override for a while.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::activity::{LOG_OVERRIDE_DEFAULT, LogLevel, LogOverride, LogReport};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tracing::info;

use crate::options::LogOptions;

/// The log settings that are in effect.
#[derive(Debug)]
pub(crate) struct LogSettings {
    configured: LogOptions,
    /// Every request reads this, so it is outside the lock.
    slow_request_ms: AtomicU64,
    /// Held while a change is applied, so that two changes cannot mix.
    active: Mutex<Option<ActiveOverride>>,
    changed: Notify,
}

#[derive(Clone, Copy, Debug)]
struct ActiveOverride {
    level: Option<LogLevel>,
    until: Instant,
}

impl LogSettings {
    pub(super) fn new(configured: LogOptions) -> Self {
        let slow_request_ms = AtomicU64::new(millis(configured.slow_request));
        Self { configured, slow_request_ms, active: Mutex::default(), changed: Notify::new() }
    }

    pub(super) fn is_slow(&self, duration_ms: f64) -> bool {
        let threshold_ms = self.slow_request_ms.load(Ordering::Relaxed);
        threshold_ms > 0 && duration_ms >= threshold_ms as f64
    }

    /// Replaces the current override. The caller has checked its duration.
    pub(crate) fn set(&self, change: LogOverride) {
        self.apply(&mut self.active.lock(), change);
        self.changed.notify_one();
    }

    /// Ends each override when its time has passed. Never returns.
    pub(crate) async fn expire_overrides(&self) {
        loop {
            match self.expire() {
                Some(until) => {
                    let _elapsed = timeout_at(until, self.changed.notified()).await;
                }
                None => self.changed.notified().await,
            }
        }
    }

    pub(crate) fn report(&self) -> LogReport {
        let active = *self.active.lock();
        let logger = self.configured.logger.as_deref();
        let level = match active.and_then(|active| active.level) {
            Some(level) => level.name(),
            None => logger.map_or("off", |logger| logger.configured_level()),
        };

        LogReport {
            level: level.to_owned(),
            slow_request_ms: self.slow_request_ms.load(Ordering::Relaxed),
            remaining_ms: active.map(|active| millis(active.until - Instant::now())),
            lines: logger.map(|logger| logger.recent_warnings()).unwrap_or_default(),
        }
    }

    /// Ends the override if it is due, or returns when it will be.
    fn expire(&self) -> Option<Instant> {
        let mut active = self.active.lock();
        let until = active.as_ref()?.until;
        if Instant::now() < until {
            return Some(until);
        }

        info!("the override of the log settings has ended");
        self.apply(&mut active, LogOverride::default());
        None
    }

    fn apply(&self, active: &mut Option<ActiveOverride>, change: LogOverride) {
        let LogOverride { level, slow_request_ms, for_ms } = change;
        let threshold_ms = slow_request_ms.unwrap_or(millis(self.configured.slow_request));
        self.slow_request_ms.store(threshold_ms, Ordering::Relaxed);
        if let Some(logger) = &self.configured.logger {
            logger.override_level(level);
        }

        let until = Instant::now() + for_ms.map_or(LOG_OVERRIDE_DEFAULT, Duration::from_millis);
        let overrides_any = level.is_some() || slow_request_ms.is_some();
        *active = overrides_any.then_some(ActiveOverride { level, until });
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_latest_override_decides_when_the_settings_return() {
        let settings = LogSettings::new(LogOptions::default());
        let mut expiry = pin!(settings.expire_overrides());
        for (for_ms, wait_ms, expected) in [
            (Some(100), 60, (50, Some(40))),
            (None, 1000, (50, Some(599_000))),
            (Some(100), 101, (500, None)),
        ] {
            settings.set(LogOverride { level: None, slow_request_ms: Some(50), for_ms });
            timeout(Duration::from_millis(wait_ms), &mut expiry).await.unwrap_err();
            let report = settings.report();
            assert_eq!((report.slow_request_ms, report.remaining_ms), expected);
        }
    }

    #[test]
    fn no_request_is_slow_with_a_threshold_of_zero() {
        let settings = LogSettings::new(LogOptions::default());
        assert!(settings.is_slow(500.0) && !settings.is_slow(499.9));
        settings.set(LogOverride { slow_request_ms: Some(0), ..LogOverride::default() });
        assert!(!settings.is_slow(1e9));
    }
}
