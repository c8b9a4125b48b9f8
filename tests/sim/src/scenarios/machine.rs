//! Machine: is every answer that of the replicated machine, and does every call end?

use std::time::Duration;

use oracle::workload::{Action, Reply};

use crate::clerk::Answer;
use crate::scenario::{SNAPSHOT_LOG_BYTES, Scenario};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Held, Scene, ensure};

/// A replicated counter: a list whose length counts.
pub const ALL: [Scenario; 8] = [
    Scenario::new("rsm_basic", 3, |scene| {
        for expected in 1..=10 {
            let given = scene.give_to(COUNTER);
            answers_in_order(scene, &[given], expected)?;
        }
        scene.agree_all().map(drop)
    })
    .about("Ten sequential increments return the counts 1 to 10"),
    Scenario::new("rsm_concurrent", 3, rsm_concurrent)
        .about("Concurrent increments from ten clients return each count once"),
    Scenario::new("rsm_leader_failure", 3, rsm_leader_failure)
        .about("A counter keeps counting while its leader is isolated"),
    Scenario::new("rsm_leader_partition", 3, rsm_leader_partition)
        .about("Requests to an isolated leader do not succeed, and end when it reconnects"),
    Scenario::new("rsm_restart_replay", 3, rsm_restart_replay)
        .about("A counter keeps its value when all nodes restart"),
    Scenario::new("rsm_restart_submit", 3, rsm_restart_submit)
        .about("Requests from before a restart are not confused with later ones"),
    Scenario::new("rsm_shutdown", 3, rsm_shutdown)
        .about("Nodes that shut down leave no request pending"),
    Scenario::new("rsm_snapshot", 3, rsm_snapshot)
        .with_snapshots()
        .about("Snapshots keep the logs short, and a counter survives a restart"),
];

/// The list whose length counts.
const COUNTER: &str = "list-counter";

/// How soon calls must end that nobody can serve.
const SOON: Duration = Duration::from_secs(1);

/// How long a node that stops waits at most for another to take over.
const HANDOVER_MAX: Duration = Duration::from_millis(2_100);

/// How long a client waits that nobody answers.
const PATIENT: Duration = Duration::from_secs(30);

/// What each of these counted.
fn counted(given: &[Answer]) -> Vec<usize> {
    let count = |answer: &Answer| match answer.get() {
        Some(Reply::Done { row: Some(row), .. }) => {
            row.value.as_deref().map_or(0, |value| value.matches(';').count())
        }
        _ => 0,
    };
    let mut counted: Vec<usize> = given.iter().map(count).collect();
    counted.sort_unstable();
    counted
}

/// They were answered with the counts from `first` on, each once.
fn answers_in_order(scene: &mut Scene<'_, '_>, given: &[Answer], first: usize) -> Held {
    scene.all_done(given, COMMIT_MAX)?;
    let counted = counted(given);
    let expected: Vec<usize> = (first..first + given.len()).collect();
    ensure(counted == expected, || format!("counted {counted:?}, not {expected:?}"))
}

/// Counts on, from `first`, so many times.
fn count_on(scene: &mut Scene<'_, '_>, first: usize, times: usize) -> Held {
    let given: Vec<_> = (0..times).map(|_| scene.give_to(COUNTER)).collect();
    answers_in_order(scene, &given, first)
}

fn rsm_concurrent(scene: &mut Scene<'_, '_>) -> Held {
    let clerks = scene.clerks(10);
    let mut given = Vec::new();
    for _ in 0..5 {
        for clerk in &clerks {
            let command = scene.command();
            given.push(clerk.settle(COUNTER, command));
        }
    }
    answers_in_order(scene, &given, 1)?;
    scene.agree_all().map(drop)
}

fn rsm_leader_failure(scene: &mut Scene<'_, '_>) -> Held {
    count_on(scene, 1, 10)?;
    let leader = scene.leader()?;
    scene.cut(leader);
    count_on(scene, 11, 1)?;
    count_on(scene, 12, 9)?;
    scene.join(leader);
    count_on(scene, 21, 1)?;
    scene.agree_all().map(drop)
}

/// A hundred calls at a leader that is cut off: none is served before it is back, and
/// none is left without an answer then.
fn rsm_leader_partition(scene: &mut Scene<'_, '_>) -> Held {
    let leader = scene.leader()?;
    scene.cut(leader);
    let alone: Vec<Answer> = (0..100)
        .map(|n| scene.runner().submit(leader, &row(n), Action::Put("x".to_owned()), PATIENT))
        .collect();
    scene.commit(10)?;
    scene.pass(SOON)?;
    ensure(!alone.iter().any(Answer::is_done), || "served without a majority".to_owned())?;
    scene.join(leader);
    all_end(scene, &alone)?;
    scene.agree_all().map(drop)
}

/// A row of its own for each call, so that many at once can be judged.
fn row(n: usize) -> String {
    format!("row-call-{n}")
}

/// Every call ends soon, one way or the other.
fn all_end(scene: &mut Scene<'_, '_>, calls: &[Answer]) -> Held {
    scene.pass(SOON)?;
    let open = calls.iter().filter(|call| call.get().is_none()).count();
    ensure(open == 0, || format!("{open} of {} calls have no answer", calls.len()))
}

fn rsm_restart_replay(scene: &mut Scene<'_, '_>) -> Held {
    count_on(scene, 1, 100)?;
    scene.restart_all();
    count_on(scene, 101, 1)?;
    scene.agree_all().map(drop)
}

/// Calls of before a restart are not taken for those after it.
fn rsm_restart_submit(scene: &mut Scene<'_, '_>) -> Held {
    count_on(scene, 1, 100)?;
    let leader = scene.leader()?;
    let before: Vec<_> = (0..10)
        .map(|n| scene.runner().submit(leader, &row(n), Action::Put("old".to_owned()), PATIENT))
        .collect();
    scene.pass_some(0..20)?;
    scene.restart_all();
    count_on(scene, 101, 1)?;
    let after: Vec<_> = (0..10)
        .map(|n| {
            let put = Action::Put("new".to_owned());
            scene.runner().submit(n % 3, &row(n), put, PATIENT)
        })
        .collect();
    scene.all_done(&after, COMMIT_MAX)?;
    all_end(scene, &before)
}

/// A node that stops leaves no call without an answer. First it serves on, while it waits
/// for another to lead; nobody does here.
fn rsm_shutdown(scene: &mut Scene<'_, '_>) -> Held {
    let calls: Vec<_> = (0..30)
        .map(|n| {
            let action = if n % 2 == 0 { Action::Put("x".to_owned()) } else { Action::Get };
            scene.runner().submit(n % 3, &row(n), action, PATIENT)
        })
        .collect();
    scene.pass_some(0..20)?;
    let readers: Vec<_> = (0..scene.size())
        .filter_map(|n| Some((scene.stand.nodes.get(n)?.running()?, scene.replica(n)?)))
        .collect();
    scene.stop_all();
    scene.until(HANDOVER_MAX, "every node stops", |scene| {
        (0..scene.size()).all(|n| scene.replica(n).is_none())
    })?;
    // Who comes too late to read finds no state, which is no fault of the disk.
    for (node, replica) in readers {
        let late = replica.store.view().err();
        ensure(late.is_some(), || "the state of a node that stopped is open".to_owned())?;
        late.iter().for_each(|closed| assert_eq!(node.fault(closed), api::Unavailable::Stopping));
    }
    all_end(scene, &calls)?;
    scene.restart_all();
    scene.agree_all().map(drop)
}

/// A log that is trimmed behind every thousand bytes, and a restart from what is left.
fn rsm_snapshot(scene: &mut Scene<'_, '_>) -> Held {
    scene.trim()?;
    for n in 1..=100 {
        // Nodes look at their logs once a second, and for five commands that is soon enough.
        scene.pass(Duration::from_millis(200))?;
        count_on(scene, n, 1)?;
        let longest = (0..scene.size()).map(|n| scene.log_bytes(n)).max();
        ensure(longest <= Some(2 * SNAPSHOT_LOG_BYTES), || format!("a log of {longest:?} bytes"))?;
    }
    let trimmed = (0..scene.size()).all(|n| scene.purged(n) > scene.applied_anywhere() / 2);
    ensure(trimmed, || "a log was not trimmed".to_owned())?;
    scene.restart_all();
    count_on(scene, 101, 1)?;
    scene.agree_all().map(drop)
}
