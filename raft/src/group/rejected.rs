//! Takes single commands out of a batch before it is proposed, and gives them their results.

use bytes::Bytes;

use api::{ApplyError, CommandResult};

/// The commands that were removed from a batch.
pub(crate) struct Rejected {
    places: Vec<usize>,
    error: ApplyError,
}

impl Rejected {
    /// Removes the commands at these ascending `places`. Their result will be `error`.
    pub(crate) fn remove(commands: &mut Vec<Bytes>, places: Vec<usize>, error: ApplyError) -> Self {
        for place in places.iter().rev() {
            commands.remove(*place);
        }
        Self { places, error }
    }

    /// Returns the results of the whole batch, by inserting the rejections among the results of the
    /// proposed commands.
    pub(crate) fn merge(self, mut results: Vec<CommandResult>) -> Vec<CommandResult> {
        for place in self.places {
            // If results are missing, the writer reports the remaining commands as unknown.
            if place <= results.len() {
                results.insert(place, CommandResult::Rejected(self.error.clone()));
            }
        }
        results
    }
}
