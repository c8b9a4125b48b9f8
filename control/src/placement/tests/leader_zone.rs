//! Tests when leaders move to `leader_zone`, and that they stay there.

use std::time::Duration;

use tokio::time::Instant;

use super::*;

/// Five nodes that vote in four data groups. Nodes 1 and 2 are in the leader zone, and node 5
/// starts as the leader of all groups.
struct Fixture {
    model: Model,
    balancer: leaders::Balancer,
    leaders: BTreeMap<GroupId, NodeId>,
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        let mut model = Model::in_zones("aabbc", 5, 4);
        model.set_leader_zone('a');
        model.health.fit_to_lead = model.topology.active().collect();
        let leaders = model.topology.groups.keys().map(|gid| (*gid, NodeId(5))).collect();
        Self { model, balancer: leaders::Balancer::default(), leaders, now: Instant::now() }
    }

    /// Polls the balancer once a second, and returns the number of transfers.
    fn run(&mut self, seconds: u64) -> usize {
        let Model { topology, health } = &self.model;
        let mut transfers = 0;
        for _ in 0..seconds {
            let due = self.balancer.due(topology, health.clone(), &self.leaders, self.now);
            transfers += due.len();
            self.leaders.extend(due);
            self.now += Duration::from_secs(1);
        }
        transfers
    }

    /// Counts the groups that nodes 1 and 2 lead.
    fn led_in_zone(&self) -> [usize; 2] {
        [1, 2].map(|id| self.leaders.values().filter(|leader| leader.0 == id).count())
    }
}

#[test]
fn all_leaders_move_to_the_zone_once_and_leave_when_the_setting_is_cleared() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run(30), 0);
    assert_eq!(fixture.run(1), 5);
    assert_eq!(fixture.led_in_zone(), [3, 2]);
    // The new meta leader has not observed any node yet.
    fixture.balancer = leaders::Balancer::default();
    assert_eq!(fixture.run(100), 0);
    fixture.model.set_leader_zone('?');
    assert_eq!(fixture.run(100), 2);
}

#[test]
fn zone_with_full_disks_gets_leaders_only_after_it_has_space() {
    let mut fixture = Fixture::new();
    fixture.model.health.fit_to_lead = ids([3, 4, 5]);
    assert_eq!(fixture.run(100), 2, "the other zones share the leaders");
    fixture.model.health.fit_to_lead.insert(NodeId(2));
    assert_eq!(fixture.run(30), 0);
    assert_eq!(fixture.run(100), 5);
    assert_eq!(fixture.led_in_zone(), [0, 5]);
}

#[test]
fn node_that_restarts_every_20_seconds_attracts_no_leader() {
    for seconds_down in [0, 3] {
        let mut fixture = Fixture::new();
        let mut transfers = 0;
        for process in 0..10 {
            fixture.model.health.fit_to_lead = ids([3, 4, 5]);
            transfers += fixture.run(seconds_down);
            fixture.model.health.fit_to_lead.insert(NodeId(1));
            fixture.model.health.processes.insert(NodeId(1), process);
            transfers += fixture.run(20 - seconds_down);
            assert_eq!(fixture.led_in_zone(), [0, 0]);
        }
        assert_eq!(transfers, 2, "the other zones share the leaders");
        fixture.run(15);
        assert_eq!(fixture.led_in_zone(), [5, 0]);
    }
}

#[test]
fn requested_balancing_moves_leaders_to_the_zone_at_once() {
    let Fixture { model, leaders: now, .. } = Fixture::new();
    let changes = leaders::spread(&model.topology, &model.health, &now);
    assert_eq!(Vec::from_iter(changes.values().map(|id| id.0)), [1, 1, 2, 1, 2]);
}
