//! Tests continuous backups to a directory, and restores to an instant.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use api::auth::audit::time_text;
use api::cluster::AdminOp;
use serde_json::Value;
use tests::deadline::until;
use tests::{Cluster, Options, shell};
use tokio::task::JoinSet;

const WAIT_MAX: Duration = Duration::from_secs(120);

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}

fn archiving(to: &Path, nodes: usize) -> Options {
    let options = Options::default().nodes(nodes).set("backup.to", to.to_str().unwrap());
    options.set("backup.continuous", "true")
}

/// Waits for a recovery point after the present, and returns it.
async fn wait_archived(cluster: &Cluster) -> u64 {
    let since_ms = now_ms();
    until("a later recovery point", WAIT_MAX, async || {
        let backups = cluster.operator().backups().await.map_err(|error| error.to_string())?;
        let point_ms = backups.continuous().and_then(|it| it.recovery_point_ms);
        point_ms.filter(|ms| *ms > since_ms).ok_or_else(|| format!("{backups:?}"))
    })
    .await
}

/// Returns the files of the only log in a destination that have this extension, oldest first.
fn files(to: &Path, extension: &str) -> Vec<PathBuf> {
    let find = format!("find {} -name '*.{extension}' | sort", to.display());
    let found = shell::ShellOutput::of(&mut shell::command(to, &find)).ok();
    found.lines().map(PathBuf::from).collect()
}

/// Increments a counter until a call fails, and returns when each increment was acknowledged.
async fn count(client: client::Client, collection: &str, key: String) -> (String, Vec<u64>) {
    let mut acknowledged_ms = Vec::new();
    while client.kv(collection).increment(key.as_str(), 1).await.is_ok() {
        acknowledged_ms.push(now_ms());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    (format!("{collection} {key}"), acknowledged_ms)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_site_keeps_every_write_up_to_the_recovery_point_once_and_its_tokens() {
    let folder = tempfile::tempdir().unwrap();
    let to = folder.path().join("offsite");
    fs::create_dir(&to).unwrap();
    let mut cluster = Cluster::start_with(archiving(&to, 3)).await;
    let token = cluster.operator().enable_auth(false, None).await.unwrap().token;
    cluster.shell("rdbctl collections create ordered --ordered").ok();

    let endpoints = cluster.nodes.iter().map(|node| node.client.base().to_owned());
    let builder = client::Client::builder().endpoints(endpoints).token(&token);
    let builder = builder.ca_pem(fs::read(&cluster.ca).unwrap()).timeout(Duration::from_secs(20));
    let client = builder.build().unwrap();
    let mut counters = JoinSet::new();
    for (n, collection) in ["ordered", "hashed", "hashed", "hashed", "hashed"].iter().enumerate() {
        counters.spawn(count(client.clone(), collection, format!("counter-{n}")));
    }
    wait_archived(&cluster).await;

    // Shards move, and a leader dies, while the destination is gone.
    let away = folder.path().join("unmounted");
    fs::rename(&to, &away).unwrap();
    cluster.run_admin_op(AdminOp::Pin { shards: "0-700".parse().unwrap(), to: 2 }).await;
    let leader = cluster.leader(2).await;
    leader.kill();
    leader.start_ready(WAIT_MAX).await;
    until("the failure is reported", WAIT_MAX, async || {
        let status = cluster.shell("rdbctl backups status").out;
        status.contains("the continuous backup lacks the writes since").then_some(()).ok_or(status)
    })
    .await;
    fs::rename(&away, &to).unwrap();

    let point_ms = wait_archived(&cluster).await;
    assert!(counters.try_join_next().is_none(), "a counter has failed");
    cluster.kill_all();
    let counters = counters.join_all().await;
    cluster.resume(&["--fresh", "--restore", to.to_str().unwrap()]).await;

    for (row, acknowledged_ms) in counters {
        let value = cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl get {row}")).ok();
        let least = acknowledged_ms.partition_point(|at_ms| *at_ms < point_ms);
        let value: usize = value.trim().parse().unwrap();
        assert!(
            least > 0 && (least..=acknowledged_ms.len() + 1).contains(&value),
            "{row}: {value}"
        );
    }
    let caller = cluster.shell(&format!("RDBCTL_TOKEN={token} rdbctl auth whoami")).ok();
    assert!(caller.contains("token:admin"), "{caller}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_collection_comes_back_as_of_a_second_earlier_and_damage_is_never_skipped() {
    let to = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(archiving(to.path(), 1)).await;
    let source = to.path().display();
    wait_archived(&cluster).await;
    cluster.shell("rdbctl collections create c --ordered && rdbctl put c k early").ok();
    wait_archived(&cluster).await;

    cluster.shell("rdbctl put c k kept && sleep 0.1").ok();
    let at = time_text(now_ms());
    cluster.shell("sleep 0.1 && rdbctl put c k late && sleep 1").ok();
    cluster.shell("rdbctl collections drop c --yes").ok();
    wait_archived(&cluster).await;

    let directly = format!("rdbctl collections restore c --from {source} --at {at}");
    cluster.shell(&directly).fails(2, &format!("rdb recover {source} --at {at} --only-file"));
    cluster.shell(&format!("rdb recover {source} --at {at} --only-file")).ok();
    cluster.shell("rdbctl collections restore c --from rdb-recovered.backup").ok();
    assert_eq!(cluster.shell("rdbctl get c k").ok(), "kept\n");

    // An idle cluster stores nothing.
    until("the first scheduled backup", WAIT_MAX, async || {
        files(to.path(), "backup").pop().ok_or("there is none".to_owned())
    })
    .await;
    wait_archived(&cluster).await;
    let segments = files(to.path(), "segment");
    wait_archived(&cluster).await;
    assert_eq!(files(to.path(), "segment"), segments);

    // The folder of one cluster has its log too, and a run cleans up after one that was killed.
    cluster.shell(&format!("rdb recover {source}/* --dry-run")).ok();
    cluster.shell(&format!("cp -r {source}/* copy && mkdir .replay.work-1")).ok();
    cluster.shell("rdb recover copy --dry-run").fails(2, "--cluster");
    let verified = cluster.shell("rdbctl backup verify copy -o plain");
    assert!(verified.err.contains("and not copy/"), "{}", verified.err);
    assert!(verified.ok().starts_with("continuous\t"));

    // A log that has stopped does not stand in for a newer backup.
    cluster.shell(&format!("rdbctl backup {source}")).ok();
    cluster.shell(&format!("rdb recover {source} --only-file --file - >stale")).fails(22, "newer");
    cluster.shell(&format!("rm {source}/*.backup")).ok();

    let restore = format!("rdb restore {source} --config cluster/node-0.toml --node-data-dir new");
    let victim = &segments[segments.len() - 2];
    let whole = fs::read(victim).unwrap();
    fs::write(victim, &whole[..whole.len() - 1]).unwrap();
    cluster.shell(&restore).fails(22, "truncated");
    cluster.shell(&format!("rdbctl backup verify {source}")).fails(1, "the nearest instant");
    fs::remove_file(victim).unwrap();
    let failed = cluster.shell(&restore);
    let nearest = failed.err.split("the nearest instant is ").nth(1).unwrap()[..24].to_owned();
    failed.fails(22, "--at");
    cluster.shell(&format!("rdb recover {source} --at {nearest} --dry-run")).ok();
    assert!(["new", ".replay.work-1"].iter().all(|name| !cluster.root().join(name).exists()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_a_majority_is_reported_and_the_others_are_archived() {
    let to = tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(archiving(to.path(), 4).replicas(1).groups(4)).await;
    let source = to.path().display();
    cluster.shell("for key in {a..z}; do rdbctl put c $key before; done").ok();
    let point = time_text(wait_archived(&cluster).await);

    let meta = cluster.leader(0).await;
    let mut victim = meta;
    for gid in 1..=4 {
        victim =
            Some(cluster.leader(gid).await).filter(|it| it.name != meta.name).unwrap_or(victim);
    }
    victim.kill();
    cluster.shell("for key in {a..z}; do rdbctl put c $key after --timeout 1s & done; wait").ok();

    let report = until("a round without the group", WAIT_MAX, async || {
        let report = cluster.shell(&format!("rdb recover {source} --dry-run -o json"));
        (report.code == Some(22)).then_some(report.out).ok_or(report.err)
    });
    let report: Value = serde_json::from_str(&report.await).unwrap();
    assert_eq!(report["losses"][0]["kind"], "latest_writes");
    let restore = format!("rdb restore {source} --config cluster/node-0.toml --node-data-dir new");
    cluster.shell(&restore).fails(22, "--only-file");
    cluster.shell(&format!("rdb recover {source} --at {point} --dry-run")).ok();

    victim.start_ready(WAIT_MAX).await;
    wait_archived(&cluster).await;
    cluster.shell(&format!("rdb recover {source} --dry-run")).ok();
}

/// `data/archive-0.7.0.md` says how the archive was made. Never change its files.
#[tokio::test(flavor = "multi_thread")]
async fn the_archive_of_release_0_7_0_is_restored() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("data/archive-0.7.0");
    let cluster = Cluster::start_with(Options::default().nodes(1).restored(&archive, &[])).await;

    assert_eq!(cluster.shell("rdbctl scan ordered -o plain | xargs").ok(), "base 1 log 2 n 7\n");
    assert_eq!(cluster.shell("rdbctl count hashed").ok(), "40\n");
    assert!(!cluster.shell("rdbctl collections list").ok().contains("dropped"));
}
