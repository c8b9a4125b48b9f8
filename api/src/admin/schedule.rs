//! The state of scheduled backups, which is the JSON of `GET /v1/backups`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state of a cluster's scheduled backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Backups {
    /// Whether some destination has gone without a backup for two periods.
    pub overdue: bool,
    /// The reachable nodes that have `backup.to`, sorted by name.
    pub nodes: Vec<NodeBackups>,
    /// Whether replicas differ, so that new backups may have wrong rows, and none is deleted. Only
    /// `GET /v1/backups` reports it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replicas_differ: bool,
}

/// One node's schedule, and what the node last saw in its destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct NodeBackups {
    /// The node's name.
    pub name: String,
    /// The destination: a directory, or `s3://BUCKET/PREFIX`.
    pub to: String,
    /// The length of a period.
    pub every_ms: u64,
    /// Whether the node is taking a backup.
    pub running: bool,
    /// Whether two periods have passed since `last`, or without it since the node started.
    pub overdue: bool,
    /// The number of this cluster's backups in the destination, including manual ones.
    pub kept: usize,
    /// The number of attempts that have failed since the node started.
    pub failures: u64,
    /// Why the node's last attempt failed, if it did.
    pub error: Option<String>,
    /// The newest scheduled backup in the destination, whichever node took it.
    pub last: Option<StoredBackup>,
    /// Whether the last attempt failed because the backup does not fit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_space: bool,
    /// How the retention or the encryption of other nodes with this destination differs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<String>,
    /// The state of the continuous backup, if the node has `backup.continuous`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<ContinuousBackup>,
}

/// What one node knows about the archiving of the logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ContinuousBackup {
    /// The destination has every write that was acknowledged before this time, in milliseconds
    /// since 1970.
    pub recovery_point_ms: Option<u64>,
    /// Whether that is over a minute ago, or without it the start of the node.
    pub behind: bool,
    /// Whether it is this node's turn to archive.
    pub archiving: bool,
    /// Why the node cannot archive, if no other has done so since.
    pub error: Option<String>,
}

/// A backup that was written to a destination and read back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StoredBackup {
    /// The name of the file, in the folder that is named after the cluster's id.
    pub name: String,
    /// When the backup was taken, in milliseconds since 1970.
    pub taken_ms: u64,
    /// The number of rows.
    pub rows: u64,
    /// The size of the file.
    pub file_bytes: u64,
    /// Whether the file is encrypted with age.
    pub encrypted: bool,
}

impl Backups {
    /// Merges the reports of nodes. Of several reports from one node, the last one counts.
    pub fn of(reports: impl IntoIterator<Item = NodeBackups>) -> Self {
        let named = reports.into_iter().map(|node| (node.name.clone(), node));
        let by_name: BTreeMap<_, _> = named.collect();
        let nodes = by_name.into_values().collect();
        let mut backups = Self { nodes, ..Self::default() };
        backups.overdue = backups.destinations().iter().any(|node| node.overdue);
        backups
    }

    /// Returns one report for each value of `backup.to`: the one with the newest backup. A node
    /// that cannot read a shared destination thus neither makes it overdue, nor hides that it is.
    pub fn destinations(&self) -> Vec<&NodeBackups> {
        let mut nodes: Vec<_> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| (node.last.as_ref().map(|last| last.taken_ms), node.overdue));
        let mut newest = BTreeMap::new();
        newest.extend(nodes.into_iter().map(|node| (&node.to, node)));
        newest.into_values().collect()
    }

    /// Returns the report with the latest recovery point, if any node has `backup.continuous`.
    pub fn continuous(&self) -> Option<&ContinuousBackup> {
        let reports = self.nodes.iter().filter_map(|node| node.continuous.as_ref());
        reports.max_by_key(|report| (report.recovery_point_ms, report.behind))
    }

    /// Whether no reachable node takes backups.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, to: &str, taken_ms: Option<u64>, overdue: bool) -> NodeBackups {
        let last = taken_ms.map(|taken_ms| StoredBackup { taken_ms, ..StoredBackup::default() });
        NodeBackups { name: name.into(), to: to.into(), last, overdue, ..NodeBackups::default() }
    }

    #[test]
    fn the_node_with_the_newest_backup_decides_whether_a_destination_is_overdue() {
        let current = node("a", "s3://x", Some(9), false);
        let outdated = node("b", "s3://x", Some(1), true);
        let locked_out = node("c", "s3://x", None, true);
        let restarted = node("d", "s3://x", None, false);
        assert!(!Backups::of([current.clone(), outdated.clone(), locked_out.clone()]).overdue);
        assert!(Backups::of([outdated, restarted.clone()]).overdue);
        assert!(Backups::of([locked_out, restarted]).overdue);
        assert!(Backups::of([current, node("e", "s3://y", Some(1), true)]).overdue);
    }
}
