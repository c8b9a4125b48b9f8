//! Scenarios that check that a majority elects one leader, and a minority none.

use std::time::Duration;

use rand::seq::SliceRandom;

use crate::scenario::Scenario;
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// Elections.
pub const ALL: [Scenario; 7] = [
    Scenario::new("initial_election", 3, initial_election)
        .about("A leader is elected and keeps its term while nothing fails"),
    Scenario::new("re_election", 3, re_election)
        .about("An isolated leader is replaced; no election succeeds without a majority"),
    Scenario::new("many_elections", 7, many_elections)
        .about("Seven nodes keep a leader while three random nodes are isolated"),
    Scenario::new("succession", 5, succession)
        .about("Followers replace a crashed leader before the election timeout"),
    Scenario::new("heirs_behind", 5, heirs_behind)
        .about("Followers that lack the last entry do not delay a failover"),
    Scenario::new("rumour", 5, rumour)
        .about("A leader keeps its term when a minority wrongly believes that it crashed"),
    Scenario::new("first_election_after_restart", 3, first_election_after_restart)
        .about("After all nodes restart, the election does not wait for the old leader's lease"),
];

/// A period without faults, in which the leader must not change.
const CALM: Duration = Duration::from_secs(2);

/// Long enough for several election attempts.
const ELECTIONS: Duration = Duration::from_secs(2);

const ROUNDS: usize = 9;

/// The longest election timeout of a scenario, which is also the length of a leader's lease.
const LEASE: Duration = Duration::from_millis(600);

/// The longest time that restarted nodes may take to open their replicas.
const OPEN_MAX: Duration = Duration::from_secs(10);

/// The number of consecutive leader crashes.
const DEATHS: usize = 20;

/// The longest allowed time without a leader. It is shorter than the time that the second candidate
/// waits for the first.
const VACANT_MAX: Duration = Duration::from_millis(100);

/// How many of the four followers lack the last entry. A majority still has it.
const BEHIND: usize = 2;

fn initial_election(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.all_but(&[]);
    let first = scene.one_leader(&all)?;
    ensure(first.term >= 1, || format!("{first:?}"))?;
    scene.pass(CALM)?;
    let later = scene.one_leader(&all)?;
    ensure(first == later, || format!("{first:?} became {later:?} without a failure"))
}

fn re_election(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.all_but(&[]);
    let old = scene.leader()?;
    scene.cut(old);
    let next = scene.one_leader(&scene.all_but(&[old]))?;

    // The old leader's return causes no election.
    scene.join(old);
    let still = scene.one_leader(&all)?;
    ensure(still == next, || format!("{next:?} became {still:?}, for the old one's return"))?;

    // All three nodes are isolated from each other.
    let other = scene.after(next.leader, 1);
    let last = scene.after(next.leader, 2);
    scene.cut(next.leader);
    scene.cut(other);
    scene.pass(ELECTIONS)?;
    scene.no_leader(&[other, last])?;

    scene.join(other);
    scene.one_leader(&[other, last])?;
    scene.join(next.leader);
    scene.one_leader(&all).map(drop)
}

fn many_elections(scene: &mut Scene<'_, '_>) -> Checked {
    let mut node_order = scene.all_but(&[]);
    for _ in 0..ROUNDS {
        node_order.shuffle(&mut scene.rng);
        let few: Vec<usize> = node_order.iter().copied().take(3).collect();
        for n in &few {
            scene.cut(*n);
        }
        scene.leader()?;
        for n in &few {
            scene.join(*n);
        }
    }
    scene.leader().map(drop)
}

/// The followers of a crashed leader do not wait for the election timeout.
fn succession(scene: &mut Scene<'_, '_>) -> Checked {
    for _ in 0..DEATHS {
        let old = scene.leader()?;
        succeed(scene, old)?;
    }
    Ok(())
}

/// The leader dies, and another one leads soon.
fn succeed(scene: &mut Scene<'_, '_>, old: usize) -> Checked {
    let others = scene.all_but(&[old]);
    scene.crash(old);
    scene.until(VACANT_MAX, "another one leads", |scene| scene.reign(&others).is_some())?;
    scene.start(old);
    scene.agree_all().map(drop)
}

/// Failover stays fast when some followers lack the last entry. They are not elected, and do not
/// delay the others.
fn heirs_behind(scene: &mut Scene<'_, '_>) -> Checked {
    for _ in 0..DEATHS {
        let old = scene.leader()?;
        let mut behind = scene.all_but(&[old]);
        behind.shuffle(&mut scene.rng);
        behind.truncate(BEHIND);
        scene.hold(old, &behind);
        let last = scene.submit(old);
        scene.all_done(&[last], COMMIT_MAX)?;
        succeed(scene, old)?;
    }
    Ok(())
}

/// A leader keeps leading when a minority believes that it has crashed.
fn rumour(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.all_but(&[]);
    let first = scene.one_leader(&all)?;
    for by in 1..=scene.size() / 2 {
        scene.mislead(scene.after(first.leader, by));
        scene.pass(CALM)?;
        let later = scene.one_leader(&all)?;
        ensure(first == later, || format!("{first:?} became {later:?} upon a rumour"))?;
    }
    Ok(())
}

/// Restarted followers vote at once. A split vote can delay any election, so most must be quick.
fn first_election_after_restart(scene: &mut Scene<'_, '_>) -> Checked {
    let all = scene.all_but(&[]);
    let mut quick_elections = 0;
    for _ in 0..ROUNDS {
        scene.agree_all()?;
        all.iter().for_each(|node| scene.crash(*node));
        all.iter().for_each(|node| scene.start(*node));
        scene.until(OPEN_MAX, "a majority is open", |scene| {
            all.iter().filter_map(|node| scene.replica(*node)).count() > all.len() / 2
        })?;

        scene.pass(LEASE.mul_f64(0.9))?;
        quick_elections += usize::from(all.iter().any(|node| scene.leads(*node).is_some()));
    }

    ensure(quick_elections > ROUNDS / 2, || {
        format!("only {quick_elections} of {ROUNDS} elections ended before a lease would")
    })
}
