//! Scenarios that check that replicas converge after logs are compacted.

use std::time::Duration;

use rand::RngExt;

use crate::scenario::Scenario;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Scenarios that trigger snapshots explicitly.
pub const ALL: [Scenario; 7] = [
    Scenario::new("snapshot_basic", 3, snapshot_basic)
        .about("A snapshot every ten commands keeps the logs short"),
    Scenario::new("snapshot_install", 3, |scene| lag(scene, Away::Cut, Net::Reliable))
        .about("An isolated node catches up from a snapshot"),
    Scenario::new("snapshot_install_unreliable", 3, |scene| lag(scene, Away::Cut, Net::Lossy))
        .about("An isolated node catches up from a snapshot over a lossy network"),
    Scenario::new("snapshot_install_crash", 3, |scene| lag(scene, Away::Down, Net::Reliable))
        .about("A crashed node catches up from a snapshot"),
    Scenario::new("snapshot_install_un_crash", 3, |scene| lag(scene, Away::Down, Net::Lossy))
        .about("A crashed node catches up from a snapshot over a lossy network"),
    Scenario::new("snapshot_all_crash", 3, snapshot_all_crash)
        .about("All nodes crash and recover from their snapshots and logs"),
    Scenario::new("snapshot_init", 3, snapshot_init)
        .about("Data in a snapshot survives two restarts of all nodes"),
];

/// Commands between two snapshots.
const INTERVAL: usize = 10;

/// What a log may hold where a snapshot is taken every ten commands.
const LOG_BYTES_MAX: u64 = 2_000;

/// Times that a node falls behind.
const ROUNDS: usize = 30;

/// How a node comes to be behind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Away {
    Cut,
    Down,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Net {
    Reliable,
    Lossy,
}

/// Commands, and a snapshot after every ten.
fn fill(scene: &mut Scene<'_, '_>, commands: usize) -> Checked {
    for n in 1..=commands {
        scene.commit(1)?;
        if n % INTERVAL == 0 {
            scene.trim()?;
        }
    }
    Ok(())
}

fn snapshot_basic(scene: &mut Scene<'_, '_>) -> Checked {
    scene.trim()?;
    for _ in 0..ROUNDS {
        scene.commit(INTERVAL - 1)?;
        scene.agree_all()?;
        let longest = (0..scene.size()).map(|n| scene.log_bytes(n)).max();
        ensure(longest < Some(LOG_BYTES_MAX), || format!("a log holds {longest:?} bytes"))?;
        scene.trim()?;
    }
    Ok(())
}

/// A node is away until the others have purged what it lacks.
fn lag(scene: &mut Scene<'_, '_>, away: Away, net: Net) -> Checked {
    scene.trim()?;
    if net == Net::Lossy {
        scene.unreliable();
    }
    for round in 0..ROUNDS {
        let leader = scene.leader()?;
        // Every third time it is the leader.
        let victim = if round % 3 == 2 { leader } else { scene.after(leader, 1) };
        scene.agree_all()?;
        match away {
            Away::Cut => scene.cut(victim),
            Away::Down => scene.crash(victim),
        }
        let behind = scene.applied_anywhere();
        fill(scene, INTERVAL)?;
        let purged = scene.connected().into_iter().map(|n| scene.purged(n)).min();
        ensure(purged > Some(behind), || format!("{purged:?} purged, {behind} when it went"))?;
        match away {
            Away::Cut => scene.join(victim),
            Away::Down => scene.start(victim),
        }
        scene.until(COMMIT_MAX, "the lagging node has caught up", |scene| {
            scene.applied(victim) >= purged.unwrap_or_default()
        })?;
    }
    scene.reliable();
    scene.agree_all().map(drop)
}

fn snapshot_all_crash(scene: &mut Scene<'_, '_>) -> Checked {
    scene.trim()?;
    for _ in 0..5 {
        let commands = scene.rng.random_range(INTERVAL / 2..INTERVAL * 3 / 2);
        fill(scene, commands)?;
        let before = scene.agree_all()?;
        scene.restart_all();
        let after = scene.agree_all()?;
        ensure(after > before, || format!("{before} before all crashed, {after} after"))?;
    }
    Ok(())
}

/// A snapshot outlives a start after which there is only one more entry.
fn snapshot_init(scene: &mut Scene<'_, '_>) -> Checked {
    fill(scene, INTERVAL + 1)?;
    let before = scene.value()?;
    for _ in 0..2 {
        scene.restart_all();
        scene.agree_all()?;
    }
    scene.pass(Duration::from_secs(1))?;
    let after = scene.value()?;
    ensure(after.starts_with(&before) && after.len() > before.len(), || {
        format!("{before:?} became {after:?}")
    })
}
