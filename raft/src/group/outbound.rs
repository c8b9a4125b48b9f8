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
use api::{ApplyError, CommandResult, Epoch, Header, MoveId, ShardSet};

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

/// The positions of the commands that were removed from a batch.
pub(crate) struct Rejected(Vec<usize>);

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
        let ((shards, until), now) = (rejected.as_mut()?, Instant::now());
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
            for (place, encoded) in std::mem::take(commands).into_iter().enumerate() {
                match Header::decode(&mut Reader::new(encoded.clone())) {
                    Ok(header) if shards.contains(header.shard) => places.push(place),
                    _ => commands.push(encoded),
                }
            }
        }
        Rejected(places)
    }
}

impl Rejected {
    /// Returns the results of the whole batch, by inserting the rejections among the results of the
    /// proposed commands.
    pub(crate) fn merge(self, mut results: Vec<CommandResult>) -> Vec<CommandResult> {
        for place in self.0 {
            // If results are missing, the writer reports the remaining commands as unknown.
            if place <= results.len() {
                results.insert(
                    place,
                    CommandResult::Rejected(ApplyError::NotOwner { epoch: Epoch(0) }),
                );
            }
        }
        results
    }
}

#[cfg(test)]
mod tests;
