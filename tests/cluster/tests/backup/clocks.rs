//! Tests restores and recoveries of a cluster whose clock once ran two hours ahead.

use std::path::Path;
use std::time::{Duration, Instant};

use api::cluster::AdminOp;
use client::Keys;
use tests::{Cluster, Options, tools};

use super::WAIT_MAX;

const TTL: Duration = Duration::from_hours(1);
const ROWS: usize = 20;

/// Each move or restore may shift a TTL by up to a second.
const EARLY_MAX: Duration = Duration::from_secs(3);

/// Puts one of the two groups of a single node ahead, and then writes rows with a TTL to both.
/// Returns when it began to write them.
pub(crate) async fn write_after_a_wrong_clock(cluster: &mut Cluster) -> Instant {
    cluster.library().kv("other").put("k", "v").await.unwrap();
    let library = tools::faketime("libfaketimeMT.so.1")
        .expect("libfaketime is missing; run `cargo xtask setup`");
    let preload = format!("LD_PRELOAD={library}");
    let faketime = ["env", &preload, "FAKETIME=+2h", "FAKETIME_DONT_FAKE_MONOTONIC=1"];
    let correct = cluster.node(0).command.clone();
    for command in [[&faketime.map(str::to_owned)[..], &correct].concat(), correct] {
        cluster.node(0).terminate();
        cluster.nodes[0].command = command;
        cluster.node(0).start_ready(WAIT_MAX).await;
        cluster.library().kv("other").put("k", "v").await.unwrap();
    }
    let started = Instant::now();
    let client = cluster.library().with_ttl(TTL);
    for n in 0..ROWS {
        client.kv("sessions").put(format!("k{n}"), "v").await.unwrap();
    }
    started
}

/// Asserts that all rows exist, and expire neither early nor later than a whole TTL from now.
pub(crate) async fn assert_ttls_kept(cluster: &Cluster, written: Instant) {
    let rows = cluster.library().kv("sessions").scan(Keys::all()).page().await.unwrap().rows;
    assert_eq!(rows.len(), ROWS);
    let expected = TTL.saturating_sub(written.elapsed() + EARLY_MAX)..=TTL;
    for row in rows {
        assert!(expected.contains(&row.ttl.unwrap()), "{row:?} is not within {expected:?}");
    }
}

async fn restore(file: &Path) -> Cluster {
    Cluster::start_with(Options::default().nodes(1).restored(file, &[])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn ttls_survive_and_versions_rise_through_any_sequence_of_restores() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second, recovered] =
        ["first", "second", "recovered"].map(|name| folder.path().join(name));
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let written = write_after_a_wrong_clock(&mut cluster).await;
    cluster.shell(&format!("rdbctl backup {}", first.display())).ok();
    cluster.run_admin_op(AdminOp::AddGroup { replicas: None }).await;
    assert_ttls_kept(&cluster, written).await;
    cluster.node(0).terminate();
    let recover = "rdb recover cluster/rdb_replica_0 --yes --only-file --file";
    cluster.shell(&format!("{recover} {}", recovered.display())).ok();
    drop(cluster);

    let mut highest = 0;
    for file in [&first, &second, &recovered, &first] {
        let cluster = restore(file).await;
        assert_ttls_kept(&cluster, written).await;
        let version = cluster.library().kv("other").put("k", "v").await.unwrap().version;
        assert!(highest < version && version < 1 << 53, "{version} follows {highest}");
        highest = version;
        if !second.exists() {
            cluster.shell(&format!("rdbctl backup {}", second.display())).ok();
        }
    }
}
