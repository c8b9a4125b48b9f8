//! Makes three members of rdb or etcd fail, and recovers them as their operator would.

use std::fs;
use std::path::Path;

use futures::future::try_join_all;
use nix::sys::signal::Signal;
use tempfile::TempDir;
use tests::{Cluster, binary};
use tokio::process::Command;

use super::probe::{Timing, retry, verify_count};
use super::{PHASE_MAX, Phase};
use crate::command::{self, run};
use crate::etcd_api::member::{Member, NODES, bootstrap_rdb, supervise, wait_idle};
use crate::etcd_api::reboot;
use crate::etcd_api::workloads::{WorkloadResult, Workloads};
use crate::phases::until;
use crate::{folder, settings};

/// The indexes of the members that take the probe's writes, serve backups, and fail.
const PROBED: usize = 0;
const BACKED_UP: usize = 1;
const FAILING: usize = 2;

/// These files are in the system's folder, where its tools run.
const SNAPSHOT_FILE: &str = "snapshot.db";
const BACKUP_FILE: &str = "store.backup";

/// The flags that `etcdutl snapshot restore` shares with the member that it restores.
const RESTORE_FLAGS: [&str; 4] =
    ["--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"];

/// A cluster of rdb or etcd. Dropping this stops it, and deletes its data.
pub(super) struct System {
    // Dropped first, because the processes use the directories.
    members: Vec<Member>,
    kind: Kind,
    folder: TempDir,
}

enum Kind {
    Rdb(Box<Cluster>),
    Etcd,
}

impl System {
    pub(super) async fn start_rdb(logs: &Path) -> Result<Self, String> {
        let folder = folder::temporary()?;
        let cluster = bootstrap_rdb(NODES, settings::defaults()).await;
        let own_boot_id = reboot::wrapper(folder.path())?;
        let mut members = Vec::new();
        for node in &cluster.nodes {
            let wrapper = if node.index == FAILING { own_boot_id.as_slice() } else { &[] };
            members.push(Member::start_rdb(node, wrapper, logs)?);
        }
        Ok(Self { members, kind: Kind::Rdb(Box::new(cluster)), folder })
    }

    /// etcd does not read the boot id, so its members keep the machine's.
    pub(super) fn start_etcd(logs: &Path) -> Result<Self, String> {
        let folder = folder::temporary()?;
        let members = Member::start_etcd(NODES, folder.path(), logs)?;
        Ok(Self { members, kind: Kind::Etcd, folder })
    }

    pub(super) fn probe_port(&self) -> u16 {
        self.member(PROBED).port
    }

    /// Waits until the new members serve, and creates the objects.
    pub(super) async fn fill(&self, workloads: &Workloads) -> Result<Timing, String> {
        self.wait_all_recovered(0).await?;
        let WorkloadResult { seconds, max_ms, errors, .. } =
            self.run_workload(workloads, "create", &[]).await?;
        Ok(Timing { seconds, slowest_write_ms: max_ms, write_errors: errors.into() })
    }

    /// Causes the failure from which the phase recovers. This part is not timed.
    pub(super) async fn prepare(
        &mut self,
        phase: Phase,
        workloads: &Workloads,
    ) -> Result<(), String> {
        if matches!(phase, Phase::Restart | Phase::Kill | Phase::Reboot | Phase::PowerLoss) {
            // Otherwise the member would have written almost nothing since its last start.
            self.run_workload(workloads, "update", &["-duration=2s".to_owned()]).await?;
        }
        eprintln!("bench: waiting for background work to end");
        wait_idle(&self.members).await;

        match phase {
            Phase::Restart | Phase::Reboot => self.failing().stop(Signal::SIGTERM).await?,
            Phase::Kill | Phase::PowerLoss => self.failing().stop(Signal::SIGKILL).await?,
            Phase::NewDisk => self.failing().wipe()?,
            Phase::EtcdSnapshot => {}
            Phase::Backup => {
                let _may_be_absent = fs::remove_file(self.folder.path().join(SNAPSHOT_FILE));
            }
            Phase::Restore => self.members.iter_mut().try_for_each(Member::wipe)?,
        }
        if matches!(phase, Phase::Reboot | Phase::PowerLoss) {
            reboot::simulate(self.folder.path(), &self.member(FAILING).data).await?;
        }
        Ok(())
    }

    /// Runs the timed part of a phase, on a store with this many objects.
    pub(super) async fn perform(&mut self, phase: Phase, objects: u32) -> Result<(), String> {
        match phase {
            Phase::Restart | Phase::Kill | Phase::Reboot | Phase::PowerLoss | Phase::NewDisk => {
                if phase == Phase::NewDisk && matches!(self.kind, Kind::Etcd) {
                    self.replace_etcd_member().await?;
                }
                self.failing().restart()?;
                self.wait_recovered(FAILING, objects).await
            }
            Phase::EtcdSnapshot => self.save_snapshot(SNAPSHOT_FILE).await,
            Phase::Backup => self.back_up().await,
            Phase::Restore => {
                self.restore().await?;
                self.wait_all_recovered(objects).await
            }
        }
    }

    /// An etcd member without data must be removed and added again. An rdb node rejoins by itself.
    async fn replace_etcd_member(&mut self) -> Result<(), String> {
        let name = self.member(FAILING).flag("--name")?;
        let peer = self.member(FAILING).flag("--initial-advertise-peer-urls")?;
        let list = self.etcdctl(PROBED, &["member", "list"]).await?;
        let line = list.lines().find(|line| line.contains(peer));
        let id = line.and_then(|line| line.split(',').next()).ok_or("the member is not listed")?;

        // etcd rejects these changes until its members have been connected for some seconds.
        let remove = ["member", "remove", id];
        retry(|| self.etcdctl(PROBED, &remove)).await?;
        let add = ["member", "add", name, "--peer-urls", peer];
        retry(|| self.etcdctl(PROBED, &add)).await?;

        self.failing().add_flag("--initial-cluster-state=existing");
        Ok(())
    }

    async fn save_snapshot(&self, file: &str) -> Result<(), String> {
        self.etcdctl(BACKED_UP, &["snapshot", "save", file]).await.map(drop)
    }

    async fn back_up(&self) -> Result<(), String> {
        let Kind::Rdb(cluster) = &self.kind else { return self.save_snapshot(BACKUP_FILE).await };
        let mut rdbctl = Command::new(binary::built("rdbctl"));
        rdbctl.env_clear().current_dir(self.folder.path());
        rdbctl.args(["--endpoints", cluster.node(BACKED_UP).client.base()]);
        rdbctl.arg("--cacert").arg(&cluster.ca).args(["backup", BACKUP_FILE]);
        run(&mut rdbctl).await.map(drop)
    }

    /// Restores the backup into the wiped members, and starts them.
    async fn restore(&mut self) -> Result<(), String> {
        match &self.kind {
            Kind::Rdb(cluster) => {
                // The restore takes the first node's place, and replicates to the others.
                let config = cluster.directory().join("node-0.toml");
                self.members.iter_mut().skip(1).try_for_each(Member::restart)?;
                run(self.tool("rdb").args(["restore", BACKUP_FILE, "--config"]).arg(config))
                    .await?;
                self.members.iter_mut().take(1).try_for_each(Member::restart)
            }
            Kind::Etcd => {
                try_join_all(self.members.iter().map(|member| self.restore_etcd(member))).await?;
                self.members.iter_mut().try_for_each(Member::restart)
            }
        }
    }

    async fn restore_etcd(&self, member: &Member) -> Result<(), String> {
        let mut etcdutl = self.tool("etcdutl");
        etcdutl.args(["snapshot", "restore", BACKUP_FILE]);
        for flag in RESTORE_FLAGS {
            etcdutl.args([flag, member.flag(flag)?]);
        }
        run(&mut etcdutl).await.map(drop)
    }

    async fn wait_all_recovered(&self, objects: u32) -> Result<(), String> {
        for index in 0..self.members.len() {
            self.wait_recovered(index, objects).await?;
        }
        Ok(())
    }

    async fn wait_recovered(&self, index: usize, objects: u32) -> Result<(), String> {
        let member = self.member(index);
        let recovered = Box::pin(async {
            // A node is ready only once its own replicas have caught up.
            if let Kind::Rdb(cluster) = &self.kind {
                until(async || cluster.node(index).client.is_ready().await).await?;
            }
            member.wait_serving().await;
            verify_count(member.port, objects).await
        });
        supervise(&self.members, PHASE_MAX, recovered).await?
    }

    async fn run_workload(
        &self,
        workloads: &Workloads,
        name: &str,
        flags: &[String],
    ) -> Result<WorkloadResult, String> {
        let endpoints = Vec::from_iter(self.members.iter().map(Member::url)).join(",");
        let running = workloads.start(name, &endpoints, flags)?;
        supervise(&self.members, PHASE_MAX, running.finish()).await?
    }

    async fn etcdctl(&self, index: usize, arguments: &[&str]) -> Result<String, String> {
        let url = self.member(index).url();
        run(self.tool("etcdctl").arg("--endpoints").arg(url).args(arguments)).await
    }

    fn tool(&self, name: &str) -> Command {
        command::tool(self.folder.path(), name)
    }

    fn member(&self, index: usize) -> &Member {
        self.members.get(index).expect("there are three members")
    }

    fn failing(&mut self) -> &mut Member {
        self.members.get_mut(FAILING).expect("there are three members")
    }
}
