//! Orders: may the cluster do what an operator asks for, and what would come of it?
//!
//! An order is tried on a copy of the topology first. That is all that a dry run does.

use failpoints::CrashPoint;
use tokio::time::Instant;

use api::cluster::{Order, Plan, Setting};
use api::limits::{NODES_MAX, REPLACE_AFTER_MIN_MS};
use api::service::{Call, Failure};
use api::topology::{Change, State, Topology, VOTERS_MIN};
use api::{MetaOperation, NodeId, Verdict};

use super::overview;
use super::policy::{self, Health};
use crate::request::router::Router;

impl Router {
    /// See [`Service::order`](api::service::Service::order).
    pub(crate) async fn take_order(
        &self,
        call: Call,
        order: &Order,
        dry_run: bool,
    ) -> Result<Plan, Failure> {
        let (cluster, begun) = (self.node.cluster()?, Instant::now());
        let mut topology = Topology::clone(&*self.topology(&cluster, call).await?);
        let (change, node) = change_of(&topology, order)?;
        // A node that was killed a moment ago counts as dead.
        self.node.greet_all().await;
        let health = self.node.health(&cluster, &topology);
        let name = node.map(|id| cluster.name(id)).unwrap_or_default();
        let mut nodes = cluster.outdated();
        if matches!(order, Order::Remove(_)) && node.is_some_and(|id| !health.answers(id)) {
            nodes.retain(|other| *other != name);
        }
        if !nodes.is_empty() {
            return Err(Failure::UpgradePending { nodes });
        }
        let future = try_out(&mut topology, &health, &change, &name)?;
        let steps = overview::steps(&topology, &future);
        let mut version = topology.version;
        if !dry_run {
            let call = Call { timeout: call.timeout.saturating_sub(begun.elapsed()), ..call };
            let (outcome, _) =
                self.meta_write(&cluster, call, MetaOperation::Change(change)).await?;
            judge(outcome.verdict, &name)?;
            tracing::info!(?order, "took an operator's order");
            CrashPoint::OrderTaken.reached();
            version = outcome.version;
        }
        Ok(Plan { version, dry_run, node_id: node.map(|id| id.0), steps })
    }
}

/// The change that an order asks for, and the node that it names.
fn change_of(topology: &Topology, order: &Order) -> Result<(Change, Option<NodeId>), Failure> {
    let (name, state) = match order {
        Order::Drain(name) => (name, State::Draining),
        Order::Undrain(name) => (name, State::Active),
        Order::Remove(name) => (name, State::Leaving),
        Order::Set(settings) => {
            settings.iter().try_for_each(|setting| check(*setting))?;
            return Ok((Change::Set(settings.clone()), None));
        }
    };
    let (node, _) = topology.named(name).ok_or_else(|| {
        let nodes = topology.members().map(|(_, member)| member.name.clone()).collect();
        Failure::NoSuchNode { name: name.clone(), nodes }
    })?;
    Ok((Change::Mark { node, state }, Some(node)))
}

fn check(setting: Setting) -> Result<(), Failure> {
    Err(Failure::ChangeRefused(match setting {
        Setting::Replicas(replicas) if !(1..=NODES_MAX).contains(&replicas) => {
            format!("cluster.replicas must be from 1 to {NODES_MAX}, not {replicas}")
        }
        Setting::ReplaceAfterMs(Some(ms)) if ms < REPLACE_AFTER_MIN_MS => format!(
            "cluster.replace_after must be at least {REPLACE_AFTER_MIN_MS} ms or never, not {ms} ms"
        ),
        _ => return Ok(()),
    }))
}

/// Makes the change, which may be about the node `name`. Returns where that would end.
pub(super) fn try_out(
    topology: &mut Topology,
    health: &Health,
    change: &Change,
    name: &str,
) -> Result<Topology, Failure> {
    let before = topology.clone();
    judge(topology.apply(change), name)?;
    let future = policy::forecast(topology, health);
    let Change::Mark { node, state } = *change else { return Ok(future) };
    if state == State::Active || before.state(node) >= Some(state) {
        return Ok(future);
    }
    let is_drained =
        before.state(node) == Some(State::Draining) && !policy::is_needed(&before, node);
    if state == State::Leaving && health.answers(node) && !is_drained {
        return Err(Failure::ChangeRefused(format!(
            "{name} is alive and not drained; run `rdbctl node drain {name}` first"
        )));
    }
    if policy::is_needed(&future, node) {
        return Err(Failure::ChangeRefused(format!(
            "no node can take the place of {name}: those that could do not answer, or have no \
             room; start or remove dead nodes, or add a node first"
        )));
    }
    Ok(future)
}

fn judge(verdict: Verdict, name: &str) -> Result<(), Failure> {
    Err(Failure::ChangeRefused(match verdict {
        Verdict::Done | Verdict::Already => return Ok(()),
        Verdict::Conflict => format!(
            "without {name} too few nodes would be left: a group keeps {VOTERS_MIN} voters if \
             it has so many, and one in any case; add a node first"
        ),
        _ => format!("{name} was removed; start it on an empty directory to have it join again"),
    }))
}
