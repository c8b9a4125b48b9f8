//! Deliberate bugs that the test suite must detect.

use std::sync::LazyLock;

use crate::ARMED;

/// Names the bug that is active in this process.
const VARIABLE: &str = "RDB_INJECTED_BUG";

/// Defines [`InjectedBug`] from a list of variants and their names in `RDB_INJECTED_BUG`.
macro_rules! bugs {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// A bug that databases of this kind have had. Each breaks one invariant in one place.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum InjectedBug {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl InjectedBug {
            /// All injected bugs.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Returns the name that selects this bug in `RDB_INJECTED_BUG`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

bugs! {
    /// A leader returns a read index without confirming its leadership (R1). etcd and Consul once
    /// did this by default, and VoltDB as an optimization.
    ReadWithoutQuorum = "read-without-quorum",
    /// A read joins a read round that is already in flight (R1). Raft's read index is only safe
    /// if the round starts after the read arrives.
    JoinRoundInFlight = "join-round-in-flight",
    /// The log reports entries as durable before they are synced (W1).
    /// NATS JetStream 2.12 lost acknowledged messages this way.
    AckBeforeSync = "ack-before-sync",
    /// A vote is granted before it is durable, so a node may vote twice in one term (W1).
    VoteBeforeSync = "vote-before-sync",
    /// The applied index is committed separately, before the effects of its entries (G1).
    /// etcd 3.5 lost writes this way (#13766).
    AppliedApart = "applied-apart",
    /// A layer counts as durable once it is frozen, so the log is purged too early.
    PurgeBeforeCheckpoint = "purge-before-checkpoint",
    /// The state machine does not check that the group owns a command's shard. Only the router
    /// checks, and its map may be stale.
    OwnerUnchecked = "owner-unchecked",
    /// A move leaves the dedup records behind, so a retry executes again (O3).
    RequestsLeftBehind = "requests-left-behind",
    /// The source of a committed move resumes serving the shards alongside the target (O1).
    BothGroupsActive = "both-groups-active",
    /// A snapshot omits the dedup records, so requests may execute twice (D2).
    SnapshotWithoutDedup = "snapshot-without-dedup",
    /// The router retries an attempt with an unknown outcome under a new request id (U2).
    /// jetcd 0.8 and TiDB 2.1 duplicated writes this way.
    RetryWithoutId = "retry-without-id",
    /// The client library retries a call under a new idempotency key (E1), as jetcd did.
    RetryWithoutKey = "retry-without-key",
    /// The log continues after a failed sync (W6). PostgreSQL did this until 2018, and the pages
    /// that the kernel had dropped were never written.
    GoOnAfterFailedSync = "go-on-after-failed-sync",
    /// A node that lost its log starts again under its old id (I3).
    LostLogStarts = "lost-log-starts",
    /// A node that was wiped is given its old id (F4), and votes again under it.
    WipedNodeRejoins = "wiped-node-rejoins",
    /// A leader counts learners toward the quorum that confirms a read (R3).
    LearnerCounted = "learner-counted",
    /// A received snapshot replaces the state but is not stored itself, so a power loss leaves
    /// neither the snapshot nor the log before it.
    SnapshotNotKept = "snapshot-not-kept",
    /// Installing a snapshot replaces the rows but keeps the old in-memory dedup state, which
    /// mixes two states.
    InstallByHalves = "install-by-halves",
    /// Applying an entry reads the replica's own clock.
    ClockInApply = "clock-in-apply",
    /// A write that times out with an unknown outcome is reported as not applied (Q1).
    TimeoutAsFailure = "timeout-as-failure",
    /// A stored value's checksum is not verified on read (K1). NATS JetStream 2.12 lost most of a
    /// stream's messages to one flipped bit.
    ChecksumUnread = "checksum-unread",
    /// Rows expire a second before their TTL has passed (TTL-2).
    ExpiresEarly = "expires-early",
    /// A lease's timer still counts after the lease was renewed (LEASE-2).
    RenewalIgnored = "renewal-ignored",
    /// A re-created ordered collection continues right after its predecessor's last revision, so a
    /// watcher resumes in it and keeps the dropped rows.
    RevisionWithoutGap = "revision-without-gap",
    /// Stopping a history leaves the shard's sequence alone, so a watcher can miss the gap.
    HistoryStopsSilently = "history-stops-silently",
    /// A waiter takes a lock without checking that its own row still exists (LOCK-1).
    LockWithoutOwnRow = "lock-without-own-row",
    /// A moving shard keeps its sequence, so its new owner assigns versions that watchers have
    /// already passed (WATCH-1).
    FreezeKeepsSequence = "freeze-keeps-sequence",
    /// A node closes a replica or restarts although a group has no majority without it (HEAL-1).
    RepairTakesMajority = "repair-takes-majority",
    /// A node repairs a replica while another node does (HEAL-2).
    RepairOutOfTurn = "repair-out-of-turn",
    /// Nodes turn unready although most of them are at fault (HEAL-3).
    MostNodesUnready = "most-nodes-unready",
    /// A node restarts for a replica that it could close alone (HEAL-4).
    RestartForOneReplica = "restart-for-one-replica",
    /// A node that lags behind one leader turns unready (HEAL-5).
    OnePeerIsProof = "one-peer-is-proof",
    /// Under overload, each leader yields to the next (HEAL-6).
    EveryLeaderYields = "every-leader-yields",
    /// A leader gives the archiver entries that are not committed (LOG-1).
    ArchivesUncommitted = "archives-uncommitted",
    /// The archiver continues its series after entries were purged (LOG-2).
    ArchiveGapIgnored = "archive-gap-ignored",
    /// A replay releases shards that no other group has whole (LOG-3).
    ReplayReleasesEarly = "replay-releases-early",
    /// Retention keeps only the newest base (LOG-4).
    BaseDeletedEarly = "base-deleted-early",
}

impl InjectedBug {
    /// Whether this bug is enabled in this process.
    ///
    /// # Panics
    ///
    /// If the variable names an unknown bug.
    #[inline]
    pub fn is_active(self) -> bool {
        static CHOSEN: LazyLock<Option<InjectedBug>> = LazyLock::new(|| {
            let name = std::env::var(VARIABLE).ok()?;
            let bug = InjectedBug::ALL.iter().find(|bug| bug.name() == name);
            Some(*bug.unwrap_or_else(|| panic!("{VARIABLE}: unknown bug `{name}`")))
        });
        ARMED && *CHOSEN == Some(self)
    }
}
