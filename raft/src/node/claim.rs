//! Claim: may this process use its data directory?

use disk::fault::OrFault;
use disk::lock::LockError;
use disk::{DirectoryLock, Fault};

use crate::host::clock::Entropy;
use crate::identity::generations::Generations;
use crate::identity::{Identity, IdentityError};
use crate::node::Options;

/// A data directory that is ours and that nobody else uses. Taken before
/// anything else, so that a second process is told about the first one and not
/// about a port that is in use.
pub struct Claim {
    pub(crate) options: Options,
    pub(crate) identity: Identity,
    pub(crate) generations: Generations,
    pub(crate) lock: DirectoryLock,
}

impl Claim {
    /// Locks the data directory and reads who it is, or gives it an identity.
    pub fn take(options: Options, entropy: &dyn Entropy) -> Result<Self, StartError> {
        std::fs::create_dir_all(&options.data).or_fault("make data directory", &options.data)?;
        let lock = DirectoryLock::take(&options.data)?;
        let identity = Identity::load_or_create(&options.data, &options.name, || {
            api::Incarnation(entropy.id())
        })?;
        let restoring = identity.adopted.as_ref().map(|adopted| adopted.topology().restoring);
        if options.restoring.is_some() && restoring.is_some_and(|it| it != options.restoring) {
            return Err(StartError::Occupied(options.data));
        }
        let generations = Generations::load(&options.data, entropy.number())?;
        Ok(Self { options, identity, generations, lock })
    }
}

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process has the directory.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The directory is not ours.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A backup was to go into a directory that has a cluster.
    #[error(
        "data directory {} belongs to a cluster that does not wait for this backup; a restore \
         founds a new one, on empty directories",
        .0.display()
    )]
    Occupied(std::path::PathBuf),
    /// The disk does not work.
    #[error(transparent)]
    Fault(#[from] Fault),
}
