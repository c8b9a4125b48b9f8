//! Injected bug: a bug that our tests must notice.

use std::sync::LazyLock;

use crate::ARMED;

/// Names the bug that is active in this process.
const VARIABLE: &str = "RDB_INJECTED_BUG";

/// Writes the list once: a variant, and what `RDB_INJECTED_BUG` calls it.
macro_rules! bugs {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// Bugs that databases of this kind have had; each breaks one rule in one place.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum InjectedBug {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl InjectedBug {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// What `RDB_INJECTED_BUG` calls it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

bugs! {
    /// A leader gives a read index without asking whether it still leads (R1).
    /// etcd and Consul once read so by default; VoltDB by an optimisation.
    ReadWithoutQuorum = "read-without-quorum",
    /// A reader is served by a read round that began before it came (R1).
    /// Raft's read index is safe only if the round begins after the reader came.
    JoinRoundInFlight = "join-round-in-flight",
    /// The log reports entries as durable before they are synced (W1).
    /// NATS JetStream 2.12 lost acknowledged messages so.
    AckBeforeSync = "ack-before-sync",
    /// A vote is given before it is durable, so that it may be given twice (W1).
    VoteBeforeSync = "vote-before-sync",
    /// The applied position is committed by itself, before what was applied (G1).
    /// etcd 3.5 lost writes so (#13766).
    AppliedApart = "applied-apart",
    /// A command is not asked at apply whether the group owns its shard; only the
    /// router looks, whose map may be old.
    OwnerUnchecked = "owner-unchecked",
    /// A move leaves the remembered requests behind, so that a retry runs again (O3).
    RequestsLeftBehind = "requests-left-behind",
    /// The source of a committed move serves the shards again, beside the target (O1).
    BothGroupsActive = "both-groups-active",
    /// A snapshot lacks which requests ran before, so that they may run again (D2).
    SnapshotWithoutDedup = "snapshot-without-dedup",
    /// The router repeats an attempt of unknown fate under another id (U2).
    /// jetcd 0.8 and TiDB 2.1 repeated writes so.
    RetryWithoutId = "retry-without-id",
    /// The client library repeats a call under another key (E1), as jetcd did.
    RetryWithoutKey = "retry-without-key",
    /// The log goes on after a sync that failed (W6).
    /// PostgreSQL did until 2018: what the kernel dropped was never written.
    GoOnAfterFailedSync = "go-on-after-failed-sync",
    /// A node that lost its log starts again under its old id (I3).
    LostLogStarts = "lost-log-starts",
    /// A node that was wiped is given its old id (F4), and votes again under it.
    WipedNodeRejoins = "wiped-node-rejoins",
    /// A leader counts learners among those who confirm it for a read (R3).
    LearnerCounted = "learner-counted",
    /// A received snapshot takes the state's place but is not kept itself, so that a
    /// power loss leaves neither it nor the log before it.
    SnapshotNotKept = "snapshot-not-kept",
    /// Of an installed snapshot the rows are used, and of the state before it the
    /// memory of what ran: a mix of two states.
    InstallByHalves = "install-by-halves",
    /// Applying an entry reads the replica's own clock.
    ClockInApply = "clock-in-apply",
    /// A write whose fate is unknown when its time is up is called not applied (Q1).
    TimeoutAsFailure = "timeout-as-failure",
    /// A stored value's checksum is not looked at when it is read (K1). NATS JetStream
    /// 2.12 lost most of a stream's messages to one bit.
    ChecksumUnread = "checksum-unread",
}

impl InjectedBug {
    /// Whether this process has the bug.
    ///
    /// # Panics
    ///
    /// If the variable names an unknown bug.
    #[inline]
    #[must_use]
    pub fn is_active(self) -> bool {
        static CHOSEN: LazyLock<Option<InjectedBug>> = LazyLock::new(|| {
            let name = std::env::var(VARIABLE).ok()?;
            let bug = InjectedBug::ALL.iter().find(|bug| bug.name() == name);
            Some(*bug.unwrap_or_else(|| panic!("{VARIABLE}: there is no bug `{name}`")))
        });
        ARMED && *CHOSEN == Some(self)
    }
}
