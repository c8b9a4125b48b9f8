//! Tracks which changes the readers of one replica may still need.
//!
//! Transactions read their results from the history, and watches their events. A low disk or a
//! quota trims that history almost at once. An entry's timestamp does not say when it may go,
//! because a replica can take many seconds to apply it.

use crate::limits::{READ_TIME, TICK};

const SAMPLES: usize = (READ_TIME.as_millis() / TICK.as_millis()) as usize + 1;

/// The group time of the last visible entry at each recent tick, oldest first.
#[derive(Default)]
pub(crate) struct Horizon([Option<u64>; SAMPLES]);

impl Horizon {
    /// Takes one tick's sample, which is `None` if the replica does not serve.
    pub(crate) fn sample(&mut self, visible_ms: Option<u64>) {
        let [oldest, ..] = &mut self.0;
        *oldest = visible_ms;
        self.0.rotate_left(1);
    }

    /// Returns the group time up to which readers have had their time. A replica that stops serving
    /// keeps its horizon for that long, while its requests move to other replicas.
    pub(crate) fn time_ms(&self) -> Option<u64> {
        self.0.iter().flatten().next().copied()
    }
}
