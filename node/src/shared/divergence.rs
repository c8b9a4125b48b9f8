//! Records that a replica has diverged, in the file `diverged` beside its state.
//!
//! Such a state passes every check, so only this record keeps it from being served again. It stays
//! until the state is replaced or deleted.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};

use api::NodeId;
use disk::file::{remove_if_present, sync_directory};
use disk::{Fault, sealed};
use fitness::Cause;

const FILE: &str = "diverged";

/// Why an intact replica must not be used again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Divergence {
    /// Its state differs from that of these voters. Its log is still good.
    Outvoted { majority: BTreeSet<NodeId> },
    /// A later leader lacks a committed entry of this leader and term, so its log must go too.
    Contradicted { term: u64, leader: NodeId },
}

/// A replica that has diverged, and has not been replaced yet. All methods block on the disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DivergedState {
    pub(crate) cause: String,
    pub(crate) found_ms: u64,
    pub(crate) divergence: Divergence,
}

impl DivergedState {
    /// Returns the record of the state in `folder`, if it has one.
    pub(crate) fn read(folder: &Path) -> Result<Option<Self>, Fault> {
        let parsed = match sealed::read(&folder.join(FILE)) {
            Ok(None) => return Ok(None),
            Ok(Some(text)) => serde_json::from_slice(&text).ok(),
            Err(fault) if fault.is_corruption() => None,
            Err(fault) => return Err(fault),
        };

        // A damaged record still shows that the state is wrong.
        Ok(parsed.or_else(|| {
            let divergence = Divergence::Outvoted { majority: BTreeSet::new() };
            Some(Self { cause: "the record of why is damaged".to_owned(), found_ms: 0, divergence })
        }))
    }

    pub(crate) fn write(&self, folder: &Path) -> Result<(), Fault> {
        let text = serde_json::to_vec_pretty(self).expect("a record always serializes to JSON");
        sealed::write(&folder.join(FILE), &text)
    }

    /// Durably removes the record of a state that has been replaced.
    pub(crate) fn remove(folder: &Path) -> Result<(), Fault> {
        let path = folder.join(FILE);
        if !path.exists() {
            return Ok(());
        }
        remove_if_present(&path)?;
        sync_directory(folder)
    }

    pub(crate) fn kind(&self) -> Cause {
        if self.may_lose_writes() { Cause::Contradicted } else { Cause::Outvoted }
    }

    /// Whether the replica may hold acknowledged writes that its group has lost.
    pub(crate) fn may_lose_writes(&self) -> bool {
        matches!(self.divergence, Divergence::Contradicted { .. })
    }
}

/// Whether the state in `folder` is known to differ from a majority of its group.
pub fn is_outvoted(folder: &Path) -> Result<bool, Fault> {
    Ok(DivergedState::read(folder)?.is_some_and(|state| !state.may_lose_writes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_stays_until_it_is_removed_even_if_it_is_damaged() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let divergence = Divergence::Contradicted { term: 3, leader: NodeId(2) };
        let state = DivergedState { cause: "why".into(), found_ms: 2, divergence };

        state.write(folder).unwrap();
        assert_eq!(DivergedState::read(folder).unwrap(), Some(state));
        assert!(!is_outvoted(folder).unwrap());

        std::fs::write(folder.join(FILE), "garbage").unwrap();
        assert!(is_outvoted(folder).unwrap());

        DivergedState::remove(folder).unwrap();
        assert_eq!(DivergedState::read(folder).unwrap(), None);
    }
}
