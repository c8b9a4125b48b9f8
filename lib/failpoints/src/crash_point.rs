//! Crash point: a moment at which a process may die.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::ARMED;

/// Names the point at which this process dies, and at which visit: `log-synced:3`.
const VARIABLE: &str = "RDB_CRASH_AT";

macro_rules! crash_points {
    ($($point:ident $name:literal $doc:literal;)*) => {
        /// Moments between two steps from which a restart must recover.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum CrashPoint {
            $(#[doc = $doc] $point,)*
        }

        impl CrashPoint {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$point),*];

            /// What `RDB_CRASH_AT` calls it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$point => $name,)*
                }
            }
        }
    };
}

crash_points! {
    FileWritten "file-written" "A small file is written under its temporary name, not synced.";
    FileSynced "file-synced" "It is synced, and has its temporary name.";
    FileRenamed "file-renamed" "A file has its name, which is not synced.";

    LogWriting "log-writing" "A batch of the log is about to be written.";
    JournalWritten "journal-written" "A batch is in the log's journal, not synced.";
    JournalLanding "journal-landing" "The log's environment is about to take over batches.";
    JournalLanded "journal-landed" "It has, durably, and the journal still has them.";
    LogSynced "log-synced" "A batch of the log is synced, but that is not reported yet.";
    VoteSaving "vote-saving" "A vote is about to be written.";
    VoteSaved "vote-saved" "A vote is synced, but that is not reported yet.";
    TailCutting "tail-cutting" "Entries that lost against a leader's are about to go.";
    TailCut "tail-cut" "They are gone, durably.";
    PurgeMarked "purge-marked" "The log knows that entries are purged; all of them are there.";
    SliceDeleted "slice-deleted" "A slice of purged entries is gone.";
    LogMarkedClean "log-marked-clean" "The log says that it was closed cleanly.";

    StateDiscarded "state-discarded" "A state that cannot be trusted is gone.";
    StateMarked "state-marked" "The marker says that the state is in use.";
    StateApplied "state-applied" "Entries are applied in a transaction that is not committed.";
    StateCommitted "state-committed" "It is committed, but that is not reported yet.";
    StateSynced "state-synced" "The state is synced for a clean close.";
    StateMarkedClean "state-marked-clean" "The marker says that it was closed cleanly.";

    SnapshotWritten "snapshot-written" "A snapshot is written, not synced.";
    SnapshotSynced "snapshot-synced" "It is synced, and has a temporary name.";
    SnapshotNamed "snapshot-named" "The snapshot has its name, durably.";
    SnapshotPruned "snapshot-pruned" "Old snapshots are gone.";

    ChunkReceived "chunk-received" "A piece of a snapshot is written where it arrives.";
    SnapshotReceived "snapshot-received" "A snapshot arrived and is synced.";
    SnapshotUnpacked "snapshot-unpacked" "It is unpacked, checked and synced beside the state.";
    SnapshotAccepted "snapshot-accepted" "It is about to be given to openraft.";
    SnapshotKept "snapshot-kept" "It is kept as the newest, durably; the state is the old one.";
    StateClosed "state-closed" "The old state is closed.";
    StateReplaced "state-replaced" "The new data file is in its place, not synced.";
    StateUnlocked "state-unlocked" "The old lock file is gone, and both are durable.";
    StateReopened "state-reopened" "The new state is open, but that is not reported yet.";

    EntriesSending "entries-sending" "A leader is about to send entries.";
    EntriesAcknowledging "entries-acknowledging" "A follower is about to say that it has entries.";
    VoteAnswering "vote-answering" "A member is about to answer who asked for its vote.";

    ClusterAdopting "cluster-adopting" "A node is about to become a member.";
    ClusterAdopted "cluster-adopted" "It has, durably, but that is not reported yet.";
    RaftNoted "raft-noted" "The identity says that a log must be there.";
    MembershipWriting "membership-writing" "A group's first membership is about to be written.";
    MembershipWritten "membership-written" "That membership is written.";
    ClusterRegistering "cluster-registering" "The cluster's first state is about to be written.";
    ClusterRegistered "cluster-registered" "That state is written.";
    ShardsTaken "shards-taken" "A group owns its shards.";

    NodeRegistered "node-registered" "A member has registered a node, which is not told yet.";
    NodeJoining "node-joining" "A node was told its id, and has not written it.";
    TopologySaved "topology-saved" "A new topology is on the disk; nothing has acted on it.";
    OrderTaken "order-taken" "The meta group has an operator's order, who is not told yet.";
    PlacementChanged "placement-changed" "The meta leader has changed a group's placement.";
    LearnerAdded "learner-added" "A leader has added a learner.";
    ReplicaCaughtUp "replica-caught-up" "A new replica has caught up, which is not reported yet.";
    JointEntered "joint-entered" "A leader has committed a joint membership.";
    JointLeft "joint-left" "It has committed the new voters alone.";
    LearnerDropped "learner-dropped" "It has dropped a member, which is not reported yet.";
    ReplicaStateDeleted "replica-state-deleted" "A lost replica's state is gone, its log is there.";
    ReplicaDeleted "replica-deleted" "Its log is gone too, which is not reported yet.";
    GroupOpened "group-opened" "A new group's leader has reported that it leads.";
    GroupPrepared "group-prepared" "It has the fences of earlier drops, and no shard yet.";
    GroupClosed "group-closed" "A last group has stopped serving, which is not reported yet.";
    GroupEnded "group-ended" "The meta leader has ended an empty group.";
    GroupLogDeleted "group-log-deleted" "An ended group's log is gone, its state is there.";
    MoveBegun "move-begun" "The meta leader has begun a move.";
    MoveReceiving "move-receiving" "Its target expects the shards.";
    MoveSending "move-sending" "Its source notes which rows change.";
    MoveImported "move-imported" "The target has taken in a part that is not the last.";
    MoveFrozen "move-frozen" "The source has stopped serving the shards.";
    MoveComplete "move-complete" "The target has the last part, and nothing is decided.";
    MoveCommitted "move-committed" "The meta group has given it the shards.";
    MoveActivated "move-activated" "It serves them.";
    MoveReleased "move-released" "The source knows that it has lost them.";
    MoveCleared "move-cleared" "A group has deleted some of what a move left.";
    MoveFinished "move-finished" "It has reported that it is done with the move.";
    MoveAborted "move-aborted" "The meta group has aborted a move.";
    MoveCancelled "move-cancelled" "One of its groups has taken note of that.";
}

impl CrashPoint {
    /// Dies here, if this is the point and the visit that were chosen: at once, with
    /// nothing flushed and nothing dropped.
    ///
    /// # Panics
    ///
    /// If the variable is malformed or names an unknown point.
    #[inline]
    pub fn reached(self) {
        if ARMED {
            self.die_if_chosen();
        }
    }

    #[expect(clippy::print_stderr, reason = "the last words of a process that is about to die")]
    fn die_if_chosen(self) {
        static VISITS: AtomicU64 = AtomicU64::new(0);
        static CHOSEN: LazyLock<Option<(CrashPoint, u64)>> = LazyLock::new(|| {
            let text = std::env::var(VARIABLE).ok()?;
            let chosen = text.split_once(':').and_then(|(name, visit)| {
                let point = CrashPoint::ALL.iter().find(|point| point.name() == name)?;
                Some((*point, visit.parse().ok()?))
            });
            Some(chosen.unwrap_or_else(|| panic!("{VARIABLE}: `{text}` is not POINT:VISIT")))
        });
        let Some((point, visit)) = *CHOSEN else { return };
        if point == self && VISITS.fetch_add(1, Ordering::Relaxed) + 1 == visit {
            eprintln!("{}", self.last_words());
            std::process::abort();
        }
    }

    /// What a process prints before it dies here.
    #[must_use]
    pub fn last_words(self) -> String {
        format!("crash point {}: this process dies", self.name())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_point_has_a_name_of_its_own() {
        let names: BTreeSet<_> = CrashPoint::ALL.iter().map(|point| point.name()).collect();
        assert_eq!(names.len(), CrashPoint::ALL.len());
    }
}
