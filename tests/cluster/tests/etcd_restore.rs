//! `rdb restore` creates a cluster from a real etcd's snapshot, and every restore takes a bump.

use std::time::Duration;

use tests::deadline::until;
use tests::etcd::Etcd;
use tests::{Cluster, Options};

use crate::auth::wait_unauthorized;
use crate::etcd_import::{Store, etcdctl};
use crate::etcd_snapshots::save;

const WAIT_MAX: Duration = Duration::from_secs(90);
const RESTORE: &str = "rdb restore --config cluster/node-0.toml";

/// The revision above which a bump continues, unless the backup's is higher.
const BUMP_BASE: i64 = 1 << 40;

/// The revisions of a restore that Lua prints exactly.
const SHORT_RESTORED: std::ops::Range<i64> = BUMP_BASE..10_i64.pow(14);

/// Empties all nodes, and starts all but the first, which is to restore.
pub(crate) fn wipe(cluster: &Cluster) {
    cluster.nodes.iter().for_each(tests::Node::kill);
    cluster.nodes.iter().for_each(tests::Node::wipe);
    cluster.nodes.iter().skip(1).for_each(tests::Node::start);
}

/// Restores with these arguments into a wiped cluster, and returns what the command has printed.
pub(crate) async fn restore(cluster: &Cluster, arguments: &str) -> String {
    let restored = cluster.shell(&format!("{RESTORE} {arguments}"));
    assert_eq!(restored.code, Some(0), "{restored:?}");
    cluster.node(0).start_ready(WAIT_MAX).await;
    cluster.wait_led().await;
    restored.err
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_comes_back_with_its_leases_above_the_lost_revisions() {
    let cluster = Cluster::start_with(Options::default().nodes(3)).await;
    let etcd = Etcd::start();
    let source = Store::of_etcd(&etcd);
    for (id, ttl) in [(7, 600), (i64::MAX, 9_000_000_000), (-2, 900)] {
        source.grant(id, ttl).await;
    }
    for n in 0..150 {
        source.put(format!("key/{:02}", n % 100), vec![1; n * 100], [0, 7, 0, -2][n % 4]).await;
    }
    source.put(vec![0xff; 1_536], &b"\xfe\0"[..], 7).await;
    let saved = source.contents().await;
    source.grant(9, 8).await;
    source.put("short", "lease", 9).await;
    save(&cluster, etcd.url(), "night.db");
    let lost = source.put("lost", "write", 0).await;

    wipe(&cluster);
    cluster.shell("gzip -k night.db").ok();
    restore(&cluster, "night.db.gz").await;
    let target = Store::of_rdb(&cluster);
    let ctl = etcdctl(cluster.node(0).client.base());
    let lease = format!("{ctl} --cacert {} lease timetolive 7", cluster.ca.display());
    assert!(!cluster.shell(&lease).ok().contains("remaining(0s)"));
    until("the end of the short lease", WAIT_MAX, async || {
        (target.contents().await == saved).then_some(()).ok_or("the stores differ".to_owned())
    })
    .await;
    assert!(target.keys_at(lost).await.unwrap_err().message().contains("compacted"));
    assert!(SHORT_RESTORED.contains(&target.put("after", "1", 7).await));

    for node in &cluster.nodes {
        cluster.shell(&format!("rdb inspect {} verify", node.data.display())).ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_with_auth_closes_every_node_of_the_restored_cluster() {
    let cluster = Cluster::start_with(Options::default().nodes(3).groups(1)).await;
    let etcd = Etcd::start();
    Store::of_etcd(&etcd).put("secret", "1", 0).await;
    let ctl = etcdctl(etcd.url());
    cluster.shell(&format!("{ctl} user add root:word && {ctl} auth enable")).ok();
    cluster.shell(&format!("{ctl} --user root:word snapshot save night.db")).ok();

    wipe(&cluster);
    let elsewhere = "night.db --etcd-listen=kube=localhost:1,events=localhost:2 --etcd-optional";
    cluster.shell(&format!("{RESTORE} {elsewhere}")).fails(2, "--into");

    let token = cluster.shell(&format!("{RESTORE} night.db")).ok();
    cluster.node(0).start_ready(WAIT_MAX).await;
    for node in &cluster.nodes {
        wait_unauthorized(&node.client).await;
    }

    // A snapshot of rdb records its auth too, in a way that leaves a restored etcd open.
    let ctl =
        format!("{} --cacert {}", etcdctl(cluster.node(0).client.base()), cluster.ca.display());
    cluster.shell(&format!("{ctl} --user admin:{} snapshot save own.db", token.trim())).ok();
    wipe(&cluster);
    cluster.shell(&format!("{RESTORE} own.db")).ok();
    cluster.node(0).start_ready(WAIT_MAX).await;
    wait_unauthorized(&cluster.node(1).client).await;
    assert!(cluster.operator().kv("etcd").get("secret").await.unwrap().is_some());
    Store::of_etcd(&Etcd::restore(&cluster.root().join("own.db"))).put("open", "1", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_needs_no_tmpdir_and_leaves_no_copy() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    Store::of_rdb(&cluster).put("key", "saved", 0).await;
    save(&cluster, cluster.node(0).client.base(), "night.db");
    cluster.shell("gzip night.db").ok();

    for source in ["night.db.gz", "- <night.db.gz"] {
        wipe(&cluster);
        cluster.shell(&format!("TMPDIR=/missing {RESTORE} {source}")).ok();
        assert_eq!(cluster.shell("find cluster -name '.stdin*' -o -name '.tmp*'").ok(), "");

        cluster.node(0).start_ready(WAIT_MAX).await;
        assert!(cluster.operator().kv("etcd").get("key").await.unwrap().is_some());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_restore_continues_a_bump_above_its_base() {
    let cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let assert_above = async |base: i64| {
        let revision = Store::of_rdb(&cluster).put("key", "new", 0).await;
        assert!((base + 1..base + 10).contains(&revision), "{revision} after {base}");
        revision
    };
    Store::of_rdb(&cluster).put("key", "old", 0).await;
    save(&cluster, cluster.node(0).client.base(), "night.db");
    cluster.shell("rdbctl backup night.backup").ok();

    let drop = "rdbctl collections drop etcd --yes";
    cluster.shell(&format!("{drop} && rdbctl import night.db --bump-revision 1000")).ok();
    assert_above(BUMP_BASE + 1_000).await;
    let collection = "rdbctl collections restore etcd --from night.backup";
    cluster.shell(&format!("{drop} && {collection} --bump-revision 2000")).ok();
    assert_above(BUMP_BASE + 2_000).await;

    wipe(&cluster);
    restore(&cluster, "night.db --bump-revision 3000").await;
    let saved = assert_above(BUMP_BASE + 3_000).await;
    cluster.shell("rdbctl backup bumped.backup").ok();
    wipe(&cluster);
    restore(&cluster, "bumped.backup --bump-revision 4000").await;
    assert_above(saved + 4_000).await;

    cluster.shell(&format!("{drop} && {collection}")).ok();
    assert!(SHORT_RESTORED.contains(&Store::of_rdb(&cluster).put("key", "new", 0).await));
    cluster.shell("rdbctl export | rdbctl import --bump-revision 1").fails(2, "etcd snapshot");
}
