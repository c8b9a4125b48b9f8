//! Builds a backup from the data directories of a cluster that has lost its majority.
//!
//! No node runs meanwhile, and all calls block. `survivor` finds the newest state of each group,
//! and `salvage` merges those states into a backup.

mod salvage;
mod survivor;

use std::fmt::Arguments;
use std::path::PathBuf;

use disk::Fault;

pub use salvage::{RecoveredGroup, Salvage};
pub use survivor::{Remains, Survivor};

/// Receives messages for the operator while the survivors are read.
pub trait RecoveryLog {
    /// Reports the step that starts now.
    fn progress(&self, message: Arguments<'_>);

    /// Reports data that cannot be used. The recovery continues without it.
    fn warning(&self, message: Arguments<'_>);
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
        "none of the directories has the meta group, which holds the collection names; restore \
         from a backup instead"
    )]
    NoMetaGroup,
    /// The cluster holds only a part of its data.
    #[error("this cluster was in the middle of a restore; restore its backup again")]
    UnfinishedRestore,
    /// A working copy could not be written or read.
    #[error(transparent)]
    Fault(#[from] Fault),
}
