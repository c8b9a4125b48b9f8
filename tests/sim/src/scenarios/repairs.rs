//! Scenarios in which nodes replace damaged states by themselves.

use std::time::Duration;

use api::GroupId;

use crate::scenario::Scenario;
use crate::scene::{Checked, Scene, ensure};

/// Damaged states.
pub const ALL: [Scenario; 2] = [
    Scenario::new("every_node_has_a_damaged_group", 3, every_node_has_a_damaged_group)
        .with_snapshots()
        .about("One node loses its meta state and two their data, and each copies from another"),
    Scenario::new("repair_ahead_of_a_conflicting_log", 3, repair_ahead_of_a_conflicting_log)
        .with_snapshots()
        .about("A deposed leader's repaired state is ahead of entries that were never committed"),
];

const DATA: GroupId = GroupId(1);
const WAIT_MAX: Duration = Duration::from_secs(30);

fn every_node_has_a_damaged_group(scene: &mut Scene<'_, '_>) -> Checked {
    scene.commit(20)?;
    scene.trim()?;
    scene.crash_all();
    for (node, gid) in [(0, GroupId::META), (1, DATA), (2, DATA)] {
        scene.testbed.node(node).damage_state(gid);
    }

    scene.start_all();
    (0..3).try_for_each(|node| wait_repaired(scene, node))?;
    scene.agree_all().map(drop)
}

fn repair_ahead_of_a_conflicting_log(scene: &mut Scene<'_, '_>) -> Checked {
    scene.commit(20)?;
    scene.trim()?;
    let deposed = scene.leader()?;
    scene.cut(deposed);
    scene.enter(deposed, 50);
    scene.pass(Duration::from_secs(1))?;
    let conflicting_index = scene.last_index(deposed);
    scene.crash(deposed);

    let index = scene.agree(2)?;
    ensure(index < conflicting_index, || format!("{index} is beyond {conflicting_index}"))?;
    scene.testbed.node(deposed).damage_state(DATA);
    scene.join(deposed);
    scene.start(deposed);
    wait_repaired(scene, deposed)?;
    scene.agree_all()?;

    scene.restart(deposed);
    scene.agree_all().map(drop)
}

fn wait_repaired(scene: &mut Scene<'_, '_>, node: usize) -> Checked {
    scene.until(WAIT_MAX, "a finished repair", |scene| {
        let repairs = scene.testbed.node(node).diagnostics().unwrap_or_default().repairs;
        matches!(repairs.as_slice(), [repair] if repair.finished) && scene.replica(node).is_some()
    })?;
    Ok(())
}
