//! Crashes the nodes of one cluster at every crash point.
//!
//! First, empty nodes bootstrap a cluster and crash while doing so. Then clients write, and one or
//! two nodes crash in each scenario; some are also killed repeatedly during recovery. Next, nodes
//! crash during membership changes and shard moves. The cluster is then healed, read back and
//! compared, as after a chaos run. Removing the last groups comes last, because it deletes the
//! rows.

mod changes;
mod shards;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use failpoints::CrashPoint;
use oracle::{Fault, Line, Plan as Goal};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::shards::Relay;
use crate::client::Client;
use crate::crash_case::{Moment, Scene};
use crate::plan::{HOSTS, Load, NODES, Plan, Settings};
use crate::proxy::Front;
use crate::run::{self, Ran};
use crate::scenario::{LOG_KEEP_ENTRIES, Role};
use crate::testbed::Stand;

/// The initial number of data groups.
const GROUPS: u32 = 2;
/// Markers that a node writes when it starts: one per group, the meta group too.
const MARKERS: u64 = GROUPS as u64 + 1;
const CLIENTS: usize = 8;
/// How long the bootstrap may take, including its crashes.
const FOUNDING: Duration = Duration::from_secs(90);
/// How long the cluster may take to serve again after a scenario.
const HEALING: Duration = Duration::from_secs(60);
/// A run with fewer operations is inconclusive.
const OPS_MIN: u64 = 200;
/// After one in this many crashes, the node is also killed during recovery.
const RELAPSE_ONE_IN: u32 = 3;
const RELAPSES_MAX: u32 = 4;
/// With at most this many bootstrap cases left, all nodes are armed with the same one.
const FEW: usize = 2;
const RELAPSE_MS_MAX: u64 = 500;
/// How many times a scenario runs for a case that is not hit.
const TRIES: u32 = 3;
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The result of a crash run on one cluster.
#[derive(Debug)]
pub struct Died {
    /// The history and the violations.
    pub ran: Ran,
    /// How many times each case was hit.
    pub hits: BTreeMap<Moment, u64>,
    /// The number of processes killed during recovery.
    pub relapses: u64,
}

/// Returns the plan of a crash run, which has no other faults.
#[must_use]
pub fn plan(seed: u64) -> Plan {
    let settings = Settings {
        groups: GROUPS,
        replicas: NODES,
        snapshot_log_bytes: 1 << 20,
        log_keep_entries: LOG_KEEP_ENTRIES,
    };
    let load = Load {
        keys: 12,
        key_requests: 300,
        pause: Duration::from_millis(20),
        timeout: Duration::from_secs(3),
    };
    let run = Duration::ZERO;
    Plan { seed, run, settings, load, clients: CLIENTS, faults: Vec::new(), slow: None }
}

/// Tries to crash a node in each of the cases. Reports progress through `say`.
///
/// # Errors
///
/// If the cluster never bootstrapped, so that there is no history to check.
pub async fn run(
    plan: &Plan,
    stand: &Stand,
    moments: &[Moment],
    say: impl Fn(&str),
) -> Result<Died, String> {
    let dice = SmallRng::seed_from_u64(plan.seed);
    let (hits, relapses) = Default::default();
    let mut reaper = Reaper { stand, dice, hits, relapses, say: &say };
    let of_founding = |moment: &&Moment| moment.scene == Scene::Founding;
    reaper.found(moments.iter().filter(of_founding).copied().collect()).await?;
    stand.front.iter().for_each(Front::open);
    let mut clients = JoinSet::new();
    for _ in 0..plan.clients {
        let seed = reaper.dice.random();
        clients.spawn(Client::new(Arc::clone(&stand.stage), seed).run());
    }
    let rest =
        moments.iter().filter(|moment| !of_founding(moment) && !moment.scene.is_resharding());
    let (changes, rest): (Vec<Moment>, _) = rest.partition(|moment| moment.scene.is_change());
    reaper.all(rest).await;
    if !changes.is_empty() {
        if let Err(why) = reaper.changes(changes).await {
            stand.stage.violated(why);
        }
        reaper.revive(&Vec::from_iter(0..HOSTS)).await;
    }
    let mut relay = Relay::new(&mut reaper, moments);
    if let Err(why) = Box::pin(relay.reshard()).await {
        stand.stage.violated(why);
    }
    run::heal(stand, &mut clients, &say).await;
    run::finish(stand, &say).await;
    if let Err(why) = Box::pin(relay.close()).await {
        stand.stage.violated(why);
    }
    let Reaper { hits, relapses, .. } = reaper;
    let goal = Goal { ops: OPS_MIN, ..Goal::default() };
    Ok(Died { ran: run::into_ran(plan.seed, goal, stand), hits, relapses })
}

/// Arms nodes with crash points and counts their crashes.
struct Reaper<'a, S> {
    stand: &'a Stand,
    dice: SmallRng,
    hits: BTreeMap<Moment, u64>,
    relapses: u64,
    say: &'a S,
}

/// An armed node, with the number of its earlier crashes at the same point.
struct Doomed {
    role: Role,
    before: usize,
    begin_ns: u64,
}

impl<S: Fn(&str)> Reaper<'_, S> {
    /// Bootstraps the cluster. Each node is armed for its first start, and again for every restart
    /// while cases remain.
    async fn found(&mut self, mut moments: Vec<Moment>) -> Result<(), String> {
        moments.shuffle(&mut self.dice);
        let (firsts, mut others): (Vec<_>, Vec<_>) =
            moments.into_iter().partition(|moment| is_of_a_first_life(moment.point));
        let mut firsts = firsts.into_iter();
        let mut order: Vec<_> = (0..NODES).collect();
        order.shuffle(&mut self.dice);
        let mut doomed: Vec<Option<Doomed>> = (0..NODES).map(|_| None).collect();
        for n in order {
            let moment = firsts.next().or_else(|| self.choose(n, &others));
            *doomed.get_mut(n).expect("the index is below NODES") = self.launch(n, moment);
        }
        let start = Instant::now();
        while let Err(why) = self.stand.wait_serving(Duration::ZERO).await {
            if start.elapsed() > FOUNDING {
                return Err(why);
            }
            for (n, slot) in doomed.iter_mut().enumerate() {
                if self.stand.member(n).runs() {
                    continue;
                }
                if let Some(dead) = slot.take()
                    && self.bury(&dead)
                {
                    others.retain(|moment| *moment != dead.role.moment);
                    self.relapse(n).await;
                }
                let next = self.choose(n, &others);
                *slot = self.launch(n, next);
            }
            sleep(LOOK_EVERY).await;
        }
        let spared: Vec<_> =
            (0..NODES).filter(|n| matches!(doomed.get(*n), Some(Some(_)))).collect();
        for dead in doomed.into_iter().flatten() {
            let _came_too_late_or_not = self.bury(&dead);
        }
        self.revive(&spared).await;
        let took = self.stand.wait_serving(HEALING).await?;
        (self.say)(&format!("bootstrapped in {:.1?} and {took:.1?}", start.elapsed()));
        Ok(())
    }

    /// Chooses a bootstrap case for node `n`. The first node writes the memberships, and the others
    /// do so only if it does not. A point that only one unknown node reaches is certain to be hit
    /// only if all nodes are armed with it, so all get the same case when few are left.
    fn choose(&mut self, n: usize, moments: &[Moment]) -> Option<Moment> {
        let writes = |moment: &&Moment| {
            matches!(moment.point, CrashPoint::MembershipWriting | CrashPoint::MembershipWritten)
        };
        let first = moments.iter().find(writes).filter(|_| n == 0);
        let other =
            if moments.len() <= FEW { moments.first() } else { moments.choose(&mut self.dice) };
        first.or(other).copied()
    }

    /// Starts a stopped node, armed if there is a case for it.
    fn launch(&mut self, n: usize, moment: Option<Moment>) -> Option<Doomed> {
        let Some(moment) = moment else {
            self.stand.member(n).set_environment(Vec::new());
            self.stand.member(n).start(&self.stand.ground);
            return None;
        };
        let visit = moment.visit(&mut self.dice, MARKERS);
        let doomed = self.doom(Role { n, moment, visit });
        self.stand.start_to_die(doomed.role);
        Some(doomed)
    }

    fn doom(&self, role: Role) -> Doomed {
        let begin_ns = self.stand.stage.now_ns();
        Doomed { role, before: self.stand.deaths_at(role.n, role.moment), begin_ns }
    }

    /// Runs scenarios in random order until every case is hit or out of attempts.
    async fn all(&mut self, moments: Vec<Moment>) {
        let mut left: Vec<_> = moments.into_iter().map(|moment| (moment, TRIES)).collect();
        left.shuffle(&mut self.dice);
        while let Some((first, _)) = left.first().copied() {
            let alone = self.dice.random_range(0..4) == 0;
            let count = if alone { 1 } else { first.scene.victims_max() };
            let same = |(_, (moment, _)): &(usize, &(Moment, u32))| moment.scene == first.scene;
            let chosen: Vec<_> =
                left.iter().enumerate().filter(same).map(|(at, _)| at).take(count).collect();
            let cast: Vec<_> = chosen.iter().rev().map(|&at| left.remove(at)).collect();
            let moments: Vec<_> = cast.iter().map(|(moment, _)| *moment).collect();
            let came = self.scene(&moments).await;
            for ((moment, tries), came) in cast.into_iter().zip(came) {
                if !came && tries > 1 {
                    left.push((moment, tries - 1));
                }
            }
        }
    }

    /// Runs one scenario for one or two cases. Returns which of them were hit.
    async fn scene(&mut self, moments: &[Moment]) -> Vec<bool> {
        let start = Instant::now();
        let roles = self.cast(moments).await;
        let victims: Vec<_> = roles.iter().map(|role| role.n).collect();
        let doomed: Vec<_> = roles.iter().map(|role| self.doom(*role)).collect();
        if let Err(why) = self.stand.play(&roles, &mut self.dice).await {
            self.stand.stage.violated(format!("{moments:?}: {why}"));
        }
        let dead: Vec<_> = doomed.iter().filter(|doomed| self.bury(doomed)).collect();
        let dead: Vec<_> = dead.into_iter().map(|doomed| doomed.role.moment).collect();
        let came: Vec<_> = moments.iter().map(|moment| dead.contains(moment)).collect();
        for &n in &victims {
            if !self.stand.member(n).runs() {
                self.relapse(n).await;
            }
        }
        self.revive(&victims).await;
        let name = |Role { n, moment, visit }: &Role| {
            let came = if dead.contains(moment) { "" } else { " NOT HIT" };
            format!("{moment}:{visit} of {n}{came}")
        };
        let names: Vec<_> = roles.iter().map(name).collect();
        let healed = self.stand.wait_serving(HEALING).await;
        let healed = healed.map_or_else(
            |why| {
                let what = format!("no service after {names:?}: {why}");
                self.stand.stage.violated(what);
                format!("NOT healed: {why}")
            },
            |took| format!("healed in {took:.1?}"),
        );
        (self.say)(&format!("{}, {healed}, {:.1?} in all", names.join(" and "), start.elapsed()));
        came
    }

    /// Chooses the victims of a scenario: all nodes or the current leader if the crash point needs
    /// a leader, otherwise random nodes.
    async fn cast(&mut self, moments: &[Moment]) -> Vec<Role> {
        let Some(first) = moments.first() else { return Vec::new() };
        let visit = first.visit(&mut self.dice, MARKERS);
        match first.scene {
            Scene::Leading => (0..NODES).map(|n| Role { n, moment: *first, visit }).collect(),
            Scene::Truncation => {
                let leader = self.stand.leader(1).await;
                leader.into_iter().map(|n| Role { n, moment: *first, visit }).collect()
            }
            _ => {
                let nodes = self.stand.others(&mut self.dice, &[]);
                let mut role = |(n, moment): (usize, &Moment)| {
                    let visit = moment.visit(&mut self.dice, MARKERS);
                    Role { n, moment: *moment, visit }
                };
                nodes.into_iter().zip(moments).map(&mut role).collect()
            }
        }
    }

    /// Records and returns whether a node crashed at its crash point.
    fn bury(&mut self, doomed: &Doomed) -> bool {
        let Role { n, moment, .. } = doomed.role;
        let spoke = self.stand.deaths_at(n, moment) > doomed.before;
        let came = spoke && !self.stand.member(n).runs();
        self.stand.stage.recorder.note(Line::Fault(Fault {
            kind: moment.to_string(),
            target: self.stand.member(n).node.name.clone(),
            begin_ns: doomed.begin_ns,
            end_ns: Some(self.stand.stage.now_ns()),
            installed: came,
        }));
        if came {
            *self.hits.entry(moment).or_default() += 1;
        }
        came
    }

    /// Sometimes kills a crashed node again, repeatedly, while it recovers.
    async fn relapse(&mut self, n: usize) {
        let member = self.stand.member(n);
        member.set_environment(Vec::new());
        if self.dice.random_range(0..RELAPSE_ONE_IN) != 0 {
            return;
        }
        for _ in 0..self.dice.random_range(1..=RELAPSES_MAX) {
            let begin_ns = self.stand.stage.now_ns();
            member.start(&self.stand.ground);
            sleep(Duration::from_millis(self.dice.random_range(1..=RELAPSE_MS_MAX))).await;
            let installed = member.kill().await;
            self.stand.stage.recorder.note(Line::Fault(Fault {
                kind: "kill-recovering".to_owned(),
                target: member.node.name.clone(),
                begin_ns,
                end_ns: Some(self.stand.stage.now_ns()),
                installed,
            }));
            self.relapses += 1;
        }
    }

    /// Restarts the victims without a crash point, and starts all other stopped nodes.
    async fn revive(&self, victims: &[usize]) {
        for &n in victims {
            let _ran = self.stand.member(n).kill().await;
            self.stand.member(n).set_environment(Vec::new());
        }
        self.stand.members().for_each(|member| member.expect_nothing());
        self.stand.mend();
    }
}

/// Whether a node reaches `point` of the bootstrap only on its first start. On later starts it is
/// already a member and writes other files first.
fn is_of_a_first_life(point: CrashPoint) -> bool {
    use CrashPoint as P;
    let firsts =
        [P::FileWritten, P::FileSynced, P::FileRenamed, P::ClusterAdopting, P::ClusterAdopted];
    firsts.contains(&point)
}
