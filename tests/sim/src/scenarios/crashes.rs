//! Scenarios that check that committed entries survive crashes in any order.

use rand::RngExt;

use crate::scenario::Scenario;
use crate::scene::{Checked, Scene};

/// Crashes.
pub const ALL: [Scenario; 4] = [
    Scenario::new("persist_1", 3, persist_1)
        .about("Commits survive restarts of all nodes, of the leader and of a follower"),
    Scenario::new("persist_2", 5, persist_2)
        .about("Commits survive restarts when majorities overlap in only one node"),
    Scenario::new("persist_3", 3, persist_3)
        .about("A restarted leader brings a lagging follower up to date"),
    Scenario::new("figure_8", 5, figure_8)
        .about("Leaders crash right after a request, for 1,000 rounds (Raft, figure 8)"),
];

fn persist_1(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    scene.restart_all();
    scene.agree_all()?;
    let leader = scene.leader()?;
    scene.restart(leader);
    scene.agree_all()?;

    let leader = scene.leader()?;
    scene.crash(leader);
    scene.agree_all()?;
    scene.start(leader);
    scene.agree_all()?;

    let leader = scene.leader()?;
    let follower = scene.after(leader, 1);
    scene.crash(follower);
    scene.agree_all()?;
    scene.start(follower);
    scene.agree_all().map(drop)
}

/// Majorities that overlap in one node only, after a death of every one.
fn persist_2(scene: &mut Scene<'_, '_>) -> Checked {
    for _ in 0..5 {
        scene.agree_all()?;
        let leader = scene.leader()?;
        let [a, b, c, d] = [1, 2, 3, 4].map(|by| scene.after(leader, by));
        scene.cut_all(&[a, b]);
        scene.agree_all()?;

        scene.cut_all(&[leader, c, d]);
        for n in [a, b] {
            scene.restart(n);
            scene.join(n);
        }
        scene.pass_some(500..1_000)?;
        scene.restart(c);
        scene.join(c);
        scene.agree_all()?;
        scene.join_all(&[d, leader]);
    }
    scene.agree(scene.size()).map(drop)
}

fn persist_3(scene: &mut Scene<'_, '_>) -> Checked {
    scene.agree_all()?;
    let leader = scene.leader()?;
    let [a, b] = [1, 2].map(|by| scene.after(leader, by));
    scene.cut(b);
    scene.agree_all()?;
    scene.crash(leader);
    scene.crash(a);
    scene.join(b);
    scene.start(leader);
    scene.agree_all()?;
    scene.start(a);
    scene.agree_all().map(drop)
}

/// Crashes leaders right after a request, for 1,000 rounds (Raft paper, figure 8).
fn figure_8(scene: &mut Scene<'_, '_>) -> Checked {
    const ROUNDS: usize = 1_000;
    scene.agree_all()?;
    for _ in 0..ROUNDS {
        let up: Vec<usize> = (0..scene.size()).filter(|n| scene.is_up(*n)).collect();
        let leader = up.iter().copied().rfind(|n| scene.leads(*n).is_some());
        if let Some(leader) = leader {
            scene.submit(leader);
        }
        let long = scene.rng.random_range(0..10) == 0;
        scene.pass_some(if long { 0..300 } else { 0..13 })?;
        if let Some(leader) = leader {
            scene.crash(leader);
            // Two nodes are always down, so the wait for them would leave most rounds leaderless.
            scene.testbed.node(leader).disk.hide_crash();
        }
        if (0..scene.size()).filter(|n| scene.is_up(*n)).count() < scene.size() / 2 + 1 {
            let n = scene.rng.random_range(0..scene.size());
            if !scene.is_up(n) {
                scene.start(n);
            }
        }
    }
    scene.start_all();
    scene.agree_all().map(drop)
}
