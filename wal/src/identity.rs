//! Identity: whose logs are these, and may this release open them?
//!
//! Table `system` answers before anything else is read. Its row `format` is
//! the one record without a header: every release, older or newer, must be
//! able to read it.

use std::path::PathBuf;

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

/// What the operator does about a damaged log. Nothing here brings it back: what
/// it held may have been promised to others.
pub(crate) const ADVICE: &str = "a damaged log is not repaired: this node must be replaced";

/// Whose logs: the cluster, and this life of the node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The life of the data directory.
    pub incarnation: Incarnation,
}

/// Why the logs were not opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// They belong to another cluster or to another life of the directory. The
    /// operator names the right directory.
    #[error(
        "the log in {} belongs to cluster {} incarnation {}, not to cluster {} incarnation {}",
        path.display(), found.cluster, found.incarnation, expected.cluster, expected.incarnation
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// Whose they are.
        found: Identity,
        /// Who asked.
        expected: Identity,
    },
    /// Another release wrote them. The operator runs that one, or upgrades.
    #[error("the log in {} has format {found}; this release opens format {FORMAT}", path.display())]
    Format {
        /// The directory.
        path: PathBuf,
        /// The format found.
        found: u32,
    },
    /// Raft has run in this data directory, but the log is missing, its identity included. The
    /// operator starts over with an empty directory.
    #[error(
        "the log in {} is lost: this node must not vote again under its id; move the data \
         directory away and start with an empty one", path.display()
    )]
    Lost {
        /// The directory.
        path: PathBuf,
    },
    /// The storage is broken.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl OpenError {
    /// Says what the operator does, if the log is damaged.
    pub(crate) fn advised(self) -> Self {
        match self {
            Self::Fault(fault) => Self::Fault(fault.advise(ADVICE)),
            refused => refused,
        }
    }
}

/// How the logs were left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    /// Closed, or never used.
    Clean,
    /// Not closed: the process crashed, or is still running.
    Unclean,
}

/// What table `system` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct System {
    /// The format of the environment.
    pub format: u32,
    /// Whose it is. `None` if the format is unknown, for then only the format can be read.
    pub identity: Option<Identity>,
    /// How it was left.
    pub shutdown: Shutdown,
}

/// Reads table `system`. `None` in an environment without it.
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

/// The row a clean close leaves behind.
pub(crate) fn clean_mark() -> Change {
    let key = Key::system(CLEAN_ROW);
    Change::Put { table: Table::System, key, record: record::seal(&key, 0, |_empty| {}) }
}

fn read_identity(store: &dyn Store) -> Result<Identity, Fault> {
    let key = Key::system(IDENTITY_ROW);
    let bad = |what: String| Fault::corrupt("read log identity", store.path(), what);
    let record = store.get(Table::System, &key)?.ok_or_else(|| bad("it is missing".into()))?;
    let body = record::unseal(key.as_slice(), &record).map_err(|error| bad(error.to_string()))?;
    let length = || bad(format!("it has {} bytes", body.len()));
    let (cluster, incarnation) = body.split_at_checked(16).ok_or_else(length)?;
    Ok(Identity {
        cluster: ClusterId::try_from(cluster).map_err(|_| length())?,
        incarnation: Incarnation::try_from(incarnation).map_err(|_| length())?,
    })
}

fn initialize(store: &dyn Store, identity: Identity) -> Result<(), Fault> {
    store.scan(Table::Log, &Key::entry(GroupId(0), 0), &Key::MAX, &mut |_key, _record| {
        Err(Fault::corrupt("read log format", store.path(), "there are entries but no format"))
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
