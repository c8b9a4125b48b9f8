//! Members: does a node follow groups that close and open, and voters that change?

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use oracle::workload::Action;
use raft::Node;
use raft::node::binding::{EntryContent, Membership};

use crate::scenario::Scenario;
use crate::scene::group::GROUP;
use crate::scene::writing::{COMMIT_MAX, ROW};
use crate::scene::{Held, Scene, ensure};

/// A view that changes.
pub const ALL: [Scenario; 2] = [
    Scenario::new("groups_close_and_open", 3, groups_close_and_open),
    Scenario::new("reads_while_members_change", 5, reads_while_members_change),
];

/// Under load, the leader and then a follower close the data group and open it again. The
/// others serve meanwhile, and a request at that node waits for the new replica.
fn groups_close_and_open(scene: &mut Scene<'_, '_>) -> Held {
    let clerks = scene.clerks(3);
    clerks.iter().for_each(|clerk| clerk.work(vec!["list-0".to_owned()]));
    for behind_leader in [0, 1, 0] {
        let leader = scene.leader()?;
        let n = scene.after(leader, behind_leader);
        scene.pass_some(50..300)?;
        on_node(scene, n, async |node| node.close_group(GROUP).await)?;
        ensure(scene.replica(n).is_none(), || format!("{n} still has the group"))?;
        let other = scene.one_leader(&scene.all_but(&[n]))?.leader;
        let served = scene.submit(other);
        scene.all_done(&[served], COMMIT_MAX)?;
        let read = scene.runner().submit(n, ROW, Action::Get, COMMIT_MAX);
        let waiting = [read, scene.submit_for(n, COMMIT_MAX)];
        scene.pass_some(50..300)?;
        on_node(scene, n, async |node| node.open_group(GROUP).await.expect("it opens again"))?;
        scene.all_done(&waiting, COMMIT_MAX)?;
        scene.agree_all()?;
    }
    clerks.iter().for_each(|clerk| clerk.rest());
    scene.until(2 * COMMIT_MAX, "clients rest", |_| clerks.iter().all(|it| it.is_idle())).map(drop)
}

/// A leader that reaches three of the five founders answers no read unless they are a majority
/// of each voter set, and one that reaches two answers if they are.
fn reads_while_members_change(scene: &mut Scene<'_, '_>) -> Held {
    // Nodes are counted from the leader.
    let (all, few): (&[usize], &[usize]) = (&[0, 1, 2, 3, 4], &[0, 3, 4]);
    type Nodes<'n> = &'n [usize];
    let cases: [(&[Nodes<'_>], Nodes<'_>, bool); 5] = [
        (&[all, few], &[0, 1, 2], false),
        (&[all, few], &[0, 3], false),
        (&[all, few], &[0, 1, 3], true),
        (&[few], &[0, 1, 2], false),
        (&[few], &[0, 3], true),
    ];
    for (voters, reached, answers) in cases {
        let leader = scene.leader()?;
        set_voters(scene, leader, &[all, few])?;
        set_voters(scene, leader, voters)?;
        scene.split(&reached.iter().map(|by| scene.after(leader, *by)).collect::<Vec<_>>());
        let read = scene.runner().submit(leader, ROW, Action::Get, Duration::from_secs(2));
        scene.until(COMMIT_MAX, "the read ends", |_| read.get().is_some())?;
        ensure(read.is_done() == answers, || format!("{reached:?} of {voters:?}: {read:?}"))?;
        scene.mend();
        scene.agree_all()?;
        set_voters(scene, leader, &[all, few])?;
        set_voters(scene, leader, &[all])?;
    }
    Ok(())
}

/// Commits a membership with these voters, counted from node `first`; the others are learners.
fn set_voters(scene: &mut Scene<'_, '_>, first: usize, sets: &[&[usize]]) -> Held {
    let ids =
        |set: &&[usize]| set.iter().filter_map(|by| scene.id(scene.after(first, *by))).collect();
    let voters: Vec<_> = sets.iter().map(ids).collect();
    let (leader, wanted) = (scene.leader()?, voters.clone());
    on_node(scene, leader, async |node| {
        let cluster = node.cluster().expect("the leader serves");
        let nodes: BTreeMap<_, _> = cluster.view().nodes.clone();
        let membership = Membership::new(wanted, nodes).expect("the voters are nodes");
        let raft = cluster.group(GROUP).expect("it leads the group").handle.0.clone();
        raft.append_membership(membership, EntryContent::Blank, []).await.expect("it still leads");
    })?;
    let seen = scene.until(COMMIT_MAX, "every view has the voters", |scene| {
        let mut clusters = scene.stand.nodes.iter().map(|node| node.running()?.cluster().ok());
        clusters.all(|cluster| cluster.is_some_and(|it| it.view().voters(GROUP) == voters))
    });
    seen.map(drop)
}

/// Runs `task` on the node's host, to its end.
fn on_node<F>(scene: &mut Scene<'_, '_>, n: usize, task: impl FnOnce(Arc<Node>) -> F) -> Held
where
    F: Future<Output = ()> + Send + 'static,
{
    let host = scene.stand.nodes.get(n).expect("a node of the scene");
    let (task, done) = (task(host.running().expect("it runs")), Arc::new(OnceLock::new()));
    let ended = Arc::clone(&done);
    host.spawn(async move {
        task.await;
        ended.get_or_init(|| ());
    });
    scene.until(COMMIT_MAX, "the node has done it", |_| done.get().is_some()).map(drop)
}
