//! Scenarios in which logs are purged without snapshot files. With tiny bounds, every state counts
//! as too large for those.

use std::time::Duration;

use crate::scenario::Scenario;
use crate::scene::{Checked, Scene, ensure, same};

/// Checkpoints, and copies of a state.
pub const ALL: [Scenario; 2] = [
    Scenario::new("power_loss_around_checkpoints", 3, power_loss_around_checkpoints)
        .with_snapshots()
        .with_tiny_bounds()
        .about("All nodes lose power before, in and after a checkpoint, and after its purge"),
    Scenario::new("catch_up_from_a_copy", 3, catch_up_from_a_copy)
        .with_snapshots()
        .with_tiny_bounds()
        .about("A node that lacks purged entries gets a copy, and keeps it through a power loss"),
];

const WAIT_MAX: Duration = Duration::from_secs(20);

/// How far the checkpoint of the last entry has come.
#[derive(Clone, Copy, Debug)]
enum Step {
    Applied,
    Frozen,
    Committed,
    Purged,
}

fn power_loss_around_checkpoints(scene: &mut Scene<'_, '_>) -> Checked {
    for step in [Step::Purged, Step::Applied, Step::Frozen, Step::Committed].repeat(2) {
        let purged = scene.purged(0);
        scene.commit(30)?;
        let index = scene.agree_all()?;
        match step {
            Step::Applied => {}
            Step::Frozen => {
                let store = scene.replica(0).ok_or("no replica")?.store.clone();
                let _started = scene.testbed.node(0).call(async move |_| store.checkpoint().await);
                scene.pass(Duration::from_millis(10))?;
            }
            Step::Committed => {
                scene
                    .until(WAIT_MAX, "a checkpoint", |scene| checkpoint(scene, 0) >= Some(index))?;
            }
            Step::Purged => {
                scene.until(WAIT_MAX, "a purge", |scene| scene.purged(0) > purged)?;
            }
        }

        let durable = checkpoint(scene, 0);
        scene.crash_all();
        scene.testbed.nodes.iter().for_each(|node| node.lose_power(index));
        scene.start_all();
        scene.until(WAIT_MAX, "the state opens", |scene| scene.replica(0).is_some())?;
        ensure(checkpoint(scene, 0) >= durable, || format!("{step:?}: a checkpoint is lost"))?;
        scene.agree_all()?;
    }
    same("snapshot bytes", scene.snapshot_bytes(0), 0)
}

fn catch_up_from_a_copy(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    let absent = scene.after(leader, 1);
    scene.agree_all()?;
    scene.crash(absent);
    scene.commit(60)?;
    scene.pass(WAIT_MAX)?;

    scene.start(absent);
    let index = scene.agree_all()?;
    same("installs", scene.replica(absent).and_then(|group| group.store.data_file()), Some(1))?;

    scene.crash(absent);
    scene.testbed.node(absent).lose_power(index);
    scene.start(absent);
    scene.agree_all()?;
    same("snapshot bytes", scene.snapshot_bytes(leader) + scene.snapshot_bytes(absent), 0)
}

fn checkpoint(scene: &Scene<'_, '_>, node: usize) -> Option<u64> {
    scene.replica(node)?.store.checkpoint_index()
}
