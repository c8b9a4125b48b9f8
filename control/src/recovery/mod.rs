//! Builds a backup from the data directories of a cluster that has lost its majority, or from its
//! archived logs.
//!
//! No node runs meanwhile, and all calls block.
//!
//! * `survivor` copies a directory with `files`, and opens what is left of its states.
//! * `log` reads what is left of its log, and `replica` replays a log onto a state.
//! * `remains` finds the newest replicas of each group.
//! * `archived` replays a continuous backup instead, with `replayer` for the groups' order.
//! * `choice` chooses the copy of a shard, and `salvage` merges those copies into a backup.

mod archived;
mod choice;
mod files;
mod log;
mod remains;
mod replayer;
mod replica;
mod salvage;
mod survivor;

use std::fmt::Arguments;
use std::path::PathBuf;

use api::{GroupId, ShardId, ShardSet};
use disk::Fault;
use serde::Serialize;

pub use remains::Remains;
pub use salvage::{RecoveredGroup, Salvage};
pub use survivor::Survivor;

/// Receives messages for the operator while the survivors are read.
pub trait RecoveryLog {
    /// Reports the step that starts now.
    fn progress(&self, message: Arguments<'_>);

    /// Reports the progress within a step. It is called often, so most calls should do nothing.
    fn count(&self, message: &dyn Fn() -> String);

    /// Reports data that cannot be used. The recovery continues without it.
    fn warning(&self, message: Arguments<'_>);
}

/// Data that the survivors had, or may have had, but that damage keeps out of the backup.
#[derive(Debug, Serialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Loss {
    /// No intact state and log reach the last entry of a group, or the archiver could not reach it.
    #[error(
        "Group {group} may lack acknowledged writes; it had reached entry {known_index} or later."
    )]
    LatestWrites {
        /// The group.
        group: GroupId,
        /// The highest index that the group is known to have had.
        known_index: u64,
    },
    /// The meta group is taken from a state that has lost records.
    #[error("Collections, users, roles or tokens may be missing.")]
    MetaRecords,
    /// Shards are taken from intact copies that are older than damaged ones.
    #[error("These shards are taken from older copies, because newer ones are damaged: {shards}")]
    OlderShards {
        /// The shards.
        shards: ShardSet,
    },
    /// Only the readable rows of some shards are saved.
    #[error("These shards have no intact copy, and may have missing or outdated rows: {shards}")]
    PartialShards {
        /// The shards.
        shards: ShardSet,
    },
    /// Rows are missing from one of the [`Self::PartialShards`].
    #[error("Shard {shard} lacks {count} rows of {collection}; known keys: [{}]", keys.join(", "))]
    Rows {
        /// The shard.
        shard: ShardId,
        /// The collection's name.
        collection: String,
        /// The number of rows.
        count: u64,
        /// The keys that can still be read, with escapes for bytes that are not printable ASCII.
        keys: Vec<String>,
    },
}

/// Why no backup can be built from the given directories.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A directory's identity file is damaged or cannot be read.
    #[error(transparent)]
    UnreadableIdentity(Fault),
    /// A directory has no identity.
    #[error("{0} is not an rdb data directory")]
    NoIdentity(PathBuf),
    /// A directory's node never joined a cluster.
    #[error("{0} never belonged to a cluster")]
    NoCluster(PathBuf),
    /// Two directories have different cluster ids.
    #[error("{0} and {1} belong to different clusters")]
    DifferentClusters(PathBuf, PathBuf),
    /// No usable replica of the meta group survived.
    #[error(
        "none of the directories has a usable copy of the meta group, which holds the collection \
         names; restore from a backup instead"
    )]
    NoMetaGroup,
    /// The cluster holds only a part of its data.
    #[error("this cluster was in the middle of a restore; restore its backup again")]
    UnfinishedRestore,
    /// The archived log cannot be read, or lacks a file.
    #[error(transparent)]
    Archive(#[from] archive::Error),
    /// A working copy could not be written or read.
    #[error(transparent)]
    Fault(#[from] Fault),
}
