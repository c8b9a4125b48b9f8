//! Deaths: one cluster, and every moment at which its nodes can die.
//!
//! First empty nodes become a cluster, dying on the way. Then clients write, and scene
//! after scene one or two nodes die, each at its moment; some are killed again and
//! again while they recover. Then they die while nodes join and leave, and while shards
//! move. All is healed, read back and compared, as after any run of chaos. The last groups
//! are removed after that, because the rows go with them.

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
use crate::front::Front;
use crate::moment::{Moment, Scene};
use crate::plan::{HOSTS, Load, NODES, Plan, Settings};
use crate::run::{self, Ran};
use crate::scene::{LOG_KEEP_ENTRIES, Role};
use crate::stand::Stand;

/// Data groups of every cluster, until shards move.
const GROUPS: u32 = 2;
/// Markers that a node writes when it starts: one per group, the meta group too.
const MARKERS: u64 = GROUPS as u64 + 1;
const CLIENTS: usize = 8;
/// How long founding may take, with all its deaths.
const FOUNDING: Duration = Duration::from_secs(90);
/// How long the cluster may take until it serves after a scene.
const HEALING: Duration = Duration::from_secs(60);
/// A run with fewer operations says too little.
const OPS_MIN: u64 = 200;
/// One death in so many is followed by others while the node recovers.
const RELAPSE_ONE_IN: u32 = 3;
const RELAPSES_MAX: u32 = 4;
/// So many moments of a founding are aimed at one after the other.
const FEW: usize = 2;
const RELAPSE_MS_MAX: u64 = 500;
/// How often a scene is played again for a moment that did not come.
const TRIES: u32 = 3;
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// What came of a cluster's deaths.
#[derive(Debug)]
pub struct Died {
    /// What clients saw.
    pub ran: Ran,
    /// How often each moment came.
    pub hits: BTreeMap<Moment, u64>,
    /// Processes that were killed while they recovered.
    pub relapses: u64,
}

/// What is told to a cluster in which nodes are to die.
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

/// Lets every one of the moments come. `say` is told what happens.
///
/// # Errors
///
/// If there is nothing to judge: the cluster was never founded.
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

/// Whoever sees to it that nodes die, and counts them.
struct Reaper<'a, S> {
    stand: &'a Stand,
    dice: SmallRng,
    hits: BTreeMap<Moment, u64>,
    relapses: u64,
    say: &'a S,
}

/// A node that was set to die, and how often it had died there before.
struct Doomed {
    role: Role,
    before: usize,
    begin_ns: u64,
}

impl<S: Fn(&str)> Reaper<'_, S> {
    /// Empty nodes become a cluster. Each is set to die in its first life, and in
    /// every one after that, as long as there are moments that did not come.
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
            *doomed.get_mut(n).expect("a node of five") = self.launch(n, moment);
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
        (self.say)(&format!("founded in {:.1?} and {took:.1?}", start.elapsed()));
        Ok(())
    }

    /// A moment for a node of a founding. The first node writes the memberships, and the
    /// others only if it does not. What only one node does, whoever it will be, comes for
    /// certain if all are set to die there: so when few moments are left, all have the same.
    fn choose(&mut self, n: usize, moments: &[Moment]) -> Option<Moment> {
        let writes = |moment: &&Moment| {
            matches!(moment.point, CrashPoint::MembershipWriting | CrashPoint::MembershipWritten)
        };
        let first = moments.iter().find(writes).filter(|_| n == 0);
        let other =
            if moments.len() <= FEW { moments.first() } else { moments.choose(&mut self.dice) };
        first.or(other).copied()
    }

    /// Starts a node that does not run, to die if there is a moment for it.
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

    /// Scene after scene, in an order of chance, until every moment has come.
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

    /// Plays one scene for one or two moments; which of them came.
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
            let came = if dead.contains(moment) { "" } else { " DID NOT COME" };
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

    /// Who dies in a scene: where one has to lead, all or whoever does; else anybody.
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

    /// Notes whether a node died at its moment.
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

    /// Now and then, a node that recovers from its death is killed before it has.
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

    /// Whoever was set to die lives on as any other node; so do all that do not run.
    async fn revive(&self, victims: &[usize]) {
        for &n in victims {
            let _ran = self.stand.member(n).kill().await;
            self.stand.member(n).set_environment(Vec::new());
        }
        self.stand.members().for_each(|member| member.expect_nothing());
        self.stand.mend();
    }
}

/// Whether a founding node comes there in its first life or never: later it is a
/// member, and writes other files before.
fn is_of_a_first_life(point: CrashPoint) -> bool {
    use CrashPoint as P;
    let firsts =
        [P::FileWritten, P::FileSynced, P::FileRenamed, P::ClusterAdopting, P::ClusterAdopted];
    firsts.contains(&point)
}
