//! Tests admission and the limits on history and log, with given measurements. Sizes are in MiB.

use std::time::Duration;

use disk::FileUsage;

use super::*;

const MIB: u64 = 1 << 20;
const ME: NodeId = NodeId(1);
const FIRST: GroupId = GroupId(1);
const SECOND: GroupId = GroupId(2);

const THRESHOLDS: Thresholds = Thresholds { reserve_bytes: 500 * MIB, floor_bytes: 100 * MIB };

fn with_free(free: u64) -> Space {
    let space = Space::new(THRESHOLDS, 8000 * MIB, 0);
    space.record_free(free * MIB);
    space
}

fn file(used: u64, reusable: u64) -> FileUsage {
    FileUsage { file_bytes: (used + reusable) * MIB, used_bytes: used * MIB }
}

/// Records the state of the first group, and an empty second group.
fn record_state(space: &Space, state: FileUsage, histories: &[u64]) {
    let states = [(FIRST, state), (SECOND, file(0, 0))].into();
    let usage = Usage { states, ..Usage::default() };
    space.record_usage(usage, &[(FIRST, histories.iter().map(|size| size * MIB).collect())].into());
}

fn record_log(space: &Space, log: FileUsage) {
    space.record_usage(Usage { log: Some(log), ..Usage::default() }, &Histories::new());
}

fn admit(space: &Space, group: GroupId, size: u64) -> Result<(), Unavailable> {
    space.admit(group, size * MIB, ME, &[[ME].into()])
}

fn history_limit(space: &Space) -> Option<u64> {
    space.history_bytes_max(FIRST, &[[ME, NodeId(2)].into()]).map(|bytes| bytes / MIB)
}

#[test]
fn below_the_reserve_writes_are_rejected_and_the_process_keeps_running() {
    let space = with_free(499);
    assert!(matches!(space.own(), Err(Unavailable::DiskFull { .. })));
    assert!(matches!(admit(&space, FIRST, 1), Err(Unavailable::DiskFull { .. })));
    assert!(space.allows(Work::Delete));
}

#[test]
fn below_the_floor_is_reported() {
    let space = with_free(99);
    assert!(!space.allows(Work::Delete));
}

#[test]
fn reusable_pages_count_for_their_own_group_until_close_to_the_floor() {
    let space = with_free(150);
    record_state(&space, file(3000, 1000), &[]);
    assert_eq!(admit(&space, FIRST, 0), Ok(()));
    assert_eq!(admit(&space, GroupId::META, 0), Ok(()));
    assert_eq!(space.own(), Ok(()));
    assert!(admit(&space, SECOND, 0).is_err());
    space.record_free(149 * MIB);
    assert!(admit(&space, FIRST, 0).is_err());
}

#[test]
fn reusable_pages_count_for_other_groups_until_halfway_to_the_floor() {
    for (free, is_admitted) in [(300, true), (299, false)] {
        let space = with_free(free);
        record_state(&space, file(1500, 1500), &[]);
        assert_eq!(admit(&space, SECOND, 0).is_ok(), is_admitted, "{free}");
    }
}

#[test]
fn deleted_rows_count_without_free_pages_until_they_are_replaced_or_their_file_shrinks() {
    let space = with_free(400);
    let admits = |(used, rows): (u64, u64)| {
        let states = [(FIRST, file(used, 0))].into();
        let usage = Usage { states, row_bytes: [(FIRST, rows * MIB)].into(), ..Usage::default() };
        space.record_usage(usage, &Histories::new());
        admit(&space, FIRST, 0).is_ok()
    };

    let sizes = [(900, 800), (900, 775), (900, 750), (900, 751), (900, 400), (500, 400)];
    assert_eq!(sizes.map(admits), [false, false, true, false, true, false]);
}

#[test]
fn no_measurement_lets_writes_take_the_space_for_deletes_or_leases() {
    let sizes = [0, 30, 149, 150, 300, 499, 500, 3000];
    for (free, reusable) in sizes.into_iter().flat_map(|free| sizes.map(|pages| (free, pages))) {
        for lease_end in sizes {
            let space = with_free(free);
            for rows in [9000, 0] {
                let usage = Usage {
                    states: [(FIRST, file(1000, reusable))].into(),
                    row_bytes: [(FIRST, rows * MIB)].into(),
                    lease_end_bytes: lease_end * MIB,
                    log: None,
                };
                space.record_usage(usage, &Histories::new());
            }

            // A command takes three times its length, and the last one may cross the limit.
            let admitted = (0..2000).take_while(|_| admit(&space, FIRST, 1).is_ok()).count() as u64;
            let Some(before_last) = admitted.checked_sub(1) else { continue };
            assert!(free - 3 * before_last >= 150 + lease_end, "{free}, {reusable}, {lease_end}");
        }
    }
}

#[test]
fn a_leader_keeps_half_of_its_own_floor_whatever_the_majority_has() {
    let space = with_free(80);
    let voters = [[1, 2, 3].map(NodeId).into()];
    for peer in [2, 3] {
        space.disks.record(NodeId(peer), with_free(100_000).report());
    }
    assert_eq!(space.admit(FIRST, 11 * MIB, ME, &voters), Ok(()));
    assert!(space.admit(FIRST, 0, ME, &voters).is_err());
}

#[test]
fn admitted_writes_count_until_a_measurement_must_have_seen_them() {
    for (free, used) in [(2000, 0), (100_000, 6000)] {
        let space = with_free(free);
        record_state(&space, file(used, 0), &[]);
        assert_eq!(admit(&space, FIRST, 501), Ok(()));
        for _ in 0..2 {
            assert!(admit(&space, FIRST, 0).is_err());
            assert_eq!(space.own(), Ok(()), "an estimate must not make the node unready");
            record_state(&space, file(used, 0), &[]);
        }
        assert_eq!(admit(&space, FIRST, 0), Ok(()));
    }
}

#[test]
fn written_history_counts_against_the_disk_and_the_map() {
    let space = with_free(600);
    space.count_system_rows(FIRST, 101 * MIB);
    assert!(matches!(admit(&space, FIRST, 0), Err(Unavailable::DiskFull { .. })));
    space.record_free(100_000 * MIB);
    space.count_system_rows(FIRST, 6900 * MIB);
    assert!(matches!(admit(&space, FIRST, 0), Err(Unavailable::MapFull { .. })));
    assert_eq!(admit(&space, SECOND, 0), Ok(()));
}

#[test]
fn a_move_needs_headroom_on_the_disk_and_in_the_log_but_not_in_other_states() {
    let space = with_free(625);
    let admit_move = || space.admit_move(SECOND, 6000 * MIB, ME, &[[ME].into()]);
    record_state(&space, file(8000, 0), &[]);
    assert_eq!(admit_move(), Ok(()));
    record_log(&space, file(6001, 0));
    assert!(matches!(admit_move(), Err(Unavailable::MapFull { .. })));
    space.record_free(624 * MIB);
    assert!(matches!(admit_move(), Err(Unavailable::DiskFull { .. })));
    assert_eq!(admit(&space, SECOND, 0), Ok(()));
}

#[test]
fn a_low_disk_or_map_limits_history_while_writes_are_still_admitted() {
    for (free, used) in [(600, 1000), (100_000, 6900)] {
        let space = with_free(free);
        record_state(&space, file(used, 0), &[50, 750]);
        assert!(space.may_limit_history(&space.usage()));
        assert_eq!(history_limit(&space), Some(550));
        assert_eq!(admit(&space, FIRST, 0), Ok(()));
        record_state(&space, file(used - 200, 200), &[50, 550]);
        assert_eq!(history_limit(&space), None);
    }
}

#[tokio::test(start_paused = true)]
async fn history_keeps_giving_way_while_the_disk_is_below_its_reserve() {
    let space = with_free(400);
    for expected in [None, Some(300), Some(150)] {
        record_state(&space, file(600, 400), &[600]);
        assert_eq!(history_limit(&space), expected);
        tokio::time::advance(Duration::from_secs(history::HALVING_SECONDS)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_recent_report_of_a_voter_limits_history() {
    let space = with_free(100_000);
    let report = |size| DiskReport { history_bytes_max: Some(size * MIB), ..space.report() };
    space.disks.record(NodeId(2), report(20));
    space.disks.record(NodeId(3), report(10));
    assert_eq!(history_limit(&space), Some(20));
    tokio::time::advance(Duration::from_secs(60)).await;
    assert_eq!(history_limit(&space), None);
}

#[test]
fn the_log_is_long_at_half_of_its_map_or_a_quarter_of_its_disk_space() {
    for (free, long) in [(100_000, 4000), (900, 1100), (499, 16)] {
        let space = with_free(free);
        record_log(&space, file(long - 1, 4001 - long));
        assert!(!space.log_is_long(), "{free}");
        record_log(&space, file(long, 4000 - long));
        assert!(space.log_is_long(), "{free}");
    }
}

fn admit_range(space: &Space, voters: &Voters, size: u64) -> bool {
    let cost = DeleteCost { bytes: size * MIB, is_divisible: true };
    space.admit_cost(FIRST, space.budget(FIRST, ME, voters), WriteCost::default(), Some(cost))
}

#[test]
fn deletes_on_a_full_disk_wait_for_the_measurements_of_those_before_them() {
    let space = with_free(500);
    let voters = [[ME].into()];
    record_state(&space, file(1000, 0), &[]);
    assert!(!admit_range(&space, &voters, 51), "two groups share a quarter of 400");
    assert!(admit_range(&space, &voters, 50));

    for _ in 0..2 {
        assert!(!admit_range(&space, &voters, 1));
        record_state(&space, file(1000, 0), &[]);
    }
    record_state(&space, file(900, 100), &[]);
    assert!(admit_range(&space, &voters, 100));
}

#[test]
fn deletes_need_a_majority_above_its_floor() {
    let space = with_free(500);
    let voters = [[1, 2, 3].map(NodeId).into()];
    let report = |free: u64| with_free(free).report();
    space.disks.record(NodeId(2), report(99));
    assert!(!admit_range(&space, &voters, 0), "the third voter is silent");

    space.disks.record(NodeId(3), report(99));
    assert!(!admit_range(&space, &voters, 0));
    space.disks.record(NodeId(3), report(200));
    assert!(admit_range(&space, &voters, 1));
}

#[test]
fn a_delete_must_fit_the_leaders_own_disk() {
    let space = with_free(600);
    let voters = [[1, 2, 3].map(NodeId).into()];
    for peer in [2, 3] {
        space.disks.record(NodeId(peer), with_free(100_000).report());
    }
    assert!(!admit_range(&space, &voters, 551));
    assert!(admit_range(&space, &voters, 550));
}

#[test]
fn writes_leave_the_space_to_end_the_largest_leases() {
    let space = with_free(900);
    let record = |lease_end: u64| {
        let usage = Usage { lease_end_bytes: lease_end * MIB, ..Usage::default() };
        space.record_usage(usage, &Histories::new());
    };
    record(400);
    assert_eq!(admit(&space, FIRST, 0), Ok(()));
    record(401);
    assert!(admit(&space, FIRST, 0).is_err());

    let end = DeleteCost { bytes: 501 * MIB, is_divisible: false };
    let budget = space.budget(FIRST, ME, &[[ME].into()]);
    assert!(space.admit_cost(FIRST, budget, WriteCost::default(), Some(end)));
}

#[test]
fn a_follower_goes_below_its_floor_only_if_the_group_needs_it() {
    let space = with_free(80);
    let voters = [[1, 2, 3].map(NodeId).into()];
    let spare = || space.bytes_for_entries(FIRST, ME, &voters).map(|bytes| bytes / MIB);
    space.disks.record(NodeId(2), with_free(200).report());
    assert_eq!(spare(), Some(30));
    space.count_received(10 * MIB, 3 * MIB);
    assert_eq!(spare(), None);

    space.record_free(140 * MIB);
    space.disks.record(NodeId(3), with_free(200).report());
    assert_eq!(spare(), Some(7));
}

#[test]
fn a_follower_counts_more_free_pages_than_any_leader_does() {
    let space = with_free(110);
    record_state(&space, file(0, 3000), &[]);
    let spare_bytes = space.bytes_for_entries(FIRST, ME, &[[ME].into()]).unwrap();
    assert_eq!(spare_bytes, (60 + 400) * MIB);

    let cost = WriteCost { added_bytes: 200 * MIB, copied_bytes: 60 * MIB };
    let admitted = [(); 3].map(|()| space.admit_entries(FIRST, spare_bytes, cost));
    assert_eq!(admitted, [true, true, false]);
    assert!(space.admit_entries(FIRST, 0, WriteCost::default()));
}

#[test]
fn below_its_limit_a_copy_fits_only_in_place_of_a_much_larger_file() {
    let fits =
        |free, copy: u64, replaced: u64| with_free(free).fits_copy(copy * MIB, replaced * MIB);
    assert!(fits(160, 10, 0) && !fits(159, 10, 0));
    assert!(fits(45, 70, 80) && !fits(45, 71, 80) && !fits(39, 70, 80));
}

#[test]
fn a_copy_that_may_replace_a_state_still_fits_once_that_state_is_gone() {
    for free in (0..200).step_by(10) {
        for copy in (10..=80).step_by(10) {
            let may_replace = with_free(free).fits_copy(copy * MIB, 80 * MIB);
            let fits_afterwards = with_free(free + 80).fits_missing_state(copy * MIB);
            assert!(!may_replace || fits_afterwards, "{copy} MiB with {free} MiB free");
        }
    }
}
