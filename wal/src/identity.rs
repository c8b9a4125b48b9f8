//! Checks who owns a log environment, and whether this release can open it.
//!
//! Table `system` is read before anything else. Its row `format` is the only record without a
//! header, because every release, older or newer, must be able to read it.

use std::path::PathBuf;

use api::advice::START_EMPTY;
use api::{ClusterId, GroupId, Incarnation};
use bytes::{BufMut, Bytes};
use disk::Fault;

use crate::key::Key;
use crate::record;
use crate::store::{Change, Store, Table};

/// The format this release writes, and the only one it opens.
pub const FORMAT: u32 = 2;

const FORMAT_ROW: &str = "format";
const IDENTITY_ROW: &str = "identity";
const CLEAN_ROW: &str = "clean";

/// The advice to the operator for a damaged log. The log is never repaired, because the node may
/// have acknowledged the lost entries and votes to others.
pub(crate) const ADVICE: &str = "a damaged log cannot be repaired: this node must be replaced";

/// The owner of a log environment: a cluster, and one incarnation of a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The incarnation of the data directory.
    pub incarnation: Incarnation,
}

/// An error from opening the logs.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The logs belong to another cluster or incarnation. The operator must configure the correct
    /// directory.
    #[error(
        "the log in {} belongs to cluster {} incarnation {}, not to cluster {} incarnation {}",
        path.display(), found.cluster, found.incarnation, expected.cluster, expected.incarnation
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// The identity stored in the logs.
        found: Identity,
        /// The identity of the node that tried to open them.
        expected: Identity,
    },
    /// Another release wrote the logs. The operator must run that release, or upgrade.
    #[error(
        "the log in {} has format {found}, but this release only opens format {FORMAT}",
        path.display()
    )]
    Format {
        /// The directory.
        path: PathBuf,
        /// The format found.
        found: u32,
    },
    /// Raft has run in this data directory, but the log is missing, its identity included. The
    /// operator must start over with an empty directory.
    #[error(
        "the log in {} is lost: this node must not vote again under its id. {START_EMPTY}",
        path.display()
    )]
    Lost {
        /// The directory.
        path: PathBuf,
    },
    /// A storage fault.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl OpenError {
    /// Appends the advice for the operator if the log is damaged.
    pub(crate) fn advised(self) -> Self {
        match self {
            Self::Fault(fault) => Self::Fault(fault.advise(ADVICE)),
            other => other,
        }
    }
}

/// Whether the logs were shut down cleanly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    /// Closed, or never used.
    Clean,
    /// Not closed: the process crashed, or is still running.
    Unclean,
}

/// The contents of table `system`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct System {
    /// The format of the environment.
    pub format: u32,
    /// The owner. `None` if the format is unknown, because then only the format can be read.
    pub identity: Option<Identity>,
    /// Whether the logs were shut down cleanly.
    pub shutdown: Shutdown,
}

/// Reads table `system`. Returns `None` if the environment is not initialized.
pub(crate) fn read(store: &dyn Store) -> Result<Option<System>, Fault> {
    let Some(format) = store.get(Table::System, &Key::system(FORMAT_ROW))? else {
        return Ok(None);
    };
    let format = <[u8; 4]>::try_from(format.as_ref()).map_err(|_| {
        let what = format!("the format row has {} bytes", format.len());
        Fault::corrupt("read log format", store.path(), what)
    })?;
    let format = u32::from_be_bytes(format);
    if format != FORMAT {
        return Ok(Some(System { format, identity: None, shutdown: Shutdown::Unclean }));
    }
    let identity = Some(read_identity(store)?);
    let clean = store.get(Table::System, &Key::system(CLEAN_ROW))?;
    let shutdown = if clean.is_some() { Shutdown::Clean } else { Shutdown::Unclean };
    Ok(Some(System { format, identity, shutdown }))
}

/// Checks that the environment belongs to `identity`, or initializes an empty one unless it
/// `must_exist`. Removes the marker of a clean shutdown and returns whether it was there.
pub(crate) fn admit(
    store: &dyn Store,
    identity: Identity,
    must_exist: bool,
) -> Result<Shutdown, OpenError> {
    let path = || store.path().to_owned();
    let Some(system) = read(store)? else {
        if must_exist {
            return Err(OpenError::Lost { path: path() });
        }
        initialize(store, identity)?;
        return Ok(Shutdown::Clean);
    };

    match system.identity {
        None => Err(OpenError::Format { path: path(), found: system.format }),
        Some(found) if found != identity => {
            Err(OpenError::Foreign { path: path(), found, expected: identity })
        }
        Some(_) => {
            if system.shutdown == Shutdown::Clean {
                let clean = Key::system(CLEAN_ROW);
                store.apply(&[Change::Delete { table: Table::System, from: clean, to: clean }])?;
            }
            Ok(system.shutdown)
        }
    }
}

/// Returns the change that writes the marker of a clean shutdown.
pub(crate) fn clean_marker() -> Change {
    let key = Key::system(CLEAN_ROW);
    Change::Put { table: Table::System, key, record: record::seal(&key, 0, |_empty| {}) }
}

fn read_identity(store: &dyn Store) -> Result<Identity, Fault> {
    let key = Key::system(IDENTITY_ROW);
    let bad = |what: String| Fault::corrupt("read log identity", store.path(), what);
    let record = store.get(Table::System, &key)?.ok_or_else(|| bad("row is missing".into()))?;
    let body = record::unseal(key.as_slice(), &record).map_err(|error| bad(error.to_string()))?;
    let length = || bad(format!("invalid length {}", body.len()));
    let (cluster, incarnation) = body.split_at_checked(16).ok_or_else(length)?;
    Ok(Identity {
        cluster: ClusterId::try_from(cluster).map_err(|_| length())?,
        incarnation: Incarnation::try_from(incarnation).map_err(|_| length())?,
    })
}

fn initialize(store: &dyn Store, identity: Identity) -> Result<(), Fault> {
    store.scan(Table::Log, &Key::entry(GroupId(0), 0), &Key::MAX, &mut |_key, _record| {
        Err(Fault::corrupt("read log format", store.path(), "found entries but no format row"))
    })?;
    let key = Key::system(IDENTITY_ROW);
    let record = record::seal(&key, 32, |body| {
        body.put_slice(&identity.cluster.0);
        body.put_slice(&identity.incarnation.0);
    });
    let format = Bytes::copy_from_slice(&FORMAT.to_be_bytes());
    let put = |key, record| Change::Put { table: Table::System, key, record };
    store.apply(&[put(Key::system(FORMAT_ROW), format), put(key, record)])
}
