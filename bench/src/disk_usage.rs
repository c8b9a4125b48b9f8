//! Measures the disk space that data directories take, and the bytes that their disk receives.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The bytes that are allocated to a data directory and to its parts.
pub(crate) struct DiskUsage {
    pub(crate) log: u64,
    pub(crate) state: u64,
    /// Includes a snapshot that is being built or received.
    pub(crate) snapshots: u64,
    pub(crate) total: u64,
}

impl DiskUsage {
    pub(crate) fn of_rdb(data: &Path) -> Self {
        let states = data.join("state");
        let groups = fs::read_dir(&states).into_iter().flatten().flatten();
        let state = groups.map(|group| allocated(&group.path().join("data.mdb"))).sum();
        let snapshots = allocated(&states).saturating_sub(state);
        Self { log: allocated(&data.join("replication")), state, snapshots, total: allocated(data) }
    }

    pub(crate) fn of_etcd(data: &Path) -> Self {
        let state = allocated(&data.join("member/snap/db"));
        let snapshots = allocated(&data.join("member/snap")).saturating_sub(state);
        Self { log: allocated(&data.join("member/wal")), state, snapshots, total: allocated(data) }
    }
}

/// The bytes allocated to all files below `path`. Files may be deleted during the walk.
pub(crate) fn allocated(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| allocated(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512),
    }
}

/// Returns what the block device under `TMPDIR` has received from all processes, if there is one.
/// A process's own count charges a whole folio for each page, and so overstates scattered writes.
pub(crate) fn device_written_bytes() -> Option<u64> {
    const WRITTEN_SECTORS_FIELD: usize = 6;
    const SECTOR_BYTES: u64 = 512;

    nix::unistd::sync();
    let device = fs::metadata(std::env::temp_dir()).ok()?.dev();
    // Linux puts the major number between two parts of the minor one.
    let major = (device >> 8) & 0xfff;
    let minor = (device & 0xff) | ((device >> 12) & 0xf_ff00);

    let statistics = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    let sectors: u64 = statistics.split_whitespace().nth(WRITTEN_SECTORS_FIELD)?.parse().ok()?;
    Some(sectors * SECTOR_BYTES)
}

/// The free GiB of the disk that holds the temporary directories, and so the clusters.
pub(crate) fn free_gib() -> Result<u64, String> {
    let space = disk::machine::space(&std::env::temp_dir()).map_err(|fault| fault.to_string())?;
    Ok(space.free_bytes >> 30)
}
