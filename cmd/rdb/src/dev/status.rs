//! Determines whether the dev cluster is up, by querying the nodes over HTTPS as a client would.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use api::cluster::{Action, GroupState, Node, NodeState, Overview, WarningCode};
use api::status::{GroupStatus, Status};
use certificates::Files;
use futures::future::join_all;
use reqwest::redirect::Policy;

use crate::exit::Failure;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How far the cluster's startup has progressed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// Every running node is ready and every group has a leader.
    pub all_ready: bool,
    /// A majority is ready and every group has a leader.
    pub serving: bool,
    /// Every running node responds, but none belongs to a cluster yet.
    pub no_cluster: bool,
    /// A human-readable description of what is still missing.
    pub text: String,
}

/// Fetches the status of nodes on this machine.
pub struct StatusClient(reqwest::Client);

impl StatusClient {
    /// Creates a client that trusts only the CA certificate `ca`. It presents the administrator
    /// certificate from the same directory, so that its requests succeed even with auth enabled.
    pub fn new(ca: &Path) -> Result<Self, Failure> {
        let chain = ca.with_file_name("admin.crt");
        let key = ca.with_file_name("admin.key");
        let read =
            Files { chain, key, ca_bundle: Some(ca.to_owned()), client_only_ca: None }.read()?;

        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(read.client(&[])?)
            .no_proxy()
            .redirect(Policy::none())
            .pool_max_idle_per_host(0)
            .timeout(RESPONSE_TIMEOUT)
            .build()
            .map_err(Failure::cannot("create an HTTPS client"))?;
        Ok(Self(client))
    }

    /// Queries all ports concurrently. A node that fails or does not respond in time yields `None`.
    pub async fn query(&self, ports: impl Iterator<Item = u16>) -> Vec<Option<Status>> {
        join_all(ports.map(|port| self.get(port))).await
    }

    async fn get(&self, port: u16) -> Option<Status> {
        let url = format!("https://localhost:{port}/v1/status");
        let response = self.0.get(url).send().await.ok()?;
        response.json().await.ok()
    }
}

/// Computes the cluster's readiness from which nodes are running and from their responses.
pub fn assess(running: &[bool], responses: &[Option<Status>]) -> Readiness {
    let statuses: Vec<_> = responses.iter().flatten().collect();
    let led = |gid| {
        let leads = |group: &GroupStatus| group.gid == gid && group.leader.is_some();
        // A group may have all its replicas on nodes that were started by hand.
        let elsewhere = statuses.iter().filter(|status| status.group(gid).is_none());
        let mut reported =
            elsewhere.flat_map(|status| &status.cluster).flat_map(|overview| &overview.groups);
        statuses.iter().any(|status| status.groups.iter().any(leads))
            || reported.any(|group| group.gid == gid && group.leader.is_some())
    };
    let groups = groups(&statuses);
    let leaderless: Vec<_> = groups.iter().copied().filter(|gid| !led(*gid)).collect();

    let knows_leaders = |status: &Status| {
        status.groups.iter().all(|group| group.leader.is_some() || !groups.contains(&group.gid))
    };
    let ready = statuses.iter().filter(|status| status.ready).count();
    let serving = leaderless.is_empty() && ready >= api::majority::size(responses.len());
    let good =
        |status: &Option<Status>| status.as_ref().is_some_and(|s| s.ready && knows_leaders(s));
    let all_ready =
        serving && running.iter().zip(responses).all(|(runs, status)| !runs || good(status));

    let all_respond = running.iter().zip(responses).all(|(runs, status)| !runs || status.is_some());
    let no_cluster = all_respond && statuses.iter().all(|status| status.cluster_id.is_empty());
    let text = describe(responses.len(), &statuses, ready, &leaderless);
    Readiness { all_ready, serving, no_cluster, text }
}

/// Returns the groups that need a leader, according to the newest topology. A group that is still
/// forming has no shards yet, so it is left out.
fn groups(statuses: &[&Status]) -> BTreeSet<u32> {
    let newest =
        statuses.iter().flat_map(|status| &status.cluster).max_by_key(|overview| overview.version);
    newest
        .iter()
        .flat_map(|overview| &overview.groups)
        .filter(|group| group.state != GroupState::Forming)
        .map(|group| group.gid)
        .collect()
}

/// Returns the node if its status shows that it has joined and no replica changes are pending.
/// Otherwise, the error describes what is still missing.
pub fn joined(response: Option<&Status>) -> Result<&Node, String> {
    let status = response.ok_or("the node is not responding yet")?;
    let reason = || status.reason.clone().unwrap_or_else(|| "the node is joining".to_owned());
    let overview = status.cluster.as_ref().ok_or_else(reason)?;
    // Prefer to report a copy step, because copies run first and take longest.
    if let Some(step) = overview.steps.iter().min_by_key(|step| step.action != Action::Copy) {
        let left = overview.steps.len();
        let action = step.action;
        let stuck = warning(std::slice::from_ref(status), WarningCode::NoMajority);
        let stuck = stuck.map(|why| format!("; {why}")).unwrap_or_default();
        return Err(format!("{action} group {} on {} ({left} to go){stuck}", step.gid, step.node));
    }
    let node = overview.node(&status.node).filter(|node| node.state != NodeState::Joining);
    node.filter(|_| status.ready).ok_or_else(reason)
}

/// Whether all responding members have the same topology with no pending steps, can reach each
/// other, and have each other as seeds.
pub fn agree(statuses: &[Status]) -> bool {
    let members =
        || statuses.iter().filter_map(|status| Some((&status.node, status.cluster.as_ref()?)));
    let knows = |overview: &Overview, (name, other): (&String, &Overview)| {
        overview.version == other.version && overview.node(name).is_some_and(|node| node.reachable)
    };
    let is_settled = members().all(|(_, overview)| {
        overview.steps.is_empty() && members().all(|other| knows(overview, other))
    });
    is_settled && warning(statuses, WarningCode::LoneSeeds).is_none()
}

/// Returns the message of the first warning with this code.
pub fn warning(statuses: &[Status], code: WarningCode) -> Option<&str> {
    let overviews = statuses.iter().flat_map(|status| &status.cluster);
    let mut all = overviews.flat_map(|overview| &overview.warnings);
    all.find(|warning| warning.code == code).map(|warning| warning.message.as_str())
}

fn describe(nodes: usize, statuses: &[&Status], ready: usize, leaderless: &[u32]) -> String {
    let mut text = format!("{} of {nodes} nodes responding, {ready} ready", statuses.len());
    if !leaderless.is_empty() && !statuses.is_empty() {
        let names: Vec<_> = leaderless.iter().map(ToString::to_string).collect();
        text.push_str(&format!(", no leader yet in group {}", names.join(", ")));
    }
    // One node's reason is enough: the reasons are similar, and the others are in the nodes' logs.
    if let Some(reason) = statuses.iter().find_map(|status| status.reason.as_ref()) {
        text.push_str(&format!(" ({reason})"));
    }
    text
}

#[cfg(test)]
mod tests {
    use api::cluster::Group;

    use super::*;

    fn status(ready: bool, leaders: &[Option<&str>]) -> Option<Status> {
        let groups = (0..).zip(leaders).map(|(gid, leader)| {
            let leader = leader.map(str::to_owned);
            GroupStatus { gid, leader, ..GroupStatus::default() }
        });
        let groups = Vec::from_iter(groups);
        let state = GroupState::Active;
        let listed = groups.iter().map(|group| Group { gid: group.gid, state, ..Group::default() });
        let cluster = Some(Overview { groups: listed.collect(), ..Overview::default() });
        let cluster_id = "c1".to_owned();
        Some(Status { cluster_id, ready, groups, cluster, ..Status::default() })
    }

    #[test]
    fn the_cluster_is_whole_when_all_running_nodes_are_ready_and_see_leaders() {
        let good = status(true, &[Some("a"), Some("b")]);
        let readiness = assess(&[true; 3], &[good.clone(), good.clone(), good.clone()]);
        assert!(readiness.all_ready && readiness.serving);

        let blind = status(true, &[Some("a"), None]);
        let readiness = assess(&[true; 3], &[good.clone(), good.clone(), blind]);
        assert!(!readiness.all_ready && readiness.serving);

        let readiness = assess(&[true, true, false], &[good.clone(), good.clone(), None]);
        assert!(readiness.all_ready);
        let readiness = assess(&[true; 3], &[good.clone(), good, None]);
        assert!(!readiness.all_ready && readiness.serving);
    }

    #[test]
    fn a_leaderless_group_or_a_minority_is_not_serving() {
        let led = status(true, &[Some("a"), Some("b")]);
        let leaderless = status(true, &[Some("a"), None]);
        let readiness = assess(&[true; 2], &[leaderless.clone(), leaderless]);
        assert!(!readiness.serving);
        assert_eq!(readiness.text, "2 of 2 nodes responding, 2 ready, no leader yet in group 1");
        assert!(!assess(&[true, false, false], &[led, None, None]).serving);
    }

    #[test]
    fn the_newest_record_says_which_groups_need_a_leader() {
        let knows = |version, gid, state| {
            let group = Group { gid, state, ..Group::default() };
            let cluster = Some(Overview { version, groups: vec![group], ..Overview::default() });
            status(true, &[Some("a"), None]).map(|status| Status { cluster, ..status })
        };
        let with = |newer| assess(&[true; 2], &[newer, knows(1, 1, GroupState::Active)]);
        assert!(with(knows(2, 0, GroupState::Active)).all_ready);
        assert!(with(knows(2, 7, GroupState::Forming)).all_ready);
        assert!(with(knows(2, 7, GroupState::Leaving)).text.ends_with("no leader yet in group 7"));
    }

    #[test]
    fn there_is_no_cluster_if_no_node_reports_one() {
        let reason = Some("waiting for rdb_replica_1".to_owned());
        let waiting = Some(Status { reason, ..Status::default() });
        let readiness = assess(&[true, false], &[waiting, None]);
        assert!(readiness.no_cluster);
        assert!(readiness.text.contains("(waiting for rdb_replica_1)"), "{}", readiness.text);
        assert!(!assess(&[true; 2], &[status(false, &[]), None]).no_cluster);
    }
}
