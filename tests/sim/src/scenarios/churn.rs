//! Scenarios with message loss, and nodes that crash, disconnect and return.

use std::time::Duration;

use rand::RngExt;

use crate::clerk::Clerk;
use crate::scenario::Scenario;
use crate::scene::{Checked, Scene};

/// Lossy networks and nodes that come and go.
pub const ALL: [Scenario; 4] = [
    Scenario::new("unreliable_agree", 5, unreliable_agree)
        .about("Five concurrent clients commit over a lossy network"),
    Scenario::new("figure_8_unreliable", 5, figure_8_unreliable)
        .about("Leaders are isolated right after a request, on a lossy, slow network"),
    Scenario::new("reliable_churn", 5, reliable_churn)
        .about("Three clients keep working while nodes are isolated, crash and return"),
    Scenario::new("unreliable_churn", 5, |scene| {
        scene.unreliable();
        reliable_churn(scene)
    })
    .about("Nodes are isolated, crash and return, under load on a lossy network"),
];

/// What a course test may take.
const TEST_MAX: Duration = Duration::from_secs(120);

/// Commands of five clients at once.
fn unreliable_agree(scene: &mut Scene<'_, '_>) -> Checked {
    const EACH: usize = 49;
    const CLERKS: usize = 5;
    scene.unreliable();
    let clerks = scene.clerks(CLERKS);
    let mut sent = Vec::new();
    for _ in 0..EACH {
        for (n, clerk) in clerks.iter().enumerate() {
            let command = scene.command();
            sent.push(clerk.settle(&format!("list-{n}"), command));
        }
    }
    scene.all_done(&sent, TEST_MAX)?;
    scene.reliable();
    scene.agree_all().map(drop)
}

/// Isolates leaders right after a request, for 1,000 rounds. From round 200 on, messages are
/// delayed by up to seconds.
fn figure_8_unreliable(scene: &mut Scene<'_, '_>) -> Checked {
    const ROUNDS: usize = 1_000;
    const LATE_FROM: usize = 200;
    scene.agree_all()?;
    scene.unreliable();
    for round in 0..ROUNDS {
        if round == LATE_FROM {
            scene.hold_back();
        }
        let all = scene.all_but(&[]);
        let leader = all.iter().copied().rfind(|n| scene.leads(*n).is_some() && !scene.is_cut(*n));
        if let Some(leader) = leader {
            scene.submit(leader);
        }
        let long = scene.rng.random_range(0..10) == 0;
        scene.pass_some(if long { 0..500 } else { 0..13 })?;
        let falls = scene.rng.random_range(0..2) == 0;
        if let Some(leader) = leader.filter(|_| falls) {
            scene.cut(leader);
        }
        if scene.connected().len() < scene.size() / 2 + 1 {
            let n = scene.rng.random_range(0..scene.size());
            if scene.is_cut(n) {
                scene.join(n);
            }
        }
    }
    scene.heal();
    scene.reliable();
    scene.agree_all().map(drop)
}

/// Three clients, and nodes that are cut off, die and come back.
fn reliable_churn(scene: &mut Scene<'_, '_>) -> Checked {
    const ROUNDS: usize = 20;
    const CLERKS: usize = 3;
    let clerks = scene.clerks(CLERKS);
    for (n, clerk) in clerks.iter().enumerate() {
        clerk.work(vec![format!("list-{n}")]);
    }
    for _ in 0..ROUNDS {
        let [cut, back, dies] = [(); 3].map(|()| scene.rng.random_range(0..scene.size()));
        let [cuts, returns, kills] = [0.2, 0.5, 0.2].map(|often| scene.rng.random_bool(often));
        if cuts {
            scene.cut(cut);
        }
        if returns {
            if !scene.is_up(back) {
                scene.start(back);
            }
            scene.join(back);
        }
        if kills && scene.is_up(dies) {
            scene.crash(dies);
        }
        scene.pass(Duration::from_millis(700))?;
    }
    scene.pass(Duration::from_secs(1))?;
    scene.reliable();
    scene.start_all();
    scene.heal();
    clerks.iter().for_each(Clerk::stop);
    scene.agree_all().map(drop)
}
