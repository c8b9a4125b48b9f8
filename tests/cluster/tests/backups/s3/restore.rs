//! Tests backups and restores with an S3 server and the `age` program, and runs the manual's drill.

use std::fs;
use std::os::unix::fs::symlink;

use archive::testing::KeyPair;
use serde_json::Value;
use tests::s3::{self, S3Server};
use tests::{Cluster, Options, readme, shell};

use crate::backup::fill;
use crate::backups::schedule::wait_for;

#[tokio::test(flavor = "multi_thread")]
async fn the_drill_restores_every_row_from_the_bucket_alone() {
    let server = S3Server::start().await;
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    // The cluster ends the nodes that the shell starts only if they work inside its directory.
    let place = cluster.directory().join("place");
    fs::create_dir(&place).unwrap();
    symlink(cluster.directory(), place.join("rdb-dev")).unwrap();
    let page = readme::page("docs/operations/install.md");
    let functions = Vec::from_iter(page.lines().filter(|line| line.contains("() { "))).join("\n");
    let drill = readme::page("docs/internals/testing.md")
        .replace("s3://my-bucket/drill", &server.url("drill"))
        .replace("age-keygen", &s3::program("age-keygen").display().to_string());
    let lines = readme::parse(&drill, "```sh drill");
    assert!(lines.len() > 10, "{lines:?}");
    let mut shell = shell::program(&place, "timeout");
    shell.args(["300", "bash", "-o", "pipefail"]);
    shell.envs(server.env()).env("RDB_BACKUP_S3_ENDPOINT", server.endpoint());
    shell.env("RDB_CLUSTER_FOUNDING_DELAY", "0s");
    tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), &functions));
    assert_ne!(cluster.node(0).status().await.unwrap().cluster_id, cluster.cluster_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_backups_in_s3_are_chosen_by_time_and_age_decrypts_a_backup() {
    let server = S3Server::start().await;
    let mut cluster = Cluster::start_with(Options::default().nodes(1)).await;
    let age = s3::program("age").display().to_string();
    let keygen = s3::program("age-keygen").display().to_string();
    let recipient = cluster.shell(&format!("{keygen} -o key.txt && {keygen} -y key.txt")).ok();
    let backup = format!("rdbctl backup --recipient {}", recipient.trim());
    fill(&cluster, 100);
    let rows = cluster.shell("rdbctl export").ok();
    let decrypt = format!("{backup} - | {age} -d -i key.txt | rdbctl backup verify -");
    assert!(cluster.shell(&decrypt).ok().contains("100 rows"));

    let url = server.url("prod");
    let credentials = format!("--s3-credentials={}", server.credentials_file().display());
    let access = format!("--s3-endpoint={} {credentials}", server.endpoint());
    let older: Value = cluster.shell(&format!("{backup} {url} {access} -o json")).json();
    fill(&cluster, 200);
    let newer: Value = cluster.shell(&format!("{backup} {url} {access} -o json")).json();
    let listed = cluster.shell(&format!("rdbctl backups list {url} {access} -o plain")).ok();
    assert_eq!(listed.matches("\tmanual\tyes\n").count(), 2, "{listed}");
    let at = listed.split('\t').nth(1).unwrap();
    let verify = |source: &str| -> Value {
        let line = format!("rdbctl backup verify {source} {access} --identity key.txt -o json");
        cluster.shell(&line).json()
    };
    assert_eq!(verify(&url), newer);
    assert_eq!(verify(&format!("{url} --at {at}")), older);
    assert_eq!(verify(older["file"].as_str().unwrap()), older);

    // The endpoint is a setting of the nodes, and the credentials are a flag.
    let endpoint = format!("--set=backup.s3_endpoint={}", server.endpoint());
    let identity = format!("--identity={}", cluster.root().join("key.txt").display());
    cluster.kill_all();
    let flags = ["--fresh", "--restore", &url, "--at", at, &identity, &endpoint, &credentials];
    cluster.resume(&flags).await;
    assert_eq!(cluster.shell("rdbctl export").ok(), rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_backup_is_kept_out_of_a_bucket_whose_nodes_encrypt() {
    let server = S3Server::start().await;
    let url = server.url("prod");
    let endpoint = server.endpoint();
    let credentials = server.credentials_file().display().to_string();
    let options = Options::default()
        .nodes(1)
        .set("backup.to", &url)
        .set("backup.s3_endpoint", &endpoint)
        .set("backup.s3_credentials", &credentials)
        .set("backup.recipients", &KeyPair::generate().recipient.to_string());
    let cluster = Cluster::start_with(options).await;
    wait_for(&cluster, "a scheduled backup", |node| node.last.is_some()).await;

    let bucket = format!("{url} --s3-endpoint={endpoint} --s3-credentials={credentials}");
    let encrypted = cluster.shell(&format!("rdbctl backup {bucket} -o plain")).ok();
    assert!(encrypted.ends_with(".age\n"), "{encrypted}");
    cluster.shell(&format!("rdbctl backup {bucket} --unencrypted")).ok();

    let listed = cluster.shell(&format!("rdbctl backups list {bucket} -o plain")).ok();
    assert_eq!(listed.matches("\tmanual\t").count(), 2, "{listed}");
}
