//! Scenarios in which nodes take scheduled backups into destinations in memory.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::ClusterId;
use api::schedule::NodeBackups;
use archive::testing::{Fault, Memory, store_empty};
use archive::{Destination, Retention, STALL_TIMEOUT, StoreOptions, Stored};
use control::{Periods, Schedule};
use tokio::sync::oneshot::{self, Receiver};

use crate::node::{EPOCH_MS, millis};
use crate::scenario::Scenario;
use crate::scene::{Checked, Scene, ensure, same};

/// Scheduled backups under faults.
pub const ALL: [Scenario; 6] = [
    Scenario::new("schedule_crashes", NODES, crashes)
        .about("A node crashes in each step of a backup, and another one takes over"),
    Scenario::new("schedule_bad_destination", NODES, bad_destination)
        .about("A full, corrupting or hanging destination is reported, and costs no good backup"),
    Scenario::new("schedule_wrong_clocks", NODES, wrong_clocks)
        .about("Wrong clocks, and backups from the future or of another cluster, change nothing"),
    Scenario::new("schedule_first_node_fails", NODES, first_node_fails)
        .about("Backups continue while the first node is denied access or is cut off"),
    Scenario::new("schedule_other_policy", NODES, other_policy)
        .about("A node with other settings stores no plain backup, and deletes nothing of others"),
    Scenario::new("schedule_slow_uploads", NODES, slow_uploads)
        .about("Uploads that outlast a period take turns, and leave a slot for a manual backup"),
];

const NODES: usize = 3;
const EVERY: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = STALL_TIMEOUT.saturating_mul(3);
const YEAR_MS: u64 = 365 * 86_400_000;

/// More than the operations that one attempt makes on its destination.
const OPERATIONS_MAX: usize = 40;

fn crashes(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let victim = files.handle();
    let others = files.handle();
    scene.commit(1)?;
    start(scene, &[1, 2], &others, 1);
    wait_for_next_backup(scene, 1)?;
    for operations in 0..OPERATIONS_MAX {
        others.set_fault(Some(Fault::Denied));
        victim.set_fault(Some(Fault::HangAfter(operations)));
        scene.until(WAIT_MAX, "the victim is ready", |scene| {
            scene.testbed.node(0).status().is_some_and(|status| status.ready)
        })?;
        let period_ms = wait_for_next_period(scene)?;
        start(scene, &[0], &victim, 1);
        scene.pass(Duration::from_secs(1))?;
        if has_backup_since(scene, 0, period_ms) {
            return ensure(operations > 5, || format!("only {operations} steps were tested"));
        }
        scene.crash(0);
        ensure(!verified(scene, &files)?.is_empty(), || "no backup is left".to_owned())?;
        others.set_fault(None);
        scene.until(3 * EVERY, "another node has a backup", |scene| {
            has_backup_since(scene, 1, period_ms)
        })?;
        scene.start(0);
        // With more backups to list, the next round would skip steps.
        scene.until(WAIT_MAX, "retention catches up", |scene| {
            [1, 2].iter().all(|n| status(scene, *n).kept == 1 && !status(scene, *n).running)
        })?;
    }
    Err("the victim never completed a backup".into())
}

fn bad_destination(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let to = files.handle();
    let (stop, stopped) = oneshot::channel::<()>();
    let ended = start_until(scene, 0, schedule(&to, 1), async { drop(stopped.await) });
    for (fault, cause) in
        [(Fault::Full, "no space"), (Fault::FlipByte, "differs"), (Fault::Hang, "no progress")]
    {
        wait_for_next_backup(scene, 0)?;
        let before = files.keys();
        to.set_fault(Some(fault));
        wait_for_error(scene, 0, cause)?;
        // The outage outlasts the retention, which is one period.
        scene.until(WAIT_MAX, "the backup is overdue", |scene| {
            status(scene, 0).overdue && !status(scene, 0).running
        })?;
        scene.commit(1)?;
        same("the files", files.keys(), before)?;
        to.set_fault(None);
    }
    wait_for_next_backup(scene, 0)?;
    to.set_fault(Some(Fault::DenyDeletes));
    wait_for_error(scene, 0, "expired ones cannot be deleted")?;
    same("the backups without deletes", verified(scene, &files)?.len(), 2)?;
    to.set_fault(None);
    wait_for_next_backup(scene, 0)?;
    same("the backups after the faults", verified(scene, &files)?.len(), 1)?;
    same("overdue", status(scene, 0).overdue, false)?;

    scene.until(WAIT_MAX, "a backup runs", |scene| status(scene, 0).running)?;
    to.set_fault(Some(Fault::Hang));
    scene.pass(EVERY)?;
    drop(stop);
    scene.until(EVERY, "the scheduler stops", |_| !ended.is_empty()).map(drop)
}

fn wrong_clocks(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let own = scene.testbed.node(0).meta().and_then(|meta| meta.cluster()).ok_or("no cluster")?;
    let wiped = ClusterId([7; 16]);
    plant(scene, &files, own, EPOCH_MS + YEAR_MS)?;
    plant(scene, &files, wiped, EPOCH_MS - YEAR_MS)?;
    plant(scene, &files, wiped, now_ms(scene))?;
    let planted = files.keys();
    start(scene, &[0], &files, 2);
    wait_for_next_backup(scene, 0)?;
    for skew_ms in [YEAR_MS.cast_signed(), 0, -YEAR_MS.cast_signed(), 0] {
        scene.testbed.node(0).set_skew_ms(skew_ms);
        scene.pass(3 * EVERY)?;
        wait_for_next_backup(scene, 0)?;
        let mut taken = verified(scene, &files)?;
        taken.retain(|stored| !planted.contains(&stored.key));
        let is_recent = |stored: &Stored| stored.taken_ms().abs_diff(now_ms(scene)) < 20_000;
        ensure(taken.len() >= 2 && taken.iter().all(is_recent), || format!("{taken:?}"))?;
        same("overdue", status(scene, 0).overdue, false)?;
    }
    let is_intact = planted.iter().all(|key| files.get(key).is_some());
    ensure(is_intact, || format!("only {:?} are left", files.keys()))
}

fn first_node_fails(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    let first = files.handle();
    first.set_fault(Some(Fault::Denied));
    wait_for_next_period(scene)?;
    start(scene, &[0], &first, 100);
    start(scene, &[1, 2], &files, 100);
    wait_for_error(scene, 0, "denied")?;
    wait_for_next_backup(scene, 1)?;
    first.set_fault(None);
    wait_for_next_backup(scene, 0)?;
    wait_for_next_backup(scene, 0)?;
    let taken = verified(scene, &files)?;
    let periods = Vec::from_iter(taken.iter().map(|stored| stored.taken_ms() / millis(EVERY)));
    let is_one_each = periods.len() >= 4 && periods.is_sorted_by(|a, b| a + 1 == *b);
    ensure(is_one_each, || format!("the backups have the periods {periods:?}"))?;

    scene.cut(0);
    files.set_fault(Some(Fault::Denied));
    scene.until(WAIT_MAX, "the first node has the turn", |scene| status(scene, 0).running)?;
    files.set_fault(None);
    wait_for_error(scene, 0, "cannot read the cluster's data")?;
    wait_for_next_backup(scene, 1)?;
    scene.join(0);
    wait_for_next_backup(scene, 0)
}

fn other_policy(scene: &mut Scene<'_, '_>) -> Checked {
    let files = Memory::default();
    start(scene, &[0], &files, 100);
    wait_for_next_backup(scene, 0)?;
    scene.crash(0);
    let before = verified(scene, &files)?;

    start(scene, &[1], &files, 1);
    wait_for_next_backup(scene, 1)?;
    ensure(verified(scene, &files)?.starts_with(&before), || "a backup was deleted".to_owned())?;
    same("the conflicts", status(scene, 1).conflicts.len(), 1)?;

    // Encrypting would make the run depend on real randomness, so only the policy is stored.
    let policy =
        files.keys().into_iter().find(|key| key.contains(".policy-")).ok_or("no policy")?;
    files.insert(&policy, r#"{"retention": null, "recipients": ["00"]}"#.into());
    let before = files.keys();
    wait_for_error(scene, 1, "set backup.recipients")?;
    same("the files", files.keys(), before)?;

    scene.start(0);
    scene.until(WAIT_MAX, "the first node is ready", |scene| {
        scene.testbed.node(0).status().is_some_and(|status| status.ready)
    })?;
    start(scene, &[0], &files, 1);
    scene.until(WAIT_MAX, "the nodes agree and prune", |scene| {
        let NodeBackups { conflicts, error, kept, .. } = status(scene, 1);
        conflicts.is_empty() && error.is_none() && kept == 1
    })?;
    Ok(())
}

fn slow_uploads(scene: &mut Scene<'_, '_>) -> Checked {
    for n in 0..NODES {
        let own = Memory::default();
        own.set_fault(Some(Fault::Slow(EVERY / 3)));
        start(scene, &[n], &own, 1);
    }
    let running =
        |scene: &Scene<'_, '_>| Vec::from_iter((0..NODES).filter(|n| status(scene, *n).running));
    let mut served = BTreeSet::new();
    for _ in 0..NODES {
        scene.until(WAIT_MAX, "a backup runs", |scene| !running(scene).is_empty())?;
        let holder = running(scene);
        scene.pass(Duration::from_secs(1))?;
        let manual = scene.call(0, crate::backups::take)??;
        ensure(manual.is_ok(), || format!("the manual backup is {manual:?}"))?;
        let took = scene.until(WAIT_MAX, "the turn ends", |scene| running(scene) != holder)?;
        ensure(took > EVERY, || format!("the upload took only {took:?}"))?;
        same("the nodes in one turn", holder.len() + running(scene).len(), 1)?;
        served.extend(holder);
    }
    same("the nodes that had a turn", served.len(), NODES)?;
    same("the failures", (0..NODES).map(|n| status(scene, n).failures).sum(), 0_u64)?;

    scene.until(WAIT_MAX, "the first node has the turn", |scene| running(scene) == [0])?;
    scene.crash(0);
    scene.until(3 * EVERY, "its turn is passed on", |scene| !running(scene).is_empty()).map(drop)
}

pub(super) fn schedule(to: &Memory, keep_last: usize) -> Schedule {
    let to: Arc<dyn Destination> = Arc::new(to.clone());
    Schedule {
        to: to.location().to_string(),
        connect: Arc::new(move || Ok(Arc::clone(&to))),
        periods: Periods { every: EVERY, offset: Duration::ZERO },
        retention: Some(Retention { keep_last, keep_daily: 0 }),
        recipients: Vec::new(),
        is_continuous: false,
    }
}

/// Lets these nodes take backups until they crash.
fn start(scene: &Scene<'_, '_>, nodes: &[usize], to: &Memory, keep_last: usize) {
    for n in nodes {
        drop(start_until(scene, *n, schedule(to, keep_last), std::future::pending()));
    }
}

pub(super) fn start_until(
    scene: &Scene<'_, '_>,
    n: usize,
    schedule: Schedule,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Receiver<()> {
    scene.testbed.node(n).call(async move |control| control.run_backups(schedule, stop).await)
}

/// Stores a scheduled backup that no node has taken.
fn plant(scene: &mut Scene<'_, '_>, to: &Memory, cluster: ClusterId, taken_ms: u64) -> Checked {
    let to = Arc::new(to.clone());
    let options = StoreOptions { recipients: Vec::new(), scheduled: true };
    let stored =
        scene.call(1, async move |_| store_empty(to, cluster, taken_ms, &options).await)?;
    ensure(stored.is_ok(), || format!("{stored:?}"))
}

/// Lists the backups, and checks that each one can be restored.
fn verified(scene: &mut Scene<'_, '_>, files: &Memory) -> Checked<Vec<Stored>> {
    let files = files.clone();
    scene.call(1, async move |_| -> Checked<Vec<Stored>> {
        let listing = archive::list(&files, None).await.or(Err("the listing failed"))?;
        same("the damaged backups", listing.damaged.len(), 0)?;
        for stored in &listing.backups {
            let bytes = files.get(&stored.key).unwrap_or_default();
            let summary = backup::verify(&*bytes, |_| ()).ok();
            same(&stored.key, summary.as_ref(), Some(&stored.record.summary))?;
        }
        Ok(listing.backups)
    })?
}

pub(super) fn status(scene: &Scene<'_, '_>, n: usize) -> NodeBackups {
    scene.testbed.node(n).backups().unwrap_or_default()
}

pub(super) fn now_ms(scene: &Scene<'_, '_>) -> u64 {
    EPOCH_MS + millis(scene.testbed.sim.elapsed())
}

/// Whether the node is idle and without an error, and knows a backup from that time or later.
fn has_backup_since(scene: &Scene<'_, '_>, n: usize, since_ms: u64) -> bool {
    let NodeBackups { running, error, last, .. } = status(scene, n);
    !running && error.is_none() && last.is_some_and(|last| last.taken_ms >= since_ms)
}

/// Returns the time at which the period has started.
fn wait_for_next_period(scene: &mut Scene<'_, '_>) -> Checked<u64> {
    let start_ms = (now_ms(scene) + 1).next_multiple_of(millis(EVERY));
    scene.until(WAIT_MAX, "a period starts", |scene| now_ms(scene) > start_ms)?;
    Ok(start_ms)
}

fn wait_for_next_backup(scene: &mut Scene<'_, '_>, n: usize) -> Checked {
    let since_ms = wait_for_next_period(scene)?;
    scene.until(WAIT_MAX, "a new backup", |scene| has_backup_since(scene, n, since_ms)).map(drop)
}

fn wait_for_error(scene: &mut Scene<'_, '_>, n: usize, cause: &str) -> Checked {
    scene.until(WAIT_MAX, "an attempt fails", |scene| status(scene, n).error.is_some())?;
    let error = status(scene, n).error.unwrap_or_default();
    ensure(error.contains(cause), || format!("{error:?} does not say {cause:?}"))
}
