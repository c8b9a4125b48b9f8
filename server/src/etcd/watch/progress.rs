//! Decides when a stream can answer a progress request.
//!
//! The answer must not have a lower revision than an earlier response (WATCH-3), and busy watches
//! move on while the others catch up. So a request takes up to two rounds. The first waits for
//! watches that lag, and delays nothing. The second holds back the events after its target.

use std::collections::BTreeSet;
use std::time::Duration;

use api::service::ProgressTarget;
use tokio::sync::watch;
use tokio::time::Instant;

/// The longest time for which events are held back. The round then continues like a first one.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// The progress requests of one stream.
#[derive(Default)]
pub(super) struct Progress {
    /// The revision that the latest round waits for.
    target: watch::Sender<u64>,
    /// The revision at the latest request, until that is answered.
    requested: Option<u64>,
    /// The watches that have not reached the target, during a round.
    behind: Option<BTreeSet<i64>>,
    hold_until: Option<Instant>,
}

impl Progress {
    pub(super) fn subscribe(&self) -> ProgressTarget {
        ProgressTarget(self.target.subscribe())
    }

    /// Records a request. It does not restart a round, or frequent requests would starve.
    pub(super) fn request(&mut self, current: u64) {
        self.requested = Some(current);
    }

    /// Leaves the pending requests unanswered.
    pub(super) fn abandon(&mut self) {
        self.requested = None;
        self.behind = None;
        self.hold_until = None;
    }

    /// Records the position of a new or an open watch.
    pub(super) fn record(&mut self, id: i64, position: u64) {
        let Some(behind) = &mut self.behind else { return };
        if position < *self.target.borrow() {
            behind.insert(id);
        } else {
            behind.remove(&id);
        }
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.record(id, u64::MAX);
    }

    /// The highest revision that may be sent now.
    pub(super) fn ceiling(&self) -> u64 {
        self.hold_until.map_or(u64::MAX, |_| *self.target.borrow())
    }

    /// When to call [`Self::stop_holding`], if events are held back.
    pub(super) fn hold_until(&self) -> Option<Instant> {
        self.hold_until
    }

    pub(super) fn stop_holding(&mut self) {
        self.hold_until = None;
    }

    /// Starts and ends rounds, and returns the revision of an answer that is due. `sent` is the
    /// highest revision in any response, and `positions` has the id and position of each watch.
    pub(super) fn answer(
        &mut self,
        sent: u64,
        positions: &(impl Iterator<Item = (i64, u64)> + Clone),
    ) -> Option<u64> {
        if self.behind.is_none() {
            self.start_round(self.requested?.max(sent), positions.clone());
        }
        while self.behind.take_if(|behind| behind.is_empty()).is_some() {
            let target = *self.target.borrow();
            if target >= sent {
                self.requested.take_if(|requested| *requested <= target);
                self.hold_until = None;
                return Some(target);
            }
            self.hold_until = Some(Instant::now() + HOLD_MAX);
            self.start_round(sent, positions.clone());
        }
        None
    }

    fn start_round(&mut self, target: u64, positions: impl Iterator<Item = (i64, u64)>) {
        let behind = positions.filter(|(_, position)| *position < target);
        self.behind = Some(behind.map(|(id, _)| id).collect());
        self.target.send_replace(target);
    }
}
