//! Locks a data directory and checks that this node may use it.

use api::{ClusterId, Incarnation};
use disk::environment::SCRATCH_FOLDER;
use disk::fault::OrFault;
use disk::lock::LockError;
use disk::{DirectoryLock, Fault};
use raft::host::clock::Entropy;
use raft::host::storage::environment_folders;
use raft::identity::generations::Generations;
use raft::identity::{Identity, IdentityError, rejoin};

use crate::shared::last_check::LastCheck;
use crate::shared::{Options, privacy};

/// Exclusive ownership of a data directory. It is taken before anything else, so that a second
/// process reports the first one and not a port that is in use.
pub struct Claim {
    pub(crate) options: Options,
    pub(crate) identity: Identity,
    pub(crate) generations: Generations,
    pub(crate) former_cluster: Option<ClusterId>,
    pub(crate) last_check: Option<LastCheck>,
    pub(crate) lock: DirectoryLock,
}

impl Claim {
    /// Locks the data directory and loads its identity, or creates one.
    pub fn take(options: Options, entropy: &dyn Entropy) -> Result<Self, StartError> {
        std::fs::create_dir_all(&options.data).or_fault("create data directory", &options.data)?;
        let lock = DirectoryLock::take(&options.data)?;
        let last_check = LastCheck::take(&options.data)?;
        let new_incarnation = || Incarnation(entropy.id());
        let former_cluster = rejoin::resume(&options.data, &options.name, new_incarnation)?;
        let identity = Identity::load_or_create(&options.data, &options.name, new_incarnation)?;
        let restoring = identity.adopted.as_ref().map(|adopted| adopted.topology().restoring);
        let is_occupied =
            former_cluster.is_some() || restoring.is_some_and(|backup| backup != options.restoring);
        if options.restoring.is_some() && is_occupied {
            return Err(StartError::Occupied(options.data));
        }
        let generations = Generations::load(&options.data, entropy.number())?;

        // Only now is it certain that the directory is the node's, and not a mistyped path.
        privacy::close_to_others(&options.data);

        // These files may hold the very space that the node waits for before it opens its data.
        for folder in environment_folders(&options.data) {
            let _reported_when_opened = disk::file::remove_folder(&folder.join(SCRATCH_FOLDER));
        }
        Ok(Self { options, identity, generations, former_cluster, last_check, lock })
    }
}

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process has locked the directory.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The directory's identity does not allow this node to use it.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A restore was requested, but the directory belongs to a cluster that is not restoring that
    /// backup.
    #[error(
        "data directory {} belongs to a cluster that is not restoring this backup; a restore \
         bootstraps a new cluster, so use empty directories",
        .0.display()
    )]
    Occupied(std::path::PathBuf),
    /// A disk operation failed.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl StartError {
    /// Returns the storage fault behind this error, if that is its cause.
    pub fn fault(&self) -> Option<&Fault> {
        match self {
            Self::Fault(fault)
            | Self::Lock(LockError::Fault(fault))
            | Self::Identity(IdentityError::Fault(fault)) => Some(fault),
            Self::Lock(_) | Self::Identity(_) | Self::Occupied(_) => None,
        }
    }
}
