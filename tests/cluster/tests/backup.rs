//! Tests that a backup of a live cluster is consistent, and restores fully into a new cluster.

pub(crate) mod clocks;
pub(crate) mod coordination;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::process::{Child, Stdio};
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use tests::deadline::until;
use tests::proxy::Proxy;
use tests::{Client, Cluster, Command, Options, Protocol, replicas};

use crate::auth::{grant, token};

const WAIT_MAX: Duration = Duration::from_secs(90);
const WRITERS: usize = 8;

/// Imports `rows` rows into the collection `still` with `rdbctl`.
pub(crate) fn fill(cluster: &Cluster, rows: usize) {
    let lines = format!("seq {rows} | sed 's/.*/&,value &/'");
    cluster.shell(&format!("(echo key,value; {lines}) | rdbctl import -c still")).ok();
}

/// Returns the length of each writer's chain of rows, and asserts that no chain has a gap.
fn chains(cluster: &Cluster) -> [usize; WRITERS] {
    let mut links = [0; WRITERS];
    for line in cluster.shell("rdbctl export chains").ok().lines() {
        let row: Value = serde_json::from_str(line).unwrap();
        let writer: usize = row["key"].as_str().unwrap()[..1].parse().unwrap();
        let key = format!("{writer}-{:07}", links[writer]);
        assert_eq!([&row["key"], &row["value"]], [&key, &key], "a later write without this one");
        links[writer] += 1;
    }
    links
}

/// Each writer sends a row only after its previous one is acknowledged. The rows span all groups.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_load_and_moves_is_one_cut_and_fits_any_cluster() {
    let old = Cluster::start().await;
    let proxy = Proxy::for_cluster(&old).await;
    fill(&old, 5_000);
    let retried = Command::append("once", "k", "x").id("before");
    let version = old.node(0).client.ok(&retried).await.version().unwrap();
    let still = old.shell("rdbctl export still").ok();
    let (library, acknowledged) = (old.library(), [const { Cell::new(0) }; WRITERS]);
    let is_over = Cell::new(false);
    let write = async |(writer, count): (usize, &Cell<usize>)| {
        while !is_over.get() {
            let key = format!("{writer}-{:07}", count.get());
            library.kv("chains").put(&key, &key).await.unwrap();
            count.update(|it| it + 1);
        }
    };
    let churn = async {
        while !is_over.get() {
            library.kv("doomed").put("k", "v").await.unwrap();
            library.drop_collection("doomed").await.unwrap();
        }
    };
    let folder = tempfile::tempdir().unwrap();
    let back_up = async {
        let (mut taken, mut moved) = (BTreeMap::new(), 0);
        for op in ["add", "remove 1", "add", "remove 2"] {
            let op = format!("rdbctl group {op} --no-wait");
            old.shell_beside(&op).await.ok();
            loop {
                let file = folder.path().join(taken.len().to_string());
                let before = acknowledged.each_ref().map(Cell::get);
                let line = format!("rdbctl backup {} -e {}", file.display(), proxy.base);
                old.shell_beside(&line).await.ok();
                let moves = !old.overview().await.transfers.is_empty();
                taken.insert((moves, taken.len()), (file, before));
                moved += usize::from(moves);
                if !moves {
                    break;
                }
            }
            if moved > 1 {
                break;
            }
        }
        is_over.set(true);
        taken.pop_last().filter(|((moves, _), _)| *moves).expect("shards moved during one").1
    };
    let writers = join_all(acknowledged.iter().enumerate().map(write));
    let (_, (), (file, before)) = tokio::join!(writers, churn, back_up);
    let old_id = old.cluster_id.clone();
    drop((proxy, old));

    let new = Cluster::start_with(Options::default().nodes(3).groups(4).restored(&file, &[])).await;
    assert_eq!((new.cluster_id == old_id, new.overview().await.groups.len()), (false, 1 + 4));
    let links = chains(&new);
    assert!(links.iter().zip(before).all(|(has, had)| *has >= had), "{links:?}, {before:?}");
    assert_eq!(new.shell("rdbctl export still").ok(), still);
    let client = &new.node(1).client;
    assert_eq!(
        client.ok(&Command::find("still", "value 7")).await.json()["entries"][0]["key"],
        "7"
    );
    let again = client.ok(&retried).await;
    assert_eq!((again.is_replay(), again.version()), (true, Some(version)));
    let next = client.ok(&Command::append("once", "k", "y")).await;
    assert!(next.version().unwrap() > 1 << 40 && next.triple().value == "xy", "{next:?}");
    new.shell("rdbctl group remove 1").ok();
    assert_eq!(chains(&new), links);
    replicas::compare(&new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_backup_is_rejected_before_anything_is_written() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    fill(&cluster, 1_000);
    let named = cluster.shell("rdbctl backup kept/ -o plain").ok();
    assert!(named.starts_with("kept/rdb-20") && named.ends_with("Z.backup\n"), "{named}");
    let piped: Value = cluster.shell("rdbctl backup - | rdbctl backup verify - -o json").json();
    assert_eq!(piped["backup"]["rows"], 1_000);
    cluster.shell("rdbctl backup nowhere/file").fails(1, "check that the directory exists");
    let whole = fs::read(cluster.root().join(named.trim())).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() - 6] ^= 1;
    cluster.shell("echo rows | gzip >other").ok();
    for (bytes, why) in [
        (&whole[..whole.len() / 2], "truncated"),
        (&flipped, "damaged"),
        (b"key,value\n", "not a backup"),
        (&fs::read(cluster.root().join("other")).unwrap(), "not a backup"),
    ] {
        fs::write(cluster.root().join("bad"), bytes).unwrap();
        cluster.shell("rdbctl backup verify bad").fails(1, why);
        cluster.shell("rdb dev --data-dir new --restore bad").fails(22, why);
        cluster
            .shell("rdb restore bad --config cluster/node-0.toml --node-data-dir new")
            .fails(22, why);
        assert!(!cluster.root().join("new").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn auth_stays_enabled_and_tokens_stay_valid_unless_dropped() {
    let old = Cluster::start_with(Options::default().nodes(1)).await;
    fill(&old, 1);
    let admin = old.operator().enable_auth(true, None).await.unwrap().token;
    grant(&old.operator(), "anonymous", "*", "", &["monitor"]).await;
    grant(&old.operator(), "reader", "still", "", &["read"]).await;
    let reader = old.operator().create_token("reader", None, None).await.unwrap().token;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    old.shell(&format!("RDBCTL_TOKEN={admin} rdbctl backup {}", file.display())).ok();
    drop(old);
    for (flags, kept) in [(&[][..], 200), (&["--keep-tokens"], 200), (&["--drop-tokens"], 401)] {
        let new = Cluster::start_with(Options::default().nodes(1).restored(&file, flags)).await;
        let output = new.dev_output();
        let printed = output.lines().find(|line| line.starts_with("rdb_") && !line.contains(' '));
        let (printed, node) = (printed.expect(&output), &new.node(0).client);
        assert_eq!(node.page("/v1/kv/still/1").await.unwrap().status, 401);
        for (secret, path, status) in [
            (printed, "/v1/auth/roles/reader", 200),
            (&admin, "/v1/kv/still/1", kept),
            (&reader, "/v1/kv/still/1", kept),
        ] {
            let client =
                Client::with_credentials(node.base(), &new.ca, Protocol::Http2, &token(secret));
            assert_eq!(client.page(path).await.unwrap().status, status, "{flags:?} {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_warns_if_it_cannot_print_its_token() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    fill(&cluster, 1);
    let admin = cluster.operator().enable_auth(true, None).await.unwrap().token;
    cluster.shell(&format!("RDBCTL_TOKEN={admin} rdbctl backup ./file")).ok();
    cluster.kill_all();

    let restored = cluster.shell(&format!("{RESTORE} --node-data-dir new >/dev/full"));
    assert!(restored.err.contains("cannot print the token"), "{restored:?}");
    assert!(restored.err.contains("kept the backup's 1 tokens"), "{restored:?}");
    restored.ok();
}

/// Restores the backup `file` on the first node.
pub(crate) const RESTORE: &str =
    "rdb restore file --config cluster/node-0.toml --cluster-founding-delay 0s";

/// Backs up and wipes a cluster, and starts its restore. Returns when some parts are imported, with
/// the restore's process and the hash of the rows.
async fn begin_restore(cluster: &mut Cluster) -> (Child, String) {
    // Random values do not compress, so the backup has many parts.
    let rows = "head -c 30000000 /dev/urandom | base64 -w 4000 | nl -w1 -s,";
    cluster.shell(&format!("(echo key,value; {rows}) | rdbctl import -c big")).ok();
    let sum = cluster.shell("rdbctl backup ./file >&2 && rdbctl export | sha256sum").ok();
    cluster.kill_all();
    cluster.nodes.iter().for_each(tests::Node::wipe);

    cluster.nodes[1..].iter().for_each(tests::Node::start);
    let mut restore = tests::shell::program(cluster.root(), "rdb");
    let restore = restore.args(RESTORE.split(' ').skip(1)).stderr(Stdio::null()).spawn().unwrap();
    until("some parts", WAIT_MAX, async || {
        let status = cluster.node(1).status().await?;
        status.group(1).filter(|it| it.applied > 10).map(drop).ok_or(format!("{status:?}"))
    })
    .await;
    (restore, sum)
}

/// Without a majority, the batches in flight time out, and their parts are repeated.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_outlasts_the_loss_of_both_other_nodes() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).replicas(3)).await;
    let (mut restore, sum) = begin_restore(&mut cluster).await;

    cluster.nodes[1..].iter().for_each(tests::Node::kill);
    tokio::time::sleep(api::limits::REQUEST_TIMEOUT_DEFAULT + Duration::from_secs(1)).await;
    cluster.nodes[1..].iter().for_each(tests::Node::start);

    let status = until("the end of the restore", WAIT_MAX, || {
        std::future::ready(restore.try_wait().unwrap().ok_or("it runs".to_owned()))
    });
    assert!(status.await.success());
    cluster.node(0).start_ready(WAIT_MAX).await;
    assert_eq!(cluster.shell("rdbctl export | sha256sum").ok(), sum);
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_restore_serves_nothing_and_can_resume() {
    let mut cluster = Cluster::start_with(Options::default().nodes(3).replicas(3)).await;
    let (mut first, sum) = begin_restore(&mut cluster).await;
    first.kill().and_then(|()| first.wait()).unwrap();
    for path in ["/v1/kv/big/1", "/v1/kv/big/1?consistency=stale", "/v1/kv/big"] {
        let response = cluster.node(1).client.page(path).await.unwrap();
        assert_eq!(response.header("rdb-error"), "not_ready", "{response:?}");
    }
    cluster.shell(RESTORE).ok();
    cluster.node(0).start_ready(WAIT_MAX).await;
    assert_eq!(cluster.shell("rdbctl export | sha256sum").ok(), sum);
    cluster.node(0).terminate();
    cluster.shell("rdbctl put big 1 later").ok();
    cluster.shell(RESTORE).fails(22, "");
    assert_eq!(cluster.library().kv("big").get("1").await.unwrap().unwrap().value, "later");
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_backups_block_no_write_and_end_with_their_node() {
    let cluster = Cluster::start_with(Options::default().nodes(1)).await;
    fill(&cluster, 100);
    let library = cluster.library();
    let cuts = [library.start_backup().await.unwrap(), library.start_backup().await.unwrap()];
    fill(&cluster, 200);
    cluster.node(0).kill();
    cluster.node(0).start_ready(WAIT_MAX).await;
    let gone = library.frames(cuts[0].manifest.id, cuts[0].spools[0], 0).await.unwrap_err();
    assert!(gone.to_string().contains("the spool is gone"), "{gone}");
    assert!(cluster.shell("rdbctl backup ./third").ok().contains("200 rows"));
}
