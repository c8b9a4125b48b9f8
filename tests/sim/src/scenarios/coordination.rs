//! Scenarios that run the coordination workload, so that the oracle's checkers decide.

use std::time::Duration;

use api::GroupId;
use api::cluster::AdminOp;
use api::collection::Layout;
use api::limits::CLOCK_LEAD_MAX;
use futures::future::{join, join_all};
use oracle::coordination::client::{Client, Driver};
use oracle::coordination::locks::guard;
use oracle::coordination::protocol::{Clocks, Lifetime, Request, Response, Txn, TxnOp};
use oracle::coordination::workload::{ORDERED, write_randomly};
use tokio::sync::oneshot::Receiver;

use crate::backups::Backups;
use crate::coordination::{SimDriver, spawn};
use crate::node::millis;
use crate::run;
use crate::scenario::Scenario;
use crate::scene::{Checked, Scene};

/// TTLs, transactions, leases and locks.
pub const ALL: [Scenario; 7] = [
    Scenario::pair("coordination_under_moves", under_moves)
        .about("Transactions, watches and locks go on through moves, crashes and a backup"),
    Scenario::pair("distant_coordination", |scene| scene.under_load(under_moves))
        .with_distance(3, Duration::from_millis(40))
        .about("Coordination, moves and a backup work while batches overtake each other"),
    Scenario::new("coordination_with_a_fast_clock", 3, fast_clock)
        .about("A leader's clock jumps an hour ahead: no lease ends early, and no TTL by over 5 s"),
    Scenario::new("staggered_ttls", 3, staggered_ttls)
        .about("The expiry of one row leaves the rows that are due a little later"),
    Scenario::new("last_moment_renewals", 3, last_moment_renewals)
        .about("A renewal that commits just before its lease's expiry cancels that expiry"),
    Scenario::new("waiter_loses_its_lease", 3, waiter_loses_its_lease)
        .about("A waiter whose lease ends in the queue does not get the lock"),
    Scenario::new("paused_lock_holder", 3, paused_lock_holder)
        .about("A holder that pauses beyond its lease loses the lock, and its writes are fenced"),
];

const RIGHT_CLOCKS: Clocks = Clocks { skew_ms: Some(0) };
const HOUR_MS: i64 = 3_600_000;
const LOCK: &str = "lock";

/// How long the workload may take once its writers have been told to stop.
const WORKLOAD_MAX: Duration = Duration::from_secs(90);

/// Stops the random writers, and waits until the workload has audited both collections.
fn finish(scene: &mut Scene<'_, '_>, ended: &Receiver<()>) -> Checked {
    scene.testbed.stage.recorder.end_run();
    scene.until(WORKLOAD_MAX, "the workload ends", |_| !ended.is_empty()).map(drop)
}

fn play(scene: &mut Scene<'_, '_>, script: impl AsyncFnOnce(&SimDriver) + 'static) -> Checked {
    let ended = spawn(scene.testbed, RIGHT_CLOCKS, script);
    finish(scene, &ended)
}

fn under_moves(scene: &mut Scene<'_, '_>) -> Checked {
    let ended = spawn(scene.testbed, RIGHT_CLOCKS, async |driver| write_randomly(driver).await);
    let (shards, mut backups) = (Layout::Ordered.shards(ORDERED), Backups::default());
    for to in [1, 2, 1] {
        scene.pass_some(1_000..1_500)?;
        scene.execute(AdminOp::Pin { shards, to })?;
        scene.pass_some(500..1_000)?;
        let leader = scene.leader_of(GroupId(to))?;
        scene.restart(leader);
    }
    run::poll(scene.testbed, |testbed| {
        backups.start(testbed);
        backups.poll(testbed)
    });
    finish(scene, &ended)
}

fn fast_clock(scene: &mut Scene<'_, '_>) -> Checked {
    let clocks = Clocks { skew_ms: Some(millis(CLOCK_LEAD_MAX)) };
    let ended = spawn(scene.testbed, clocks, async |driver| {
        let client = Client::new(driver, ORDERED);
        client.insist(Request::Put(client.put("long/0", Lifetime::TtlMs(9_000)))).await;
        write_randomly(driver).await;
    });
    scene.pass(Duration::from_secs(2))?;
    let leader = scene.leader()?;
    scene.testbed.with(leader, |node| node.set_skew_ms(HOUR_MS));
    scene.pass(Duration::from_secs(3))?;
    finish(scene, &ended)
}

fn staggered_ttls(scene: &mut Scene<'_, '_>) -> Checked {
    play(scene, async |driver| {
        let client = Client::new(driver, ORDERED);
        for step in 1..=8 {
            let put = client.put(&format!("row/{step}"), Lifetime::TtlMs(400 * step));
            client.insist(Request::Put(put)).await;
        }
    })
}

/// On slow disks, some renewals are in the log but not applied when their lease's timer fires.
fn last_moment_renewals(scene: &mut Scene<'_, '_>) -> Checked {
    scene.testbed.nodes.iter().for_each(|node| node.disk.set_sync(Duration::from_millis(100)));
    play(scene, async |driver| {
        let renew_after = async |ms| {
            let client = Client::new(driver, ORDERED);
            let lease = grant(&client, 2_000).await;
            for pause_ms in [ms, 800] {
                driver.sleep(pause_ms).await;
                client.call(Request::Renew { lease: lease.clone() }).await;
            }
        };
        join_all((1_600..2_400).step_by(25).map(renew_after)).await;
    })
}

/// The waiter wakes when the holder unlocks, and then finds an empty queue.
fn waiter_loses_its_lease(scene: &mut Scene<'_, '_>) -> Checked {
    play(scene, async |driver| {
        let client = Client::new(driver, ORDERED);
        let (holder, waiter) = (grant(&client, 4_000).await, grant(&client, 4_000).await);
        acquire(&client, &holder).await;
        let release = async {
            driver.sleep(200).await;
            client.insist(Request::Revoke { lease: waiter.clone() }).await;
            client.insist(Request::Revoke { lease: holder }).await;
        };
        join(acquire(&client, &waiter), release).await;
    })
}

fn paused_lock_holder(scene: &mut Scene<'_, '_>) -> Checked {
    play(scene, async |driver| {
        let client = Client::new(driver, ORDERED);
        let mut guards = Vec::new();
        for _ in 0..2 {
            let lease = grant(&client, 2_000).await;
            let token = acquire(&client, &lease).await.expect("a waiter renews its lease");
            guards.push(guard(LOCK, &lease, token));
        }
        for compare in guards {
            let put = TxnOp::Put { put: client.put("guarded", Lifetime::Forever), previous: true };
            let txn = Txn { compare: vec![compare], then: vec![put], otherwise: Vec::new() };
            client.insist(Request::Txn(txn)).await;
        }
    })
}

async fn grant(client: &Client<'_, SimDriver>, ttl_ms: u64) -> String {
    match client.insist(Request::Grant { ttl_ms }).await {
        Response::Lease(lease) => lease,
        other => panic!("a grant ended as {other:?}"),
    }
}

/// Waits for the lock. Returns `None` if the lease ends first.
async fn acquire(client: &Client<'_, SimDriver>, lease: &str) -> Option<u64> {
    loop {
        let request = Request::Lock { name: LOCK.to_owned(), lease: lease.to_owned(), wait: true };
        let Response::Token(token) = client.insist(request).await else { return None };
        if token.is_some() {
            return token;
        }
    }
}
