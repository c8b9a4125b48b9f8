//! Executes one plan on one cluster, from the bootstrap to the final reads.
//!
//! Faults are injected while clients write and shards move. The cluster is then healed, and must
//! serve again and converge within a time limit. Finally, every row is read through every node and
//! from every replica, and the replicas' digests are compared.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oracle::{Digest, Header, History, Line, Plan as Goal, Tally};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tests::replicas::{self, Replica};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::plan::{NODES, Plan, Planned};
use crate::proxy::Front;
use crate::reshard::{self, Resharder};
use crate::scan_checker::Census;
use crate::testbed::Stand;
use crate::{search, topology};

/// How long the bootstrap may take.
const FOUNDING: Duration = Duration::from_secs(60);
/// How many times to try a fault that has no observed effect. The test cannot control whether a
/// node syncs or allocates memory while the fault is active.
const ATTEMPTS: u64 = 3;
/// The pause between faults while the run is behind schedule.
const HURRIED: Duration = Duration::from_millis(500);
/// A run may take this many times its planned length to reach the planned number of operations.
const RUN_MAX: u32 = 2;
/// How long a healed cluster may take until it serves, and until its replicas are equal.
const HEALING: Duration = Duration::from_secs(30);
/// Scans of all shards, of which a run must show one in so many seconds.
const SCANS: (&str, u64) = ("scans", 15);
/// Writes that the healed cluster must acknowledge.
const HEALED_WRITES: usize = 100;
/// How long clients may take to finish, including retries.
const ENDING: Duration = Duration::from_secs(60);
/// How long the last reads may take.
const READING: Duration = Duration::from_secs(120);
/// How long a node may take to stop.
const STOPPING: Duration = Duration::from_secs(20);
/// How many times digests are read until the replicas of each group are at the same index.
const COMPARED_MAX: usize = 10;
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The result of a run.
#[derive(Debug)]
pub struct Ran {
    /// The recorded history.
    pub history: History,
    /// Violations that the history cannot express.
    pub violations: Vec<String>,
}

/// Executes the plan and counts the changes to shards and groups. Reports progress through `say`.
///
/// # Errors
///
/// If the cluster never bootstrapped, so that there is no history to check.
pub async fn run(plan: &Plan, stand: &Stand, say: impl Fn(&str)) -> Result<(Ran, Tally), String> {
    let founded = stand.wait_whole(FOUNDING).await?;
    say(&format!("bootstrapped in {founded:.1?}"));
    stand.front.iter().for_each(Front::open);
    let mut clients = JoinSet::new();
    let mut dice = SmallRng::seed_from_u64(plan.seed ^ 0x5eed);
    let mut census = Census::write(stand, SmallRng::from_rng(&mut dice)).await?;
    let mut resharder = Resharder::new(stand, SmallRng::from_rng(&mut dice));
    for _ in 0..plan.clients {
        clients.spawn(Client::new(Arc::clone(&stand.stage), dice.random()).run());
    }
    let begin = plan.run.mul_f64(dice.random_range(0.0..0.5));
    clients.spawn(search::search(Arc::clone(&stand.stage), begin, dice));
    tokio::select! {
        () = strike_all(plan, stand, &say) => {}
        never = resharder.run() => match never {},
        never = census.run() => match never {},
    }
    let mut seen = resharder.seen;
    seen.add(SCANS.0, census.scans);
    for (what, seconds) in reshard::REQUIRED.into_iter().chain([SCANS]) {
        let (found, planned) = (seen.get(what), plan.run.as_secs() / seconds);
        if found < planned {
            stand.stage.violated(format!("{found} {what}, of {planned} planned"));
        }
    }
    heal(stand, &mut clients, &say).await;
    finish(stand, &say).await;
    Ok((into_ran(plan.seed, plan.goal(), stand), seen))
}

/// Injects the planned faults, and waits until clients have done enough operations.
async fn strike_all(plan: &Plan, stand: &Stand, say: &impl Fn(&str)) {
    let start = Instant::now();
    for planned in &plan.faults {
        sleep(if start.elapsed() > planned.due + HURRIED { HURRIED } else { planned.calm }).await;
        let beside = planned.beside.map(|kind| format!(" beside {}", kind.name()));
        let kind = format!("{}{}", planned.kind.name(), beside.unwrap_or_default());
        for attempt in 0..ATTEMPTS {
            let again = Planned { seed: planned.seed.wrapping_add(attempt), ..planned.clone() };
            match stand.strike(&again).await {
                Ok(target) => {
                    say(&format!("{kind}: {target}"));
                    break;
                }
                Err(why) => say(&format!("{kind}: NOT INSTALLED: {why}")),
            }
        }
    }
    sleep(plan.run.saturating_sub(start.elapsed())).await;
    // A slow or busy machine needs longer for the same number of operations.
    let goal = plan.goal();
    while stand.stage.recorder.operations() < goal.ops && start.elapsed() < plan.run * RUN_MAX {
        sleep(LOOK_EVERY).await;
    }
}

/// Heals the cluster, and checks that it serves and that its replicas converge.
pub(crate) async fn heal(stand: &Stand, clients: &mut JoinSet<()>, say: &impl Fn(&str)) {
    stand.mend();
    stand.front.iter().for_each(Front::open);
    match stand.wait_serving(HEALING).await {
        Ok(took) => say(&format!("healed in {took:.1?}")),
        Err(why) => stand.stage.violated(format!("the healed cluster does not serve: {why}")),
    }
    let (before, start) = (stand.stage.recorder.acknowledged(), Instant::now());
    while stand.stage.recorder.acknowledged() < before + HEALED_WRITES {
        if start.elapsed() > HEALING {
            stand.stage.violated("the healed cluster acknowledges no writes".to_owned());
            break;
        }
        sleep(LOOK_EVERY).await;
    }
    if let Err(why) = stand.until_settled().await {
        stand.stage.violated(why);
    }
    stand.stage.recorder.end_run();
    join(stand, clients, ENDING, "the clients").await;
    if let Err(why) = stand.wait_whole(HEALING).await {
        stand.stage.violated(format!("the replicas did not converge: {why}"));
    }
}

/// Reads everything back, compares the replicas, and stops the nodes.
pub(crate) async fn finish(stand: &Stand, say: &impl Fn(&str)) {
    let keys: Arc<[String]> = stand.stage.rota.all().into();
    say(&format!("reading {} rows back", keys.len()));
    let mut readers = JoinSet::new();
    for n in 0..NODES {
        let reader = Client::new(Arc::clone(&stand.stage), 0);
        readers.spawn(reader.read_all(n, Arc::clone(&keys)));
    }
    join(stand, &mut readers, READING, "the readers").await;
    for n in 0..NODES {
        let reader = Client::new(Arc::clone(&stand.stage), 0);
        readers.spawn(reader.read_replica(n, Arc::clone(&keys)));
    }
    join(stand, &mut readers, READING, "the readers of replicas").await;
    for _ in 0..COMPARED_MAX {
        if compare(stand) {
            break;
        }
        sleep(LOOK_EVERY).await;
    }
    if let Err(why) = stand.check_shards().await {
        stand.stage.violated(why);
    }
    if let Some(how) = stand.front.as_ref().and_then(Front::ended) {
        stand.stage.violated(format!("the proxy ended: {how}"));
    }
    for member in stand.members() {
        if !member.terminate(STOPPING).await {
            stand
                .stage
                .violated(format!("{} did not stop at the end of the run", member.node.name));
        }
    }
}

async fn join(stand: &Stand, tasks: &mut JoinSet<()>, limit: Duration, whose: &str) {
    let ended = timeout(limit, async {
        while let Some(ended) = tasks.join_next().await {
            if let Err(error) = ended {
                stand.stage.violated(format!("{whose}: {error}"));
            }
        }
    });
    if ended.await.is_err() {
        stand.stage.violated(format!("{whose} did not finish within {limit:?}"));
        tasks.shutdown().await;
    }
}

/// Records every replica's digest. Returns whether each group's replicas were at the same index.
fn compare(stand: &Stand) -> bool {
    let (overview, mut indexes, mut same) = (stand.overview(), BTreeMap::new(), true);
    for member in stand.members() {
        let name = &member.node.name;
        let replicas = match replicas::inspect(&member.node.data) {
            Ok(Some(replicas)) => replicas,
            Ok(None) => return false,
            Err(why) => {
                stand.stage.violated(format!("{name}: cannot compare its replicas: {why}"));
                return true;
            }
        };
        let placed = overview.node(name).map(topology::groups).unwrap_or_default();
        if !replicas.keys().copied().eq(placed.iter().copied().map(u64::from)) {
            let stored = replicas.keys();
            stand.stage.violated(format!("{name} stores groups {stored:?}, not {placed:?}"));
        }
        for (group, Replica { applied, digest }) in replicas {
            same &= *indexes.entry(group).or_insert(applied) == applied;
            let digest = Digest { node: name.clone(), group, applied, digest };
            stand.stage.recorder.note(Line::Digest(digest));
        }
    }
    same
}

/// Collects the history and the violations for the checker.
pub(crate) fn into_ran(seed: u64, goal: Goal, stand: &Stand) -> Ran {
    let header = Header {
        format: oracle::history::FORMAT,
        seed,
        made_by: format!("chaos {}", env!("CARGO_PKG_VERSION")),
        plan: goal,
    };
    let mut history = History::new(header);
    let mut violations = stand.stage.take_violations();
    violations.append(&mut stand.stage.recorder.move_into(&mut history));
    Ran { history, violations }
}
