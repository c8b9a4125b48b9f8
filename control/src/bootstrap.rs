//! Writes a new cluster's first state: its version, settings, nodes and groups.

use failpoints::CrashPoint;

use api::backup::Restore;
use api::cluster::{Setting, Settings};
use api::limits::SHARDS;
use api::service::RequestError;
use api::topology::TopologyChange;
use api::{MetaOperation, version};
use node::Router;
use raft::group::Group;
use raft::group::view::Cluster;
use raft::identity::Adopted;
use raft::request::INTERNAL_CALL;
use raft::transport::peers::Peer;

use crate::control_loop::{ControlLoop, Step, StepResult};

/// Bootstraps the cluster that this node has adopted.
pub(crate) struct Bootstrap<'a> {
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) adopted: &'a Adopted,
}

impl Bootstrap<'_> {
    /// Runs the bootstrap step whenever this node leads the meta group.
    pub(crate) async fn run(self, meta: &Group) {
        ControlLoop::on_leader(self.cluster, meta).run(|| self.step()).await;
    }

    async fn step(&self) -> StepResult {
        if self.cluster.meta()?.cluster().is_some() {
            return Ok(Step::Idle);
        }

        // The state may merely lag behind the log, and the settings must not be written twice.
        self.router.catch_up_with_meta(self.cluster, INTERNAL_CALL).await?;
        if self.cluster.meta()?.cluster().is_some() {
            return Ok(Step::Idle);
        }

        // A backup may hold anything that this build can store.
        let restoring = self.cluster.topology().restoring;
        if restoring.is_some() {
            self.cluster.check_supported(version::latest())?;
        }

        // The settings come first, because this step does not run again after the bootstrap.
        self.write_initial_settings().await?;
        if let Some(backup) = restoring {
            self.propose_meta(MetaOperation::Restore(Restore::Begin(backup))).await?;
        }

        let members = self.adopted.members().map(|(id, member)| (id, member.clone())).collect();
        let operation = MetaOperation::Bootstrap {
            cluster: self.adopted.cluster_id,
            shards: SHARDS,
            groups: self.adopted.groups,
            members,
        };
        CrashPoint::ClusterRegistering.reached();
        self.propose_meta(operation).await?;
        CrashPoint::ClusterRegistered.reached();
        tracing::info!(cluster = %self.adopted.cluster_id, "bootstrapped the cluster");
        Ok(Step::Again)
    }

    /// Writes the settings, and the highest cluster version that all initial members support. It
    /// goes by each member's last hello, so one missed hello does not count as old.
    async fn write_initial_settings(&self) -> Result<(), RequestError> {
        let peers = self.cluster.view().peers.clone();
        let version_of = |peer: &Peer| peer.contact.last_response().map_or(0, |hello| hello.level);
        let supported =
            peers.values().map(|peer| version_of(peer)).fold(version::latest(), u32::min);
        let raise = TopologyChange::RaiseTo(supported.max(version::MINIMUM));
        self.propose_meta(MetaOperation::Change(raise)).await?;

        let Settings { replicas, replace_after_ms } = self.router.node.options.settings;
        let settings = replicas.map(Setting::Replicas).into_iter();
        let settings = settings.chain([Setting::ReplaceAfterMs(replace_after_ms)]).collect();
        self.propose_meta(MetaOperation::Change(TopologyChange::Set(settings))).await
    }

    async fn propose_meta(&self, operation: MetaOperation) -> Result<(), RequestError> {
        self.router.meta_write(self.cluster, INTERNAL_CALL, operation).await.map(drop)
    }
}
