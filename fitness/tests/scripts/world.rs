//! A model of a cluster: just enough of Raft, disks and links to feed the rules.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use api::{GroupId, NodeId, majority};
use fitness::{
    Action, Candidate, Cause, DiskSample, Fitness, GroupSample, Input, Life, Limits, PeerSample,
    Presence, ProgressReport, ReplicaSample, Room, Standing, TICK, Timing, successors,
};

/// The default settings.
const TIMING: Timing = Timing {
    stall_timeout: Duration::from_millis(2_400),
    request_timeout: Duration::from_secs(5),
    election_max: Duration::from_millis(800),
    round_trip: Duration::ZERO,
};

/// How many ticks a report, an election, a restart and the copy of a state take.
const REPORT_TICKS: usize = 5;
const ELECTION_TICKS: u32 = 8;
const RESTART_TICKS: u32 = 10;
const COPY_TICKS: u32 = 50;

#[derive(Default)]
pub(crate) struct World {
    ticks: u32,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    /// Since when each link has been blocked.
    blocked: BTreeMap<BTreeSet<NodeId>, u32>,
    events: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Node {
    fitness: Fitness,
    pub(crate) standing: Standing,
    /// Its latest reports, oldest first.
    reports: VecDeque<Arc<ProgressReport>>,
    /// The tick at which it comes up again.
    down_until: Option<u32>,
    /// The commands that have given it a defect, each with its group.
    defects: BTreeSet<(String, Option<GroupId>)>,
    pub(crate) findings: BTreeMap<GroupId, Cause>,
    /// The closed replicas, each with the tick at which it opens again.
    pub(crate) replacing: BTreeMap<GroupId, (Cause, u32)>,
    applied: BTreeMap<GroupId, u64>,
    /// The number of the last write that has a result.
    resolved: BTreeMap<GroupId, u64>,
}

pub(crate) struct Group {
    pub(crate) voters: [BTreeSet<NodeId>; 1],
    leader: NodeId,
    committed: u64,
    /// For how many ticks the leader has not worked.
    unled: u32,
}

impl Node {
    pub(crate) fn is_up(&self) -> bool {
        self.down_until.is_none()
    }

    fn has(&self, defect: &str, gid: Option<GroupId>) -> bool {
        self.defects.contains(&(defect.to_owned(), gid))
    }

    fn stop(&mut self, until: u32) {
        self.fitness = Fitness::default();
        self.standing = Standing::default();
        self.reports.clear();
        self.down_until = Some(until);
    }

    fn candidate(&self, id: NodeId) -> Candidate {
        Candidate {
            id,
            is_at_fault: !self.standing.faults.is_empty(),
            room: if self.has("short", None) { Room::Short } else { Room::Ample },
            avoids_leading: self.standing.avoids_leading,
            lag: 0,
        }
    }
}

fn node_id(name: &str) -> NodeId {
    NodeId(name.strip_prefix('n').unwrap().parse().unwrap())
}

fn group_id(number: &str) -> GroupId {
    GroupId(number.parse().unwrap())
}

impl World {
    /// Performs one command, and returns what it prints.
    pub(crate) fn perform(&mut self, line: &str) -> Vec<String> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["run", time] => return self.run(time),
            ["nodes", ref names @ ..] => {
                self.nodes.extend(names.iter().map(|name| (node_id(name), Node::default())));
            }
            ["group", gid, ref names @ ..] => {
                let voters = [names.iter().copied().map(node_id).collect()];
                let group = Group { voters, leader: node_id(names[0]), committed: 0, unled: 0 };
                self.groups.insert(group_id(gid), group);
            }
            ["replace", gid, old, new] => {
                let [voters] = &mut self.groups.get_mut(&group_id(gid)).unwrap().voters;
                voters.remove(&node_id(old));
                voters.insert(node_id(new));
            }
            ["block", one, other] => {
                self.blocked.insert([one, other].map(node_id).into(), self.ticks);
            }
            ["down", name] => self.node(name).stop(u32::MAX),
            ["up", name] => self.node(name).down_until = None,
            ["heal", name] => {
                self.node(name).defects.clear();
                self.blocked.retain(|link, _| !link.contains(&node_id(name)));
            }
            [defect @ ("hang" | "flush" | "short" | "slow" | "late"), name] => {
                self.node(name).defects.insert((defect.to_owned(), None));
            }
            [defect @ ("lag" | "copy"), name, gid] => {
                self.node(name).defects.insert((defect.to_owned(), Some(group_id(gid))));
            }
            [finding, name, gid] => {
                let causes = [Cause::Outvoted, Cause::Contradicted, Cause::Overgrown];
                let cause = causes.into_iter().find(|cause| words(cause) == finding).unwrap();
                self.node(name).findings.insert(group_id(gid), cause);
            }
            _ => panic!("unknown command: {line}"),
        }
        Vec::new()
    }

    fn node(&mut self, name: &str) -> &mut Node {
        self.nodes.get_mut(&node_id(name)).unwrap()
    }

    fn run(&mut self, time: &str) -> Vec<String> {
        let (count, unit) = time.split_at(time.len() - 1);
        let seconds: u32 = count.parse::<u32>().unwrap() * if unit == "m" { 60 } else { 1 };

        let mut printed = Vec::new();
        for tick in 1..=5 * seconds {
            self.ticks += 1;
            Vec::from_iter(self.groups.keys().copied()).into_iter().for_each(|gid| self.raft(gid));
            Vec::from_iter(self.nodes.keys().copied()).into_iter().for_each(|id| self.step(id));
            self.check_readiness();

            let at = (tick * TICK).as_secs_f32();
            printed.extend(self.events.drain(..).map(|event| format!("{at:>6.1}s {event}")));
        }
        printed
    }

    /// Whether the node's replica stores the leader's entries.
    pub(crate) fn counts(&self, id: NodeId, gid: GroupId) -> bool {
        let node = &self.nodes[&id];
        node.is_up()
            && !node.has("hang", None)
            && !node.replacing.contains_key(&gid)
            && node.findings.get(&gid) != Some(&Cause::Contradicted)
    }

    /// Commits an entry, or elects a leader.
    fn raft(&mut self, gid: GroupId) {
        let Group { voters, leader, .. } = &self.groups[&gid];
        let has_majority = majority::agrees(voters, |id| self.counts(id, gid));
        let may_lead = |id: &NodeId| {
            let node = &self.nodes[id];
            node.is_up() && !node.replacing.contains_key(&gid) && !node.standing.is_silent(gid)
        };
        let is_led = may_lead(leader) && has_majority;
        let electable = voters[0].iter().filter(|id| may_lead(id) && self.counts(**id, gid));
        let candidates = electable.map(|id| self.nodes[id].candidate(*id));
        let successor = successors(gid, candidates).first().map(|candidate| candidate.id);

        let group = self.groups.get_mut(&gid).unwrap();
        group.committed += u64::from(is_led);
        group.unled = if is_led { 0 } else { group.unled + 1 };
        if let Some(id) = successor.filter(|_| has_majority && group.unled >= ELECTION_TICKS) {
            group.leader = id;
            self.events.push(format!("group {gid}: n{id} is elected"));
        }
    }

    /// Advances one node by a tick.
    fn step(&mut self, id: NodeId) {
        let now = self.ticks;
        let node = self.nodes.get_mut(&id).unwrap();
        node.down_until.take_if(|until| *until <= now);
        node.replacing.retain(|_, (_, until)| now < *until);
        if !node.is_up() {
            return;
        }

        let input = self.input(id);
        let node = self.nodes.get_mut(&id).unwrap();
        for (gid, group) in &input.groups {
            node.resolved.insert(*gid, group.unresolved.start);
            if let Presence::Open(replica) = &group.presence {
                node.applied.insert(*gid, replica.applied);
            }
        }

        let output = node.fitness.step(&Limits::new(TIMING), &input);
        self.events.extend(changes(id, &node.standing, &output.standing));
        node.standing = output.standing;
        node.reports.push_back(Arc::new(output.report));
        if node.reports.len() > REPORT_TICKS {
            node.reports.pop_front();
        }
        output.actions.into_iter().for_each(|action| self.act(id, action));
    }

    fn act(&mut self, id: NodeId, action: Action) {
        let (gid, cause, down_for) = match action {
            Action::WindClock(_) | Action::Freshen(_) => return,
            Action::Transfer(gid, to) => {
                self.groups.get_mut(&gid).unwrap().leader = to;
                return self.events.push(format!("group {gid}: n{id} transfers to n{to}"));
            }
            Action::Replace(gid, cause) => {
                self.check_repair(id, gid, &[gid]);
                (gid, cause, 0)
            }
            Action::Restart(gid, cause) => {
                self.check_repair(id, gid, &Vec::from_iter(self.groups.keys().copied()));
                self.events.push(format!("n{id} restarts for group {gid} ({})", words(&cause)));
                self.nodes.get_mut(&id).unwrap().stop(self.ticks + RESTART_TICKS);
                (gid, cause, RESTART_TICKS)
            }
        };

        let node = self.nodes.get_mut(&id).unwrap();
        node.findings.remove(&gid);
        node.defects.remove(&("lag".to_owned(), Some(gid)));
        node.replacing.insert(gid, (cause, self.ticks + down_for + COPY_TICKS));
    }

    fn input(&self, me: NodeId) -> Input {
        let node = &self.nodes[&me];
        let peer = |(&id, other): (&NodeId, &Node)| {
            let since = self.blocked.get(&[me, id].into()).copied().unwrap_or(self.ticks);
            let sample = PeerSample {
                unheard: if other.is_up() { Duration::ZERO } else { Duration::MAX },
                blocked: (self.ticks - since) * TICK,
                report: other.reports.front().cloned(),
                candidate: other.is_up().then(|| other.candidate(id)),
            };
            (id, sample)
        };

        let log_write = node.has("hang", None).then_some(1);
        Input {
            me,
            disk: DiskSample { log_write, identity_write: None, room: node.candidate(me).room },
            peers: self.nodes.iter().filter(|(id, _)| **id != me).map(peer).collect(),
            groups: self.groups.keys().map(|gid| (*gid, self.group_sample(me, *gid))).collect(),
        }
    }

    fn group_sample(&self, me: NodeId, gid: GroupId) -> GroupSample {
        let node = &self.nodes[&me];
        let group = &self.groups[&gid];
        let presence = if let Some((cause, _)) = node.replacing.get(&gid) {
            Presence::Closed(*cause)
        } else if group.voters[0].contains(&me) {
            Presence::Open(self.replica_sample(me, gid))
        } else if node.has("copy", Some(gid)) {
            Presence::Copying
        } else {
            Presence::Absent
        };

        let written = u64::from(self.ticks);
        let is_late = node.has("late", None) || self.nodes[&group.leader].has("slow", None);
        let resolved = node.resolved.get(&gid).copied().filter(|_| is_late).unwrap_or(written);
        GroupSample {
            voters: group.voters.to_vec(),
            leader: Some(group.leader),
            unresolved: resolved..written,
            timed_out: Duration::ZERO,
            presence,
            finding: node.findings.get(&gid).copied(),
        }
    }

    fn replica_sample(&self, me: NodeId, gid: GroupId) -> ReplicaSample {
        let node = &self.nodes[&me];
        let Group { voters, leader, committed, unled } = &self.groups[&gid];
        let is_stuck = node.has("lag", Some(gid)) || node.has("hang", None);
        let applied = node.applied.get(&gid).copied().filter(|_| is_stuck).unwrap_or(*committed);
        let lag = |id: &NodeId| (*id, if self.nodes[id].has("lag", Some(gid)) { 99 } else { 0 });

        ReplicaSample {
            leader: Some(*leader),
            since_contact: Some(*unled * TICK),
            last: *committed,
            flushed: committed.saturating_sub(if node.has("flush", None) { 2 } else { 0 }),
            committed: *committed,
            leader_committed: *committed,
            applied,
            lags: voters[0].iter().filter(|id| **id != me).map(lag).collect(),
            lacks_space: node.findings.get(&gid) == Some(&Cause::Overgrown),
            ..ReplicaSample::default()
        }
    }
}

/// Describes how a node's standing has changed. A node starts with sound replicas.
fn changes(id: NodeId, before: &Standing, now: &Standing) -> Vec<String> {
    let mut changes = Vec::new();
    for (gid, life) in &now.replicas {
        let is_usual = matches!(life, Life::Serving | Life::Absent);
        if before.replicas.get(gid).map_or(!is_usual, |earlier| earlier != life) {
            changes.push(format!("n{id} group {gid}: {}", words(life)));
        }
        if now.resigning.contains(gid) && !before.resigning.contains(gid) && !now.is_condemned(*gid)
        {
            changes.push(format!("n{id} group {gid}: resigns"));
        }
    }

    let readiness = |standing: &Standing| match standing.failing {
        Some(stage) => format!("failing ({})", stage.name()),
        None if standing.cut_off.is_some() => "cut off".to_owned(),
        None => "ready".to_owned(),
    };
    if readiness(before) != readiness(now) {
        changes.push(format!("n{id}: {}", readiness(now)));
    }

    // A fault implies the same, and is printed already.
    let avoids = |it: &Standing| {
        let is_usual = |life: &Life| matches!(life, Life::Serving | Life::Absent);
        it.avoids_leading && it.replicas.values().all(is_usual)
    };
    if avoids(now) && !avoids(before) {
        changes.push(format!("n{id}: avoids leading"));
    } else if avoids(before) && !now.avoids_leading {
        changes.push(format!("n{id}: may lead again"));
    }
    changes
}

/// Turns `Aside(Sync)` into `aside (sync)`.
fn words(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").to_lowercase().replace('(', " (")
}
