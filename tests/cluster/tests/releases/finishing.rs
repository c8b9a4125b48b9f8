//! Tests when the cluster version rises after an upgrade.
//!
//! This build plays both releases. A failpoint gives the new one another cluster version, for which
//! quotas have to wait.

use std::time::Duration;

use api::cluster::{Overview, WarningCode};
use api::version::{LATEST, PREVIOUS_RELEASE};
use serde_json::{Value, json};
use tests::deadline::until;
use tests::workload::Workload;
use tests::{Cluster, Node, Options, Response};
use tokio::time::sleep;

use super::{AS_OPERATOR, READY_MAX, wait_until_status_names_as_too_old};
use crate::backup::coordination::ok;

const OLD_VERSION: u32 = LATEST;
const NEW_VERSION: u32 = LATEST + 1;
const NEW_RELEASE: &str = env!("CARGO_PKG_VERSION");
const WAIT_MAX: Duration = Duration::from_secs(90);
/// The wait of the tests in which the version rises by itself.
const SHORT_WAIT: Duration = Duration::from_secs(3);

/// Returns the arguments of `env` for a node of the new release.
fn new_release(finish_after: &str) -> Vec<String> {
    vec![
        "env".to_owned(),
        "RDB_NEXT_RELEASE=1".to_owned(),
        format!("RDB_CLUSTER_FINISH_UPGRADE_AFTER={finish_after}"),
    ]
}

/// The old release needs no such arguments.
const OLD_RELEASE: &[String] = &[];

/// Starts three nodes of the old release, with an ordered collection.
async fn old_cluster() -> Cluster {
    let cluster = Cluster::start_with(Options::default().nodes(3)).await;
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
    cluster.wait_overview("the latest version", |overview| overview.level == NEW_VERSION).await;
}

async fn use_the_new_feature(node: &Node) -> Response {
    let quota = r#"{"quota_bytes": 1000000}"#;
    node.client.request("PATCH", "/v1/collections/jobs", quota).await.unwrap()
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
    assert!(status.contains(&format!("go back to {PREVIOUS_RELEASE} until about 2")), "{status}");
    let health = cluster.node(0).client.page("/v1/health").await.unwrap().text();
    assert!(health.contains(r#""upgrade_open""#), "{health}");

    for node in &cluster.nodes {
        let response = use_the_new_feature(node).await;
        assert_eq!(response.header("rdb-error"), "upgrade_pending", "{response:?}");
        assert!(response.text().contains("rdbctl cluster finish-upgrade"), "{response:?}");
    }
    let planned: Value = cluster.shell("rdbctl cluster finish-upgrade --dry-run -o json").json();
    assert_eq!(
        planned,
        json!({"previous_level": OLD_VERSION, "level": NEW_VERSION, "dry_run": true})
    );
    assert_eq!(cluster.overview().await.level, OLD_VERSION);

    // Only a cluster with auth has an audit log.
    cluster.operator().enable_auth(false, None).await.unwrap();
    let finished = cluster.shell("rdbctl cluster finish-upgrade").ok();
    assert!(finished.contains("cannot be undone"), "{finished}");
    for node in &cluster.nodes {
        let response = use_the_new_feature(node).await;
        assert_eq!(response.status, 204, "{response:?}");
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
    // An old node would see nothing to finish.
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
                    status["open_upgrade"].is_object() || status["cluster"]["level"] == NEW_VERSION;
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
    restart_as(&cluster.nodes[..1], OLD_RELEASE).await;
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

    cluster.node(2).start_through(OLD_RELEASE);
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
    late.start_through(OLD_RELEASE);
    late.wait_reason(&["too old for cluster version", "upgrade this node"], READY_MAX).await;
    wait_until_status_names_as_too_old(&cluster, late, NEW_RELEASE).await;
    // The old release's rdbctl shows only this.
    let warning = format!("the release of {} is too old", late.name);
    cluster.wait_warning(WarningCode::UpgradePending, &warning).await;

    restart_as(&cluster.nodes[2..], &new_release("0s")).await;
    cluster.shell("rdbctl wait --for 2m").ok();
    load.finish().await.verify(&cluster.clients()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_goes_back_too_late_and_keeps_running_is_replaced() {
    let cluster = Cluster::start_with(Options::default().nodes(4).replicas(3)).await;
    restart_as(&cluster.nodes, &new_release("0s")).await;
    wait_for_latest_version(&cluster).await;
    cluster.wait_idle().await;
    let late = cluster.holder(&[1]).await;

    late.terminate();
    late.start_through(OLD_RELEASE);
    wait_until_status_names_as_too_old(&cluster, late, NEW_RELEASE).await;
    cluster.rdbctl_eventually("cluster set replace_after=5s --no-wait").await;

    until("its replacement", WAIT_MAX, async || {
        let voters = Vec::from_iter(cluster.voters(1).await.into_iter().map(|node| &node.name));
        let is_replaced = voters.len() == 3 && !voters.contains(&&late.name);
        if is_replaced { Ok(()) } else { Err(format!("{voters:?}")) }
    })
    .await;
}
