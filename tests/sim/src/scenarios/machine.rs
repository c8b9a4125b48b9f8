//! Scenarios that check that responses match the replicated state machine, and that every request
//! ends.

use std::time::Duration;

use oracle::workload::{Action, Reply};

use crate::clerk::Response;
use crate::scenario::{SNAPSHOT_LOG_BYTES, Scenario};
use crate::scene::writing::COMMIT_MAX;
use crate::scene::{Checked, Scene, ensure};

/// A replicated counter: a list whose length counts.
pub const ALL: [Scenario; 8] = [
    Scenario::new("rsm_basic", 3, |scene| {
        for expected in 1..=10 {
            let given = scene.give_to(COUNTER);
            responses_in_order(scene, &[given], expected)?;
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

/// How soon requests that cannot be served must end.
const SOON: Duration = Duration::from_secs(1);

/// The longest time that a stopping node waits for a leadership transfer.
const TRANSFER_MAX: Duration = Duration::from_millis(2_100);

/// The timeout of a request that may get no response.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the sorted counter values in these responses.
fn counted(given: &[Response]) -> Vec<usize> {
    let count = |response: &Response| match response.get() {
        Some(Reply::Done { row: Some(row), .. }) => {
            row.value.as_deref().map_or(0, |value| value.matches(';').count())
        }
        _ => 0,
    };
    let mut counted: Vec<usize> = given.iter().map(count).collect();
    counted.sort_unstable();
    counted
}

/// Checks that the responses have the consecutive counts from `first` on, each once.
fn responses_in_order(scene: &mut Scene<'_, '_>, given: &[Response], first: usize) -> Checked {
    scene.all_done(given, COMMIT_MAX)?;
    let counted = counted(given);
    let expected: Vec<usize> = (first..first + given.len()).collect();
    ensure(counted == expected, || format!("counted {counted:?}, not {expected:?}"))
}

/// Increments the counter `times` times, and expects the counts from `first` on.
fn count_on(scene: &mut Scene<'_, '_>, first: usize, times: usize) -> Checked {
    let given: Vec<_> = (0..times).map(|_| scene.give_to(COUNTER)).collect();
    responses_in_order(scene, &given, first)
}

fn rsm_concurrent(scene: &mut Scene<'_, '_>) -> Checked {
    let clerks = scene.clerks(10);
    let mut given = Vec::new();
    for _ in 0..5 {
        for clerk in &clerks {
            let command = scene.command();
            given.push(clerk.settle(COUNTER, command));
        }
    }
    responses_in_order(scene, &given, 1)?;
    scene.agree_all().map(drop)
}

fn rsm_leader_failure(scene: &mut Scene<'_, '_>) -> Checked {
    count_on(scene, 1, 10)?;
    let leader = scene.leader()?;
    scene.cut(leader);
    count_on(scene, 11, 1)?;
    count_on(scene, 12, 9)?;
    scene.join(leader);
    count_on(scene, 21, 1)?;
    scene.agree_all().map(drop)
}

/// Sends 100 requests to an isolated leader. None succeeds while it is isolated, and all end once
/// it reconnects.
fn rsm_leader_partition(scene: &mut Scene<'_, '_>) -> Checked {
    let leader = scene.leader()?;
    scene.cut(leader);
    let alone: Vec<Response> = (0..100)
        .map(|n| {
            scene.runner().submit(leader, &row(n), Action::Put("x".to_owned()), CLIENT_TIMEOUT)
        })
        .collect();
    scene.commit(10)?;
    scene.pass(SOON)?;
    ensure(!alone.iter().any(Response::is_done), || "served without a majority".to_owned())?;
    scene.join(leader);
    all_end(scene, &alone)?;
    scene.agree_all().map(drop)
}

/// Gives each request its own row, so that the oracle can check many concurrent ones.
fn row(n: usize) -> String {
    format!("row-call-{n}")
}

/// Every call ends soon, one way or the other.
fn all_end(scene: &mut Scene<'_, '_>, calls: &[Response]) -> Checked {
    scene.pass(SOON)?;
    let open = calls.iter().filter(|call| call.get().is_none()).count();
    ensure(open == 0, || format!("{open} of {} calls have no response", calls.len()))
}

fn rsm_restart_replay(scene: &mut Scene<'_, '_>) -> Checked {
    count_on(scene, 1, 100)?;
    scene.restart_all();
    count_on(scene, 101, 1)?;
    scene.agree_all().map(drop)
}

/// Requests from before a restart are not confused with later ones.
fn rsm_restart_submit(scene: &mut Scene<'_, '_>) -> Checked {
    count_on(scene, 1, 100)?;
    let leader = scene.leader()?;
    let before: Vec<_> = (0..10)
        .map(|n| {
            scene.runner().submit(leader, &row(n), Action::Put("old".to_owned()), CLIENT_TIMEOUT)
        })
        .collect();
    scene.pass_some(0..20)?;
    scene.restart_all();
    count_on(scene, 101, 1)?;
    let after: Vec<_> = (0..10)
        .map(|n| {
            let put = Action::Put("new".to_owned());
            scene.runner().submit(n % 3, &row(n), put, CLIENT_TIMEOUT)
        })
        .collect();
    scene.all_done(&after, COMMIT_MAX)?;
    all_end(scene, &before)
}

/// A node that stops leaves no request pending. It first keeps serving while it waits for another
/// node to lead, which none does here.
fn rsm_shutdown(scene: &mut Scene<'_, '_>) -> Checked {
    let calls: Vec<_> = (0..30)
        .map(|n| {
            let action = if n % 2 == 0 { Action::Put("x".to_owned()) } else { Action::Get };
            scene.runner().submit(n % 3, &row(n), action, CLIENT_TIMEOUT)
        })
        .collect();
    scene.pass_some(0..20)?;
    let readers: Vec<_> = (0..scene.size())
        .filter_map(|n| Some((scene.testbed.nodes.get(n)?.running()?, scene.replica(n)?)))
        .collect();
    scene.stop_all();
    scene.until(TRANSFER_MAX, "every node stops", |scene| {
        (0..scene.size()).all(|n| scene.replica(n).is_none())
    })?;
    // A late read finds the state closed, which must not be reported as a disk fault.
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
fn rsm_snapshot(scene: &mut Scene<'_, '_>) -> Checked {
    scene.trim()?;
    for n in 1..=100 {
        // Nodes check their log size once a second, which is often enough for five commands.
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
