//! Replays a continuous backup up to an instant.
//!
//! A file that turns out to be damaged is reported, and the replay starts again without it. That
//! succeeds only if an older base or an overlapping segment can stand in for it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use api::auth::audit::time_text;
use api::backup::BackupId;
use api::{GroupId, NodeId};
use archive::log::{GroupEnds, LogFile, Plan, Replay};
use disk::Fault;
use disk::fault::OrFault;
use state::{BadSnapshot, MetaState, Repair};
use xxhash_rust::xxh3::Xxh3;

use super::replayer::{ReplayError, Replayer};
use super::{Loss, RecoveryError, RecoveryLog, Remains, Salvage};

impl Salvage {
    /// Replays a log in the folder `scratch`, which must outlast the result.
    pub fn from_log(
        mut replay: Replay,
        scratch: &Path,
        output: &dyn RecoveryLog,
    ) -> Result<Self, RecoveryError> {
        let folder = scratch.join("states");
        let remains = loop {
            let plan = replay.plan()?;
            let mut current = plan.base.clone();
            fs::create_dir(&folder).or_fault("create directory", &folder)?;
            match follow(&replay, plan, &folder, &mut current, output) {
                Ok(remains) => break remains,
                Err(ReplayError::Damaged(why)) => {
                    output.warning(format_args!("cannot use {}: {why}", replay.discard(&current)));
                }
                Err(ReplayError::Failed(error)) => return Err(error),
            }
            fs::remove_dir_all(&folder).or_fault("remove", &folder)?;
        };

        // The same states get the same id, so that an interrupted restore can resume.
        let mut id = Xxh3::new();
        id.update(&replay.cluster().0);
        for replica in &remains.replicas {
            id.update(&replica.store.group().0.to_be_bytes());
            id.update(&replica.last().map_or(0, |last| last.index).to_be_bytes());
        }

        let mut salvage = Self::new(remains, BackupId(id.digest128().to_be_bytes()))?;
        salvage.manifest.taken_ms = replay.time_ms;
        // Such rows are in a collection that was created after the instant, by another clock.
        salvage.nameless_rows = 0;
        Ok(salvage)
    }
}

/// Applies the files of a plan. After an error, `current` names the file that was being read.
fn follow(
    replay: &Replay,
    plan: Plan,
    folder: &Path,
    current: &mut String,
    output: &dyn RecoveryLog,
) -> Result<Remains, ReplayError> {
    let mut files = replay.fetch(plan.names(), folder)?;
    let mut next_file = || files.next().expect("each name has a result");
    let mut replayer = Replayer::new(replay.cluster(), folder, replay.time_ms);

    output.progress(format_args!("reading the base {current}"));
    install_states(&mut next_file()?, &mut replayer, output)?;

    let mut ends = GroupEnds::new();
    let mut complete_ms = None;
    let count = plan.segments.len();
    for (number, (name, to_ms)) in plan.segments.into_iter().enumerate() {
        *current = name;
        let mut file = next_file()?;
        while let Some(frame) = file.frame()? {
            replayer.add(&frame)?;
            output.count(&|| format!("replaying segment {} of {count}", number + 1));
        }
        if to_ms <= replay.time_ms && file.groups.values().all(|end| end.is_confirmed) {
            complete_ms = Some(to_ms);
        }

        // A group that has ended is missing from the segment, and may have had further entries.
        ends.values_mut().for_each(|end| end.is_confirmed = false);
        ends.extend(file.groups);
    }

    let mut replicas = replayer.finish()?;
    let meta = replicas.first().and_then(|replica| replica.store.current_meta());
    let meta = meta.ok_or(ReplayError::Failed(RecoveryError::NoMetaGroup))?;
    replicas.retain(|replica| !meta.topology.has_ended(replica.store.group()));

    let losses = unconfirmed(&meta, &ends);
    if let Some(time_ms) = complete_ms.filter(|_| !losses.is_empty()) {
        let time = time_text(time_ms);
        output.warning(format_args!("the last earlier instant that has all groups is {time}"));
    }
    Ok(Remains { names: Vec::new(), replicas, losses })
}

/// Verifies and opens the states of a base.
fn install_states(
    base: &mut LogFile,
    replayer: &mut Replayer<'_>,
    output: &dyn RecoveryLog,
) -> Result<(), ReplayError> {
    let mut states = BTreeMap::new();
    let mut bytes = 0;
    while let Some(frame) = base.frame()? {
        let (_, _, path, file) = match states.entry(frame.group) {
            Entry::Occupied(state) => state.into_mut(),
            Entry::Vacant(state) => {
                let (folder, options) = replayer.place(frame.group)?;
                let repair = Repair::begin(&folder, options)?;
                let incoming = repair.incoming("", NodeId(0))?;
                let path = incoming.path();
                let file = File::create(&path).or_fault("create", &path)?;
                state.insert((repair, incoming, path, file))
            }
        };
        file.write_all(&frame.data).or_fault("write", path)?;
        bytes += frame.data.len();
        output.count(&|| format!("unpacked {} MiB", bytes >> 20));
    }

    for (gid, (repair, incoming, ..)) in states {
        output.count(&|| format!("verifying the state of group {gid}"));
        repair.install(incoming)?;
        drop(repair);
        replayer.open(gid)?;
    }
    Ok(())
}

/// Returns the groups with data that the archiver could not reach in the last round.
fn unconfirmed(meta: &MetaState, ends: &GroupEnds) -> Vec<Loss> {
    let needed = [GroupId::META].into_iter().chain(meta.owners().into_keys());
    let ends = needed.map(|group| (group, ends.get(&group).copied().unwrap_or_default()));
    ends.filter(|(_, end)| !end.is_confirmed)
        .map(|(group, end)| Loss::LatestWrites { group, known_index: end.next.saturating_sub(1) })
        .collect()
}

impl From<archive::Error> for ReplayError {
    fn from(error: archive::Error) -> Self {
        if error.is_unusable_file() {
            return Self::Damaged(error.to_string());
        }
        Self::Failed(error.into())
    }
}

impl From<BadSnapshot> for ReplayError {
    fn from(error: BadSnapshot) -> Self {
        match error {
            BadSnapshot::Fault(fault) => fault.into(),
            bad => Self::Damaged(bad.to_string()),
        }
    }
}

impl From<Fault> for ReplayError {
    fn from(fault: Fault) -> Self {
        if fault.is_of_environment() {
            return Self::Failed(fault.into());
        }
        Self::Damaged(fault.without_advice())
    }
}
