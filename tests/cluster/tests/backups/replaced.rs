//! Tests that clients and the gateway stay away from a cluster that a restore has replaced.

use std::fs;
use std::path::Path;
use std::time::Duration;

use client::{Client, Error};
use tests::deadline::until;
use tests::{Cluster, Options};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Puts another cluster at the same address, and with the same CA.
async fn swap(cluster: &mut Cluster, park_as: &str, args: &[&str]) {
    cluster.kill_all();
    cluster.shell(&format!("cp -a cluster {park_as}")).ok();
    cluster.resume(args).await;
}

async fn go_back(cluster: &mut Cluster, parked: &str) {
    cluster.kill_all();
    cluster.shell(&format!("rm -r cluster && cp -a {parked} cluster")).ok();
    cluster.resume(&[]).await;
}

fn client(cluster: &Cluster) -> client::Builder {
    let builder = Client::builder().endpoints([cluster.node(0).client.base()]);
    builder.ca_pem(fs::read(&cluster.ca).unwrap())
}

async fn write(client: &Client) -> Result<(), Error> {
    client.kv("c").increment("n", 1).await.map(drop)
}

async fn assert_replaced(client: &Client) {
    until("the rejection", WAIT_MAX, async || {
        let error = write(client).await.unwrap_err();
        let is_explained = error.to_string().contains("restart the client");
        is_explained.then_some(()).ok_or_else(|| error.to_string())
    })
    .await;
}

async fn wait_written(client: &Client) {
    until("a write", WAIT_MAX, async || write(client).await.map_err(|it| it.to_string())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_returns_to_a_replaced_cluster_after_a_bump_a_second_restore_or_a_drill() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let app = client(&cluster).timeout(Duration::from_secs(3)).build().unwrap();
    wait_written(&app).await;
    cluster.shell("rdbctl backup first.backup").ok();
    let backup = cluster.root().join("first.backup");
    let restore = ["--fresh", "--restore", backup.to_str().unwrap()];

    // A copy replaces nothing.
    swap(&mut cluster, "original", &[&restore[..], &["--copy"]].concat()).await;
    wait_written(&app).await;
    go_back(&mut cluster, "original").await;
    wait_written(&app).await;

    swap(&mut cluster, "again", &restore).await;
    wait_written(&app).await;
    swap(&mut cluster, "second", &[&restore[..], &["--bump-revision=1"]].concat()).await;
    wait_written(&app).await;

    for parked in ["second", "original"] {
        go_back(&mut cluster, parked).await;
        let before = cluster.shell("rdbctl get c n").ok();
        assert_replaced(&app).await;
        assert_eq!(cluster.shell("rdbctl get c n").ok(), before);
    }
    wait_written(&client(&cluster).build().unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_protects_clients_that_remember_nothing() {
    let mut cluster = Cluster::start_with(Options::default().nodes(1).groups(1)).await;
    let proxy = tests::proxy::Proxy::for_first_node(&cluster, &[]).await;
    let client = proxy.client(tests::Protocol::Http2);
    let put_gives = async |status: u16, text: &str| {
        until("the response", WAIT_MAX, async || {
            let response = client.request("PUT", "/v1/kv/c/k", "v").await;
            let response = response.map_err(|error| format!("{error:?}"))?;
            let is_expected =
                response.status / 100 == status / 100 && response.text().contains(text);
            is_expected.then_some(()).ok_or_else(|| response.text())
        })
        .await;
    };
    cluster.shell("rdbctl put c other v && rdbctl backup first.backup").ok();
    let backup = cluster.root().join("first.backup");

    swap(&mut cluster, "original", &["--fresh", "--restore", backup.to_str().unwrap()]).await;
    put_gives(200, "").await;
    go_back(&mut cluster, "original").await;
    put_gives(503, "any gateway").await;
    assert_eq!(cluster.shell("rdbctl count c").ok(), "1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_with_the_settings_of_its_original_leaves_the_destination_alone() {
    let to = tempfile::tempdir().unwrap();
    let source = to.path().to_str().unwrap();
    let options = Options::default().nodes(1).set("backup.to", source);
    let mut cluster = Cluster::start_with(options.set("backup.continuous", "true")).await;
    cluster.rdbctl_eventually(&format!("backup verify {source}")).await;

    cluster.kill_all();
    let folders = |path: &Path| fs::read_dir(path).unwrap().count();
    cluster.resume(&["--fresh", "--restore", source, "--copy"]).await;
    until("both errors", WAIT_MAX, async || {
        let status = cluster.shell("rdbctl backups status").out;
        (status.matches("this cluster is a copy").count() == 2).then_some(()).ok_or(status)
    })
    .await;
    assert_eq!(folders(to.path()), 1);
}
