//! Keeps clients away from a cluster that a restore has replaced.
//!
//! Every response names its cluster's [`Timeline`]. Clients and the gateway send back the newest
//! one that they have seen, and a node of an older one rejects the request before it executes
//! anything. The header affects only its own request, so no client can stop a cluster with it.
//!
//! # Invariants
//!
//! * Y12: a client that has had a response from a restored cluster sends no later request that the
//!   cluster of its backup executes.

use std::fmt;
use std::str::FromStr;
use std::sync::{PoisonError, RwLock};

use serde::{Deserialize, Serialize};

use crate::ClusterId;
use crate::backup::Manifest;

/// The header with a [`Timeline`], in responses and requests.
pub const HEADER: &str = "rdb-cluster";

/// What a restore has made of a new cluster. Requires cluster version 7.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoredAs {
    /// The cluster replaces that of its backup, and has this [`Timeline::number`].
    Successor(u64),
    /// The cluster runs beside that of its backup, and replaces none.
    Copy,
}

/// A cluster and its place in a series of restores. Its text is `CLUSTER_ID.NUMBER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeline {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// 0, unless the cluster has replaced another one, whose number is lower.
    pub number: u64,
}

/// The newest timeline that a client has seen, once that is the one of a successor.
#[derive(Debug, Default)]
pub struct NewestTimeline(
    /// Locked only to copy or replace it.
    RwLock<Option<Timeline>>,
);

impl RestoredAs {
    /// Numbers the successor of a backup's cluster. The time also puts it above earlier restores,
    /// of which the backup knows nothing.
    pub fn successor(backup: &Manifest, now_ms: u64) -> Self {
        Self::Successor(now_ms.max(backup.timeline.saturating_add(1)))
    }
}

impl Timeline {
    /// Parses the value of [`HEADER`].
    pub fn from_header(value: impl AsRef<[u8]>) -> Option<Self> {
        str::from_utf8(value.as_ref()).ok()?.parse().ok()
    }

    /// Whether a client that has used this cluster must stay away from the `other`.
    pub fn replaces(self, other: Self) -> bool {
        self.number > other.number && self.cluster != other.cluster
    }
}

impl NewestTimeline {
    /// Returns the timeline that requests should carry.
    pub fn get(&self) -> Option<Timeline> {
        *self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the timeline of a response.
    pub fn learn(&self, seen: Timeline) {
        let is_newer = |known: Option<Timeline>| seen.number > known.map_or(0, |it| it.number);
        if is_newer(self.get()) {
            let mut known = self.0.write().unwrap_or_else(PoisonError::into_inner);
            if is_newer(*known) {
                *known = Some(seen);
            }
        }
    }

    /// Whether a node with this timeline must not be used. One that names none is never skipped.
    pub fn replaces(&self, node: Option<Timeline>) -> bool {
        self.get().zip(node).is_some_and(|(newest, node)| newest.replaces(node))
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.cluster, self.number)
    }
}

impl FromStr for Timeline {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (cluster, number) = text.split_once('.').ok_or(())?;
        Ok(Self { cluster: cluster.parse().map_err(drop)?, number: number.parse().map_err(drop)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeline(cluster: u8, number: u64) -> Timeline {
        Timeline { cluster: ClusterId([cluster; 16]), number }
    }

    #[test]
    fn a_successor_is_above_its_backup_whatever_the_clock_says() {
        let backup = Manifest { timeline: 500, ..Manifest::default() };
        assert_eq!(RestoredAs::successor(&backup, 900), RestoredAs::Successor(900));
        assert_eq!(RestoredAs::successor(&backup, 7), RestoredAs::Successor(501));
    }

    #[test]
    fn a_client_only_moves_forward() {
        let newest = NewestTimeline::default();
        newest.learn(timeline(1, 0));
        assert_eq!(newest.get(), None);

        for seen in [timeline(2, 5), timeline(1, 0), timeline(3, 4)] {
            newest.learn(Timeline::from_header(seen.to_string()).unwrap());
        }
        assert_eq!(newest.get(), Some(timeline(2, 5)));
        assert!(newest.replaces(Some(timeline(1, 0))));
        for node in [None, Some(timeline(2, 5)), Some(timeline(4, 6))] {
            assert!(!newest.replaces(node));
        }
    }
}
