//! Runs the manual's page on losing a site, with an S3 server and encryption.

use std::fs;
use std::os::unix::fs::symlink;

use tests::s3::{self, S3Server};
use tests::{Cluster, Options, readme, shell};

#[tokio::test(flavor = "multi_thread")]
async fn the_manual_goes_from_the_preparation_to_the_way_back() {
    let server = S3Server::start().await;
    let cluster = Cluster::start_with(Options::default().replicas(5)).await;
    // The cluster ends the nodes that the shell starts only if they work inside its directory.
    let place = cluster.directory().join("place");
    fs::create_dir(&place).unwrap();
    symlink(cluster.directory(), place.join("rdb-dev")).unwrap();

    let setup = readme::page("docs/operations/install.md");
    let functions = Vec::from_iter(setup.lines().filter(|line| line.contains("() { "))).join("\n");
    let [https, peer] = cluster.spare_addresses();
    let port = |address: &str| address.rsplit_once(':').unwrap().1.to_owned();
    let page = readme::page("docs/operations/site.md")
        .replace("s3://my-bucket/prod", &server.url("prod"))
        .replace("age-keygen", &s3::program("age-keygen").display().to_string())
        .replace("9443", &port(&https))
        .replace("9420", &port(&peer));
    let lines = readme::parse(&page, "```sh");
    assert!(lines.len() > 20, "{lines:?}");

    let mut shell = shell::program(&place, "timeout");
    shell.args(["500", "bash", "-o", "pipefail"]);
    shell.envs(server.env()).env("RDB_BACKUP_S3_ENDPOINT", server.endpoint());
    shell.env("RDB_CLUSTER_FOUNDING_DELAY", "0s");
    tokio::task::block_in_place(|| readme::check(&lines, &mut shell, cluster.root(), &functions));
}
