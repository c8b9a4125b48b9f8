//! Named points at which a test can abort the process.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::ARMED;

/// Selects the point at which this process aborts, and on which visit: `log-synced:3`.
const VARIABLE: &str = "RDB_CRASH_AT";

macro_rules! crash_points {
    ($($point:ident $name:literal $doc:literal;)*) => {
        /// A point between two steps, at which a crash must be recoverable.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum CrashPoint {
            $(#[doc = $doc] $point,)*
        }

        impl CrashPoint {
            /// All crash points.
            pub const ALL: &'static [Self] = &[$(Self::$point),*];

            /// Returns the name that selects this point in `RDB_CRASH_AT`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$point => $name,)*
                }
            }
        }
    };
}

crash_points! {
    FileWritten "file-written" "A small file is written under its temporary name, but not synced.";
    FileSynced "file-synced" "A small file is synced, but not renamed yet.";
    FileRenamed "file-renamed" "A file is renamed, but its directory is not synced yet.";

    LogWriting "log-writing" "A log batch is about to be written.";
    JournalWritten "journal-written" "A log batch is written to the journal, but not synced.";
    JournalLanding "journal-landing" "A checkpoint of the journal is about to commit.";
    JournalLanded "journal-landed" "A checkpoint is durable; the journal still has its batches.";
    LogSynced "log-synced" "A log batch is synced, but not acknowledged yet.";
    VoteSaving "vote-saving" "A vote is about to be written.";
    VoteSaved "vote-saved" "A vote is synced, but not acknowledged yet.";
    TailCutting "tail-cutting" "Entries that conflict with the leader's are about to be truncated.";
    TailCut "tail-cut" "The truncation of conflicting entries is durable.";
    PurgeMarked "purge-marked" "A purge is recorded, but none of its entries is deleted yet.";
    SliceDeleted "slice-deleted" "A slice of purged entries is deleted.";
    LogMarkedClean "log-marked-clean" "The log is marked as cleanly closed.";

    StateDiscarded "state-discarded" "A state that cannot be trusted is deleted.";
    StateMarked "state-marked" "A state that is about to be created is marked as not durable.";
    StateSynced "state-synced" "A state is opened and synced.";
    StateMarkedClean "state-marked-clean" "A state is marked as durable.";
    StateApplied "state-applied" "Entries are applied, but not visible yet.";
    LayerFrozen "layer-frozen" "A layer is frozen, and its checkpoint has not started.";
    CheckpointWritten "checkpoint-written" "A checkpoint's transaction is about to be committed.";
    StateCommitted "state-committed" "A checkpoint is durable, but not reported yet.";

    SnapshotWritten "snapshot-written" "A snapshot is written, but not synced.";
    SnapshotSynced "snapshot-synced" "A snapshot is synced under its temporary name.";
    SnapshotNamed "snapshot-named" "A snapshot is durably renamed to its final name.";
    SnapshotPruned "snapshot-pruned" "Old snapshots are deleted.";

    ChunkReceived "chunk-received" "A chunk of an incoming snapshot is written.";
    SnapshotReceived "snapshot-received" "An incoming snapshot is complete and synced.";
    SnapshotUnpacked "snapshot-unpacked" "A snapshot is unpacked, verified and synced, but unused.";
    SnapshotAccepted "snapshot-accepted" "A received snapshot is about to be passed to openraft.";
    SnapshotKept "snapshot-kept" "A received snapshot is durably stored; the state is the old one.";
    StateReopened "state-reopened" "The new state is open, but not reported yet.";

    ShrinkCopied "shrink-copied" "A compacted copy of a data file is complete, but unused.";
    ShrinkRenamed "shrink-renamed" "A new data file is in place, beside the old lock file.";

    EntriesSending "entries-sending" "A leader is about to send entries.";
    EntriesAcknowledging "entries-acknowledging" "A follower is about to acknowledge entries.";
    VoteResponding "vote-answering" "A member is about to respond to a vote request.";

    ClusterAdopting "cluster-adopting" "A node is about to become a member.";
    ClusterAdopted "cluster-adopted" "A node has durably become a member, but not reported it yet.";
    RaftStartRecorded "raft-noted" "The node's identity records that a log must exist.";
    MembershipWriting "membership-writing" "A group's first membership is about to be written.";
    MembershipWritten "membership-written" "A group's first membership is written.";
    ClusterRegistering "cluster-registering" "The cluster's initial state is about to be written.";
    ClusterRegistered "cluster-registered" "The cluster's initial state is written.";
    ShardsTaken "shards-taken" "A group has taken ownership of its shards.";

    NodeRegistered "node-registered" "A member has registered a joining node, but not responded.";
    NodeJoining "node-joining" "A joining node has received its id, but not stored it yet.";
    TopologySaved "topology-saved" "A new topology is on disk, but has not taken effect yet.";
    AdminOpAccepted "order-taken" "An admin operation is committed, but not acknowledged yet.";
    PlacementChanged "placement-changed" "The meta leader has changed a group's placement.";
    LearnerAdded "learner-added" "A leader has added a learner.";
    ReplicaCaughtUp "replica-caught-up" "A new replica has caught up, but not reported it yet.";
    JointEntered "joint-entered" "A leader has committed a joint membership.";
    JointLeft "joint-left" "A leader has committed the membership with only the new voters.";
    LearnerDropped "learner-dropped" "A leader has dropped a member, but not reported it yet.";
    ReplicaStateDeleted "replica-state-deleted" "A removed replica has a log left, but no state.";
    ReplicaDeleted "replica-deleted" "A removed replica is fully deleted, but not reported yet.";
    GroupOpened "group-opened" "A new group's leader has reported that it leads.";
    GroupPrepared "group-prepared" "A new group has the fences of earlier drops, but no shard yet.";
    GroupClosed "group-closed" "One of the last groups has stopped serving, but not reported it.";
    GroupEnded "group-ended" "The meta leader has ended an empty group.";
    GroupLogDeleted "group-log-deleted" "An ended group's log is deleted, but not its state.";
    MoveBegun "move-begun" "The meta leader has begun a move.";
    MoveReceiving "move-receiving" "A move's target is ready to receive the shards.";
    MoveSending "move-sending" "A move's source has started to track changed rows.";
    MoveImported "move-imported" "A move's target has imported a part other than the last.";
    MoveFrozen "move-frozen" "A move's source has stopped serving the shards.";
    MoveComplete "move-complete" "A move's target has the last part, but the move is undecided.";
    MoveCommitted "move-committed" "The meta group has assigned a move's shards to its target.";
    MoveActivated "move-activated" "A move's target has started serving the shards.";
    MoveReleased "move-released" "A move's source has recorded that it no longer owns the shards.";
    MoveCleared "move-cleared" "A group has deleted some of the rows that a move left behind.";
    MoveFinished "move-finished" "A group has reported that it has finished its part of a move.";
    MoveAborted "move-aborted" "The meta group has aborted a move.";
    MoveCancelled "move-cancelled" "The source or target of a move has recorded the abort.";
}

impl CrashPoint {
    /// Aborts the process if `RDB_CRASH_AT` selects this point and this visit. Nothing is flushed,
    /// and no destructors run.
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

    #[expect(clippy::print_stderr, reason = "the process aborts right after this message")]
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
            eprintln!("{}", self.crash_message());
            std::process::abort();
        }
    }

    /// Returns the message that a process prints before it aborts at this point.
    pub fn crash_message(self) -> String {
        format!("crash point {}: aborting the process", self.name())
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
