//! Scenarios in which a lost node is replaced, and can do no harm if it returns.

use std::time::Duration;

use api::cluster::{AdminOp, NodeState, Setting};

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::members::{CHANGE_MAX, one_of};
use crate::scene::{Checked, Scene, ensure};

/// Longer than a wiped node waits for its name, with an election after it.
const NAME_IS_FREE: Duration = Duration::from_secs(13);

/// Nodes that go.
pub const ALL: [Scenario; 3] = [
    Scenario::new("dead_node_returns", 4, |scene| scene.under_load(dead_node_returns))
        .with_replicas(3)
        .with_snapshots()
        .about("A replaced node that returns deletes its replica before it is added again"),
    Scenario::new("removed_node_returns", 5, removed_node_returns)
        .about("A removed node starts from a copy, serves nothing, stops and keeps its data"),
    Scenario::new("wiped_voter", 3, wiped_voter)
        .about("With one voter wiped, one down and one behind, no node serves"),
];

/// The spare replaces a crashed leader. When the old leader returns, the group needs another
/// replica, but adds the node only after it has deleted its old replica.
fn dead_node_returns(scene: &mut Scene<'_, '_>) -> Checked {
    scene.execute(AdminOp::Set(vec![Setting::ReplaceAfterMs(Some(3_000))]))?;
    let dead = scene.leader_of(GROUP)?;
    let (id, spare) = (scene.id(dead), one_of(&scene.connected(), &scene.holders())?);
    scene.crash(dead);
    scene.shows(spare, dead, NodeState::Dead)?;
    scene.until(CHANGE_MAX, "the spare has its place", |scene| {
        scene.voters(spare, GROUP).len() == 3 && scene.membership(spare, GROUP).nodes().count() == 3
    })?;
    scene.quiesce()?;
    scene.administer(AdminOp::Set(vec![Setting::Replicas(4)]))?;
    scene.start(dead);
    scene.until(CHANGE_MAX, "it deletes its replica", |scene| {
        !scene.testbed.node(dead).stores(GROUP)
    })?;
    let members = scene.membership(spare, GROUP).nodes().count();
    ensure(members == 3, || "it was taken in with its old replica".to_owned())?;
    scene.execute(AdminOp::Drain(scene.name(spare)))?;
    scene.quiesce()?;
    let is_back = scene.id(dead) == id && scene.voters(dead, GROUP).contains(&dead);
    ensure(is_back, || format!("{dead} does not vote under its id"))
}

/// A leader's directory is copied, and the node is later removed. Started from the copy, it first
/// reaches only a node that missed the removal, then all nodes. It serves no request, stops, and
/// deletes nothing.
fn removed_node_returns(scene: &mut Scene<'_, '_>) -> Checked {
    let gone = scene.leader_of(GROUP)?;
    let (behind, other) = (scene.after(gone, 1), scene.after(gone, 2));
    scene.crash(gone);
    let backup = scene.testbed.node(gone).back_up();
    scene.cut(behind);
    scene.execute(AdminOp::Remove(scene.name(gone)))?;
    scene.start(gone);
    scene.await_removal(gone)?;
    scene.testbed.node(gone).restore(&backup);
    scene.split(&[gone, behind]);
    scene.add(gone, behind);
    scene.serves(other)?;
    scene.pass(Duration::from_secs(2))?;
    [gone, behind].into_iter().try_for_each(|n| scene.rejects(n))?;
    scene.heal();
    scene.await_removal(gone)?;
    ensure(scene.testbed.node(gone).stores(GROUP), || "it deleted its replica".to_owned())
}

/// Of the two voters that have a write, one is dead and one wiped. With the wiped one's vote the
/// third would lead without the write. It gets a new id when the dead one is back.
fn wiped_voter(scene: &mut Scene<'_, '_>) -> Checked {
    let dead = scene.leader_of(GROUP)?;
    let (wiped, behind) = (scene.after(dead, 1), scene.after(dead, 2));
    scene.crash(behind);
    scene.agree(2)?;
    scene.crash(dead);
    scene.testbed.wipe(wiped);
    scene.start(behind);
    scene.pass(NAME_IS_FREE)?;
    [behind, wiped].into_iter().try_for_each(|n| scene.rejects(n))?;
    scene.start(dead);
    scene.quiesce()?;
    let id = scene.id(wiped).map(|id| id.0);
    ensure(id == Some(4), || format!("its id is {id:?}"))?;
    scene.serves(wiped)
}
