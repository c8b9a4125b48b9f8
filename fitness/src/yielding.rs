//! Decides when a node transfers its leaderships. It keeps leading until a successor takes over.

use std::collections::BTreeMap;
use std::time::Duration;

use api::GroupId;

use crate::input::ReplicaSample;
use crate::limits::{SLOW_CHECKS, YIELD_INTERVAL, YIELD_PAUSE};
use crate::slowness::Slowness;
use crate::step::{Action, Output, Tick};
use crate::successors::{Candidate, Room, successors};

/// The checks of a node that leads.
#[derive(Default)]
pub(crate) struct Yielding {
    /// The commit index of each group that this node led at the last tick.
    committed: BTreeMap<GroupId, u64>,
    /// One bit for each of the last checks that has found the disk slow.
    slow_checks: u8,
    check_at: Duration,
    paused_until: Duration,
}

impl Yielding {
    /// Adds the transfers of one tick to `output`.
    pub(crate) fn sample(&mut self, tick: &Tick<'_>, slowness: &mut Slowness, output: &mut Output) {
        let led = tick.input.groups.iter();
        let led = led.filter_map(|(gid, group)| Some((*gid, group.led_by(tick.input.me)?)));
        let lags = self.disk_lags(led.clone());
        if tick.now < self.check_at {
            return;
        }
        self.check_at = tick.now + YIELD_INTERVAL;

        self.slow_checks = self.slow_checks << 1 | u8::from(lags);
        let is_slow = lags && self.slow_checks.count_ones() >= SLOW_CHECKS;
        if is_slow {
            slowness.record_fault(tick.now);
        }

        let Output { standing, actions, .. } = output;
        let is_urgent = standing.yields || tick.input.disk.room >= Room::Short;
        let is_due = (is_slow || is_urgent) && tick.now >= self.paused_until;

        // A silent leader cannot announce a transfer.
        for (gid, replica) in led.filter(|(gid, _)| !standing.is_silent(*gid)) {
            let must_leave = standing.is_condemned(gid);
            let will_do = |candidate: &Candidate| {
                must_leave || (is_due && will_do(tick, candidate, is_urgent))
            };
            if let Some(to) = followers(tick, gid, replica).into_iter().find(will_do) {
                actions.push(Action::Transfer(gid, to.id));
                self.paused_until = tick.now + YIELD_PAUSE;
            }
        }
    }

    /// Whether the disk has still not flushed an entry that was committed a tick ago.
    fn disk_lags<'a>(
        &mut self,
        led: impl Iterator<Item = (GroupId, &'a ReplicaSample)> + Clone,
    ) -> bool {
        let lags = led.clone().any(|(gid, it)| Some(&it.flushed) < self.committed.get(&gid));
        self.committed = led.map(|(gid, replica)| (gid, replica.committed)).collect();
        lags
    }
}

/// Whether a transfer to this candidate helps. If it `is_urgent`, one that was slow recently is
/// the last resort, and from a full disk so is one that can still delete.
fn will_do(tick: &Tick<'_>, candidate: &Candidate, is_urgent: bool) -> bool {
    let room_min = if tick.input.disk.room == Room::Full { Room::Short } else { Room::Ample };
    let is_sound = tick.links.report(candidate.id).is_some() && !candidate.is_at_fault;
    let is_last_resort = is_sound && candidate.keeps_up() && candidate.room <= room_min;
    candidate.is_fit() || (is_urgent && is_last_resort)
}

/// Returns the reachable voters, best first.
fn followers(tick: &Tick<'_>, gid: GroupId, leader: &ReplicaSample) -> Vec<Candidate> {
    let reachable = leader.lags.iter().filter_map(|(id, &lag)| {
        let candidate = tick.input.peers.get(id)?.candidate?;
        Some(Candidate { lag, ..candidate })
    });
    successors(gid, reachable)
}
