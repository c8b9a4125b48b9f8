//! Tests when the cluster version rises after an upgrade.
//!
//! Failpoints let this build play both releases: the old one supports only cluster version 5, and
//! the new one lets version 6 wait.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use api::cluster::{Overview, WarningCode};
use api::version::{LATEST, NUMBER_AND_PUSH};
use serde_json::{Value, json};
use tests::deadline::until;
use tests::workload::Workload;
use tests::{Cluster, Node, Options, binary};
use tokio::time::sleep;

use super::from_0_4::NEW_TXNS;
use super::{AS_OPERATOR, READY_MAX};
use crate::backup::coordination::ok;

const OLD_VERSION: u32 = NUMBER_AND_PUSH - 1;
const WAIT_MAX: Duration = Duration::from_secs(90);
/// The wait of the tests in which the version rises by itself.
const SHORT_WAIT: Duration = Duration::from_secs(3);

/// Returns the arguments of `env` for a node of the new release.
fn new_release(finish_after: &str) -> Vec<String> {
    vec![
        "env".to_owned(),
        format!("RDB_RISES_AT_ONCE_MAX={OLD_VERSION}"),
        format!("RDB_CLUSTER_FINISH_UPGRADE_AFTER={finish_after}"),
    ]
}

fn old_release() -> Vec<String> {
    let mut words = new_release("never");
    words.push(format!("RDB_SUPPORTED_VERSION={OLD_VERSION}"));
    words
}

/// Starts three nodes of the old release, with an ordered collection.
async fn old_cluster() -> Cluster {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("rdb");
    let command = format!("exec {} '{}' \"$@\"", old_release().join(" "), binary::path().display());
    fs::write(&script, format!("#!/bin/sh\n{command}\n")).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();

    let mut cluster = Cluster::start_with(Options::default().nodes(3).program(&script)).await;
    for node in &mut cluster.nodes {
        node.command[0] = binary::path().display().to_string();
    }
    ok(&cluster, "PUT", "/v1/collections/jobs", r#"{"layout": "ordered"}"#).await;
    assert_eq!(cluster.overview().await.level, OLD_VERSION);
    cluster
}

async fn restart_as(nodes: &[Node], release: &[String]) {
    for node in nodes {
        node.terminate();
        node.start_through(release);
        node.wait_ready(READY_MAX).await;
    }
}

/// Waits until the node has begun its wait, or has cancelled it. Returns what it reports.
async fn wait_for_open_upgrade(node: &Node, is_open: bool) -> Value {
    until(&format!("an upgrade with open={is_open} on {}", node.name), WAIT_MAX, async || {
        let status = node.client.page("/v1/status").await.map_err(|none| none.why)?.json();
        let upgrade = status["open_upgrade"].clone();
        if upgrade.is_object() == is_open { Ok(upgrade) } else { Err(status.to_string()) }
    })
    .await
}

/// Asserts that the version does not rise in twice the short wait.
async fn assert_version_stays(cluster: &Cluster) {
    cluster.wait_led().await;
    sleep(2 * SHORT_WAIT).await;
    assert_eq!(cluster.overview().await.level, OLD_VERSION);
}

async fn wait_for_latest_version(cluster: &Cluster) {
    cluster.wait_overview("the latest version", |overview| overview.level == LATEST).await;
}

/// Waits until `rdbctl status` has the cause as a problem, even if it does not query that node.
pub(super) async fn wait_until_status_names_as_too_old(cluster: &Cluster, node: &Node) {
    let problem = format!("{} is rejected, because its release is too old", node.name);
    let only_another = format!("--endpoints {}", cluster.beside(node).client.base());
    for flags in ["", &only_another] {
        until("the cause in the status", WAIT_MAX, async || {
            let status = cluster.shell(&format!("rdbctl status {flags}"));
            let is_named = status.out.contains(&problem) && !status.out.contains("healthy");
            if is_named { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await;
    }

    // An older rdbctl shows only this.
    let warning = format!("the release of {} is too old", node.name);
    cluster.wait_warning(WarningCode::UpgradePending, &warning).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_features_wait_for_the_command_and_then_work_through_every_node() {
    let cluster = old_cluster().await;
    restart_as(&cluster.nodes, &new_release("24h")).await;
    for node in &cluster.nodes {
        assert!(wait_for_open_upgrade(node, true).await["finishes_ms"].is_u64());
    }
    cluster.shell("rdbctl wait --for 2m").ok();
    let status = cluster.shell("rdbctl status").ok();
    assert!(status.contains("you can go back to 0.5.0 until about 2"), "{status}");
    let health = cluster.node(0).client.page("/v1/health").await.unwrap().text();
    assert!(health.contains(r#""upgrade_open""#), "{health}");

    for (node, txn) in cluster.nodes.iter().zip(NEW_TXNS.into_iter().cycle()) {
        let response = node.client.request("POST", "/v1/txn/jobs", txn).await.unwrap();
        assert_eq!(response.header("rdb-error"), "upgrade_pending", "{response:?}");
        assert!(response.text().contains("rdbctl cluster finish-upgrade"), "{response:?}");
    }
    let planned: Value = cluster.shell("rdbctl cluster finish-upgrade --dry-run -o json").json();
    assert_eq!(planned, json!({"previous_level": OLD_VERSION, "level": LATEST, "dry_run": true}));
    assert_eq!(cluster.overview().await.level, OLD_VERSION);

    // Only a cluster with auth has an audit log.
    cluster.operator().enable_auth(false, None).await.unwrap();
    let finished = cluster.shell("rdbctl cluster finish-upgrade").ok();
    assert!(finished.contains("cannot be undone"), "{finished}");
    for (node, txn) in cluster.nodes.iter().zip(NEW_TXNS.into_iter().cycle()) {
        let response = node.client.request("POST", "/v1/txn/jobs", txn).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        wait_for_open_upgrade(node, false).await;
    }
    assert!(cluster.shell("rdbctl cluster finish-upgrade").ok().contains("nothing to finish"));
    let audit = cluster.shell(&format!("rdbctl {AS_OPERATOR} auth audit")).ok();
    assert_eq!(audit.matches("finish_upgrade").count(), 1, "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_version_waits_for_an_old_node_and_then_rises_by_itself() {
    let cluster = old_cluster().await;
    let short = new_release(&format!("{}s", SHORT_WAIT.as_secs()));
    let last = cluster.node(2);
    // A node that really is old lacks the route, but one with the failpoint has it.
    let finish = format!("rdbctl cluster finish-upgrade -e {}", cluster.node(0).client.base());

    restart_as(&cluster.nodes[..2], &short).await;
    assert_version_stays(&cluster).await;
    cluster.shell(&finish).fails(6, &last.name);

    last.kill();
    assert_version_stays(&cluster).await;
    cluster.shell(&finish).fails(6, &last.name);

    last.start_through(&short);
    wait_for_latest_version(&cluster).await;
}

/// Returns a cluster whose last node died while all nodes were waiting, and that wait's length.
async fn lose_a_node_during_the_wait() -> (Cluster, Duration) {
    // On a busy machine, a short wait can end before the death is noticed.
    for seconds in [10, 30, 90] {
        let cluster = old_cluster().await;
        restart_as(&cluster.nodes, &new_release(&format!("{seconds}s"))).await;
        for node in &cluster.nodes {
            until("the start of the wait", WAIT_MAX, async || {
                let status = node.client.page("/v1/status").await.map_err(|none| none.why)?.json();
                let has_begun =
                    status["open_upgrade"].is_object() || status["cluster"]["level"] == LATEST;
                if has_begun { Ok(()) } else { Err(status.to_string()) }
            })
            .await;
        }

        cluster.node(2).kill();
        let has_noticed = |overview: &Overview| overview.nodes.iter().any(|node| !node.reachable);
        if cluster.wait_overview("an unreachable node", has_noticed).await.level == OLD_VERSION {
            return (cluster, Duration::from_secs(seconds));
        }
    }
    panic!("the version rose in every attempt");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_version_waits_for_an_upgraded_node_that_is_down_when_the_time_has_passed() {
    let (cluster, wait) = lose_a_node_during_the_wait().await;

    sleep(wait).await;
    assert_version_stays(&cluster).await;
    let status = cluster.shell("rdbctl status").out;
    let warning = format!("until you start or remove {}", cluster.node(2).name);
    assert!(status.contains(&warning), "{status}");

    cluster.node(2).start_through(&new_release("0s"));
    wait_for_latest_version(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_version_stays_with_never_and_rises_with_a_wait_that_spans_a_change_of_leader() {
    let cluster = old_cluster().await;
    restart_as(&cluster.nodes, &new_release("never")).await;
    assert_version_stays(&cluster).await;
    let status = cluster.shell("rdbctl status").ok();
    assert!(status.contains("until you finish the upgrade"), "{status}");

    // An old node holds the version while the others get the new setting.
    restart_as(&cluster.nodes[..1], &old_release()).await;
    restart_as(&cluster.nodes[1..], &new_release("10s")).await;
    restart_as(&cluster.nodes[..1], &new_release("10s")).await;
    let leader = cluster.leader(0).await;
    leader.pause();
    until("another leader", WAIT_MAX, async || {
        let status = cluster.beside(leader).status().await?;
        let has_changed = status.leader(0).is_some_and(|name| name != leader.name);
        if has_changed { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await;
    leader.resume();

    wait_for_latest_version(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn going_back_cancels_the_wait_but_silence_does_not() {
    let cluster = old_cluster().await;
    restart_as(&cluster.nodes, &new_release("24h")).await;
    let finishes_ms = |upgrade: Value| upgrade["finishes_ms"].as_u64().unwrap();
    let first_ms = finishes_ms(wait_for_open_upgrade(cluster.node(0), true).await);

    cluster.node(2).terminate();
    cluster.wait_warning(WarningCode::UpgradePending, &cluster.node(2).name).await;
    cluster.shell("rdbctl cluster finish-upgrade").fails(6, &cluster.node(2).name);
    wait_for_open_upgrade(cluster.node(0), true).await;

    cluster.node(2).start_through(&old_release());
    wait_for_open_upgrade(cluster.node(0), false).await;
    cluster.node(2).wait_ready(READY_MAX).await;

    restart_as(&cluster.nodes[2..], &new_release("24h")).await;
    assert!(finishes_ms(wait_for_open_upgrade(cluster.node(0), true).await) > first_ms);
    assert_eq!(cluster.overview().await.level, OLD_VERSION);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_goes_back_too_late_is_named_and_recovers_when_upgraded_again() {
    let cluster = old_cluster().await;
    restart_as(&cluster.nodes, &new_release("0s")).await;
    wait_for_latest_version(&cluster).await;
    let load = Workload::without_failures(&cluster.library(), "late");
    let late = cluster.node(2);

    late.terminate();
    late.start_through(&old_release());
    late.wait_reason(&["too old for cluster version", "upgrade this node"], READY_MAX).await;
    wait_until_status_names_as_too_old(&cluster, late).await;

    restart_as(&cluster.nodes[2..], &new_release("0s")).await;
    cluster.shell("rdbctl wait --for 2m").ok();
    load.finish().await.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_goes_back_too_late_and_keeps_running_is_replaced() {
    let cluster = Cluster::start_with(Options::default().nodes(4).replicas(3)).await;
    cluster.wait_idle().await;
    let late = cluster.holder(&[1]).await;

    late.terminate();
    late.start_through(&old_release());
    wait_until_status_names_as_too_old(&cluster, late).await;
    cluster.rdbctl_eventually("cluster set replace_after=5s --no-wait").await;

    until("its replacement", WAIT_MAX, async || {
        let voters = Vec::from_iter(cluster.voters(1).await.into_iter().map(|node| &node.name));
        let is_replaced = voters.len() == 3 && !voters.contains(&&late.name);
        if is_replaced { Ok(()) } else { Err(format!("{voters:?}")) }
    })
    .await;
}
