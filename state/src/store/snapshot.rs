//! Builds a snapshot of a running group's state.
//!
//! A [`copy`] of the state is streamed straight into the compressor. A temporary copy on disk would
//! need as much space as the state itself, and the log's syncs would have to wait for it.
//!
//! Only a snapshot lets the log be purged, so a nearly full disk must still allow one. The older of
//! the two kept snapshots holds the space for that: it is deleted just before such a build.

use disk::Fault;
use disk::file::rename_durably;
use failpoints::CrashPoint;

use super::Shared;
use super::copy::{self, OnLowSpace};
use crate::snapshot::{Header, SnapshotFile, pack};

/// Whether the disk has space for a snapshot that compresses as well as the last one.
pub(crate) fn is_likely_to_fit(shared: &Shared) -> bool {
    let Ok(used_bytes) = shared.gate.environment().and_then(|state| state.used_bytes()) else {
        return true; // The build will hit the same fault and report it.
    };
    let files = shared.snapshots.files();
    let percent =
        |last: &SnapshotFile| (last.bytes() * 100).div_ceil(last.header().raw_bytes.max(1));
    let expected_bytes = used_bytes * files.first().map_or(100, percent) / 100;
    let older_bytes: u64 = files.iter().skip(1).map(SnapshotFile::bytes).sum();
    let needed_bytes = expected_bytes.saturating_add(shared.options.disk_limits.spare_bytes);
    shared.free_bytes().saturating_add(older_bytes) >= needed_bytes
}

/// Deletes the older snapshot of a group whose next one does not fit even in its place, if half of
/// the reserve is gone. Writes and shrinks then need that space more.
pub(crate) fn release_held_space(shared: &Shared) {
    let _no_build_is_running = shared.snapshots.building.lock();
    if shared.free_bytes() < shared.options.disk_limits.reserve_bytes / 2
        && let Err(fault) = shared.snapshots.keep_only_newest()
    {
        shared.health.fail_unless_closing(&fault);
    }
}

/// Builds a snapshot of the applied state, stores it, and prunes old snapshots.
pub(crate) fn build(shared: &Shared, on_low_space: OnLowSpace) -> Result<SnapshotFile, Fault> {
    let snapshots = &shared.snapshots;
    let _one_at_a_time = snapshots.building.lock();
    let used_bytes = shared.gate.environment()?.used_bytes()?;
    if shared.free_bytes().saturating_sub(2 * used_bytes) < shared.options.disk_limits.reserve_bytes
    {
        snapshots.keep_only_newest()?;
    }
    let workdir = shared.folder.workdir("build")?;
    let packed = copy::stream(shared, on_low_space, |copy, position| {
        let header = Header {
            cluster: shared.options.cluster,
            group: shared.options.group,
            last: position.last,
            membership: position.membership,
            raw_bytes: copy.file_bytes(),
        };
        pack::pack(copy, &header, &workdir.path().join("packed"))
    })?;
    shared.steps.reach(CrashPoint::SnapshotSynced)?;

    let place = snapshots.place(&packed);
    rename_durably(packed.path(), &place)?;
    let kept = packed.moved_to(place);
    snapshots.add(kept.clone());
    shared.steps.reach(CrashPoint::SnapshotNamed)?;

    snapshots.prune()?;
    drop(workdir);
    shared.steps.reach(CrashPoint::SnapshotPruned)?;
    Ok(kept)
}
