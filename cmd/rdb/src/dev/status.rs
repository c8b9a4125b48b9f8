//! Status: is the dev cluster up? Asks the nodes over HTTPS, as a client would.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::cluster::{Action, GroupState, Node, NodeState, Overview, WarningCode};
use api::status::{GroupStatus, Status};
use certificates::Files;
use futures::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::exit::Failure;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const ANSWER_BYTES_MAX: u64 = 1 << 20;

// The body of an HTTP/1.0 answer is never chunked and ends with the connection, so reading it
// takes no HTTP client, which would add much to the build time.
const REQUEST: &[u8] = b"GET /v1/status HTTP/1.0\r\nhost: localhost\r\n\r\n";

/// How far the cluster is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// Every running node is ready and every group has a leader.
    pub whole: bool,
    /// A majority is ready and every group has a leader.
    pub serving: bool,
    /// Nobody knows of a cluster, though every running node answers.
    pub unfounded: bool,
    /// What is missing, for people.
    pub text: String,
}

/// Asks nodes on this machine for their status.
pub struct StatusClient(TlsConnector);

impl StatusClient {
    /// Trusts only the authority of that certificate. Shows the operator's from beside it, so that
    /// it is answered whatever the rights are.
    pub fn new(ca: &Path) -> Result<Self, Failure> {
        let (chain, key) = (ca.with_file_name("admin.crt"), ca.with_file_name("admin.key"));
        let read = Files { chain, key, authorities: Some(ca.to_owned()) }.read()?;
        Ok(Self(Arc::new(read.client(&[])?).into()))
    }

    /// Asks all ports at once; `None` for those that do not answer in time.
    pub async fn ask(&self, ports: impl Iterator<Item = u16>) -> Vec<Option<Status>> {
        let answers = join_all(ports.map(|port| timeout(ANSWER_TIMEOUT, self.get(port)))).await;
        answers.into_iter().map(|answer| answer.ok()?).collect()
    }

    async fn get(&self, port: u16) -> Option<Status> {
        let tcp = TcpStream::connect(("localhost", port)).await.ok()?;
        let mut tls = self.0.connect("localhost".try_into().ok()?, tcp).await.ok()?;
        tls.write_all(REQUEST).await.ok()?;
        tls.flush().await.ok()?;
        let mut answer = Vec::new();
        // How the connection ends does not matter: a truncated body is not valid JSON.
        let _ended = tls.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await;
        let (_head, body) = str::from_utf8(&answer).ok()?.split_once("\r\n\r\n")?;
        serde_json::from_str(body).ok()
    }
}

/// Decides from the nodes' answers, and from which of them run, how far the cluster is.
#[must_use]
pub fn judge(running: &[bool], answers: &[Option<Status>]) -> Readiness {
    let statuses: Vec<_> = answers.iter().flatten().collect();
    let led = |gid| {
        let leads = |group: &GroupStatus| group.gid == gid && group.leader.is_some();
        // A group may have all its replicas on nodes that were started by hand.
        let elsewhere = statuses.iter().filter(|status| status.group(gid).is_none());
        let mut heard = elsewhere.flat_map(|status| &status.cluster).flat_map(|it| &it.groups);
        statuses.iter().any(|status| status.groups.iter().any(leads))
            || heard.any(|group| group.gid == gid && group.leader.is_some())
    };
    let groups = groups(&statuses);
    let leaderless: Vec<_> = groups.iter().copied().filter(|gid| !led(*gid)).collect();
    let knows_leaders = |status: &Status| {
        status.groups.iter().all(|group| group.leader.is_some() || !groups.contains(&group.gid))
    };
    let ready = statuses.iter().filter(|status| status.ready).count();
    let serving = leaderless.is_empty() && ready >= api::majority::of(answers.len());
    let good =
        |status: &Option<Status>| status.as_ref().is_some_and(|s| s.ready && knows_leaders(s));
    let whole = serving && running.iter().zip(answers).all(|(runs, status)| !runs || good(status));
    let all_answer = running.iter().zip(answers).all(|(runs, status)| !runs || status.is_some());
    let unfounded = all_answer && statuses.iter().all(|status| status.cluster_id.is_empty());
    let text = describe(answers.len(), &statuses, ready, &leaderless);
    Readiness { whole, serving, unfounded, text }
}

/// The groups that need a leader, by the newest record. One that forms has no shards yet.
fn groups(statuses: &[&Status]) -> BTreeSet<u32> {
    let newest = statuses.iter().flat_map(|status| &status.cluster).max_by_key(|it| it.version);
    let Some(newest) = newest else {
        // Nodes of release 0.1.0 have no record, and a replica of every group.
        return statuses.iter().flat_map(|status| &status.groups).map(|it| it.gid).collect();
    };
    newest.groups.iter().filter(|it| it.state != GroupState::Forming).map(|it| it.gid).collect()
}

/// The node, if it answers that it has joined and the cluster is at rest; else what is missing.
pub fn joined(answer: Option<&Status>) -> Result<&Node, String> {
    let status = answer.ok_or("the node does not answer yet")?;
    let reason = || status.reason.clone().unwrap_or_else(|| "the node is joining".to_owned());
    let overview = status.cluster.as_ref().ok_or_else(reason)?;
    // Copies come first, and take longest.
    if let Some(step) = overview.steps.iter().min_by_key(|step| step.action != Action::Copy) {
        let (left, action) = (overview.steps.len(), step.action);
        let stuck = warning(std::slice::from_ref(status), WarningCode::NoMajority);
        let stuck = stuck.map(|why| format!("; {why}")).unwrap_or_default();
        return Err(format!("{action} group {} on {} ({left} to go){stuck}", step.gid, step.node));
    }
    let node = overview.node(&status.node).filter(|node| node.state != NodeState::Joining);
    node.filter(|_| status.ready).ok_or_else(reason)
}

/// Whether the members that answer have one topology with nothing left to do, hear each other,
/// and have each other as seeds.
#[must_use]
pub fn agree(statuses: &[Status]) -> bool {
    let members = || statuses.iter().filter_map(|it| Some((&it.node, it.cluster.as_ref()?)));
    let knows = |overview: &Overview, (name, other): (&String, &Overview)| {
        overview.version == other.version && overview.node(name).is_some_and(|node| node.reachable)
    };
    members().all(|(_, it)| it.steps.is_empty() && members().all(|other| knows(it, other)))
        && warning(statuses, WarningCode::LoneSeeds).is_none()
}

/// The first warning of that kind.
#[must_use]
pub fn warning(statuses: &[Status], code: WarningCode) -> Option<&str> {
    let mut all = statuses.iter().flat_map(|status| &status.cluster).flat_map(|it| &it.warnings);
    all.find(|warning| warning.code == code).map(|warning| warning.message.as_str())
}

fn describe(nodes: usize, statuses: &[&Status], ready: usize, leaderless: &[u32]) -> String {
    let mut text = format!("{} of {nodes} nodes answer, {ready} ready", statuses.len());
    if !leaderless.is_empty() && !statuses.is_empty() {
        let names: Vec<_> = leaderless.iter().map(ToString::to_string).collect();
        text.push_str(&format!(", no leader yet in group {}", names.join(", ")));
    }
    // One is enough: they differ in little, and the rest is in the nodes' logs.
    if let Some(reason) = statuses.iter().find_map(|status| status.reason.as_ref()) {
        text.push_str(&format!(" ({reason})"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(ready: bool, leaders: &[Option<&str>]) -> Option<Status> {
        let groups = (0..).zip(leaders).map(|(gid, leader)| {
            let leader = leader.map(str::to_owned);
            GroupStatus { gid, leader, ..GroupStatus::default() }
        });
        let cluster_id = "c1".to_owned();
        Some(Status { cluster_id, ready, groups: groups.collect(), ..Status::default() })
    }

    #[test]
    fn the_cluster_is_whole_when_all_running_nodes_are_ready_and_see_leaders() {
        let good = status(true, &[Some("a"), Some("b")]);
        let readiness = judge(&[true; 3], &[good.clone(), good.clone(), good.clone()]);
        assert!(readiness.whole && readiness.serving);

        let blind = status(true, &[Some("a"), None]);
        let readiness = judge(&[true; 3], &[good.clone(), good.clone(), blind]);
        assert!(!readiness.whole && readiness.serving);

        let readiness = judge(&[true, true, false], &[good.clone(), good.clone(), None]);
        assert!(readiness.whole);
        let readiness = judge(&[true; 3], &[good.clone(), good, None]);
        assert!(!readiness.whole && readiness.serving);
    }

    #[test]
    fn a_group_without_leader_or_a_minority_serves_nobody() {
        let led = status(true, &[Some("a"), Some("b")]);
        let leaderless = status(true, &[Some("a"), None]);
        let readiness = judge(&[true; 2], &[leaderless.clone(), leaderless]);
        assert!(!readiness.serving);
        assert_eq!(readiness.text, "2 of 2 nodes answer, 2 ready, no leader yet in group 1");
        assert!(!judge(&[true, false, false], &[led, None, None]).serving);
    }

    #[test]
    fn the_newest_record_says_which_groups_need_a_leader() {
        let knows = |version, gid, state| {
            let group = api::cluster::Group { gid, state, ..Default::default() };
            let cluster = Some(Overview { version, groups: vec![group], ..Overview::default() });
            status(true, &[Some("a"), None]).map(|status| Status { cluster, ..status })
        };
        let with = |newer| judge(&[true; 2], &[newer, knows(1, 1, GroupState::Active)]);
        assert!(with(knows(2, 0, GroupState::Active)).whole);
        assert!(with(knows(2, 7, GroupState::Forming)).whole);
        assert!(with(knows(2, 7, GroupState::Leaving)).text.ends_with("no leader yet in group 7"));
    }

    #[test]
    fn a_cluster_nobody_knows_of_is_unfounded() {
        let reason = Some("waiting for rdb_replica_1".to_owned());
        let waiting = Some(Status { reason, ..Status::default() });
        let readiness = judge(&[true, false], &[waiting, None]);
        assert!(readiness.unfounded);
        assert!(readiness.text.contains("(waiting for rdb_replica_1)"), "{}", readiness.text);
        assert!(!judge(&[true; 2], &[status(false, &[]), None]).unfounded);
    }
}
