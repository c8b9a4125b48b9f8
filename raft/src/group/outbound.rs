//! Outbound: what the leader of a move's source keeps in memory. Safety depends on none of it.
//!
//! It refuses commands for frozen shards before they are proposed, because each retry would be
//! a log entry. The check when they are applied stays the one that counts.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use api::codec::Reader;
use api::{ApplyError, CommandResult, Epoch, Header, MoveId, ShardSet};

/// The round trips of one part of a move: the pull, and the entry that imports it.
pub const PART_TRIPS: u32 = 2;

/// A refusal ends by itself, so that a node that leads again does not go by an old one.
pub const FROZEN_FOR: Duration = Duration::from_secs(1);

/// Writers that outrun a copy are served for so long plus a round trip, which a batch takes.
const SERVED_FOR: Duration = Duration::from_millis(10);

/// And then refused for so many times as long.
const REFUSED_TIMES: u32 = 4;

/// For so long after each pull that asks for it, which is longer than a slow target takes.
const THROTTLED_FOR: Duration = Duration::from_secs(2);

/// The policy has a group send one move at a time.
#[derive(Default)]
pub struct Outbound {
    refused: Mutex<Option<(ShardSet, Instant)>>,
    /// Until when the refusal is repeated, and for how long writers are served in between.
    throttled: Mutex<Option<(Instant, Duration)>>,
    /// The move, the parts that its target has, and since when.
    progress: Mutex<Option<(MoveId, u64, Instant)>>,
}

/// The places in a batch of the commands that were taken out.
pub(crate) struct Refused(Vec<usize>);

impl Outbound {
    /// These shards are frozen, and no others.
    pub fn set_frozen(&self, shards: ShardSet) {
        *self.refused.lock() = Some((shards, Instant::now() + FROZEN_FOR));
    }

    /// Slows the writers of these shards down, for as long as it is called.
    pub fn throttle(&self, shards: ShardSet, round_trip: Duration) {
        self.refused.lock().get_or_insert((shards, Instant::now())).0 = shards;
        let end = Instant::now() + THROTTLED_FOR + PART_TRIPS * round_trip;
        *self.throttled.lock() = Some((end, SERVED_FOR + round_trip));
    }

    /// Notes that the target has at least so many parts. Returns for how long it has had no more.
    pub fn progress(&self, id: MoveId, parts: u64) -> Duration {
        let mut progress = self.progress.lock();
        progress.take_if(|(known, had, _)| (id, parts) > (*known, *had));
        progress.get_or_insert((id, parts, Instant::now())).2.elapsed()
    }

    /// The group has heard the decision of a move, which need not be the one that it sends.
    pub fn concluded(&self, id: MoveId) {
        if self.progress.lock().take_if(|(sent, ..)| *sent == id).is_some() {
            self.reset();
        }
    }

    /// Forgets everything.
    pub fn reset(&self) {
        self.refused.lock().take();
        self.throttled.lock().take();
        self.progress.lock().take();
    }

    /// The batch that begins a throttle's next refusal passes, so that a lone writer gets through.
    fn refused_now(&self) -> Option<ShardSet> {
        let mut refused = self.refused.lock();
        let ((shards, until), now) = (refused.as_mut()?, Instant::now());
        if now < *until {
            return Some(*shards);
        }
        let (end, served) = (*self.throttled.lock())?;
        if now >= *until + served && now < end {
            *until = now + REFUSED_TIMES * served;
        }
        None
    }

    /// Takes the refused commands out of a batch.
    pub(crate) fn filter(&self, commands: &mut Vec<Bytes>) -> Refused {
        let mut places = Vec::new();
        if let Some(shards) = self.refused_now() {
            for (place, form) in std::mem::take(commands).into_iter().enumerate() {
                match Header::decode(&mut Reader::new(form.clone())) {
                    Ok(header) if shards.contains(header.shard) => places.push(place),
                    _ => commands.push(form),
                }
            }
        }
        Refused(places)
    }
}

impl Refused {
    /// The answers to the whole batch, from those to what was proposed.
    pub(crate) fn among(self, mut answers: Vec<CommandResult>) -> Vec<CommandResult> {
        for place in self.0 {
            // With too few answers, the writer calls the rest unknown.
            if place <= answers.len() {
                answers.insert(
                    place,
                    CommandResult::Rejected(ApplyError::NotOwner { epoch: Epoch(0) }),
                );
            }
        }
        answers
    }
}

#[cfg(test)]
mod tests;
