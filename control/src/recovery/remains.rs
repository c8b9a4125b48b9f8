//! Finds the newest replicas of each group among the survivors, and whether damage hides newer
//! entries.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;

use api::{GroupId, NodeId};
use disk::Fault;

use super::log::Log;
use super::replica::Replica;
use super::survivor::{Survivor, WorkingCopy};
use super::{Loss, RecoveryError, RecoveryLog};

/// The names of the survivors, and the replicas that a backup may need.
pub struct Remains {
    pub(super) names: Vec<String>,
    /// Ordered by group, the newest first. The meta group has at most one.
    pub(super) replicas: Vec<Replica>,
    pub(super) losses: Vec<Loss>,
}

impl Remains {
    /// Copies the survivors into `scratch`, replays their logs, and keeps the newest replicas.
    pub fn read(
        survivors: Vec<Survivor<'_>>,
        scratch: &Path,
        output: &dyn RecoveryLog,
    ) -> Result<Self, RecoveryError> {
        if let Some([a, b]) = survivors.array_windows().find(|[a, b]| a.cluster != b.cluster) {
            return Err(RecoveryError::DifferentClusters(a.directory.into(), b.directory.into()));
        }
        let mut copies = Vec::new();
        for (number, survivor) in survivors.iter().enumerate() {
            copies.push(survivor.copy_to(scratch.join(number.to_string()), output)?);
        }

        let names = survivors.iter().map(|survivor| survivor.name.clone()).collect();
        let mut remains = Self { names, replicas: Vec::new(), losses: Vec::new() };
        let groups: BTreeSet<_> = copies.iter().flat_map(|copy| copy.ends.keys()).collect();
        for gid in groups {
            remains.add_group(*gid, &copies, output)?;
        }
        Ok(remains)
    }

    fn add_group(
        &mut self,
        gid: GroupId,
        copies: &[WorkingCopy<'_>],
        output: &dyn RecoveryLog,
    ) -> Result<(), Fault> {
        let mut replicas = Vec::new();
        let mut complete = BTreeSet::new();
        let mut unreached = Vec::new();
        for copy in copies {
            let Some(mut end) = copy.ends.get(&gid).copied() else { continue };
            let own = copy.replicas(gid)?;
            let applied = own.iter().filter_map(Replica::last).map(|last| last.index).max();
            end.index = end.index.max(applied);
            if end.is_reached_at(own.iter().filter_map(Replica::reached).max()) {
                complete.extend(copy.survivor.id);
            } else {
                unreached.push(end);
            }
            replicas.extend(own);
        }

        if !unreached.is_empty() || replicas.iter().any(|replica| !replica.damage.is_harmless()) {
            let logs: Vec<_> = copies.iter().filter_map(|copy| copy.log.as_ref()).collect();
            replicas.iter_mut().try_for_each(|replica| catch_up(replica, &logs))?;
        }
        distrust_minorities(gid, &mut replicas, output)?;
        keep_needed(gid, &mut replicas);

        let newest = replicas.first();
        let reached = newest.and_then(Replica::reached);
        let is_complete = unreached.iter().all(|end| end.is_reached_at(reached))
            || newest.is_some_and(|newest| meets_every_quorum(&complete, newest));
        if !is_complete {
            let known_index = unreached.iter().filter_map(|end| end.index).max().unwrap_or(0);
            self.losses.push(Loss::LatestWrites { group: gid, known_index });
        }
        if gid == GroupId::META && newest.is_some_and(|newest| newest.damage.is_unreliable) {
            self.losses.push(Loss::MetaRecords);
        }
        self.replicas.extend(replicas);
        Ok(())
    }
}

/// Continues a replica with any survivor's log, because each may have entries that others lost.
fn catch_up(replica: &mut Replica, logs: &[&Log]) -> Result<(), Fault> {
    loop {
        let before = replica.last();
        for log in logs {
            if log.continues(replica.store.group(), replica.last()) {
                replica.replay(log)?;
            }
        }
        if replica.last() == before {
            return Ok(());
        }
    }
}

/// Compares the intact replicas that have reached the same entry. One that differs is unreliable,
/// unless most of them agree with it.
fn distrust_minorities(
    gid: GroupId,
    replicas: &mut [Replica],
    output: &dyn RecoveryLog,
) -> Result<(), Fault> {
    let mut intact = Vec::new();
    for replica in replicas.iter_mut().filter(|replica| replica.damage.is_harmless()) {
        let digest = replica.store.view()?.digest(gid)?;
        intact.extend(replica.reached().map(|reached| (replica, (reached, digest))));
    }

    let all: Vec<_> = intact.iter().map(|(_, found)| found.clone()).collect();
    for (replica, own) in intact {
        let compared = all.iter().filter(|(reached, _)| *reached == own.0).count();
        let equal = all.iter().filter(|other| **other == own).count();
        if 2 * equal <= compared {
            let node = &replica.node;
            output.warning(format_args!("the state of group {gid} of {node} differs from others"));
            replica.damage.is_unreliable = true;
        }
    }
    Ok(())
}

/// Puts the newest replica first, and drops the others if they have nothing to add.
fn keep_needed(gid: GroupId, replicas: &mut Vec<Replica>) {
    replicas.sort_by_key(|replica| Reverse((replica.reached(), replica.damage.is_harmless())));
    let Some(newest) = replicas.first() else { return };

    if gid == GroupId::META {
        // A damaged catalogue saves more rows than an intact one without the newer collections.
        let next = |replica: &Replica| replica.store.current_meta().map(|it| it.next_collection);
        let has_more = |other: &Replica| other.damage.is_unreliable && next(other) > next(newest);
        let best = replicas.iter().position(has_more).unwrap_or(0);
        *replicas = vec![replicas.swap_remove(best)];
    } else if newest.damage.is_harmless() && replicas.iter().all(|it| it.last() <= newest.last()) {
        replicas.truncate(1);
    }
}

/// Whether one of the `nodes` has each committed entry of the group, up to which `newest` has got.
fn meets_every_quorum(nodes: &BTreeSet<NodeId>, newest: &Replica) -> bool {
    let (_, membership) = newest.store.position();
    let has_half = |voters: &BTreeSet<_>| 2 * voters.intersection(nodes).count() >= voters.len();
    newest.reached().is_some() && membership.membership().get_joint_config().iter().all(has_half)
}
