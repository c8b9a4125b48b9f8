//! Adds nodes, submits admin operations, and finds out which node holds which replica.

use std::fs;
use std::time::Duration;

use api::cluster::{AdminOp, GroupState, Overview, Plan, Replica, Role, WarningCode};
use api::status::Status;

use crate::binary;
use crate::ca::{Leaf, TestCa};
use crate::cluster::{Cluster, SETTLE_MAX};
use crate::deadline::until;
use crate::node::{Described, Node};

/// The timeout for a membership change with little data, on a busy machine.
const CHANGE_MAX: Duration = Duration::from_secs(60);

impl Cluster {
    /// Starts one more node on an empty directory, with itself and node `seed` as its seeds.
    /// Returns its index, and waits for nothing. `rdb dev` will not start it again.
    pub fn add_node(&mut self, seed: usize) -> usize {
        let index = self.prepare_node(seed);
        self.node(index).start();
        index
    }

    /// Like [`Self::add_node`], but does not start the node.
    pub fn prepare_node(&mut self, seed: usize) -> usize {
        let index = self.nodes.len();
        let name = format!("rdb_replica_{index}");
        let described = Described {
            node_id: 0,
            pid: 0,
            https: format!("https://localhost:{}", usize::from(self.slot.https_port) + index),
            peer: format!("localhost:{}", usize::from(self.slot.peer_port) + index),
            data: self.directory().join(&name),
            command: Vec::new(),
            name,
        };
        fs::create_dir_all(&described.data).expect("make a data directory");
        let log = self.directory().join(format!("node-{index}.log"));
        self.nodes.push(Node::new(index, &described, &self.ca, log));
        self.set_seeds(index, &[index, seed]);
        index
    }

    /// From its next start on, the node runs the build under test with only these seeds.
    pub fn set_seeds(&mut self, index: usize, seeds: &[usize]) {
        let node = self.node(index);
        let pair = TestCa::of(self).issue(&node.name, &Leaf::node(&node.name));
        let seeds = seeds.iter().map(|&seed| self.node(seed));
        let seeds: Vec<_> = seeds.map(|seed| format!("{}={}", seed.name, seed.peer)).collect();
        let mut settings = vec![
            format!("node.name={}", node.name),
            format!("node.data_dir={}", node.data.display()),
            format!("https.client_ca={}", self.ca.display()),
            format!("peer.ca={}", self.ca.display()),
            format!("peer.seeds={}", seeds.join(",")),
            format!("cluster.groups={}", self.options.groups),
        ];
        for (listener, port) in [("https", self.slot.https_port), ("peer", self.slot.peer_port)] {
            settings.push(format!("{listener}.listen=127.0.0.1:{}", usize::from(port) + index));
            settings.push(format!("{listener}.cert={}", pair.cert.display()));
            settings.push(format!("{listener}.key={}", pair.key.display()));
        }
        let mut command = vec![binary::path().display().to_string(), "node".to_owned()];
        for setting in settings.iter().chain(&self.options.settings) {
            let (name, value) = setting.split_once('=').expect("a setting has a value");
            command.extend([format!("--{}", name.replace(['.', '_'], "-")), value.to_owned()]);
        }
        self.nodes.get_mut(index).expect("a node of the cluster").command = command;
    }

    /// The newest overview that a running node has.
    pub async fn overview(&self) -> Overview {
        self.wait_overview("an overview", |_| true).await
    }

    /// Waits until the newest overview is as wanted, and returns it.
    pub async fn wait_overview(&self, what: &str, wanted: impl Fn(&Overview) -> bool) -> Overview {
        until(what, CHANGE_MAX, async || {
            let all = self.statuses().await.into_iter().filter_map(|status| status.cluster);
            let newest = all.max_by_key(changes).ok_or("no node has an overview")?;
            if wanted(&newest) { Ok(newest) } else { Err(format!("{newest:?}")) }
        })
        .await
    }

    /// Waits for a warning of this kind that has `words` in it.
    pub async fn wait_warning(&self, code: WarningCode, words: &str) {
        self.wait_overview(&format!("the warning {code} with {words:?}"), |overview| {
            overview.warnings.iter().any(|it| it.code == code && it.message.contains(words))
        })
        .await;
    }

    /// The ids of the groups that exist, as the newest of these statuses has them.
    pub(crate) fn groups_in(&self, statuses: &[Status]) -> Vec<u32> {
        let all = statuses.iter().filter_map(|status| status.cluster.as_ref());
        match all.max_by_key(|overview| changes(overview)) {
            Some(newest) => newest.groups.iter().map(|group| group.gid).collect(),
            None => self.groups(),
        }
    }

    /// The nodes that vote in a group, running or not.
    pub async fn voters(&self, gid: u32) -> Vec<&Node> {
        let overview = self.overview().await;
        self.nodes.iter().filter(|node| votes(&overview, node, gid)).collect()
    }

    /// A running node that votes in all these groups and leads as few as possible. With three
    /// replicas on five nodes, any two groups have one.
    pub async fn holder(&self, gids: &[u32]) -> &Node {
        let overview = self.overview().await;
        let leaders = || overview.groups.iter().filter_map(|group| group.leader.as_ref());
        self.running()
            .filter(|node| gids.iter().all(|&gid| votes(&overview, node, gid)))
            .min_by_key(|node| leaders().filter(|name| **name == node.name).count())
            .unwrap_or_else(|| panic!("no node votes in all of {gids:?}: {overview:?}"))
    }

    /// Submits an admin operation, retries until it is accepted, and waits until it is complete.
    pub async fn run_admin_op(&self, op: AdminOp) -> Overview {
        let what = format!("{op:?}");
        let key = format!("order-{}", rand::random::<u64>());
        let plan: Plan = until(&what, SETTLE_MAX, async || {
            let node = self.running().next().ok_or("no node runs")?;
            let response = match op {
                // Without an idempotency key, a retry would add another group.
                AdminOp::AddGroup { .. } => node.client.submit_with_key(&op, &key).await,
                _ => node.client.submit(&op).await,
            };
            let response = response.map_err(|none| none.why)?;
            serde_json::from_slice(&response.body).map_err(|_no_plan| response.text())
        })
        .await;
        self.wait_overview(&what, |overview| overview.has_done(&op, &plan)).await
    }

    /// Waits until all running nodes are members, agree that nothing is left to do, have the
    /// replicas that they should and no others, and take requests.
    pub async fn wait_idle(&self) -> Overview {
        until("a cluster at rest", CHANGE_MAX, async || {
            let statuses = self.statuses().await;
            let newest = statuses.iter().filter_map(|s| s.cluster.as_ref().map(changes)).max();
            let rests = |status: &Status| {
                status.cluster.as_ref().is_some_and(|it| {
                    let is_expected = |gid| holds(status, gid) == status.group(gid).is_some();
                    Some(changes(it)) == newest
                        && it.level > 0
                        && it.steps.is_empty()
                        && it.transfers.is_empty()
                        && it.groups.iter().all(|group| group.state == GroupState::Active)
                        && it.groups.iter().all(|group| is_expected(group.gid))
                        && status.groups.iter().all(|group| is_expected(group.gid))
                })
            };
            match statuses.iter().find(|status| !rests(status)) {
                Some(status) => Err(format!("{status:?}")),
                None if statuses.len() == self.running().count() => Ok(()),
                None => Err("a node does not respond".to_owned()),
            }
        })
        .await;
        self.wait_settled().await;
        self.overview().await
    }
}

/// Grows with every change of nodes, groups or shards.
fn changes(overview: &Overview) -> u64 {
    client::cluster::freshness(overview).0
}

fn votes(overview: &Overview, node: &Node, gid: u32) -> bool {
    let voter = Replica { gid, role: Role::Voter };
    overview.node(&node.name).is_some_and(|node| node.replicas.contains(&voter))
}

/// Whether the node should have a replica of the group. Those of release 0.1.0 have all.
pub(super) fn holds(status: &Status, gid: u32) -> bool {
    let own = status.cluster.as_ref().and_then(|overview| overview.node(&status.node));
    own.is_none_or(|own| own.replicas.iter().any(|replica| replica.gid == gid))
}

/// The group's leader according to this node, which need not hold a replica of the group.
pub(super) fn leader_of(status: &Status, gid: u32) -> Option<&str> {
    if holds(status, gid) {
        return status.leader(gid);
    }
    status.cluster.as_ref()?.groups.iter().find(|group| group.gid == gid)?.leader.as_deref()
}
