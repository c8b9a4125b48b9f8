//! Notices when the state thread is busy for so long that lease renewals may time out behind it.

use std::time::{Duration, Instant};

/// Work that takes this long is a stall. It is half of the shortest TTL.
const STALL_MIN: Duration = Duration::from_secs(1);

/// How long clients get after a stall to repeat their renewals. After a long one they get a quarter
/// of its length, because requests have piled up, and clients have backed off.
const RECOVERY_MIN: Duration = Duration::from_secs(2);

/// Endless stalls must not keep leases alive forever, so all but the longest count only this much.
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
    longest: Duration,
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
        let Some(stall) = self.current(now) else { return Duration::ZERO };
        (now - stall.began).min(stall.longest + DELAY_MAX)
    }

    fn current(&self, now: Instant) -> Option<Stall> {
        let recent = self.last.filter(|last| self.busy_since.unwrap_or(now) < last.recovered);
        match self.busy_since {
            Some(since) if now - since >= STALL_MIN => {
                let length = now - since;
                let recovered = now + RECOVERY_MIN.max(length / 4);
                let earlier = recent.unwrap_or(Stall { began: since, recovered, longest: length });
                Some(Stall {
                    began: earlier.began,
                    recovered: earlier.recovered.max(recovered),
                    longest: earlier.longest.max(length),
                })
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
        for second in 9..99 {
            stalls.end_work(at(second * 1_000));
            stalls.begin_work(at(second * 1_000));
        }
        assert_eq!(stalls.delay(at(99_000)), Duration::from_secs(5) + DELAY_MAX);
    }

    #[test]
    fn one_long_stall_counts_in_full_and_gets_a_longer_recovery() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut stalls = Stalls::default();
        stalls.begin_work(at(0));
        assert_eq!(stalls.delay(at(60)).as_secs(), 60);
        stalls.end_work(at(60));
        stalls.begin_work(at(61));
        stalls.end_work(at(62));
        assert_eq!(stalls.delay(at(74)).as_secs(), 74);
        assert_eq!(stalls.delay(at(75)).as_secs(), 0);
    }
}
