//! Closes and deletes a node's groups.

use std::collections::BTreeSet;

use failpoints::CrashPoint;

use api::GroupId;
use raft::host::storage::{STATE_FOLDER, blocking};
use raft::start;

use super::opening::OpenError;
use crate::repair;
use crate::shared::{Node, Opened};

impl Node {
    /// Durably deletes the state and the log of a closed group. The vote is kept.
    pub async fn delete_group(&self, gid: GroupId) -> Result<(), OpenError> {
        let wal = self.opened.get().expect("the log is open").wal.clone();
        self.released(&wal, gid).await;
        let folder = self.state_folder(gid);
        blocking(move || {
            disk::file::remove_folder(&folder)?;
            CrashPoint::ReplicaStateDeleted.reached();
            wal.forget(gid)
        })
        .await?;
        repair::state::finish(self, gid).await?;
        tracing::info!(group = %gid, "deleted a replica that has left its group");
        CrashPoint::ReplicaDeleted.reached();
        Ok(())
    }

    /// Deletes whatever this node has of a group that has ended. The state folder is deleted last,
    /// because its presence makes the next start retry the deletion.
    pub async fn delete_ended(&self, gid: GroupId) -> Result<(), OpenError> {
        let wal = self.opened.get().expect("the log is open").wal.clone();
        self.released(&wal, gid).await;
        let folder = self.state_folder(gid);
        blocking(move || {
            wal.forget(gid)?;
            CrashPoint::GroupLogDeleted.reached();
            disk::file::remove_folder(&folder)
        })
        .await?;
        repair::state::finish(self, gid).await?;
        tracing::info!(group = %gid, "deleted the local data of a group that has ended");
        Ok(())
    }

    /// Returns the groups that have a state folder on this node.
    pub async fn stored_groups(&self) -> Vec<GroupId> {
        let states = self.options.data.join(STATE_FOLDER);
        let gid = |entry: std::fs::DirEntry| entry.file_name().to_str()?.parse().ok().map(GroupId);
        blocking(move || {
            states.read_dir().into_iter().flatten().flatten().filter_map(gid).collect()
        })
        .await
    }

    /// Removes a data group from the view and closes it. Its files are kept.
    ///
    /// # Panics
    ///
    /// If `gid` is the meta group, which stays open as long as the node runs.
    pub async fn close_group(&self, gid: GroupId) {
        assert_ne!(gid, GroupId::META, "the view needs the meta group");
        let Some(cluster) = self.groups.cluster() else { return };
        let Ok(group) = cluster.group(gid) else { return };
        self.behind.lock().remove(&gid);
        start::remove(&cluster, &group).await;
        self.divide_memory(&cluster);
    }
}

impl Opened {
    /// Closes the groups, then the log. Returns the groups if all closed without a fault.
    pub(super) async fn close(&self, has_closed_replicas: bool) -> Option<BTreeSet<GroupId>> {
        let view = self.cluster.view();
        let are_clean =
            futures::future::join_all(view.groups.values().map(|group| start::stop(group))).await;
        let gids = view.groups.keys().copied().collect();

        // The next start must take up the surveys that have not begun, or not ended (C7).
        let is_surveying = view.groups.values().any(|group| group.is_surveying());
        if is_surveying || has_closed_replicas || view.groups.is_empty() {
            self.wal.keep_unclean();
        }
        drop(view);

        let wal = self.wal.clone();
        if let Err(stop) = blocking(move || wal.close()).await {
            tracing::error!(%stop, "log was not closed cleanly");
            return None;
        }
        (!are_clean.contains(&false)).then_some(gids)
    }
}
