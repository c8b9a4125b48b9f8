//! Copies a surviving data directory, and opens what is left of its log and states.
//!
//! Opening a state or a log modifies it, so all work is done on the copy.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use api::{ClusterId, GroupId, Incarnation, NodeId};
use disk::Fault;
use disk::environment::DATA_FILE;
use disk::fault::OrFault;
use node::shared::divergence::is_outvoted;
use raft::host::storage::{LOG_FOLDER, STATE_FOLDER, state_folders};
use raft::identity::Identity;
use state::inspect::{self, Damage};
use state::{OpenError, OpenOptions, Repair, Store};

use super::files::copy_files;
use super::log::{End, Log};
use super::replica::{self, Replica};
use super::{RecoveryError, RecoveryLog};

/// The data directory of a surviving node.
pub struct Survivor<'a> {
    pub(super) directory: &'a Path,
    pub(super) name: String,
    pub(super) cluster: ClusterId,
    /// `None` if the identity file is missing or damaged.
    pub(super) id: Option<NodeId>,
    incarnation: Incarnation,
}

/// A disposable copy of a survivor's log and states.
pub(super) struct WorkingCopy<'a> {
    pub(super) survivor: &'a Survivor<'a>,
    path: PathBuf,
    output: &'a dyn RecoveryLog,
    pub(super) log: Option<Log>,
    /// The groups of which the survivor has a state or entries, and where their logs end.
    pub(super) ends: BTreeMap<GroupId, End>,
    /// The groups whose states are intact, but have differed from a majority.
    outvoted: BTreeSet<GroupId>,
}

impl<'a> Survivor<'a> {
    /// Reads the identity in `directory`. The caller must ensure that no node is using it.
    pub fn at(directory: &'a Path) -> Result<Self, RecoveryError> {
        let text = match disk::sealed::read(&directory.join("identity")) {
            Ok(text) => text,
            Err(fault) => {
                let survivor = fault.is_corruption().then(|| Self::from_markers(directory));
                return survivor.flatten().ok_or(RecoveryError::UnreadableIdentity(fault));
            }
        };
        let identity = text.and_then(|text| serde_json::from_slice(&text).ok());
        let Some(Identity { name, incarnation, adopted, .. }) = identity else {
            return Self::from_markers(directory)
                .ok_or(RecoveryError::NoIdentity(directory.into()));
        };

        let adopted = adopted.ok_or_else(|| RecoveryError::NoCluster(directory.into()))?;
        let id = Some(adopted.node_id);
        Ok(Self { directory, name, cluster: adopted.cluster_id, id, incarnation })
    }

    /// Identifies a directory by its states, and names it by its path.
    fn from_markers(directory: &'a Path) -> Option<Self> {
        let folders = state_folders(directory);
        let marker = folders.iter().find_map(|(_, folder)| inspect::marker(folder))?;
        let name = directory.display().to_string();
        Some(Self {
            directory,
            name,
            cluster: marker.cluster,
            id: None,
            incarnation: marker.incarnation,
        })
    }

    /// Copies the log and the states to `path`, and opens the log.
    pub(super) fn copy_to(
        &'a self,
        path: PathBuf,
        output: &'a dyn RecoveryLog,
    ) -> Result<WorkingCopy<'a>, Fault> {
        let name = &self.name;
        output.progress(format_args!("reading {name} in {}", self.directory.display()));
        if self.directory.join(LOG_FOLDER).exists() {
            copy_files(&self.directory.join(LOG_FOLDER), &path.join(LOG_FOLDER), output)?;
        }
        let mut ends = BTreeMap::new();
        let mut outvoted = BTreeSet::new();
        for (gid, folder) in state_folders(self.directory) {
            copy_files(&folder, &path.join(STATE_FOLDER).join(gid.to_string()), output)?;
            ends.insert(gid, End::default());
            if is_outvoted(&folder)? {
                output.warning(format_args!("the state of group {gid} of {name} has diverged"));
                outvoted.insert(gid);
            }
        }

        let mut copy = WorkingCopy { survivor: self, path, output, log: None, ends, outvoted };
        let warn = |fault: &Fault| {
            let why = fault.without_advice();
            output.warning(format_args!("the log of {name} is damaged: {why}"));
        };
        let log = Log::open(&copy.path.join(LOG_FOLDER), warn);
        let Some(log) = copy.usable("the log", log.map_err(OpenError::Fault))? else {
            return Ok(copy);
        };

        for gid in log.groups()?.into_iter().chain(Vec::from_iter(copy.ends.keys().copied())) {
            let end = log.end(gid)?;
            if end.index.is_some() || copy.ends.contains_key(&gid) {
                copy.ends.insert(gid, end);
            }
        }
        copy.log = Some(log);
        Ok(copy)
    }
}

impl WorkingCopy<'_> {
    /// Opens a group's state, and replays the log. A damaged state gives up to two replicas: one
    /// from the newest intact snapshot or else the start of the log, and one from its intact rows.
    pub(super) fn replicas(&self, gid: GroupId) -> Result<Vec<Replica>, Fault> {
        let folder = self.path.join(STATE_FOLDER).join(gid.to_string());
        let options = self.options(gid, &folder)?;
        let open = || Ok((Store::open(&folder, options.clone())?, Damage::default()));
        let opened = open();
        let is_foreign =
            matches!(opened, Err(OpenError::Foreign { .. } | OpenError::Format { .. }));
        let intact = self.replay(&format!("the state of group {gid}"), opened)?;
        if intact.is_some() || is_foreign {
            return Ok(Vec::from_iter(intact));
        }

        let rows = folder.with_extension("salvaged");
        fs::create_dir(&rows).or_fault("create directory", &rows)?;
        if folder.join(DATA_FILE).exists() {
            fs::rename(folder.join(DATA_FILE), rows.join(DATA_FILE)).or_fault("move", &folder)?;
        }
        Repair::begin(&folder, options.clone())?.use_own_copy()?;

        let earlier = self.replay(&format!("the snapshots of group {gid}"), open())?;
        let salvaged = inspect::salvage(&rows, options);
        let salvaged = self.replay(&format!("the remaining rows of group {gid}"), salvaged)?;
        Ok(earlier.into_iter().chain(salvaged).collect())
    }

    fn replay(
        &self,
        what: &str,
        opened: Result<(Store, Damage), OpenError>,
    ) -> Result<Option<Replica>, Fault> {
        let replayed = opened.and_then(|(store, mut damage)| {
            damage.is_unreliable |= self.outvoted.contains(&store.group());
            let mut replica = Replica { node: self.survivor.name.clone(), store, damage };
            self.log.iter().try_for_each(|log| replica.replay(log))?;
            Ok(replica)
        });
        self.usable(what, replayed)
    }

    /// Turns an error into a warning, unless it is one of the machine, and so no damage.
    fn usable<T>(&self, what: &str, result: Result<T, OpenError>) -> Result<Option<T>, Fault> {
        let why = match result {
            Ok(usable) => return Ok(Some(usable)),
            Err(OpenError::Fault(fault)) if fault.is_of_environment() => return Err(fault),
            Err(OpenError::Fault(fault)) => fault.without_advice(),
            Err(error) => error.to_string(),
        };
        self.output.warning(format_args!("cannot use {what} of {}: {why}", self.survivor.name));
        Ok(None)
    }

    fn options(&self, gid: GroupId, folder: &Path) -> Result<OpenOptions, Fault> {
        let Survivor { cluster, incarnation, .. } = *self.survivor;
        replica::options(cluster, gid, incarnation, folder)
    }
}
