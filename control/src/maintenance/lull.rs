//! Makes a periodic check rarer while its inputs stay the same, and only time passes.

use std::time::Duration;

use tokio::time::Instant;

/// The pause between two checks is the time without a change, divided by this.
const PAUSE_DIVISOR: u32 = 4;

/// The longest pause. It is how late something may be done that only time makes due.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Since when the inputs have been the same, and when they were last checked.
pub(super) struct Lull<T> {
    inputs: Option<T>,
    since: Instant,
    checked_at: Instant,
}

impl<T: PartialEq> Lull<T> {
    pub(super) fn new() -> Self {
        Self { inputs: None, since: Instant::now(), checked_at: Instant::now() }
    }

    /// Returns whether to check now, and assumes that the caller then does.
    pub(super) fn is_due(&mut self, inputs: T) -> bool {
        let now = Instant::now();
        if self.inputs.as_ref() != Some(&inputs) {
            self.inputs = Some(inputs);
            self.since = now;
        }

        let pause = PAUSE_MAX.min((now - self.since) / PAUSE_DIVISOR);
        let is_due = now >= self.checked_at + pause;
        if is_due {
            self.checked_at = now;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn checks_become_rare_until_the_inputs_change() {
        let mut lull = Lull::new();
        let mut checks = Vec::new();
        for second in 0..600 {
            checks.extend(lull.is_due(second >= 598).then_some(second));
            tokio::time::advance(Duration::from_secs(1)).await;
        }

        assert!(checks.len() < 40 && checks.ends_with(&[598, 599]), "{checks:?}");
        assert!(checks.windows(2).all(|pair| pair[1] - pair[0] <= 30), "{checks:?}");
    }
}
