//! Runs `fitness` for this node at every tick, publishes its verdicts, and starts its actions.

mod log;
pub(crate) mod probes;
mod sample;

use std::sync::Arc;

use api::GroupId;
use fitness::{Action, Cause, Fitness, Limits, Output, TICK, Timing};
use raft::campaign::transfer;
use raft::group::view::Cluster;

use self::log::StallLog;
use crate::shared::{ClosedState, Node};

/// Keeps the node's standing and its progress report current, until the node stops.
pub(crate) async fn run(node: Arc<Node>, cluster: Arc<Cluster>, wal: wal::Wal) {
    let mut fitness = Fitness::default();
    let mut stalls = StallLog::default();
    loop {
        tokio::time::sleep(TICK).await;
        let view = cluster.view();
        let limits = Limits::new(Timing {
            stall_timeout: node.stall_timeout(),
            request_timeout: node.options.request_timeout,
            election_max: node.options.timers.election_max,
            round_trip: cluster.round_trip(),
        });

        let mut output = fitness.step(&limits, &sample::input(&node, &cluster, &view, &wal));
        if failpoints::remedies::are_off() {
            output.drop_remedies();
        }

        let Output { standing, report, actions } = output;
        if standing != view.standing {
            log::changes(&view.standing, &standing);
            cluster.set_standing(standing);
        }
        *node.progress.lock() = Some(report);
        stalls.update(&node.options.name, node.stalls());

        for action in actions {
            start(&node, &cluster, &limits, action);
        }
    }
}

/// Starts an action. It does nothing if its replica has been closed meanwhile.
fn start(node: &Arc<Node>, cluster: &Arc<Cluster>, limits: &Limits, action: Action) -> Option<()> {
    let replica = |gid| cluster.group(gid).ok();
    match action {
        Action::WindClock(gid) => replica(gid)?.wind_clock(limits.clock_runs_for, limits.stall),
        Action::Freshen(gid) => replica(gid)?.freshen(),
        Action::Transfer(gid, to) => {
            let group = replica(gid)?;
            let cluster = Arc::clone(cluster);
            node.spawn(async move { transfer::start(&group, &cluster, to).await });
        }
        Action::Replace(gid, cause) => {
            let damage = replica(gid)?.divergence.get().map(|(_, what)| what.clone());
            close_to_replace(node, gid, cause, damage);
        }
        Action::Restart(gid, _) => {
            let (_, what) = replica(gid)?.divergence.get()?.clone();
            let why = format!("the replica of group {gid} has diverged: {what}");
            let _first = node.planned_restart.set(why);
        }
    }
    Some(())
}

/// Closes a replica. Its reconciler opens it again, and that replaces its state.
fn close_to_replace(node: &Arc<Node>, gid: GroupId, cause: Cause, damage: Option<String>) {
    let closed = ClosedState::new(gid, cause, damage);
    tracing::warn!("{}", closed.progress);
    node.closed_states.lock().insert(gid, closed);

    let closing = Arc::clone(node);
    node.spawn(async move { closing.close_group(gid).await });
}
