//! Keeps a manual backup on a node's disk out of that node's reserve.

use std::fs::File;
use std::io::{self, Write};
use std::time::Duration;

use api::status::StorageStatus;
use cli::size::approximate;
use client::Client;
use tokio::time::sleep;

use crate::commands::status::report;

/// A node measures its disk once a second.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_millis(1_500);

/// A file whose writes fail rather than leave too little free space.
pub(super) struct GuardedFile {
    file: File,
    free_bytes_min: Option<u64>,
}

impl GuardedFile {
    /// Does not limit the writes.
    pub(super) fn unlimited(file: File) -> Self {
        Self { file, free_bytes_min: None }
    }

    /// Limits the writes if the file seems to be on the disk of a node.
    pub(super) async fn beside_nodes(file: File, client: &Client) -> Self {
        for pause in [Duration::ZERO, MEASUREMENT_AGE_MAX] {
            sleep(pause).await;
            // Some network file systems cannot tell, but a node's own can.
            let Ok(free_bytes) = free_bytes(&file) else { break };
            let report = report::fetch(client, client.diagnose().await).await;
            let mut disks = report.nodes.iter().filter_map(|node| node.storage);
            if let Some(min) = free_bytes_min(free_bytes, disks.clone()) {
                return Self { file, free_bytes_min: Some(min) };
            }

            // A script may just have deleted a backup. Ask again unless the new one surely fits.
            let data_bytes = report.groups.iter().filter_map(|group| group.state_bytes).sum();
            if disks.all(|disk| free_bytes.saturating_sub(data_bytes) / 2 > disk.reserve_bytes) {
                break;
            }
        }
        Self::unlimited(file)
    }
}

impl Write for GuardedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(min) = self.free_bytes_min
            && free_bytes(&self.file)?.saturating_sub(bytes.len() as u64) < min
        {
            let message = format!(
                "it seems to share its disk with a node, which needs {} of free space; use \
                 another disk, or `rdbctl backup - >FILE` to skip this check",
                approximate(min),
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Returns what a backup must leave on a disk with `free_bytes`: as much as a scheduled one does.
///
/// Containers hide which paths share a disk, so only equal free space shows it. A node's number
/// is older, so the two may differ by a tenth.
fn free_bytes_min(free_bytes: u64, nodes: impl Iterator<Item = StorageStatus>) -> Option<u64> {
    let sharing = nodes.filter(|node| node.free_bytes.abs_diff(free_bytes) <= free_bytes / 10);
    let reserve_bytes = sharing.map(|node| node.reserve_bytes).max()?;
    Some(reserve_bytes.saturating_add(reserve_bytes / 4))
}

fn free_bytes(file: &File) -> io::Result<u64> {
    let space = nix::sys::statvfs::fstatvfs(file)?;
    let bytes = u128::from(space.blocks_available()) * u128::from(space.fragment_size());
    Ok(bytes.try_into().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_with_similar_free_space_limits_a_backup() {
        let nodes = [(1_000, 400), (50_000, 800)].map(|(free_bytes, reserve_bytes)| {
            StorageStatus { log_bytes: None, free_bytes, reserve_bytes }
        });
        for (free_bytes, expected) in [(1_050, Some(500)), (48_000, Some(1_000)), (300, None)] {
            assert_eq!(free_bytes_min(free_bytes, nodes.into_iter()), expected);
        }
    }
}
