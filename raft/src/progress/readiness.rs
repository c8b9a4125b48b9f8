//! Decides when a node that is at fault stops being ready.
//!
//! That takes longer than stepping aside, because proxies then close the node's streams.

use std::time::Duration;

use api::stall::Stage;

use super::TICK;

/// The state of the readiness check `progress`.
#[derive(Default)]
pub(super) struct Readiness {
    at_fault_for: Duration,
    sound_for: Duration,
    failing: Option<Stage>,
    pub(super) failing_for: Duration,
}

impl Readiness {
    /// Takes one tick's sample, and returns the stage for which the check fails.
    ///
    /// It passes while `most_are_at_fault`: each of those nodes may still serve other groups.
    pub(super) fn sample(
        &mut self,
        fault: Option<Stage>,
        most_are_at_fault: bool,
        timeout: Duration,
    ) -> Option<Stage> {
        if fault.is_some() {
            self.at_fault_for += TICK;
            self.sound_for = Duration::ZERO;
        } else {
            self.sound_for += TICK;
        }

        // A fault needs one timeout to be found again, so only a longer pause shows its end.
        if most_are_at_fault || self.sound_for >= 2 * timeout {
            *self = Self::default();
        } else if self.at_fault_for > timeout {
            self.failing = fault.or(self.failing);
        }
        if self.failing.is_some() {
            self.failing_for += TICK;
        }
        self.failing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_or_recurring_fault_fails_the_check_unless_most_nodes_have_one() {
        // `x` is a fault of this node, and `m` one of most nodes.
        for (faults, expected) in [
            ("xx....xx", "........"),
            ("xxx.....", "..xxxx.."),
            ("x..x..x.", "......xx"),
            ("xxxmm", "..x.."),
        ] {
            let mut readiness = Readiness::default();
            let failing = faults.chars().map(|sign| {
                let fault = (sign != '.').then_some(Stage::Sync);
                readiness.sample(fault, sign == 'm', 2 * TICK).map_or('.', |_| 'x')
            });
            assert_eq!(String::from_iter(failing), expected);
        }
    }
}
