//! Compares the decisions for clusters without zones with those of release 0.3.0 (ZONE-4).

use std::collections::BTreeMap;

use api::cluster::Setting;
use api::topology::{self, State, TopologyChange};
use api::{NodeId, version};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Model, leaders, policy};

/// The result of this test with `policy.rs`, `leaders.rs` and `health.rs` of release 0.3.0.
const RELEASED_DIGEST: u64 = 3_056_241_912_386_266_890;

/// A digest of the decisions so far. It also picks the events, because the sequences of the `rand`
/// crate may change between its versions.
struct Trace(u64);

impl Trace {
    fn record(&mut self, decision: &impl serde::Serialize) {
        self.0 = xxh3_64_with_seed(&topology::encode(decision), self.0);
    }

    /// Returns a number from 1 to `most`.
    fn pick(&mut self, most: usize) -> usize {
        self.record(&most);
        usize::try_from(self.0 % most as u64).unwrap() + 1
    }
}

/// Changes the health of a node, or returns a change of the topology.
fn next_event(model: &mut Model, trace: &mut Trace) -> Option<TopologyChange> {
    let node = NodeId(trace.pick(model.topology.nodes.len()) as u64);
    match trace.pick(80) {
        1 | 2 => drop(model.start(trace.pick(9) as u64)),
        3 => model.kill(node.0),
        4 => {
            model.health.usable_bytes.remove(&node);
            model.health.away.extend((trace.pick(2) == 1).then_some(node));
        }
        5 => drop(model.health.usable_bytes.entry(node).and_modify(|free| *free = 0)),
        6..=15 => {
            model.revive(node.0);
            model.health.away.remove(&node);
        }
        16 => {
            let state = [State::Active, State::Draining, State::Leaving][trace.pick(3) - 1];
            return Some(TopologyChange::Mark { node, state });
        }
        17 => return Some(TopologyChange::Set(vec![Setting::Replicas(trace.pick(9))])),
        18 => return Some(TopologyChange::Control { node, controller: trace.pick(2) == 1 }),
        19..=40 => return policy::next(&model.topology, &model.health).map(TopologyChange::Place),
        _ => {
            let reports = policy::reports(&model.topology, &model.health);
            return reports.get(trace.pick(reports.len().max(1)) - 1).cloned();
        }
    }
    None
}

fn record_plans(model: &mut Model, trace: &mut Trace) {
    let Model { topology, health } = model;
    trace.record(&policy::forecast(topology, health).groups);
    trace.record(&policy::initial_voters(topology, health, None));
    health.fit_to_lead = health.usable_bytes.keys().copied().collect();
    let first_voters = topology.data_groups().map(|(gid, it)| (gid, *it.voters.first().unwrap()));
    trace.record(&leaders::spread(topology, health, &BTreeMap::from_iter(first_voters)));
}

#[test]
fn clusters_without_zones_get_the_decisions_of_release_0_3() {
    let trace = &mut Trace(0);
    for _ in 0..100 {
        let mut model = Model::old(trace.pick(9) as u64, trace.pick(6).try_into().unwrap());
        model.topology.apply(&TopologyChange::RaiseTo(version::MINIMUM));
        model.topology.apply(&TopologyChange::Set(vec![Setting::Replicas(trace.pick(6))]));
        model.put_on_machines(trace.pick(9) as u64);
        for event in 0..200 {
            if let Some(change) = next_event(&mut model, trace) {
                trace.record(&change);
                model.topology.apply(&change);
            }
            if event % 40 == 39 {
                record_plans(&mut model, trace);
            }
        }
    }
    assert_eq!(trace.0, RELEASED_DIGEST);
}
