//! The in-memory state that the leader of a move's source group keeps. Safety depends on none of
//! it.
//!
//! The leader rejects commands for frozen shards before they are proposed, because each retry would
//! otherwise become a log entry. The check at apply time remains authoritative.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use api::codec::Reader;
use api::{ApplyError, Epoch, Header, MoveId, ShardSet};

use super::rejected::Rejected;

/// The round trips that one part of a move takes: the pull, and the entry that imports it.
pub const PART_TRIPS: u32 = 2;

/// How long commands for frozen shards are rejected. The rejection expires, so that a node that
/// becomes leader again does not act on an outdated freeze.
pub const FROZEN_FOR: Duration = Duration::from_secs(1);

/// While writers outrun a copy, each throttle cycle serves them for this long plus the round trip
/// that a batch takes.
const SERVED_FOR: Duration = Duration::from_millis(10);

/// Each throttle cycle then rejects writers for this multiple of the time that it served them.
const REJECTED_TIMES: u32 = 4;

/// How long the throttle lasts after each pull that requests it. This is longer than a slow target
/// takes between pulls.
const THROTTLED_FOR: Duration = Duration::from_secs(2);

/// The state of a group's outgoing move. The sharding policy gives a group one at a time.
#[derive(Default)]
pub struct Outbound {
    rejected: Mutex<Option<(ShardSet, Instant)>>,
    /// When the throttle ends, and for how long each of its cycles serves writers.
    throttled: Mutex<Option<(Instant, Duration)>>,
    /// The move, the number of parts that its target has, and when that number last grew.
    progress: Mutex<Option<(MoveId, u64, Instant)>>,
}

impl Outbound {
    /// Rejects commands for exactly these shards, for the next [`FROZEN_FOR`].
    pub fn set_frozen(&self, shards: ShardSet) {
        *self.rejected.lock() = Some((shards, Instant::now() + FROZEN_FOR));
    }

    /// Throttles writes to these shards. The throttle expires unless the call is repeated.
    pub fn throttle(&self, shards: ShardSet, round_trip: Duration) {
        self.rejected.lock().get_or_insert((shards, Instant::now())).0 = shards;
        let end = Instant::now() + THROTTLED_FOR + PART_TRIPS * round_trip;
        *self.throttled.lock() = Some((end, SERVED_FOR + round_trip));
    }

    /// Records that the target has at least `parts` parts. Returns the time since it last made
    /// progress.
    pub fn progress(&self, id: MoveId, parts: u64) -> Duration {
        let mut progress = self.progress.lock();
        progress.take_if(|(known, had, _)| (id, parts) > (*known, *had));
        progress.get_or_insert((id, parts, Instant::now())).2.elapsed()
    }

    /// Records that a move was decided, and resets the state if it is the group's outgoing move.
    pub fn concluded(&self, id: MoveId) {
        if self.progress.lock().take_if(|(sent, ..)| *sent == id).is_some() {
            self.reset();
        }
    }

    /// Clears the frozen shards, the throttle and the progress.
    pub fn reset(&self) {
        self.rejected.lock().take();
        self.throttled.lock().take();
        self.progress.lock().take();
    }

    /// Returns the shards whose commands are rejected now. The batch that starts a throttle's next
    /// rejection period is let through, so that a lone writer makes progress.
    fn rejected_now(&self) -> Option<ShardSet> {
        let mut rejected = self.rejected.lock();
        let (shards, until) = rejected.as_mut()?;
        let now = Instant::now();
        if now < *until {
            return Some(*shards);
        }
        let (end, served) = (*self.throttled.lock())?;
        if now >= *until + served && now < end {
            *until = now + REJECTED_TIMES * served;
        }
        None
    }

    /// Removes the rejected commands from a batch, and returns their positions.
    pub(crate) fn filter(&self, commands: &mut Vec<Bytes>) -> Rejected {
        let mut places = Vec::new();
        if let Some(shards) = self.rejected_now() {
            let is_rejected = |encoded: &Bytes| {
                let header = Header::decode(&mut Reader::new(encoded.clone()));
                header.is_ok_and(|header| shards.contains(header.shard))
            };
            let rejected = commands.iter().enumerate().filter(|(_, encoded)| is_rejected(encoded));
            places.extend(rejected.map(|(place, _)| place));
        }
        Rejected::remove(commands, places, ApplyError::NotOwner { epoch: Epoch(0) })
    }
}

#[cfg(test)]
mod tests;
