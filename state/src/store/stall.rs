//! Notices when the state thread is busy for so long that lease renewals may time out behind it.

use std::time::{Duration, Instant};

/// Work that takes this long is a stall. It is half of the shortest TTL.
const STALL_MIN: Duration = Duration::from_secs(1);

/// How long clients get after a stall to repeat their renewals.
const RECOVERY: Duration = Duration::from_secs(2);

/// Endless stalls must not keep leases alive forever.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The recent stalls of one state thread.
#[derive(Default)]
pub(super) struct Stalls {
    busy_since: Option<Instant>,
    last: Option<Stall>,
}

/// One stall, or several without time to recover between them.
#[derive(Clone, Copy)]
struct Stall {
    began: Instant,
    recovered: Instant,
}

impl Stalls {
    pub(super) fn begin_work(&mut self, now: Instant) {
        self.busy_since = Some(now);
    }

    pub(super) fn end_work(&mut self, now: Instant) {
        self.last = self.current(now);
        self.busy_since = None;
    }

    /// For how long renewals may have been held up, or zero once clients have had time to recover.
    pub(super) fn delay(&self, now: Instant) -> Duration {
        self.current(now).map_or(Duration::ZERO, |stall| DELAY_MAX.min(now - stall.began))
    }

    fn current(&self, now: Instant) -> Option<Stall> {
        let recent = self.last.filter(|last| self.busy_since.unwrap_or(now) < last.recovered);
        match self.busy_since {
            Some(since) if now - since >= STALL_MIN => {
                let began = recent.map_or(since, |recent| recent.began);
                Some(Stall { began, recovered: now + RECOVERY })
            }
            _ => recent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_delay_expiry_until_clients_have_recovered_but_not_forever() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut stalls = Stalls::default();
        stalls.begin_work(at(0));
        assert_eq!(stalls.delay(at(999)).as_millis(), 0);
        assert_eq!(stalls.delay(at(4_000)).as_millis(), 4_000);
        stalls.end_work(at(5_000));
        assert_eq!(stalls.delay(at(6_999)).as_millis(), 6_999);
        assert_eq!(stalls.delay(at(7_000)).as_millis(), 0);
        stalls.begin_work(at(6_500));
        assert_eq!(stalls.delay(at(9_000)).as_millis(), 9_000);
        assert_eq!(stalls.delay(at(99_000)), DELAY_MAX);
    }
}
