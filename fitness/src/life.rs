//! The states of a replica, and the transitions between them.

use api::stall::Stage;

use crate::input::Presence;

/// The state of this node's replica of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Life {
    /// The node has no replica.
    #[default]
    Absent,
    /// It is new. It neither counts for a majority nor serves.
    Copying,
    /// It has just been opened. It serves, but after a start its node is not ready yet.
    CatchingUp,
    /// It is sound.
    Serving,
    /// It is at fault at this stage. It counts for a majority, but does not serve.
    Aside(Stage),
    /// Its state will be replaced once that is permitted. It neither serves nor leads, and counts
    /// for a majority unless it is contradicted.
    Condemned(Cause),
    /// It is closed while its state is replaced.
    Replacing(Cause),
}

/// Why a state is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It differs from that of a majority.
    Outvoted,
    /// A leader lacks an entry that the replica has committed.
    Contradicted,
    /// It leaves no space to catch up, although a copy would fit.
    Overgrown,
    /// It has failed a check.
    Damaged,
}

impl Life {
    /// Returns the state after one tick, in which the rules have found this `fault` and `verdict`.
    pub(crate) fn next(
        self,
        presence: &Presence,
        fault: Option<Stage>,
        verdict: Option<Cause>,
    ) -> Self {
        match (presence, verdict, fault) {
            (Presence::Absent, ..) => Self::Absent,
            (Presence::Closed(cause), ..) => Self::Replacing(*cause),
            (_, Some(cause), _) => Self::Condemned(cause),
            (Presence::Copying, ..) => Self::Copying,
            (Presence::Open(_), _, Some(stage)) => Self::Aside(stage),
            (Presence::Open(replica), ..) => {
                let has_no_leader_yet = replica.since_contact.is_none()
                    && matches!(self, Self::Replacing(_) | Self::CatchingUp);
                if replica.is_behind || has_no_leader_yet {
                    Self::CatchingUp
                } else {
                    Self::Serving
                }
            }
        }
    }

    /// Whether requests use the replica.
    pub(crate) fn serves(self) -> bool {
        matches!(self, Self::CatchingUp | Self::Serving)
    }
}
