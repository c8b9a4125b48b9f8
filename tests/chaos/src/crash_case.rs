//! Crash cases: pairs of a crash point and a scenario that reaches it.
//!
//! Several scenarios can reach the same point, and the crash leaves different state in each. For
//! example, the renamed file is the identity in one scenario and a snapshot in another.

use std::fmt;

use failpoints::CrashPoint;
use rand::RngExt;
use rand::rngs::SmallRng;

/// What the cluster is doing when a process crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scenario {
    /// Empty nodes bootstrap a cluster.
    Bootstrap,
    /// A node restarts with its existing data.
    Start,
    /// A node starts on states that an older release had open during a power loss.
    PowerLoss,
    /// Clients write.
    Writes,
    /// All nodes restart, and some become leaders.
    Leading,
    /// A group elects a new leader.
    Election,
    /// A former leader returns with entries that no other node has.
    Truncation,
    /// A node takes snapshots, and purges its log behind them.
    Snapshot,
    /// A node installs a snapshot, because the others have purged the entries it lacks.
    Install,
    /// A node shrinks a state file after its rows were deleted.
    Reclaim,
    /// A node shuts down gracefully.
    Stop,
    /// An empty node joins.
    Join,
    /// A drained node is removed.
    Remove,
    /// A node is drained.
    Drain,
    /// A drained node is undrained.
    Undrain,
    /// The target of a move is down while its shards are frozen.
    Abort,
    /// Busy shards move between groups.
    Move,
    /// A group is added.
    Grow,
    /// A group is removed.
    Shrink,
    /// The last groups are removed, and another is added.
    Close,
}

/// A crash point in a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CrashCase {
    /// What the cluster is doing.
    pub scenario: Scenario,
    /// Where the process crashes.
    pub point: CrashPoint,
}

impl Scenario {
    const ALL: [Self; 20] = [
        Self::Bootstrap,
        Self::Start,
        Self::PowerLoss,
        Self::Writes,
        Self::Leading,
        Self::Election,
        Self::Truncation,
        Self::Snapshot,
        Self::Install,
        Self::Reclaim,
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

    /// The scenario's name in histories.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bootstrap => "founding",
            Self::Start => "start",
            Self::PowerLoss => "power-loss",
            Self::Writes => "writes",
            Self::Leading => "leading",
            Self::Election => "election",
            Self::Truncation => "truncation",
            Self::Snapshot => "snapshot",
            Self::Install => "install",
            Self::Reclaim => "reclaim",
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

    /// Whether the scenario changes the cluster's membership.
    pub fn is_change(self) -> bool {
        matches!(self, Self::Join | Self::Remove | Self::Drain | Self::Undrain)
    }

    /// Whether the scenario changes groups or moves shards.
    pub fn is_resharding(self) -> bool {
        matches!(self, Self::Abort | Self::Move | Self::Grow | Self::Shrink | Self::Close)
    }

    /// How many nodes can be armed at once in this scenario, each with its own case.
    pub fn victims_max(self) -> usize {
        match self {
            Self::Bootstrap => 5,
            Self::Leading | Self::Truncation => 1,
            _ => 2,
        }
    }
}

impl CrashCase {
    /// Returns all cases: each crash point in each of its scenarios.
    pub fn all() -> Vec<Self> {
        let of = |scenario| {
            let points =
                CrashPoint::ALL.iter().filter(move |point| scenarios(**point).contains(&scenario));
            points.map(move |point| Self { scenario, point: *point })
        };
        Scenario::ALL.into_iter().flat_map(of).collect()
    }

    /// Whether the subject of a membership change reaches this point, and the other nodes do not.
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

    /// Chooses the visit to the crash point at which the process crashes. `groups` is the number
    /// of states that a node opens.
    pub fn visit(self, rng: &mut SmallRng, groups: u64) -> u64 {
        use CrashPoint as P;
        match (self.scenario, self.point) {
            // The identity is written three times: without a cluster, as a member, and once the log
            // exists. Markers come later.
            (Scenario::Bootstrap, P::FileWritten | P::FileSynced | P::FileRenamed) => {
                rng.random_range(1..=3)
            }
            // The edition comes first.
            (Scenario::Snapshot, P::FileRenamed) => 1 + rng.random_range(1..=2),
            // Once for each start.
            (Scenario::Start, point) if point != P::StateSynced => 1,
            (Scenario::Start | Scenario::PowerLoss, _) => rng.random_range(1..=groups),
            (Scenario::Writes, _) => rng.random_range(1..=60),
            (Scenario::Leading, _) => rng.random_range(1..=20),
            (Scenario::Election | Scenario::Snapshot, _) => rng.random_range(1..=2),
            (
                Scenario::Bootstrap
                | Scenario::Truncation
                | Scenario::Install
                | Scenario::Reclaim
                | Scenario::Stop,
                _,
            ) => 1,
            (Scenario::Join | Scenario::Remove | Scenario::Drain | Scenario::Undrain, _) => 1,
            (
                Scenario::Abort
                | Scenario::Move
                | Scenario::Grow
                | Scenario::Shrink
                | Scenario::Close,
                _,
            ) => 1,
        }
    }
}

impl fmt::Display for CrashCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.point.name(), self.scenario.name())
    }
}

/// The scenarios that reach a crash point. Every new crash point needs an entry here.
fn scenarios(point: CrashPoint) -> &'static [Scenario] {
    use CrashPoint as P;
    match point {
        P::FileWritten | P::FileSynced => &[Scenario::Bootstrap, Scenario::Start],
        P::FileRenamed => &[Scenario::Bootstrap, Scenario::Start, Scenario::Snapshot],
        P::JournalLanding | P::JournalLanded | P::StateSynced => &[Scenario::Start],
        P::StateDiscarded | P::StateMarked | P::StateMarkedClean => &[Scenario::PowerLoss],
        P::LogWriting
        | P::JournalWritten
        | P::LogSynced
        | P::StateApplied
        | P::EntriesAcknowledging => &[Scenario::Writes],
        P::LayerFrozen | P::CheckpointWritten | P::StateCommitted => &[Scenario::Snapshot],
        P::EntriesSending => &[Scenario::Leading],
        P::VoteSaving | P::VoteSaved | P::VoteResponding => &[Scenario::Election],
        P::TailCutting | P::TailCut => &[Scenario::Truncation],
        P::PurgeMarked
        | P::SliceDeleted
        | P::SnapshotWritten
        | P::SnapshotSynced
        | P::SnapshotNamed
        | P::SnapshotPruned => &[Scenario::Snapshot],
        P::ChunkReceived
        | P::SnapshotReceived
        | P::SnapshotUnpacked
        | P::SnapshotAccepted
        | P::SnapshotKept
        | P::StateReopened => &[Scenario::Install],
        P::ShrinkCopied => &[Scenario::Reclaim],
        P::ShrinkRenamed => &[Scenario::Reclaim, Scenario::Install],
        P::LogMarkedClean => &[Scenario::Stop],
        P::ClusterAdopting
        | P::ClusterAdopted
        | P::RaftStartRecorded
        | P::MembershipWriting
        | P::MembershipWritten
        | P::ClusterRegistering
        | P::ClusterRegistered
        | P::ShardsTaken => &[Scenario::Bootstrap],
        P::NodeRegistered | P::NodeJoining => &[Scenario::Join],
        P::AdminOpAccepted | P::PlacementChanged => &[Scenario::Remove],
        P::TopologySaved => &[Scenario::Undrain],
        P::JointEntered | P::LearnerDropped | P::ReplicaStateDeleted | P::ReplicaDeleted => {
            &[Scenario::Drain]
        }
        P::LearnerAdded | P::ReplicaCaughtUp | P::JointLeft => &[Scenario::Undrain],
        P::MoveAborted | P::MoveCancelled => &[Scenario::Abort],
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
        | P::MoveFinished => &[Scenario::Move],
        P::GroupOpened | P::GroupPrepared => &[Scenario::Grow],
        P::GroupEnded | P::GroupLogDeleted => &[Scenario::Shrink],
        P::GroupClosed => &[Scenario::Close],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_point_has_a_case_and_every_scenario_has_points() {
        let all = CrashCase::all();
        let points: BTreeSet<_> = all.iter().map(|case| case.point).collect();
        assert_eq!(points.len(), CrashPoint::ALL.len());
        let scenarios: BTreeSet<_> = all.iter().map(|case| case.scenario).collect();
        assert_eq!(scenarios.len(), Scenario::ALL.len());
        let names: BTreeSet<_> = all.iter().map(ToString::to_string).collect();
        assert_eq!(names.len(), all.len());
    }
}
