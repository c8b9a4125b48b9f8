//! Scenarios in which nodes archive their logs into a destination in memory.

mod writer;

use std::future::pending;
use std::time::Duration;

use api::GroupId;
use api::cluster::AdminOp;
use api::schedule::ContinuousBackup;
use archive::Destination;
use archive::testing::{Fault, Memory};
use control::Schedule;
use futures::FutureExt;
use rand::RngExt;

use self::writer::{Writer, periods, replay};
use super::schedules::{now_ms, schedule, start_until, status};
use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::{Checked, Scene, ensure, same};

/// Continuous backups under faults.
pub const ALL: [Scenario; 9] = [
    Scenario::new("archive_faults", NODES, archive_faults)
        .with_groups(2)
        .about("Any instant is restored exactly after crashes, moves and a failing destination"),
    Scenario::new("archive_delayed_group", NODES, archive_delayed_group)
        .with_groups(2)
        .about("A group that responds late leaves no hole in the writes of one client"),
    Scenario::new("archive_skewed_move", NODES, archive_skewed_move)
        .with_groups(2)
        .about("A replay keeps a moving shard although its target's clock is ahead"),
    Scenario::new("archive_cut_off", NODES, archive_cut_off)
        .about("An archiver that leads a minority stores no entry that is never committed"),
    Scenario::new("archive_purges", NODES, archive_purges)
        .with_snapshots()
        .about("A dead destination stops no write, and leaves a gap that retention respects"),
    Scenario::new("archive_hangs_and_clocks", NODES, archive_hangs_and_clocks)
        .about("An archiver that hangs at any step yields, and clocks that go back lose nothing"),
    Scenario::new("archive_files_vanish", NODES, archive_files_vanish)
        .about("A log whose base or whose every file is deleted can soon be restored again"),
    Scenario::new("archive_low_disk", NODES, archive_low_disk)
        .with_disk_reserve(RESERVE_BYTES)
        .about("An archiver whose disk is too low for a base yields, and the backup soon resumes"),
    Scenario::new("archive_group_ends", NODES, archive_group_ends)
        .with_groups(2)
        .about("The instants before a group's removal have its last writes"),
];

const NODES: usize = 3;
const RESERVE_BYTES: u64 = 1 << 30;
const ROUND: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_secs(120);

fn archive_faults(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let to = files.handle();
    let mut writer = Writer::default();
    start(scene, &[0, 1, 2], &to, 1_000);
    wait_archived(scene, 0)?;

    for fault in [Fault::Unreachable, Fault::FlipByte, Fault::Slow(Duration::from_millis(300))] {
        writer.write_for(scene, 0, Duration::from_secs(2))?;
        let trip = scene.next_trip()?;
        scene.move_to(trip.to)?;

        let victim = archiver(scene)?;
        let other = scene.after(victim, 1);
        scene.crash(victim);
        writer.write_for(scene, other, Duration::from_secs(2))?;
        to.set_fault(Some(fault));
        scene.start(victim);
        wait_ready(scene, victim)?;
        start(scene, &[victim], &to, 1_000);

        writer.write_for(scene, other, ROUND)?;
        to.set_fault(None);
    }
    wait_archived(scene, 0)?;

    let [(from_ms, to_ms)] = periods(&files)?[..] else { return Err("the log has a gap".into()) };
    for _ in 0..5 {
        writer.check(&files, Some(scene.rng.random_range(from_ms..=to_ms)), 0)?;
    }
    writer.check_latest(scene, &files)
}

fn archive_delayed_group(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let mut writer = Writer::default();
    start(scene, &[0], &files, 1_000);
    wait_archived(scene, 0)?;
    scene.seat(&[(GroupId::META, 1), (GroupId(1), 1), (GroupId(2), 2)])?;

    // Each round begins during a break of the link, and the client never needs that link.
    for _ in 0..3 {
        let point_ms = wait_archived(scene, 0)?;
        let until_round = (point_ms + 4_800).saturating_sub(now_ms(scene));
        writer.write_for(scene, 1, Duration::from_millis(until_round))?;
        scene.sever(0, 2);
        writer.write_for(scene, 1, Duration::from_millis(900))?;
        scene.heal();
        writer.write_for(scene, 1, Duration::from_secs(1))?;
        writer.check(&files, None, 0)?;
    }
    Ok(())
}

fn archive_skewed_move(scene: &mut Scene<'_, '_>) -> Checked {
    const SKEW_MS: u64 = 2_000;

    let files = Memory::default();
    let mut writer = Writer::default();
    start(scene, &[0], &files, 1_000);
    let trip = scene.next_trip()?;
    scene.testbed.node(2).set_skew_ms(SKEW_MS.cast_signed());
    writer.write_for(scene, 0, Duration::from_secs(1))?;
    wait_archived(scene, 0)?;

    let began_ms = now_ms(scene);
    scene.move_to(trip.to)?;
    wait_archived(scene, 0)?;
    for at_ms in (began_ms..).step_by(500).take(6) {
        writer.check(&files, Some(at_ms), SKEW_MS)?;
    }
    Ok(())
}

fn archive_cut_off(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let mut writer = Writer::default();
    start(scene, &[0], &files, 1_000);
    scene.seat(&[(GroupId::META, 0), (GROUP, 0)])?;
    writer.write(scene, 0)?;
    wait_archived(scene, 0)?;

    // The next round begins before the node notices that it no longer leads.
    start(scene, &[1, 2], &files, 1_000);
    scene.pass(Duration::from_millis(4_800))?;
    scene.cut(0);
    scene.enter(0, 3);
    scene.pass(2 * ROUND)?;

    writer.write_for(scene, 1, Duration::from_millis(200))?;
    wait_archived(scene, 1)?;
    let error = continuous(scene, 0).error;
    scene.join(0);
    writer.check_latest(scene, &files)?;
    ensure(error.is_some(), || "the cut-off node had no error".to_owned())
}

fn archive_purges(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let to = files.handle();
    let mut writer = Writer::default();
    writer.write(scene, 0)?;
    start(scene, &[0], &to, 8);
    wait_archived(scene, 0)?;

    // A snapshot alone purges nothing that the archiver needs.
    writer.write(scene, 0)?;
    scene.request_snapshots();
    let before_ms = wait_archived(scene, 0)?;

    to.set_fault(Some(Fault::Unreachable));
    let needed = scene.applied(0);
    while (0..NODES).any(|n| scene.purged(n) <= needed + 1) {
        writer.write_for(scene, 0, Duration::from_secs(1))?;
    }
    let gap_ms = now_ms(scene);
    to.set_fault(None);
    wait_archived(scene, 0)?;
    writer.write(scene, 0)?;
    wait_archived(scene, 0)?;
    scene.pass(2 * ROUND)?;

    writer.check_latest(scene, &files)?;
    ensure(replay(&files, Some(gap_ms)).is_err(), || {
        "an instant in the gap is restored".to_owned()
    })?;
    same("the periods", periods(&files)?.len(), 2)?;
    writer.check(&files, Some(before_ms), 0)?;

    scene.pass(10 * ROUND)?;
    same("the periods after retention", periods(&files)?.len(), 1)?;
    writer.check_latest(scene, &files)
}

fn archive_hangs_and_clocks(scene: &mut Scene<'_, '_>) -> Checked {
    const HOUR_MS: i64 = 3_600_000;

    let files = Memory::default();
    let hanging = files.handle();
    let mut writer = Writer::default();
    writer.write(scene, 0)?;
    start(scene, &[0], &hanging, 1_000);
    scene.until(WAIT_MAX, "the first node has the turn", |scene| continuous(scene, 0).archiving)?;

    // This reaches from the first segment into the first base, and past it.
    hanging.set_fault(Some(Fault::HangAfter(scene.rng.random_range(0..16))));
    start(scene, &[1, 2], &files, 1_000);
    writer.write_for(scene, 1, ROUND)?;
    let began_ms = now_ms(scene);
    let took_ms = wait_archived(scene, 1)? - began_ms;
    ensure(took_ms < 25_000, || format!("another node took over after {took_ms} ms"))?;
    hanging.set_fault(None);
    writer.check_latest(scene, &files)?;

    for skew_ms in [HOUR_MS, 0] {
        (0..NODES).for_each(|n| scene.testbed.node(n).set_skew_ms(skew_ms));
        scene.pass(ROUND)?;
        writer.write(scene, 1)?;
        scene.pass(3 * ROUND)?;
    }
    writer.check_latest(scene, &files)
}

fn archive_files_vanish(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let mut writer = Writer::default();
    start(scene, &[0], &files, 1_000);

    for suffix in [".base", ""] {
        writer.write(scene, 0)?;
        wait_archived(scene, 0)?;
        for key in files.keys().iter().filter(|key| key.ends_with(suffix)) {
            files.delete(key).now_or_never().ok_or("a deletion hangs")?.or(Err("it fails"))?;
        }
        scene.pass(Duration::from_secs(70))?;
        writer.check_latest(scene, &files)?;
    }
    Ok(())
}

fn archive_low_disk(scene: &mut Scene<'_, '_>) -> Checked {
    // This is enough for writes, but not for work in the background.
    let low = Some(RESERVE_BYTES + RESERVE_BYTES / 8);
    let files = Memory::default();
    let mut writer = Writer::default();
    (0..NODES).for_each(|n| scene.testbed.node(n).disk.set_free_bytes(low));
    scene.pass(ROUND)?;
    start(scene, &[0, 1, 2], &files, 1_000);
    writer.write(scene, 0)?;

    // The pause after a failed copy would have grown to minutes by now.
    scene.pass(Duration::from_secs(330))?;
    let stuck = archiver(scene)?;
    scene.until(WAIT_MAX, "the archiver names its disk", |scene| {
        continuous(scene, stuck).error.is_some_and(|error| error.contains("disk is low"))
    })?;

    let freed = scene.after(stuck, 1);
    scene.testbed.node(freed).disk.set_free_bytes(None);
    wait_archived(scene, freed)?;
    same("the archiver", archiver(scene)?, freed)?;

    (0..NODES).for_each(|n| scene.testbed.node(n).disk.set_free_bytes(None));
    writer.check_latest(scene, &files)
}

fn archive_group_ends(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let mut writer = Writer::default();
    start(scene, &[0, 1, 2], &files, 1_000);
    writer.write(scene, 0)?;
    wait_archived(scene, 0)?;

    writer.write_for(scene, 0, Duration::from_secs(1))?;
    let before_ms = now_ms(scene);
    scene.execute(AdminOp::RemoveGroup { gid: 2, last: None })?;
    wait_archived(scene, 0)?;
    writer.check(&files, Some(before_ms), 0)?;
    writer.check_latest(scene, &files)
}

/// Lets these nodes archive until they crash.
fn start(scene: &Scene<'_, '_>, nodes: &[usize], to: &Memory, keep_last: usize) {
    for n in nodes {
        let schedule = Schedule { is_continuous: true, ..schedule(to, keep_last) };
        drop(start_until(scene, *n, schedule, pending()));
    }
}

fn continuous(scene: &Scene<'_, '_>, n: usize) -> ContinuousBackup {
    status(scene, n).continuous.unwrap_or_default()
}

fn archiver(scene: &mut Scene<'_, '_>) -> Checked<usize> {
    let find = |scene: &Scene<'_, '_>| (0..NODES).find(|n| continuous(scene, *n).archiving);
    scene.until(WAIT_MAX, "a node archives", |scene| find(scene).is_some())?;
    Ok(find(scene).ok_or("no archiver")?)
}

fn wait_ready(scene: &mut Scene<'_, '_>, n: usize) -> Checked {
    let is_ready =
        |scene: &Scene<'_, '_>| scene.testbed.node(n).status().is_some_and(|it| it.ready);
    scene.until(WAIT_MAX, "the node is ready", is_ready).map(drop)
}

/// Waits until node `n` reports a recovery point after the present, and returns it.
fn wait_archived(scene: &mut Scene<'_, '_>, n: usize) -> Checked<u64> {
    let since_ms = Some(now_ms(scene));
    let point_ms = |scene: &Scene<'_, '_>| continuous(scene, n).recovery_point_ms;
    scene.until(WAIT_MAX, "the recovery point advances", |scene| point_ms(scene) > since_ms)?;
    Ok(point_ms(scene).unwrap_or_default())
}
