//! Executes one plan on one cluster, from the bootstrap to the final reads.
//!
//! Faults are injected while clients write and shards move. The last one stays until the other
//! nodes serve. The cluster is then healed, and must converge within a time limit. Finally, every
//! row is read through every node and from every replica, and the replicas' digests are compared.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oracle::{Digest, Header, History, Line, Plan as Goal, Tally};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tests::replicas::{self, Replica};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::backups::Backups;
use crate::client::Client;
use crate::plan::{NODES, Plan, Planned};
use crate::proxy::ProxyProcess;
use crate::reshard::{self, Resharder};
use crate::scan_checker::ScanChecker;
use crate::testbed::Testbed;
use crate::{coordination, search, topology};

/// How long the bootstrap may take.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(60);
/// How many times to try a fault that has no observed effect. The test cannot control whether a
/// node syncs or allocates memory while the fault is active.
const ATTEMPTS: u64 = 3;
/// The pause between faults while the run is behind schedule.
const HURRIED: Duration = Duration::from_millis(500);
/// A run that lacks operations goes on for as long as the clients complete one within this time.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a healed cluster may take until it serves, and until its replicas are equal.
const HEAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Scans of all shards, of which a run must show one in so many seconds.
const SCANS: (&str, u64) = ("scans", 15);
/// Writes that the healed cluster must acknowledge.
const HEALED_WRITES: usize = 100;
/// How long clients may take to finish, including retries.
const CLIENT_END_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the last reads may take.
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a node may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How many times digests are read until the replicas of each group are at the same index.
const COMPARED_MAX: usize = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of a run.
#[derive(Debug)]
pub struct RunOutcome {
    /// The recorded history.
    pub history: History,
    /// Violations that the history cannot express.
    pub violations: Vec<String>,
}

/// What a run has exercised besides its faults.
#[derive(Debug)]
pub struct Coverage {
    /// The changes to shards and groups, the scans and the backups.
    pub resharded: Tally,
    /// What succeeded through etcd's API.
    pub etcd: Tally,
}

/// Executes the plan. Logs through `progress`.
///
/// # Errors
///
/// If the cluster never bootstrapped, so that there is no history to check.
pub async fn run(
    plan: &Plan,
    testbed: &Testbed,
    progress: impl Fn(&str),
) -> Result<(RunOutcome, Coverage), String> {
    let elapsed = testbed.wait_converged(BOOTSTRAP_TIMEOUT).await?;
    progress(&format!("bootstrapped in {elapsed:.1?}"));
    testbed.proxy.iter().for_each(ProxyProcess::open);
    let token =
        if plan.has_auth() { Some(coordination::enable_auth(testbed).await?) } else { None };
    let mut backups = Backups::new(testbed, SmallRng::seed_from_u64(plan.seed ^ 0xbac));
    let mut clients = JoinSet::new();
    let mut rng = SmallRng::seed_from_u64(plan.seed ^ 0x5eed);
    let mut scan_checker = ScanChecker::write(testbed, SmallRng::from_rng(&mut rng)).await?;
    let mut resharder = Resharder::new(testbed, SmallRng::from_rng(&mut rng));
    for _ in 0..plan.clients {
        clients.spawn(Client::new(Arc::clone(&testbed.context), rng.random()).run());
    }
    let begin = plan.run.mul_f64(rng.random_range(0.0..0.5));
    clients.spawn(search::search(Arc::clone(&testbed.context), begin, rng));
    let under_faults = async {
        tokio::select! {
            () = inject_all(plan, testbed, &progress) => {}
            never = resharder.run() => match never {},
            never = scan_checker.run() => match never {},
            never = backups.run() => match never {},
        }
        match testbed.outlast(plan.seed).await {
            Ok(result) => progress(&format!("lasting fault: {result}")),
            Err(why) => testbed.context.violated(format!("lasting fault: {why}")),
        }
        heal(testbed, &mut clients, &progress).await;
    };
    let ((), etcd) =
        tokio::join!(Box::pin(under_faults), coordination::run(plan, &testbed.context, token));
    if let Some((backup, archive)) = backups.finish().await.zip(testbed.archive.as_ref()) {
        match archive.wait_until_equal(&backup).await {
            Ok(()) => progress("the continuous backup has every row"),
            Err(why) => testbed.context.violated(format!("the continuous backup: {why}")),
        }
    }
    if let Err(why) = testbed.wait_converged(HEAL_TIMEOUT).await {
        testbed.context.violated(format!("the replicas did not converge after a backup: {why}"));
    }
    let mut seen = resharder.seen;
    seen.add("backups", backups.completed);
    seen.add(SCANS.0, scan_checker.scans);
    for (what, seconds) in reshard::REQUIRED.into_iter().chain([SCANS]) {
        let (found, planned) = (seen.get(what), plan.run.as_secs() / seconds);
        if found < planned {
            testbed.context.violated(format!("{found} {what}, of {planned} planned"));
        }
    }
    finish(testbed, &progress).await;
    Ok((into_outcome(plan.seed, plan.goal(), testbed), Coverage { resharded: seen, etcd }))
}

/// Injects the planned faults, and goes on until clients have done enough operations.
async fn inject_all(plan: &Plan, testbed: &Testbed, progress: &impl Fn(&str)) {
    let start = Instant::now();
    for (index, planned) in plan.faults.iter().enumerate() {
        for switch in plan.switches_before(index) {
            match testbed.switch(plan, switch).await {
                Ok(result) => progress(&format!("upgrade: {result}")),
                Err(why) => testbed.context.violated(format!("upgrade: {why}")),
            }
        }

        sleep(if start.elapsed() > planned.due + HURRIED { HURRIED } else { planned.calm }).await;
        inject(testbed, planned, progress).await;
    }
    sleep(plan.run.saturating_sub(start.elapsed())).await;
    repeat_faults(plan, testbed, progress).await;
}

async fn inject(testbed: &Testbed, planned: &Planned, progress: &impl Fn(&str)) {
    let beside = planned.beside.map(|kind| format!(" beside {}", kind.name()));
    let kind = format!("{}{}", planned.kind.name(), beside.unwrap_or_default());
    for attempt in 0..ATTEMPTS {
        let again = Planned { seed: planned.seed.wrapping_add(attempt), ..planned.clone() };
        match testbed.inject(&again).await {
            Ok(target) => return progress(&format!("{kind}: {target}")),
            Err(why) => progress(&format!("{kind}: NOT INSTALLED: {why}")),
        }
    }
}

/// Repeats the faults until the planned operations are done, which takes longer on a slow machine.
async fn repeat_faults(plan: &Plan, testbed: &Testbed, progress: &impl Fn(&str)) {
    let goal = plan.goal().ops;
    let mut completed = testbed.context.recorder.operations();
    if completed < goal {
        progress(&format!("going on until {goal} operations, of which {completed} are done"));
    }

    let mut faults = plan.faults.iter().cycle();
    let mut progressed_at = Instant::now();
    while completed < goal && progressed_at.elapsed() < PROGRESS_TIMEOUT {
        sleep(HURRIED).await;
        if let Some(planned) = faults.next() {
            let seed = planned.seed.wrapping_add(completed);
            inject(testbed, &Planned { seed, ..planned.clone() }, progress).await;
        }

        let before = std::mem::replace(&mut completed, testbed.context.recorder.operations());
        if completed > before {
            progressed_at = Instant::now();
        }
    }
}

/// Heals the cluster, and checks that it serves and that its replicas converge.
pub(crate) async fn heal(testbed: &Testbed, clients: &mut JoinSet<()>, progress: &impl Fn(&str)) {
    testbed.start_stopped();
    testbed.proxy.iter().for_each(ProxyProcess::open);
    match testbed.wait_serving(HEAL_TIMEOUT).await {
        Ok(took) => progress(&format!("healed in {took:.1?}")),
        Err(why) => testbed.context.violated(format!("the healed cluster does not serve: {why}")),
    }
    let (before, start) = (testbed.context.recorder.acknowledged(), Instant::now());
    while testbed.context.recorder.acknowledged() < before + HEALED_WRITES {
        if start.elapsed() > HEAL_TIMEOUT {
            testbed.context.violated("the healed cluster acknowledges no writes".to_owned());
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    if let Err(why) = testbed.until_settled().await {
        testbed.context.violated(why);
    }
    testbed.context.recorder.end_run();
    join(testbed, clients, CLIENT_END_TIMEOUT, "the clients").await;
    if let Err(why) = testbed.wait_converged(HEAL_TIMEOUT).await {
        testbed.context.violated(format!("the replicas did not converge: {why}"));
    }
}

/// Reads everything back, compares the replicas, and stops the nodes.
pub(crate) async fn finish(testbed: &Testbed, progress: &impl Fn(&str)) {
    let keys: Arc<[String]> = testbed.context.key_pool.all().into();
    progress(&format!("reading {} rows back", keys.len()));
    let mut readers = JoinSet::new();
    for n in 0..NODES {
        let reader = Client::new(Arc::clone(&testbed.context), 0);
        readers.spawn(reader.read_all(n, Arc::clone(&keys)));
    }
    join(testbed, &mut readers, READ_BACK_TIMEOUT, "the readers").await;
    for n in 0..NODES {
        let reader = Client::new(Arc::clone(&testbed.context), 0);
        readers.spawn(reader.read_replica(n, Arc::clone(&keys)));
    }
    join(testbed, &mut readers, READ_BACK_TIMEOUT, "the readers of replicas").await;
    for _ in 0..COMPARED_MAX {
        for member in testbed.members() {
            replicas::wait_for_checkpoints(&member.node).await;
        }
        if compare(testbed) {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    if let Err(why) = testbed.check_shards().await {
        testbed.context.violated(why);
    }
    if let Some(how) = testbed.proxy.as_ref().and_then(ProxyProcess::ended) {
        testbed.context.violated(format!("the proxy ended: {how}"));
    }
    for member in testbed.members() {
        if !member.terminate(STOP_TIMEOUT).await {
            testbed
                .context
                .violated(format!("{} did not stop at the end of the run", member.node.name));
        }
    }
}

async fn join(testbed: &Testbed, tasks: &mut JoinSet<()>, limit: Duration, whose: &str) {
    let ended = timeout(limit, async {
        while let Some(ended) = tasks.join_next().await {
            if let Err(error) = ended {
                testbed.context.violated(format!("{whose}: {error}"));
            }
        }
    });
    if ended.await.is_err() {
        testbed.context.violated(format!("{whose} did not finish within {limit:?}"));
        tasks.shutdown().await;
    }
}

/// Records every replica's digest. Returns whether each group's replicas were at the same index.
fn compare(testbed: &Testbed) -> bool {
    let (overview, mut indexes, mut same) = (testbed.overview(), BTreeMap::new(), true);
    for member in testbed.members() {
        let name = &member.node.name;
        let replicas = match replicas::inspect(&member.node.data) {
            Ok(Some(replicas)) => replicas,
            Ok(None) => return false,
            Err(why) => {
                testbed.context.violated(format!("{name}: cannot compare its replicas: {why}"));
                return true;
            }
        };
        let placed = overview.node(name).map(topology::groups).unwrap_or_default();
        if !replicas.keys().copied().eq(placed.iter().copied().map(u64::from)) {
            let stored = replicas.keys();
            testbed.context.violated(format!("{name} stores groups {stored:?}, not {placed:?}"));
        }
        for (group, Replica { applied, digest }) in replicas {
            same &= *indexes.entry(group).or_insert(applied) == applied;
            let digest = Digest { node: name.clone(), group, applied, digest };
            testbed.context.recorder.note(Line::Digest(digest));
        }
    }
    same
}

/// Collects the history and the violations for the checker.
pub(crate) fn into_outcome(seed: u64, goal: Goal, testbed: &Testbed) -> RunOutcome {
    let header = Header {
        format: oracle::history::FORMAT,
        seed,
        made_by: format!("chaos {}", env!("CARGO_PKG_VERSION")),
        plan: goal,
    };
    let mut history = History::new(header);
    let mut violations = testbed.context.take_violations();
    violations.append(&mut testbed.context.recorder.move_into(&mut history));
    // No fault of a run damages data, so such a report is a false alarm or a bug.
    violations.extend(testbed.hosts.iter().filter_map(|member| member.node.reported_divergence()));
    RunOutcome { history, violations }
}
