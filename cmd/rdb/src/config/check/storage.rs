//! Validates the storage settings: the map, snapshots, scrubbing and free disk space.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Checker, text};
use crate::config::setting;

// The log keeps growing while a snapshot is built, and the old entries are only purged afterwards.
const LOGS_PER_MAP: u64 = 4;
const MAP_BYTES_MIN: u64 = 16 << 20;
// The maps of 65 groups and of the log must fit in a 47-bit address space.
const MAP_BYTES_MAX: u64 = 1 << 40;
/// It holds 30 GB of values of any size, with their history and free pages.
const MAP_BYTES_DEFAULT: u64 = 256 << 30;
/// With less address space, the maps of many groups would not fit. Some ARM64 kernels have 512 GiB.
const AMPLE_ADDRESSES: u64 = 32 << 40;
const SMALL_MAP_BYTES: u64 = 64 << 30;
const LOG_BYTES_MIN: u64 = 4 << 10;
/// The valid scrub windows. With more than a month, corruption could reach a majority unnoticed.
const SCRUB_WINDOWS: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(30 * 86_400);

pub(super) fn options(check: &mut Checker<'_>, groups: u32) -> raft::StorageOptions {
    let map = match check.merged.value(&setting::STORAGE_MAP_SIZE) {
        Some(_) => check.within(&setting::STORAGE_MAP_SIZE, MAP_BYTES_MIN..=MAP_BYTES_MAX),
        None if disk::machine::addresses() < AMPLE_ADDRESSES => SMALL_MAP_BYTES,
        None => MAP_BYTES_DEFAULT,
    };
    let scrub_window = check.duration(&setting::STORAGE_SCRUB_WINDOW);
    if !SCRUB_WINDOWS.contains(&scrub_window) {
        let (min, max) = SCRUB_WINDOWS.into_inner();
        let reason = format!(
            "{scrub_window:?} must be between {min:?} and {max:?}, so that corruption is found \
             before it affects a majority"
        );
        check.reject(&setting::STORAGE_SCRUB_WINDOW, &reason);
    }

    let log_bytes = check.number(&setting::STORAGE_SNAPSHOT_LOG_BYTES);
    // The map holds a log for each data group and one for the meta group.
    let log_bytes_max = map / LOGS_PER_MAP;
    if log_bytes < LOG_BYTES_MIN {
        check.reject(&setting::STORAGE_SNAPSHOT_LOG_BYTES, "must be 4KiB or more");
    }
    if log_bytes > log_bytes_max / (u64::from(groups) + 1) {
        let reason = format!(
            "{log_bytes} bytes for each of {groups} groups and the meta group exceed a quarter of \
             storage.map_size: the log would fill up before snapshots truncate it"
        );
        check.reject(&setting::STORAGE_SNAPSHOT_LOG_BYTES, &reason);
    }
    let disk_millionths = check.number(&setting::STORAGE_SNAPSHOT_DISK_FRACTION);
    if disk_millionths == 0 {
        check.reject(&setting::STORAGE_SNAPSHOT_DISK_FRACTION, "must be greater than 0%");
    }

    let page_bytes = platform::machine::page_bytes() as u64;
    let storage = raft::StorageOptions {
        map_bytes: usize::try_from(map.next_multiple_of(page_bytes)).unwrap_or(usize::MAX),
        log_keep_entries: check.number(&setting::STORAGE_LOG_KEEP_ENTRIES),
        snapshot: raft::SnapshotTrigger { log_bytes, log_bytes_max, disk_millionths },
        disk_reserve_bytes: check.number(&setting::STORAGE_DISK_RESERVE),
        disk_floor_bytes: check.number(&setting::STORAGE_DISK_FLOOR),
        on_disk_floor: match check.optional(&setting::STORAGE_ON_DISK_FLOOR, text).as_deref() {
            Some("exit") => raft::OnDiskFloor::Exit,
            _ => raft::OnDiskFloor::Wait,
        },
        always_verify: check.is_on(&setting::STORAGE_ALWAYS_VERIFY),
        auto_repair: check.is_on(&setting::STORAGE_AUTO_REPAIR),
        scrub_window,
    };
    if storage.disk_floor_bytes >= storage.disk_reserve_bytes {
        let reason = "must be greater than storage.disk_floor, so that writes are rejected before \
                      the disk is full";
        check.reject(&setting::STORAGE_DISK_RESERVE, reason);
    }
    storage
}
