//! Runs the policy ahead, to predict where the replicas will end up.

use api::topology::{GroupState, Phase, ReplicaRecord, Topology, TopologyChange};

use super::{Choice, Swaps, choices, loads, spread, with_reported_zones};
use crate::placement::health::Health;
use crate::placement::layout::Layout;

/// A bound on the rounds of a forecast, far above what one needs.
const ROUNDS_MAX: usize = 64;

/// Predicts the topology that the policy converges to, assuming that the nodes' health does not
/// change and that all groups have a majority.
///
/// Every status request calls this, so each round advances all groups to keep it cheap.
pub(in crate::placement) fn forecast(topology: &Topology, health: &Health) -> Topology {
    let mut future = with_reported_zones(topology, health);
    let layout = Layout::new(&future, health);
    future.groups.values_mut().for_each(|group| group.state = group.state.max(GroupState::Active));

    for _ in 0..ROUNDS_MAX {
        let version = future.version;
        let mut loaded = loads(&future);
        for &group in topology.groups.keys().rev() {
            let choice = Choice::new(&future, health, &layout, &loaded, group);
            if let Some(step) = choice.and_then(|choice| choice.step()) {
                future.apply(&TopologyChange::Place(step));
                loaded = loads(&future);
            }
        }

        for report in reports(&future, health) {
            future.apply(&report);
        }

        if future.version == version {
            let mut swaps = Swaps::new();
            while spread_at_once(&mut future, health, &layout, &mut swaps).is_some() {}
        }
        if future.version == version {
            break;
        }
    }
    future
}

/// Moves one replica in a single update, with the same result as `spread` and the steps after it.
fn spread_at_once(
    future: &mut Topology,
    health: &Health,
    layout: &Layout,
    swaps: &mut Swaps,
) -> Option<()> {
    let (group, to) = spread(&choices(future, health, layout, &loads(future)), swaps)
        .map(|(choice, to)| (choice.group, to))?;
    swaps.remove(&group);
    future.version += 1;
    let replica = ReplicaRecord { id: future.version, phase: Phase::Ready };
    future.groups.get_mut(&group)?.replicas.insert(to, replica);

    let loads = loads(future);
    let choice = Choice::new(future, health, layout, &loads, group)?;
    let chosen = choice.chosen();
    let voters = choice.voters(&chosen);
    let placement = future.groups.get_mut(&group)?;
    placement.replicas.retain(|id, replica| chosen.contains(id) || replica.phase != Phase::Ready);
    placement.settled_voters = voters.clone();
    placement.voters = voters;
    chosen.contains(&to).then_some(())
}

/// Predicts the reports that leaders and nodes will send to the meta group next.
pub(in crate::placement) fn reports(topology: &Topology, health: &Health) -> Vec<TopologyChange> {
    let mut reports = Vec::new();
    for (&group, placement) in &topology.groups {
        if !placement.settled {
            reports.push(TopologyChange::Settled { group, version: placement.version });
        }
        for (&node, replica) in placement.replicas.iter().filter(|(id, _)| health.works(**id)) {
            let advance = |to| TopologyChange::Advance { group, node, id: replica.id, to };
            match replica.phase {
                Phase::Waiting => {
                    reports.extend([Phase::Copying, Phase::Ready].map(Some).map(advance))
                }
                Phase::Copying => reports.push(advance(Some(Phase::Ready))),
                Phase::Left => reports.push(advance(None)),
                Phase::Ready | Phase::Leaving => {}
            }
        }
    }
    reports
}
