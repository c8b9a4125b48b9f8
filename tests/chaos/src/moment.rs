//! Moment: a crash point, and the scene in which a process comes to it.
//!
//! The same point may be reached in several scenes, and what a death leaves behind
//! differs: a file that is renamed is an identity here and a snapshot there.

use std::fmt;

use failpoints::CrashPoint;
use rand::RngExt;
use rand::rngs::SmallRng;

/// What a cluster does when a process is to die.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scene {
    /// Empty nodes become a cluster.
    Founding,
    /// A node starts from what it has.
    Start,
    /// A node starts after its machine went down.
    PowerLoss,
    /// Clients write.
    Writes,
    /// All nodes come back, and some of them lead.
    Leading,
    /// A leader is gone.
    Election,
    /// A leader comes back with entries that nobody else has.
    Truncation,
    /// A node takes snapshots, and purges its log behind them.
    Snapshot,
    /// A node was away for longer than the others keep their log.
    Install,
    /// A node is told to stop.
    Stop,
    /// An empty node joins.
    Join,
    /// A drained node is removed.
    Remove,
    /// A node gives its replicas up.
    Drain,
    /// It takes them again.
    Undrain,
    /// The target of a move is gone while its shards are frozen.
    Abort,
    /// Busy shards move there and back.
    Move,
    /// A group is added.
    Grow,
    /// A group is removed.
    Shrink,
    /// The last groups are removed, and another is added.
    Close,
}

/// A point in a scene.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// What happens meanwhile.
    pub scene: Scene,
    /// Where the process dies.
    pub point: CrashPoint,
}

impl Scene {
    const ALL: [Self; 19] = [
        Self::Founding,
        Self::Start,
        Self::PowerLoss,
        Self::Writes,
        Self::Leading,
        Self::Election,
        Self::Truncation,
        Self::Snapshot,
        Self::Install,
        Self::Stop,
        Self::Join,
        Self::Remove,
        Self::Drain,
        Self::Undrain,
        Self::Abort,
        Self::Move,
        Self::Grow,
        Self::Shrink,
        Self::Close,
    ];

    /// What histories call it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Founding => "founding",
            Self::Start => "start",
            Self::PowerLoss => "power-loss",
            Self::Writes => "writes",
            Self::Leading => "leading",
            Self::Election => "election",
            Self::Truncation => "truncation",
            Self::Snapshot => "snapshot",
            Self::Install => "install",
            Self::Stop => "stop",
            Self::Join => "join",
            Self::Remove => "remove",
            Self::Drain => "drain",
            Self::Undrain => "undrain",
            Self::Abort => "abort",
            Self::Move => "move",
            Self::Grow => "grow",
            Self::Shrink => "shrink",
            Self::Close => "close",
        }
    }

    /// Whether the cluster's nodes change in it.
    #[must_use]
    pub fn is_change(self) -> bool {
        matches!(self, Self::Join | Self::Remove | Self::Drain | Self::Undrain)
    }

    /// Whether its groups change or its shards move in it.
    #[must_use]
    pub fn is_resharding(self) -> bool {
        matches!(self, Self::Abort | Self::Move | Self::Grow | Self::Shrink | Self::Close)
    }

    /// How many nodes may be set to die in it at once, each at a moment of its own.
    #[must_use]
    pub fn victims_max(self) -> usize {
        match self {
            Self::Founding => 5,
            Self::Leading | Self::Truncation => 1,
            _ => 2,
        }
    }
}

impl Moment {
    /// Every moment: each point in each scene that it belongs to.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let of = |scene| {
            let points =
                CrashPoint::ALL.iter().filter(move |point| scenes(**point).contains(&scene));
            points.map(move |point| Self { scene, point: *point })
        };
        Scene::ALL.into_iter().flat_map(of).collect()
    }

    /// Whether the node that a change is about comes there, and not any of the others.
    #[must_use]
    pub fn is_of_the_subject(self) -> bool {
        use CrashPoint as P;
        matches!(
            self.point,
            P::NodeJoining
                | P::AdminOpAccepted
                | P::TopologySaved
                | P::ReplicaCaughtUp
                | P::ReplicaStateDeleted
                | P::ReplicaDeleted
        )
    }

    /// At which of its visits the process dies. `markers` is how many of them a
    /// node writes when it starts: one per group.
    pub fn visit(self, dice: &mut SmallRng, markers: u64) -> u64 {
        use CrashPoint as P;
        match (self.scene, self.point) {
            // The identity is written as one that belongs nowhere, then as a member,
            // then as one that has a log. Markers come later.
            (Scene::Founding, P::FileWritten | P::FileSynced | P::FileRenamed) => {
                dice.random_range(1..=3)
            }
            // The edition and the markers come first.
            (Scene::Snapshot, P::FileRenamed) => 1 + markers + dice.random_range(1..=2),
            // Once for each start, before the markers.
            (Scene::Start, P::JournalLanding | P::JournalLanded) => 1,
            (Scene::Start | Scene::PowerLoss, _) => dice.random_range(1..=markers),
            (Scene::Stop, P::StateSynced | P::StateMarkedClean) => dice.random_range(1..=markers),
            (Scene::Writes, _) => dice.random_range(1..=60),
            (Scene::Leading, _) => dice.random_range(1..=20),
            (Scene::Election | Scene::Snapshot, _) => dice.random_range(1..=2),
            (Scene::Founding | Scene::Truncation | Scene::Install | Scene::Stop, _) => 1,
            (Scene::Join | Scene::Remove | Scene::Drain | Scene::Undrain, _) => 1,
            (Scene::Abort | Scene::Move | Scene::Grow | Scene::Shrink | Scene::Close, _) => 1,
        }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.point.name(), self.scene.name())
    }
}

/// Where a point is looked for. A point that is new must be given a place here.
fn scenes(point: CrashPoint) -> &'static [Scene] {
    use CrashPoint as P;
    match point {
        P::FileWritten | P::FileSynced => &[Scene::Founding, Scene::Start],
        P::FileRenamed => &[Scene::Founding, Scene::Start, Scene::Snapshot],
        P::JournalLanding | P::JournalLanded | P::StateMarked => &[Scene::Start],
        P::StateDiscarded => &[Scene::PowerLoss],
        P::LogWriting
        | P::JournalWritten
        | P::LogSynced
        | P::StateApplied
        | P::StateCommitted
        | P::EntriesAcknowledging => &[Scene::Writes],
        P::EntriesSending => &[Scene::Leading],
        P::VoteSaving | P::VoteSaved | P::VoteResponding => &[Scene::Election],
        P::TailCutting | P::TailCut => &[Scene::Truncation],
        P::PurgeMarked
        | P::SliceDeleted
        | P::SnapshotWritten
        | P::SnapshotSynced
        | P::SnapshotNamed
        | P::SnapshotPruned => &[Scene::Snapshot],
        P::ChunkReceived
        | P::SnapshotReceived
        | P::SnapshotUnpacked
        | P::SnapshotAccepted
        | P::SnapshotKept
        | P::StateClosed
        | P::StateReplaced
        | P::StateUnlocked
        | P::StateReopened => &[Scene::Install],
        P::StateSynced | P::StateMarkedClean | P::LogMarkedClean => &[Scene::Stop],
        P::ClusterAdopting
        | P::ClusterAdopted
        | P::RaftStartRecorded
        | P::MembershipWriting
        | P::MembershipWritten
        | P::ClusterRegistering
        | P::ClusterRegistered
        | P::ShardsTaken => &[Scene::Founding],
        P::NodeRegistered | P::NodeJoining => &[Scene::Join],
        P::AdminOpAccepted | P::PlacementChanged => &[Scene::Remove],
        P::TopologySaved => &[Scene::Undrain],
        P::JointEntered | P::LearnerDropped | P::ReplicaStateDeleted | P::ReplicaDeleted => {
            &[Scene::Drain]
        }
        P::LearnerAdded | P::ReplicaCaughtUp | P::JointLeft => &[Scene::Undrain],
        P::MoveAborted | P::MoveCancelled => &[Scene::Abort],
        P::MoveBegun
        | P::MoveReceiving
        | P::MoveSending
        | P::MoveImported
        | P::MoveFrozen
        | P::MoveComplete
        | P::MoveCommitted
        | P::MoveActivated
        | P::MoveReleased
        | P::MoveCleared
        | P::MoveFinished => &[Scene::Move],
        P::GroupOpened | P::GroupPrepared => &[Scene::Grow],
        P::GroupEnded | P::GroupLogDeleted => &[Scene::Shrink],
        P::GroupClosed => &[Scene::Close],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_point_has_a_moment_and_every_scene_has_points() {
        let all = Moment::all();
        let points: BTreeSet<_> = all.iter().map(|moment| moment.point).collect();
        assert_eq!(points.len(), CrashPoint::ALL.len());
        let scenes: BTreeSet<_> = all.iter().map(|moment| moment.scene).collect();
        assert_eq!(scenes.len(), Scene::ALL.len());
        let names: BTreeSet<_> = all.iter().map(ToString::to_string).collect();
        assert_eq!(names.len(), all.len());
    }
}
