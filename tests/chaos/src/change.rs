//! Admin operations on nodes, groups and shards.
//!
//! An operation is retried until a node accepts it. After that the test only watches: the cluster
//! must finish the work on its own, whichever nodes crash. An error from this module means that it
//! did not.

use std::time::{Duration, Instant};

use api::cluster::{AdminOp, Map, Overview, Plan, Role, Setting};
use tokio::time::{sleep, timeout};

use crate::member::{Member, REMOVED};
use crate::plan::GUEST;
use crate::testbed::Testbed;

/// How long a change may take, including one leader failure.
const CHANGE_MAX: Duration = Duration::from_secs(60);
/// How long to wait for a node's response to an admin operation before trying the next node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Testbed {
    /// Starts a node on an empty directory, and waits until it is a member under a new id.
    pub(crate) async fn join(&self, n: usize) -> Result<(), String> {
        let Overview { nodes, removed, .. } = self.overview();
        let ids = nodes.iter().map(|node| node.node_id);
        let used: Vec<_> = ids.chain(removed.iter().map(|node| node.node_id)).collect();
        let member = self.member(n);
        member.wipe()?;
        member.start(&self.sandbox);
        if n == GUEST {
            self.context.set_guest(true);
        }
        let name = &member.node.name;
        let is_new =
            |now: &Overview| now.node(name).is_some_and(|new| !used.contains(&new.node_id));
        self.until(&format!("a new id for {name}"), is_new).await?;
        self.until_stable().await
    }

    /// Starts a member on an empty directory, and waits until it is ready. By then, its old id must
    /// have no vote left.
    pub(crate) async fn replace_volume(&self, n: usize) -> Result<(), String> {
        let member = self.member(n);
        let name = &member.node.name;
        member.wipe()?;
        member.start(&self.sandbox);
        let ready = async {
            loop {
                if member.node.client.is_ready().await
                    && let Ok(status) = member.node.status().await
                {
                    return status;
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        let status = timeout(CHANGE_MAX, ready).await;
        let status = status.map_err(|_| format!("{name} is not ready after {CHANGE_MAX:?}"))?;
        let nodes = status.cluster.iter().flat_map(|overview| &overview.nodes);
        let old_ids = nodes.filter(|node| node.name == *name && node.node_id != status.node_id);
        match old_ids.flat_map(|old| &old.replicas).find(|replica| replica.role == Role::Voter) {
            Some(vote) => {
                Err(format!("{name} is ready, but its old id votes in group {}", vote.gid))
            }
            None => Ok(()),
        }
    }

    /// Drains a node, and waits until it has closed its replicas.
    pub(crate) async fn drain(&self, n: usize) -> Result<(), String> {
        self.execute(&AdminOp::Drain(self.member(n).node.name.clone())).await?;
        self.until_stable().await
    }

    /// Undrains a node, and waits until it has the replicas that are missing.
    pub(crate) async fn undrain(&self, n: usize) -> Result<(), String> {
        self.execute(&AdminOp::Undrain(self.member(n).node.name.clone())).await?;
        self.until_stable().await
    }

    /// Removes a drained node, and waits until it exits because of the removal.
    pub(crate) async fn remove_drained(&self, n: usize) -> Result<(), String> {
        self.member(n).expect(&[REMOVED]);
        self.remove(n).await?;
        self.until_ended_removed(n).await?;
        if n == GUEST {
            self.context.set_guest(false);
        }
        Ok(())
    }

    /// Removes a node, and waits until the cluster has retired its id.
    pub(crate) async fn remove(&self, n: usize) -> Result<(), String> {
        self.execute(&AdminOp::Remove(self.member(n).node.name.clone())).await
    }

    /// Sets `cluster.replace_after`.
    pub(crate) async fn replace_after(&self, ms: Option<u64>) -> Result<(), String> {
        self.submit(&AdminOp::Set(vec![Setting::ReplaceAfterMs(ms)])).await.map(drop)
    }

    /// Waits until a node exits with the code of a removed node.
    pub(crate) async fn until_ended_removed(&self, n: usize) -> Result<(), String> {
        let member = self.member(n);
        let what = format!("{} to exit with {REMOVED:?}", member.node.name);
        self.until(&what, |_| member.has_ended(REMOVED)).await
    }

    /// Waits until all nodes serve and hold the replicas assigned to them.
    pub(crate) async fn until_stable(&self) -> Result<(), String> {
        let waited = self.wait_serving(CHANGE_MAX).await;
        waited.map(drop).map_err(|why| format!("not stable after {CHANGE_MAX:?}: {why}"))
    }

    /// Waits until the cluster is stable and no shard or group is changing.
    pub(crate) async fn until_settled(&self) -> Result<(), String> {
        let waited = self.wait_settled(CHANGE_MAX).await;
        waited.map(drop).map_err(|why| format!("not settled after {CHANGE_MAX:?}: {why}"))
    }

    /// Waits until the newest overview satisfies `shows`. `what` describes the condition in errors.
    pub(crate) async fn until(
        &self,
        what: &str,
        shows: impl Fn(&Overview) -> bool,
    ) -> Result<(), String> {
        let start = Instant::now();
        loop {
            self.statuses().await;
            let overview = self.overview();
            if shows(&overview) {
                return Ok(());
            }
            if start.elapsed() > CHANGE_MAX {
                return Err(format!("waited {CHANGE_MAX:?} for {what}: {overview:?}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Submits an admin operation and waits until it is complete.
    pub(crate) async fn execute(&self, op: &AdminOp) -> Result<(), String> {
        let plan = self.submit(op).await?;
        self.until(&format!("{op:?}"), |overview| overview.has_done(op, &plan)).await
    }

    /// Submits an admin operation to each node in turn, the guest first, until one accepts it. A
    /// rejection can be temporary, because not all nodes notice a restarted node at once.
    pub(crate) async fn submit(&self, op: &AdminOp) -> Result<Plan, String> {
        let (start, mut last) = (Instant::now(), "no response".to_owned());
        while start.elapsed() < CHANGE_MAX {
            for member in self.members().rev() {
                match timeout(RESPONSE_TIMEOUT, member.send_op(op)).await {
                    Ok(Some(Ok(plan))) => return Ok(plan),
                    Ok(Some(Err(response))) => last = response,
                    Ok(None) | Err(_) => {}
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Err(format!("no node accepted {op:?}: {last}"))
    }
}

impl Member {
    /// Sends an admin operation once. Returns the plan or the error, or `None` without a response.
    pub(crate) async fn send_op(&self, op: &AdminOp) -> Option<Result<Plan, String>> {
        let response = self.node.client.submit(op).await.ok()?;
        let plan = serde_json::from_slice(&response.body).ok();
        let plan = plan.filter(|_| matches!(response.status, 200 | 202));
        Some(plan.ok_or_else(|| format!("{} {}", response.status, response.text())))
    }

    /// Fetches the latest shard map from this node.
    pub(crate) async fn map(&self) -> Option<Map> {
        serde_json::from_slice(&self.node.client.poll("/v1/map").await.ok()?.body).ok()
    }
}
